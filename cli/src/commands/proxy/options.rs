//! The proxy's flags and environment variables, which `callboard proxy` and `callboard dev` share.

use std::{
    ffi::OsString,
    net::{Ipv4Addr, SocketAddr, ToSocketAddrs as _},
    num::NonZeroU16,
    path::PathBuf,
    time::Duration,
};

use callboard::raw::{concurrency_from_env, drain_timeout_from_env, variable};
use callboard_proxy::{Dialect, HttpUrl, Secret, Settings, spawn};
use clap::Args;

use crate::{args::Global, failure::Failure};

const CONCURRENCY_DEFAULT: NonZeroU16 = NonZeroU16::new(256).expect("it is not 0");
/// The time limit of a Spawn action.
const DRAIN_TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);
const DISCOVERY_INTERVAL_MIN: Duration = Duration::from_millis(100);
// Spawn's defaults.
const SPAWN_PROXY_PORT: u16 = 9001;
const SPAWN_HOST_PORT: u16 = 8090;
const SPAWN_SYSTEM: &str = "spawn-system";
/// The proxy cannot see which of a Spawn application's turns are waiting for other turns, so its limit is higher.
const SPAWN_CONCURRENCY_DEFAULT: NonZeroU16 = NonZeroU16::new(4_096).expect("it is not 0");

#[derive(Args)]
#[command(next_help_heading = "Proxy options")]
pub(crate) struct ProxyOptions {
    /// Serve an application that was written for Spawn, with Spawn's protocol, ports and environment variables
    #[arg(long)]
    pub(crate) spawn: bool,

    /// Address for the endpoint's requests to the proxy, and for health checks [default: a free port on loopback; with
    /// --spawn, PROXY_HTTP_PORT or 9001 on loopback]
    #[arg(long, value_name = "ADDRESS", value_parser = listen_address)]
    pub(crate) listen: Option<SocketAddr>,

    /// URL at which a remote endpoint reaches the address in --listen
    #[arg(long, value_name = "URL", requires = "listen", conflicts_with = "spawn")]
    callback_url: Option<HttpUrl>,

    /// PEM file of CA certificates to trust for an https endpoint, instead of the system CAs
    #[arg(long, value_name = "FILE")]
    endpoint_ca: Option<PathBuf>,

    /// Maximum number of concurrent turns [default: CALLBOARD_HOST_CONCURRENCY, or 256; with --spawn, 4096]
    #[arg(long, value_name = "TURNS")]
    concurrency: Option<NonZeroU16>,

    /// How often to check the endpoint and read its types
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = crate::duration::parse)]
    discovery_interval: Duration,

    /// Number of past states to keep for each stateful Spawn actor
    #[arg(long, value_name = "COUNT", default_value_t = 10, requires = "spawn")]
    revisions: u32,

    /// File in which to save the Spawn application's registration, so that the proxy can restart on its own
    #[arg(long, value_name = "FILE", requires = "spawn")]
    registration_file: Option<PathBuf>,

    /// Register the Spawn application's types and exit, without running any action. Do this before `callboard import`
    #[arg(long, requires = "spawn")]
    register_only: bool,

    /// Send requests above 63 KiB to Spawn's Node SDK. It can read them on Bun, but crashes on Node
    #[arg(long, requires = "spawn")]
    large_requests: bool,
}

// === impl ProxyOptions ===

