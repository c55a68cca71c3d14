//! A node's settings. Flags override the environment, which overrides the file, which overrides the defaults. Settings
//! are validated before any port is bound.
//!
//! Environment variables are named `CALLBOARD__SECTION__KEY`, for example `CALLBOARD__LISTEN__GATEWAY`. An unknown
//! setting name is an error in every source, so that a misspelt setting never silently falls back to its default.

mod access;
mod backup;
mod cluster;
mod cluster_secret;
mod env_file;
mod layers;
mod mcp;
mod memory;
mod otel_env;
mod otlp;
mod secret;
mod store;
mod tls;
mod workflows;

use std::{net::SocketAddr, path::PathBuf};

use callboard_api::Origins;
use serde::{Deserialize, Serialize};

pub use access::AccessConfig;
pub use backup::BackupConfig;
pub use cluster::ClusterConfig;
pub(crate) use cluster::is_host_and_port;
pub use env_file::clean as clean_env_value;
pub use layers::{ENV_PREFIX, Error, Loaded, Origin, load};
pub use mcp::McpConfig;
pub use memory::{Memory, size};
pub use otel_env::otlp_endpoint_ignored;
pub(crate) use otlp::{Destination, Signal};
pub use otlp::{OtlpConfig, Share};
pub use secret::Secret;
pub use store::StoreConfig;
pub(crate) use tls::TlsFiles;
pub use workflows::WorkflowsConfig;

/// Settings of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[derive(Default)]
pub struct Config {
    /// General settings of the node.
    pub node: NodeConfig,
    /// Listen addresses, TLS and connection limits.
    pub listen: ListenConfig,
    /// Authentication of callers and hosts.
    pub access: AccessConfig,
    /// The endpoint through which AI assistants call tools.
    pub mcp: McpConfig,
    /// The execution of workflows.
    pub workflows: WorkflowsConfig,
    /// Cluster membership, security and timing. All nodes of a cluster must use the same secret and timing settings.
    pub cluster: ClusterConfig,
    /// The database that stores actor state.
    pub store: StoreConfig,
    /// The automatic backup, and the restore of a node without data.
    pub backup: BackupConfig,
    /// Resource limits.
    pub limits: LimitsConfig,
    /// Logging.
    pub log: LogConfig,
    /// Export of traces and metrics to an OpenTelemetry collector.
    pub otlp: OtlpConfig,
}

/// General settings of the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NodeConfig {
    /// The data directory. It is created if it does not exist. Only one node can use it at a time.
    pub data: PathBuf,
    /// The number of shard worker threads, from 1 to 256. 0 means the number of cores minus one, but at least one.
    pub workers: usize,
    /// The interval between pings to a host, in milliseconds. A host is disconnected after two unanswered pings.
    pub host_ping_ms: u64,
    /// How long the node may take to finish its calls after SIGTERM, in milliseconds.
    pub drain_ms: u64,
    /// How long only older hosts of a type must run before their indexes, queries and sources take effect again, in
    /// milliseconds. A rollout needs no such delay. Use the same value on every node. `callboard dev` does not wait.
    pub rollback_delay_ms: u64,
    /// How long a type's hosts must agree before an index or a query is removed, or a shorter log retention applies, in
    /// milliseconds. Use the same value on every node.
    pub removal_delay_ms: u64,
}

/// Listen addresses, TLS and connection limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ListenConfig {
    /// The address that callers and hosts connect to. Port 0 selects a free port.
    pub gateway: SocketAddr,
    /// The address of the HTTP endpoints for health and metrics. They are read-only and have no authentication or TLS.
    /// A non-loopback address is allowed, for probes and Prometheus. Port 0 selects a free port.
    pub admin: SocketAddr,
    /// The address that other nodes of the cluster connect to. A standalone node does not bind it. Port 0 selects a
    /// free port.
    pub peer: SocketAddr,
    /// The `host:port` at which clients reach the gateway. If empty, the listen address is used.
    pub advertise: String,
    /// The `host:port` at which other nodes reach this node. If empty, the listen address is used.
    pub advertise_peer: String,
    /// A PEM file with the gateway's certificate, followed by any intermediate certificates. If set, callers and hosts
    /// must use TLS.
    pub tls_cert: PathBuf,
    /// A PEM file with the private key of `tls_cert`. Leave this setting empty if the key is in the certificate's file.
    /// The file that contains the key must not be world-readable.
    pub tls_key: PathBuf,
    /// A PEM file with the CAs that issue client certificates for callers and hosts. If empty, the node does not
    /// request client certificates.
    pub tls_client_ca: PathBuf,
    /// Allows the gateway to listen on a non-loopback address without TLS or without authentication.
    pub insecure: bool,
    /// The web origins that may call the node, for example `https://shop.example`. `*` allows all origins.
    pub cors_origins: Vec<String>,
    /// The maximum number of open connections.
    pub connections_max: usize,
    /// The maximum number of open connections from one IP address.
    pub connections_per_ip_max: usize,
}

