//! Errors that prevent the control plane from starting or continuing.

use std::{io, path::PathBuf};

use callboard_types::NodeId;

/// The reason why the control plane failed to start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The data directory cannot be used.
    #[error("the data directory {} cannot be used: {source}", path.display())]
    DataDirectory {
        /// The directory, or the file in it.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Another process is using the data directory.
    #[error("the data directory {} is in use by another process; stop that process first", path.display())]
    InUse {
        /// The locked file.
        path: PathBuf,
    },
    /// A newer version of Callboard wrote the data directory.
    #[error(
        "the data directory {} has format {found}, but this version supports formats up to {known}: a newer \
             callboard wrote it. Start that version or a newer one; nothing was changed",
        path.display()
    )]
    NewerFormat {
        /// The directory.
        path: PathBuf,
        /// The directory's format.
        found: u32,
        /// The newest format that this version supports.
        known: u32,
    },
    /// The node's identity exists, but its Raft log is missing.
    #[error(
        "{} is missing, but this node has already joined a cluster. The node cannot start without the file, \
         because the node might contradict its earlier Raft votes and acknowledgements. Restore the whole data \
         directory, or start as a new node with an empty one",
        path.display()
    )]
    LogMissing {
        /// The file.
        path: PathBuf,
    },
    /// The node's Raft log or snapshot cannot be read. It was left unchanged.
    #[error(
        "this node's cluster metadata cannot be read from {}: {what}. Nothing was changed. If a newer version of \
         callboard wrote the metadata, start that version. If other nodes of the cluster are running, remove this \
         node (`callboard cluster remove`), empty its data directory, and let it join again. Otherwise restore the \
         directory, or use `callboard cluster recover`",
        path.display()
    )]
    Damaged {
        /// The file or directory.
        path: PathBuf,
        /// A description of the damage.
        what: String,
    },
    /// The cluster rejected the node's request to join.
    #[error("the cluster at {address} rejected this node: {reason}")]
    NotAdmitted {
        /// The address of the member that rejected the request.
        address: String,
        /// The reason for the rejection, with advice.
        reason: String,
    },
    /// The node's database is not the one that its peers use.
    #[error("{0}")]
    WrongStore(String),
    /// A backup cannot be used.
    #[error("the backup of the control plane cannot be used: {0}")]
    Backup(String),
    /// A setting contradicts another one.
    #[error("the control plane's settings conflict: {0}")]
    Options(String),
    /// The control plane failed during startup.
    #[error(transparent)]
    Fatal(#[from] Fatal),
    /// The node did not become ready in time.
    #[error("the control plane did not become ready within {0} s; see the log for the cause")]
    NotReady(u64),
}

/// An error after which the control plane cannot continue. The node must exit, and recovers from its data directory at
/// the next start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fatal {
    /// The control plane failed, or another process runs as this node.
    #[error("the control plane stopped: {0}")]
    Failed(String),
    /// The running node was removed, and the cluster no longer needs its vote.
    #[error("node {0} was removed from the cluster. {REJOIN_ADVICE}")]
    Removed(NodeId),
    /// The node was removed before this process started.
    #[error("node {0} was removed from the cluster while it was offline. {REJOIN_ADVICE}")]
    RemovedWhileOffline(NodeId),
}

const REJOIN_ADVICE: &str = "To join again as a new node, empty its data directory, or start it with cluster.peers and \
    cluster.rejoin_after_removal";