impl ProxyOptions {
    /// Returns the settings for a proxy that connects to the nodes in `global`.
    pub(crate) fn settings(
        &self,
        endpoint: Option<&str>,
        global: &Global,
        command: &[OsString],
    ) -> Result<Settings, Failure> {
        let endpoint: HttpUrl = match endpoint {
            Some(text) => text.parse()?,
            None => spawn_endpoint()?,
        };
        if endpoint.port() == 0 && command.is_empty() {
            return Err(Failure::usage("the endpoint's port can be 0 only with `-- COMMAND`"));
        }
        if self.discovery_interval < DISCOVERY_INTERVAL_MIN {
            return Err(Failure::usage(format!(
                "--discovery-interval must be at least {DISCOVERY_INTERVAL_MIN:?}"
            )));
        }
        let loopback = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let invalid = |error: callboard::Error| Failure::usage(error.message());
        let credits = if self.concurrency.is_some() {
            None
        } else {
            concurrency_from_env().map_err(invalid)?
        };
        // The nodes enforce the credits. An accepted turn must not wait here behind one that may take an hour.
        let concurrency = self.concurrency.or(credits.map(|_| NonZeroU16::MAX));
        let mut settings = Settings {
            connection: global.security.connection(&global.server)?,
            sidecar: false,
            system: global.system.clone(),
            endpoint: endpoint.with_free_port()?,
            endpoint_ca: self.endpoint_ca.clone(),
            secret: None,
            listen: self.listen.unwrap_or(loopback(0)),
            health_listen: None,
            concurrency: concurrency.unwrap_or(CONCURRENCY_DEFAULT),
            credits,
            drain_timeout: drain_timeout_from_env()
                .map_err(invalid)?
                .unwrap_or(DRAIN_TIMEOUT_DEFAULT),
            check_interval: self.discovery_interval,
            dialect: Dialect::Json {
                callback_url: self.callback_url.clone(),
                is_child: !command.is_empty(),
            },
        };
        if !self.spawn {
            let secret = variable("CALLBOARD_ENDPOINT_SECRET").map(|text| Secret::parse(&text));
            settings.secret =
                secret.transpose()?.or_else(|| (!command.is_empty()).then(Secret::generate));
            return Ok(settings);
        }
        if variable("PROXY_UDS_ENABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            return Err(Failure::usage(
                "PROXY_UDS_ENABLED is not supported: the proxy uses TCP on loopback",
            ));
        }
        settings.listen =
            self.listen.unwrap_or(loopback(port("PROXY_HTTP_PORT", SPAWN_PROXY_PORT)?));
        if !settings.listen.ip().is_loopback() {
            global.reporter().warn(&format!(
                "Spawn's protocol has no authentication: any program that reaches {} can call actors with the \
                 proxy's credentials",
                settings.listen
            ));
        }
        settings.system =
            variable("PROXY_ACTOR_SYSTEM_NAME").unwrap_or_else(|| SPAWN_SYSTEM.to_owned());
        settings.concurrency = concurrency.unwrap_or(SPAWN_CONCURRENCY_DEFAULT);
        settings.dialect = Dialect::Spawn(spawn::Options {
            large_requests: self.large_requests,
            register_only: self.register_only,
            history_revisions: self.revisions,
            registration_file: self.registration_file.clone(),
        });
        Ok(settings)
    }
}

fn spawn_endpoint() -> Result<HttpUrl, Failure> {
    let host = variable("USER_FUNCTION_HOST").unwrap_or_else(|| Ipv4Addr::LOCALHOST.to_string());
    let port = port("USER_FUNCTION_PORT", SPAWN_HOST_PORT)?;
    let address =
        host.parse().map_or(format!("{host}:{port}"), |ip| SocketAddr::new(ip, port).to_string());
    address.parse().map_err(|_| {
        Failure::usage(format!("USER_FUNCTION_HOST must be a host name, not {host:?}"))
    })
}

fn port(name: &str, default: u16) -> Result<u16, Failure> {
    let Some(text) = variable(name) else { return Ok(default) };
    text.parse().map_err(|_| Failure::usage(format!("{name} must be a port number, not {text:?}")))
}

/// Parses `HOST:PORT`, or a port on loopback.
pub(super) fn listen_address(text: &str) -> Result<SocketAddr, String> {
    if let Ok(port) = text.trim().trim_start_matches(':').parse() {
        return Ok((Ipv4Addr::LOCALHOST, port).into());
    }
    let address = text.trim().to_socket_addrs().ok().and_then(Iterator::min);
    address.ok_or_else(|| "expected a port, or an address such as 127.0.0.1:9001".to_owned())
}
