//! A host that relays turns to an HTTP endpoint. It uses only the node's public API, through the Rust SDK.
//!
//! There are two dialects: Callboard's own JSON (`json`, see `docs/http-hosts.md`) and Spawn's protobuf protocol
//! ([`spawn`], see `docs/migrating-from-spawn.md`). They share these parts:
//!
//! | Module | Job |
//! |---|---|
//! | `endpoint` | Sends one HTTP request, and classifies its failure |
//! | `compression` | Expands gzip and deflate bodies |
//! | `exchange` | Sends one turn: the concurrency limit, the timeout and retries |
//! | `hosting` | Keeps the endpoint's types registered with the nodes |
//! | `monitor` | Checks the endpoint, and withdraws its types while it is down |
//! | `listener` | Serves the endpoint's requests to the proxy, and health checks |
//! | `health` | Serves probes on a separate port, which may face the network |

mod compression;
mod endpoint;
mod errors;
mod exchange;
mod health;
mod hosting;
mod json;
mod listener;
mod monitor;
mod payload;
mod signature;
pub mod spawn;

use std::{io, net::SocketAddr, num::NonZeroU16, path::PathBuf, sync::Arc, time::Duration};

use tokio::net::TcpListener;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

pub use endpoint::HttpUrl;
use health::HealthServer;
use hosting::Hosting;
pub use signature::Secret;

/// The settings of a proxy.
#[derive(Debug)]
pub struct Settings {
    /// How to reach the nodes.
    pub connection: callboard::Connection,
    /// True to connect only to the configured nodes, instead of to every node of the cluster.
    pub sidecar: bool,
    /// The system of the endpoint's types. A Spawn application can name another one.
    pub system: String,
    /// The only URL to which the proxy sends requests.
    pub endpoint: HttpUrl,
    /// The CA file for an `https` endpoint, instead of the system's CAs.
    pub endpoint_ca: Option<PathBuf>,
    /// The secret with which requests are signed.
    pub secret: Option<Secret>,
    /// The address of the proxy's own HTTP server.
    pub listen: SocketAddr,
    /// The address of a second, read-only server for health checks.
    pub health_listen: Option<SocketAddr>,
    /// The maximum number of concurrent turns.
    pub concurrency: NonZeroU16,
    /// The maximum number of turns to accept from the nodes. By default, it is several times `concurrency`.
    pub credits: Option<u32>,
    /// How long running turns may take at shutdown.
    pub drain_timeout: Duration,
    /// How often a healthy endpoint is checked.
    pub check_interval: Duration,
    /// The endpoint's protocol.
    pub dialect: Dialect,
}

/// The protocol between the proxy and the endpoint.
#[derive(Debug)]
pub enum Dialect {
    /// Callboard's JSON protocol.
    Json {
        /// The URL at which the endpoint reaches the proxy, if that is not the listen address.
        callback_url: Option<HttpUrl>,
        /// True if the endpoint is a child process, which ends with the proxy.
        is_child: bool,
    },
    /// Spawn's protocol.
    Spawn(spawn::Options),
}

/// An error that prevents or ends a proxy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is invalid.
    #[error("{0}")]
    Settings(String),
    /// A port cannot be opened.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address, as `host:port`.
        address: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// The proxy is shutting down.
    #[error("the proxy is stopping")]
    Stopping,
    /// The nodes rejected the proxy or its types.
    #[error(transparent)]
    Node(#[from] callboard::Error),
}

/// A running proxy. Dropping it stops it immediately.
pub struct Proxy {
    address: SocketAddr,
    /// In the order in which they stop.
    hostings: Vec<Arc<Hosting>>,
    monitor: AbortOnDropHandle<Error>,
    finished: CancellationToken,
    health: Option<HealthServer>,
    _server: AbortOnDropHandle<()>,
}

impl Proxy {
    /// Starts a proxy. It waits in the background for the endpoint and the nodes, so they can start in any order.
    ///
    /// # Errors
    /// Fails if a setting is invalid, or if the listen address is in use.
    pub async fn start(settings: &Settings) -> Result<Self, Error> {
        let mut health = None;
        if let Some(address) = settings.health_listen {
            let (socket, address) = bind(address).await?;
            tracing::info!("health checks are served on {address}");
            health = Some(socket);
        }
        let (listener, address) = bind(settings.listen).await?;
        tracing::info!("the proxy for {} listens on {address}", settings.endpoint);
        Ok(match &settings.dialect {
            Dialect::Json { callback_url, is_child } => {
                let dialect =
                    json::JsonProxy::new(settings, callback_url.as_ref(), *is_child, address)?;
                Self::run(dialect, listener, health, address, settings.check_interval)
            }
            Dialect::Spawn(options) => {
                let dialect = spawn::SpawnProxy::new(settings, options)?;
                let finished = dialect.finished.clone();
                Self {
                    finished,
                    ..Self::run(dialect, listener, health, address, settings.check_interval)
                }
            }
        })
    }

    fn run(
        dialect: impl listener::Routes + monitor::Monitored,
        listener: TcpListener,
        health: Option<TcpListener>,
        address: SocketAddr,
        interval: Duration,
    ) -> Self {
        let dialect = Arc::new(dialect);
        let hostings = dialect.hostings();
        let server = tokio::spawn(listener::serve(listener, Arc::clone(&dialect)));
        let checked = Arc::clone(&dialect);
        let health =
            health.map(|socket| HealthServer::start(socket, move || checked.is_registered()));
        let monitor = AbortOnDropHandle::new(tokio::spawn(monitor::run(dialect, interval)));
        Self {
            address,
            hostings,
            monitor,
            finished: CancellationToken::new(),
            health,
            _server: AbortOnDropHandle::new(server),
        }
    }

    /// Returns the address of the proxy's HTTP server.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits until the proxy fails, or has finished [`spawn::Options::register_only`].
    ///
    /// # Errors
    /// Fails if the nodes reject the proxy or its types.
    pub async fn ended(&mut self) -> Result<(), Error> {
        match self.finished.run_until_cancelled(&mut self.monitor).await {
            None => Ok(()),
            Some(Ok(error)) => Err(error),
            Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Some(Err(_)) => Err(Error::Stopping),
        }
    }

    /// Stops accepting turns, and finishes the running ones.
    pub async fn drain(&mut self) {
        self.monitor.abort();
        let drain = async {
            for hosting in &self.hostings {
                hosting.stop().await;
            }
        };
        match self.health.take() {
            Some(health) => health.close_after(drain).await,
            None => drain.await,
        }
    }
}

async fn bind(address: SocketAddr) -> Result<(TcpListener, SocketAddr), Error> {
    let failed = |source| Error::Listen { address: address.to_string(), source };
    let socket = TcpListener::bind(address).await.map_err(failed)?;
    let bound = socket.local_addr().map_err(failed)?;
    Ok((socket, bound))
}

/// Each file that a PHP script includes may add a byte order mark or a line break to the response.
fn without_bom(mut bytes: &[u8]) -> &[u8] {
    while let Some(rest) = bytes.trim_ascii_start().strip_prefix(b"\xef\xbb\xbf") {
        bytes = rest;
    }
    bytes
}
