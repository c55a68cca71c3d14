//! Startup errors and fatal errors of a node.

use std::net::SocketAddr;

/// The reason why a node failed to start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The state store failed.
    #[error("{0}")]
    Store(#[from] callboard_statestore::Error),
    /// The control plane failed.
    #[error("{0}")]
    Control(#[from] callboard_control_plane::Error),
    /// An address cannot be bound.
    #[error(
        "failed to listen on {address}: {error}. Check whether another node is using the port, or choose a \
             different one"
    )]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        error: std::io::Error,
    },
    /// A certificate or key cannot be used.
    #[error("{0}")]
    Certificate(crate::config::Error),
    /// The node's settings or data do not match its cluster.
    #[error("{0}")]
    Cluster(String),
    /// A backup cannot be restored or continued.
    #[error("{0}")]
    Backup(String),
    /// The running node was removed from its cluster. It owns no shards, and can stop gracefully.
    #[error("{0}")]
    Removed(callboard_control_plane::Fatal),
    /// A thread cannot be started.
    #[error("failed to start a thread: {0}")]
    Thread(std::io::Error),
    /// A component failed while the node was running.
    #[error("{0}")]
    Failed(String),
}

impl From<callboard_backup::Error> for Error {
    fn from(error: callboard_backup::Error) -> Self {
        Self::Backup(error.to_string())
    }
}
