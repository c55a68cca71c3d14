//! `callboard serve`: runs a production node.

use std::{path::PathBuf, process::ExitCode};

use callboard_server::config::Loaded;
use clap::Args;

use crate::{
    args::Global,
    commands::{config, node},
    failure::Failure,
    output,
};

/// The log filters for `-q`, no flag, `-v` and `-vv`.
const LOG_LEVELS: [&str; 4] = [
    "warn,openraft=error,sqlx::postgres::notice=error",
    "info,openraft=error,sqlx::postgres::notice=error",
    "debug",
    "trace",
];

/// The arguments of `callboard serve`.
#[derive(Args)]
#[command(
    after_help = "Settings are read from these sources, in order of precedence: flags, environment variables \
                  (CALLBOARD__SECTION__KEY), the configuration file, and the defaults. `callboard config view \
                  --origin` shows each value and its source.\n\nWithout --join or --peers, the node runs \
         standalone. All nodes of a cluster need the same cluster.secret and store.url:\n  callboard serve \
         --peers a:7072,b:7072,c:7072 --bootstrap-expect 3 --config callboard.toml"
)]
pub(crate) struct ServeArgs {
    #[command(flatten)]
    settings: Settings,

    /// Peer address of a node in the cluster to join, repeatable (cluster.peers)
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["peers", "bootstrap_expect"])]
    join: Vec<String>,

    /// Comma-separated peer addresses: host:port, dns:name:port, srv:_service._tcp.name, or `udp[:address][:port]` to
    /// find nodes on the local network (cluster.peers)
    #[arg(long, value_name = "PLACES")]
    peers: Option<String>,

    /// Number of nodes that must reach each other before they form a new cluster. With 1, this node forms the cluster
    /// immediately (cluster.bootstrap_expect)
    #[arg(long, value_name = "NODES")]
    bootstrap_expect: Option<u16>,
}

/// The settings that have dedicated flags. All others are set with `--set`.
#[derive(Args)]
pub(crate) struct Settings {
    /// The configuration file, in TOML
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Address to listen on for callers and hosts (listen.gateway)
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<String>,

    /// Address to listen on for health checks and metrics (listen.admin)
    #[arg(long, value_name = "IP:PORT")]
    admin: Option<String>,

    /// Address to listen on for other nodes (listen.peer)
    #[arg(long, value_name = "IP:PORT")]
    peer_listen: Option<String>,

    /// PEM file of the gateway's TLS certificate. If set, callers and hosts must use TLS; see `callboard certs`
    /// (listen.tls_cert)
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<String>,

    /// PEM file of the private key for --tls-cert. Omit it if the certificate's file also contains the key
    /// (listen.tls_key)
    #[arg(long, value_name = "FILE")]
    tls_key: Option<String>,

    /// CA certificates for verifying client certificates (listen.tls_client_ca)
    #[arg(long, value_name = "FILE")]
    tls_client_ca: Option<String>,

    /// File that contains the admin key, which has all permissions. This flag also turns on authentication
    /// (access.required, access.admin_key_file)
    #[arg(long, value_name = "FILE")]
    admin_key_file: Option<String>,

    /// Token from `callboard cluster token`, used instead of the cluster secret (cluster.join_token)
    #[arg(long, value_name = "TOKEN")]
    join_token: Option<String>,

    /// File that contains the join token. Unlike --join-token, this flag keeps the token out of the process list
    /// (cluster.join_token_file)
    #[arg(long, value_name = "FILE", conflicts_with = "join_token")]
    join_token_file: Option<String>,

    /// Data directory (node.data)
    #[arg(long, value_name = "DIR")]
    data: Option<String>,

    /// Allow the gateway to listen on a non-loopback address without TLS or without authentication (listen.insecure)
    #[arg(long)]
    insecure: bool,

    /// Set any setting, as SECTION.KEY=VALUE, repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    set: Vec<(String, String)>,
}

pub(super) fn key_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if key.contains('.') => Ok((key.into(), value.into())),
        _ => Err("expected SECTION.KEY=VALUE".into()),
    }
}

// === impl ServeArgs ===

impl ServeArgs {
    /// Runs the node.
    pub(super) fn run(self, global: &Global) -> Result<ExitCode, Failure> {
        let mut settings = self.settings;
        if !self.join.is_empty() {
            settings.join(&self.join);
        }
        let count = self.bootstrap_expect.map(|count| count.to_string());
        for (key, value) in [("cluster.peers", self.peers), ("cluster.bootstrap_expect", count)] {
            settings.set.extend(value.map(|value| (key.to_owned(), value)));
        }
        settings.serve(global)
    }
}

// === impl Settings ===

impl Settings {
    /// Configures the node to join the cluster of `peers`.
    pub(super) fn join(&mut self, peers: &[String]) {
        self.set.push(("cluster.peers".into(), peers.join(",")));
        self.set.push(("cluster.bootstrap_expect".into(), "0".into()));
    }

    /// Merges the flags with the environment, the configuration file and the defaults.
    pub(super) fn load(&self, global: &Global) -> Result<Loaded, Failure> {
        let mut flags: Vec<(&str, String)> =
            self.set.iter().map(|(key, value)| (key.as_str(), value.clone())).collect();
        let overrides = [
            ("listen.gateway", &self.listen),
            ("listen.admin", &self.admin),
            ("listen.peer", &self.peer_listen),
            ("listen.tls_cert", &self.tls_cert),
            ("listen.tls_key", &self.tls_key),
            ("listen.tls_client_ca", &self.tls_client_ca),
            ("access.admin_key_file", &self.admin_key_file),
            ("cluster.join_token", &self.join_token),
            ("cluster.join_token_file", &self.join_token_file),
            ("node.data", &self.data),
        ];
        for (key, value) in overrides {
            flags.extend(value.clone().map(|value| (key, value)));
        }
        if self.admin_key_file.is_some() {
            flags.push(("access.required", "true".into()));
        }
        if self.insecure {
            flags.push(("listen.insecure", "true".into()));
        }
        let mut loaded = config::load(self.config.as_deref(), &flags)?;
        config::warn(&loaded, global);
        config::set_log_filter(&mut loaded, global, LOG_LEVELS);
        Ok(loaded)
    }

    /// Runs a node with these settings.
    pub(super) fn serve(self, global: &Global) -> Result<ExitCode, Failure> {
        let loaded = self.load(global)?;
        let talk = global.reporter();
        node::run(&loaded.config, global, node::Role::Service, |ready| {
            if talk.level >= 0 {
                let peers = match ready.peer_address {
                    Some(address) => {
                        format!(", node {} with peer address {address}", ready.node_id)
                    }
                    None => String::new(),
                };
                let has_tls = !loaded.config.listen.tls_cert.as_os_str().is_empty();
                output::print_stderr(&format!(
                    "callboard {} serves at {}{}, health and metrics at http://{}{peers}",
                    env!("CARGO_PKG_VERSION"),
                    if has_tls { "https://" } else { "" },
                    ready.address,
                    ready.admin_address
                ));
            }
        })
    }
}