/// Resource limits of a node and its systems. The node rejects requests that would exceed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsConfig {
    /// The maximum number of schedules per system, including delayed calls. Use the same value on every node.
    pub schedules_per_system: u64,
    /// The memory budget for calls, actor state, commits and messages. Give a size such as 600MB, or a percentage of
    /// the available memory. The available memory is the smallest of the machine's memory, the cgroup limit and the
    /// process's resource limits. When memory use approaches the budget, the node first deactivates idle actors and
    /// then rejects new work.
    pub memory: Memory,
    /// The number of queries that the node runs at once, from 1 to 256. Further queries wait, and the systems share the
    /// capacity fairly. Each running query uses a database connection; see `store.max_connections`.
    pub concurrent_queries: usize,
}

impl Default for LimitsConfig {
    fn default() -> Self {
        Self {
            schedules_per_system: 1_000_000,
            memory: Memory::default(),
            concurrent_queries: callboard_types::limits::QUERIES_RUNNING_MAX,
        }
    }
}

/// The default log filter. It hides openraft's messages about every vote and every unreachable peer, because the
/// control plane logs the consequences itself. It also hides PostgreSQL's notice that a connection returned to the pool
/// needed no cleanup.
const LOG_FILTER: &str = "info,openraft=error,sqlx::postgres::notice=error";

/// Logging settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogConfig {
    /// The log level of each module, for example `info,callboard_data_plane=debug`.
    pub filter: String,
    /// The log format: `text` or `json`.
    pub format: LogFormat,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            data: PathBuf::from("callboard-data"),
            workers: 0,
            host_ping_ms: 10_000,
            rollback_delay_ms: callboard_types::limits::UNDECLARED_KEPT_MS,
            removal_delay_ms: callboard_types::limits::UNDECLARED_KEPT_MS,
            drain_ms: 20_000,
        }
    }
}

impl Default for ListenConfig {
    fn default() -> Self {
        Self {
            gateway: SocketAddr::from(([127, 0, 0, 1], 7070)),
            admin: SocketAddr::from(([127, 0, 0, 1], 7071)),
            peer: SocketAddr::from(([127, 0, 0, 1], 7072)),
            advertise: String::new(),
            advertise_peer: String::new(),
            tls_cert: PathBuf::new(),
            tls_key: PathBuf::new(),
            tls_client_ca: PathBuf::new(),
            insecure: false,
            cors_origins: Vec::new(),
            connections_max: 16_384,
            connections_per_ip_max: 4_096,
        }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        Self { filter: LOG_FILTER.to_owned(), format: LogFormat::Text }
    }
}

impl Config {
    /// Returns the settings for `callboard dev`: loopback addresses and the given data directory.
    #[must_use]
    pub fn dev(data: impl Into<PathBuf>, gateway_port: u16, admin_port: u16) -> Self {
        let mut config = Self::default();
        config.node.data = data.into();
        config.listen.gateway.set_port(gateway_port);
        config.listen.admin.set_port(admin_port);
        config
    }

    /// Validates the constraints that the types of the settings cannot express.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] with the violated constraint.
    pub fn check(&self) -> Result<(), Error> {
        let listen = &self.listen;
        let is_exposed = !listen.gateway.ip().is_loopback() && !listen.insecure;
        let has_tls = !listen.tls_cert.as_os_str().is_empty();
        if is_exposed && !(self.access.required && has_tls) {
            let risk = if self.access.required {
                "API keys would be sent in plain text. Set listen.tls_cert"
            } else {
                "authentication is off. Set access.required and listen.tls_cert"
            };
            return Err(Error::Invalid(format!(
                "listen.gateway {} is reachable from other machines, and {risk}. Alternatively, listen on loopback, \
                 or pass --insecure (listen.insecure) if the network is trusted",
                listen.gateway
            )));
        }
        self.access.check()?;
        self.origins()?;
        self.mcp.settings(&self.access)?;
        self.otlp.check()?;
        self.backup.check(self)?;
        self.store.read_encryption_keys()?;
        for (key, given) in [
            ("listen.advertise", &listen.advertise),
            ("listen.advertise_peer", &listen.advertise_peer),
        ] {
            if !given.is_empty() && !is_host_and_port(given) {
                return Err(Error::Invalid(format!("{key} must be host:port, not \"{given}\"")));
            }
        }
        self.cluster.check(self)?;
        if self.node.workers > 256 {
            return Err(Error::Invalid("node.workers must be between 0 and 256".to_owned()));
        }
        if !(1..=256).contains(&self.limits.concurrent_queries) {
            return Err(Error::Invalid(
                "limits.concurrent_queries must be between 1 and 256".to_owned(),
            ));
        }
        if self.node.host_ping_ms == 0 {
            return Err(Error::Invalid("node.host_ping_ms must be at least 1".to_owned()));
        }
        Ok(())
    }

    /// Returns the web origins that may call the node.
    pub(crate) fn origins(&self) -> Result<Origins, Error> {
        let loopback = self.listen.gateway.ip().is_loopback();
        let origins = Origins::new(&self.listen.cors_origins, loopback, self.access.required);
        origins.map_err(|why| Error::Invalid(format!("listen.cors_origins: {why}")))
    }

    /// Returns the number of shard workers.
    #[must_use]
    pub fn worker_count(&self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        match self.node.workers {
            0 => (cores - 1).clamp(1, 256),
            given => given,
        }
    }

    /// Returns true if the node is configured to form or join a cluster, and therefore listens for other nodes.
    #[must_use]
    pub fn is_clustered(&self) -> bool {
        self.cluster.bootstrap_expect > 0 || !self.cluster.peers.is_empty()
    }
}

#[cfg(test)]
mod tests;
