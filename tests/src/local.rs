//! An in-process node for tests, with scripted callers and hosts.
//!
//! The node is real, with SQLite in a temporary directory and its own ports. The test implements only the other end of
//! the node's streams, so it controls exactly which frame is sent when.

pub mod caller;
pub mod flow;
pub mod host;

use std::{net::SocketAddr, path::Path};

use callboard_server::{Config, Node};
use tempfile::TempDir;
use tonic::transport::{Channel, Endpoint};

pub use caller::Caller;
pub use host::{Definition, ScriptedHost};

/// A node and its temporary data directory.
#[derive(Debug)]
pub struct LocalNode {
    node: Option<Node>,
    config: Config,
    folder: TempDir,
}

impl LocalNode {
    /// Starts a node on free ports.
    pub async fn start() -> Self {
        Self::start_with(|_| ()).await
    }

    /// Starts a node after applying `change` to its settings.
    pub async fn start_with(change: impl FnOnce(&mut Config)) -> Self {
        let folder = tempfile::tempdir().expect("create a temporary directory");
        let mut config = Config::dev(folder.path(), 0, 0);
        config.node.drain_ms = 5_000;
        change(&mut config);
        let node = Node::start(&config).await.expect("the node starts");
        Self { node: Some(node), config, folder }
    }

    /// Returns the running node.
    #[must_use]
    pub fn node(&self) -> &Node {
        self.node.as_ref().expect("the node runs")
    }

    /// Returns the gateway address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.node().gateway_address()
    }

    /// Returns the data directory.
    #[must_use]
    pub fn data(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the node's settings.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Opens a gRPC channel to the node.
    pub async fn channel(&self) -> Channel {
        connect(self.address()).await
    }

    /// Creates a caller with its own connection.
    pub async fn caller(&self) -> Caller {
        Caller::new(self.channel().await)
    }

    /// Connects a host, and registers one type in the system `default`.
    pub async fn host(&self, definition: Definition) -> ScriptedHost {
        let mut host = ScriptedHost::connect(self.channel().await, 1_000).await;
        host.register("default", vec![definition]).await.expect("registered");
        host
    }

    /// Stops the node gracefully, and restarts it with the same data.
    pub async fn restart(&mut self) {
        self.stop().await;
        self.node = Some(Node::start(&self.config).await.expect("the node starts again"));
    }

    /// Stops the node without waiting for its calls, and restarts it with the same data.
    pub async fn stop_hard(&mut self) {
        self.node.take().expect("the node runs").stop_within(std::time::Duration::ZERO).await;
        self.node = Some(Node::start(&self.config).await.expect("the node starts again"));
    }

    /// Restarts a stopped node with the same data, after applying `change` to its settings.
    pub async fn start_again(&mut self, change: impl FnOnce(&mut Config)) {
        change(&mut self.config);
        self.node = Some(Node::start(&self.config).await.expect("the node starts again"));
    }

    /// Stops the node gracefully. Returns true if all calls completed in time.
    pub async fn stop(&mut self) -> bool {
        let node = self.node.take().expect("the node runs");
        node.stop().await
    }
}

/// Opens a channel with the SDKs' settings: `TCP_NODELAY` and large HTTP/2 windows.
pub async fn connect(address: SocketAddr) -> Channel {
    Endpoint::from_shared(format!("http://{address}"))
        .expect("an address is a URI")
        .tcp_nodelay(true)
        .initial_connection_window_size(16 * 1024 * 1024)
        .initial_stream_window_size(16 * 1024 * 1024)
        .connect()
        .await
        .expect("the node accepts connections")
}
