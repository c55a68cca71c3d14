//! The command line of `callboard-connect`.

use std::{path::PathBuf, sync::Arc};

use callboard::Connection;
use callboard_http::Listener;
use clap::{CommandFactory as _, FromArgMatches as _};
use tokio::net::TcpListener;
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    },
};

use crate::{listener::LIMITS, policy::Policy, tls};

/// Move events between brokers and Callboard actors
///
/// Define sources and sinks with `callboard connectors apply`. Several processes share the work; give them the same
/// secrets and allowed hosts. Like any host, the process reads its credentials from CALLBOARD_TOKEN, CALLBOARD_CA,
/// CALLBOARD_CERT and CALLBOARD_CERT_KEY.
#[derive(Debug, clap::Parser)]
#[command(name = "callboard-connect", version)]
pub(crate) struct Options {
    /// Addresses of the nodes, separated by commas [default: CALLBOARD_SERVER, or 127.0.0.1:7070]
    #[arg(long, value_name = "HOST:PORT")]
    server: Option<String>,
    #[command(flatten)]
    pub(crate) policy: Policy,
    /// Address for webhooks
    #[arg(
        long,
        env = "CALLBOARD_CONNECT_LISTEN",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:7073"
    )]
    listen: String,
    /// PEM file of the certificate with which webhooks are served over HTTPS
    #[arg(long, env = "CALLBOARD_CONNECT_TLS_CERT", value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// PEM file of the private key for --tls-cert
    #[arg(long, env = "CALLBOARD_CONNECT_TLS_KEY", value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// Address for /healthz, /readyz and /metrics
    #[arg(
        long,
        env = "CALLBOARD_CONNECT_ADMIN_LISTEN",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:7074"
    )]
    admin_listen: String,
    /// Name of this process, which must differ from the others [default: the host name and the admin port]
    #[arg(long, env = "CALLBOARD_CONNECT_NAME")]
    pub(crate) name: Option<String>,
    /// Log filter, such as debug or callboard_connect=debug
    #[arg(
        long,
        env = "CALLBOARD_CONNECT_LOG",
        value_name = "FILTER",
        default_value = "callboard=info"
    )]
    pub(crate) log: String,
    /// Log format
    #[arg(long, env = "CALLBOARD_CONNECT_LOG_FORMAT", value_name = "FORMAT", default_value = "text", value_parser = ["text", "json"])]
    pub(crate) log_format: String,
}

async fn bind(flag: &str, address: &str) -> Result<TcpListener, String> {
    let socket = TcpListener::bind(address.trim()).await;
    socket.map_err(|error| {
        format!("cannot listen on {address:?}: {error}; choose another HOST:PORT with {flag}")
    })
}

impl Options {
    /// Parses the command line. Variables are read as the SDKs read them: blank means unset, and quotes are removed.
    pub(crate) fn read() -> Self {
        let command = Self::command().mut_args(|option| {
            let Some(name) = option.get_env().and_then(|name| name.to_str()) else { return option };
            match callboard::raw::variable(name) {
                clean if clean == std::env::var(name).ok() => option,
                // Clap needs a static default, and this runs once.
                Some(clean) => option.env(None).default_value(&*clean.leak()),
                None => option.env(None),
            }
        });
        Self::from_arg_matches(&command.get_matches()).unwrap_or_else(|error| error.exit())
    }

    pub(crate) fn connection(&self) -> Connection {
        self.server.iter().fold(Connection::from_env(), Connection::servers)
    }

    /// Returns the listeners for webhooks and for health checks.
    pub(crate) async fn listeners(&self) -> Result<(Listener, Listener), String> {
        let public = Listener {
            socket: bind("--listen", &self.listen).await?,
            tls: self.tls()?,
            limits: LIMITS,
        };
        Ok((
            public,
            Listener {
                socket: bind("--admin-listen", &self.admin_listen).await?,
                tls: None,
                limits: LIMITS,
            },
        ))
    }

    fn tls(&self) -> Result<Option<TlsAcceptor>, String> {
        let (certificate, key) = match (&self.tls_cert, &self.tls_key) {
            (None, None) => return Ok(None),
            (Some(certificate), Some(key)) => (certificate, key),
            _ => return Err("HTTPS needs both --tls-cert and --tls-key".into()),
        };
        let chain = CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect);
        let chain =
            chain.map_err(|error| format!("cannot read {}: {error}", certificate.display()))?;
        let key = PrivateKeyDer::from_pem_file(key)
            .map_err(|error| format!("cannot read {}: {error}", key.display()))?;
        let config = ServerConfig::builder_with_provider(tls::provider().into())
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
            .map_err(|error| format!("cannot use --tls-cert with --tls-key: {error}"))?;
        Ok(Some(Arc::new(config).into()))
    }
}
