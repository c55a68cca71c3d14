//! Errors from connecting to another node, with messages written for operators.

use callboard_types::{CallError, ErrorKind};
use tonic::Status;

use super::handshake::{OTHER_NODE, REFUSED_KEY, SECRET};
use crate::status::to_status;

/// The reason why a connection to a peer failed. No call was sent. `peer` is "node 2 at host:port", or only the
/// address.
///
/// [`super::PeerChannel`] returns it as the source of its [`Status`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PeerError {
    /// The connection was refused or timed out.
    #[error("{peer} cannot be reached: {reason}")]
    Unreachable {
        /// The peer.
        peer: String,
        /// The network error.
        reason: String,
    },
    /// The server at the address does not implement the peer protocol.
    #[error(
        "{peer} does not respond like a node: {reason}. Check that the address is the node's peer address, not \
        its gateway or admin address"
    )]
    NotANode {
        /// The peer.
        peer: String,
        /// A description of the unexpected response.
        reason: String,
    },
    /// The peer refused the handshake.
    #[error("{peer} refused this node: {}", .error.message)]
    Refused {
        /// The peer.
        peer: String,
        /// The peer's error: [`ErrorKind::PeerRefused`] or [`ErrorKind::ProtocolVersion`].
        error: CallError,
    },
    /// The address is this node's own.
    #[error("{peer} is this node itself")]
    Myself {
        /// The address.
        peer: String,
    },
    /// The two nodes have no protocol version in common.
    #[error(
        "{peer} uses version {theirs} of the peer protocol, but this node supports {min} to {max}; upgrade the node \
         that runs the older release"
    )]
    Version {
        /// The peer.
        peer: String,
        /// The version that the peer chose.
        theirs: u32,
        /// The oldest version that this node supports.
        min: u32,
        /// The newest version that this node supports.
        max: u32,
    },
    /// The peer could not prove that it knows the secret.
    #[error(
        "{peer} does not have the secret of this cluster; set the same cluster.secret on every node"
    )]
    WrongSecret {
        /// The peer.
        peer: String,
    },
    /// One node rejected the other's certificate, or only one of them has a certificate.
    #[error(
        "TLS with {peer} failed: {reason}. Set cluster.tls_cert on all nodes or on none. Each certificate must be \
         valid for its node's address (or for cluster.tls_name, if set). Its CA must be in cluster.tls_ca on every node"
    )]
    Certificate {
        /// The peer.
        peer: String,
        /// The TLS error.
        reason: String,
    },
    /// The peer runs a release that does not support join tokens.
    #[error("{peer} does not support join tokens; upgrade it, or set cluster.secret on this node")]
    NoJoinTokens {
        /// The peer.
        peer: String,
    },
    /// The peer belongs to another cluster that has the same secret.
    #[error("{peer} belongs to {}, but this node belongs to {ours}", cluster(theirs))]
    ForeignCluster {
        /// The peer.
        peer: String,
        /// The peer's cluster id.
        theirs: String,
        /// This node's cluster id.
        ours: String,
    },
    /// The address belongs to a different node than expected.
    #[error("expected {peer}, but the node at that address is node {theirs} now")]
    OtherNode {
        /// The expected peer.
        peer: String,
        /// The id of the node that responded, or 0 if it has none.
        theirs: u64,
    },
}

/// Describes a cluster id, which is empty for a node that has not joined yet.
fn cluster(id: &str) -> String {
    if id.is_empty() { "no cluster yet".to_owned() } else { format!("cluster {id}") }
}

impl PeerError {
    /// Returns true if the error will persist until a node's settings change.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        !matches!(self, Self::Unreachable { .. } | Self::OtherNode { .. } | Self::Myself { .. })
    }

    /// Returns true if the two nodes have different secrets, regardless of which one detected it.
    pub(super) fn is_secret_mismatch(&self) -> bool {
        match self {
            Self::WrongSecret { .. } => true,
            Self::Refused { error, .. } => {
                error.metadata.get(REFUSED_KEY).is_some_and(|why| why == SECRET)
            }
            _ => false,
        }
    }

    /// Returns the `reason` label for metrics.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Unreachable { .. } => "unreachable",
            Self::NotANode { .. } => "not_a_node",
            Self::Refused { .. } => "refused",
            Self::Myself { .. } => "self",
            Self::Version { .. } => "version",
            Self::WrongSecret { .. } => "secret",
            Self::Certificate { .. } => "certificate",
            Self::NoJoinTokens { .. } => "join_token",
            Self::ForeignCluster { .. } => "cluster",
            Self::OtherNode { .. } => "other_node",
        }
    }
}

impl From<PeerError> for Status {
    fn from(error: PeerError) -> Self {
        let kind = match &error {
            PeerError::Unreachable { .. } | PeerError::OtherNode { .. } => None,
            // Treat a certificate error as retryable, because a peer that crashes during the handshake causes it too.
            PeerError::Certificate { .. } => None,
            // Another node now has this address. Treat this as retryable, so that the request goes to the next leader
            // or owner.
            PeerError::Refused { error, .. }
                if error.metadata.get(REFUSED_KEY).is_some_and(|why| why == OTHER_NODE) =>
            {
                None
            }
            PeerError::Version { .. } => Some(ErrorKind::ProtocolVersion),
            PeerError::Refused { error, .. } => Some(error.kind),
            PeerError::NotANode { .. }
            | PeerError::Myself { .. }
            | PeerError::WrongSecret { .. }
            | PeerError::NoJoinTokens { .. }
            | PeerError::ForeignCluster { .. } => Some(ErrorKind::PeerRefused),
        };
        let text = error.to_string();
        let mut status = match kind {
            Some(kind) => to_status(&CallError::new(kind, text)),
            None => Self::unavailable(text),
        };
        status.set_source(std::sync::Arc::new(error));
        status
    }
}
