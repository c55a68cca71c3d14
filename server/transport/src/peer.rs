//! Mutual authentication and encryption of connections between nodes.
//!
//! The nodes of a cluster share a secret. The first call on every connection is `HandshakeService.Open`, in which each
//! side proves that it knows the secret without sending it. The proof is an HMAC-SHA256 over both sides' fresh nonces
//! and ids, the cluster id and the protocol version. Both sides then derive a session token, which is sent as metadata
//! with every later call. A session is bound to its connection, so an intercepted token is useless on another one.
//!
//! * [`PeerIdentity`] holds the secret and, once known, the node's id. Each node has one, shared by the two types
//!   below.
//! * [`PeerDialer`] creates a [`PeerChannel`] per purpose, which works with every generated client of
//!   `callboard.peer.v1`.
//! * [`PeerGuard`] is the auth layer of the peer port. [`PeerIdentity::handshake_service`] is served behind it.
//!
//! # For services behind the guard
//!
//! The guard adds [`PeerNode`], the node that the handshake authenticated, to the extensions of every request. If a
//! message names its sender (`Envelope.from_node`), the service must call [`PeerNode::check`], which rejects a mismatch
//! with [`callboard_types::ErrorKind::PeerRefused`]. `PeerNode(NodeId::ZERO)` is a node that has no id yet. It may call
//! only `MembershipService.Join` and `Greet`.
//!
//! # Encryption
//!
//! Connections are encrypted without configured certificates, and the proofs cover the TLS connection (see `tls`).
//! Nodes that support only protocol 1 use plain text. Two nodes that both support TLS never use plain text, because the
//! proof covers the caller's protocol version. If the site has its own CA, certificates are verified as well (see
//! [`MutualTls`]).
//!
//! # Join tokens
//!
//! A new node may have a [`JoinToken`] instead of the secret, and can exchange it for the secret at any member.

mod channel;
mod dial;
mod dial_failure_log;
mod error;
mod guard;
mod handshake;
mod join_token;
mod last_seen;
mod mutual_tls;
mod proof;
mod sessions;
mod tls;

use std::{
    net::SocketAddr,
    ops::RangeInclusive,
    sync::{Arc, OnceLock},
    time::Duration,
};

use arc_swap::ArcSwap;
use callboard_proto::peer::v1::handshake_service_server::HandshakeServiceServer;
use callboard_types::{CallError, ErrorKind, NodeId, clock::ClusterClock};
use parking_lot::Mutex;

use crate::accept::Tls;
pub use channel::{PeerChannel, PeerDialer};
pub use dial::PeerInfo;
pub use error::PeerError;
pub use guard::PeerGuard;
pub use handshake::Handshake;
pub use join_token::JoinToken;
pub use mutual_tls::MutualTls;
pub use proof::DiscoveryKey;

use dial_failure_log::DialFailureLog;
use last_seen::LastSeen;
use proof::{Nonce, Secret, Secrets};
use sessions::Sessions;
use tls::PeerTls;

/// The versions of the peer protocol that this build supports.
pub const PROTOCOLS: RangeInclusive<u32> = 1..=ENCRYPTED;
/// The first protocol version that requires TLS.
const ENCRYPTED: u32 = 2;
/// The minimum length of a cluster secret, in bytes.
pub const SECRET_BYTES_MIN: usize = 16;
/// The maximum validity of a join token, in days. A token can be revoked only by rotating the secret.
pub const JOIN_TOKEN_DAYS_MAX: u64 = 7;
/// The maximum number of sessions per node. A node opens two or three sessions with each peer, and a cluster has at
/// most about 100 nodes.
pub const SESSIONS_MAX: usize = 1_024;
/// How long connecting to a peer may take.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a handshake may take, on either side.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a peer connection may be idle before a ping is sent. It is half a lease period, so that a dead peer is
/// detected at about the time when its shards move. Calls to that peer can then be retried at the new owners.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for the response to a ping.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum size of a handshake message, in bytes.
const HANDSHAKE_BYTES_MAX: usize = 4 * 1024;
/// The metadata key of the session token.
const SESSION_KEY: &str = "callboard-peer-session";
/// The metadata key that is set when a request is rejected because its session is unknown. The caller must then repeat
/// the handshake.
const SESSION_UNKNOWN_KEY: &str = "callboard-peer-session-unknown";

/// The node that a session's handshake authenticated. [`PeerGuard`] adds it to the extensions of every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerNode(pub NodeId);

/// The cluster secret and, once known, this node's id and cluster id. Cheap to clone; all clones share their state.
#[derive(Clone, Debug)]
pub struct PeerIdentity(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    secrets: ArcSwap<Secrets>,
    tls: PeerTls,
    protocols: RangeInclusive<u32>,
    membership: OnceLock<Membership>,
    /// The clock for the expiry of join tokens. Set once the node is a member.
    clock: OnceLock<ClusterClock>,
    sessions: Sessions,
    /// The nonces of this node's outgoing handshakes. Receiving one of them means that the node has dialed itself.
    dialing: Mutex<Vec<Nonce>>,
    dial_failures: DialFailureLog,
    last_seen: LastSeen,
}

/// A node's permanent identity.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Membership {
    cluster_id: String,
    node: NodeId,
}

// === impl PeerNode ===

impl PeerNode {
    /// Checks that the sender named in a message is the session's node.
    ///
    /// # Errors
    /// Returns [`ErrorKind::PeerRefused`] if it is not.
    pub fn check(self, claimed: NodeId) -> Result<(), CallError> {
        if self.0 == claimed && claimed != NodeId::ZERO {
            return Ok(());
        }
        let text = format!(
            "the message claims to be from node {claimed}, but its connection belongs to node {}; the message was \
             ignored",
            self.0
        );
        Err(CallError::new(ErrorKind::PeerRefused, text))
    }
}

// === impl PeerIdentity ===

impl PeerIdentity {
    /// Creates the identity of a node that has the cluster secret but no id yet. The caller must reject secrets shorter
    /// than [`SECRET_BYTES_MIN`].
    #[must_use]
    pub fn new(secret: impl AsRef<[u8]>) -> Self {
        Self::with_protocols(secret, PROTOCOLS)
    }

    /// Like [`new`](Self::new), but also requires peers to present a certificate from the site's CAs.
    #[must_use]
    pub fn with_certificates(secret: impl AsRef<[u8]>, certificates: MutualTls) -> Self {
        Self::with_tls(secret, PROTOCOLS, PeerTls::mutual(certificates))
    }

    fn with_protocols(secret: impl AsRef<[u8]>, protocols: RangeInclusive<u32>) -> Self {
        Self::with_tls(secret, protocols, PeerTls::new())
    }

    fn with_tls(secret: impl AsRef<[u8]>, protocols: RangeInclusive<u32>, tls: PeerTls) -> Self {
        Self(Arc::new(Inner {
            secrets: ArcSwap::from_pointee(Secrets {
                current: Secret::new(secret.as_ref()),
                previous: None,
            }),
            tls,
            protocols,
            membership: OnceLock::new(),
            clock: OnceLock::new(),
            sessions: Sessions::new(SESSIONS_MAX),
            dialing: Mutex::default(),
            dial_failures: DialFailureLog::default(),
            last_seen: LastSeen::default(),
        }))
    }

    /// Replaces the secret for new connections. The previous secret, if any, is still accepted, and is used with nodes
    /// that lack the new one. Existing connections are not affected.
    pub fn renew(&self, secret: impl AsRef<[u8]>, previous: Option<impl AsRef<[u8]>>) {
        self.0.secrets.store(Arc::new(Secrets {
            current: Secret::new(secret.as_ref()),
            previous: previous.map(|previous| Secret::new(previous.as_ref())),
        }));
    }

    /// Returns the discovery keys of the current secret and, during a rotation, of the previous one.
    #[must_use]
    pub fn discovery_keys(&self) -> Vec<DiscoveryKey> {
        let secrets = self.0.secrets.load();
        std::iter::once(&secrets.current)
            .chain(&secrets.previous)
            .map(DiscoveryKey::derive)
            .collect()
    }

    /// Replaces the certificates for new connections. Applies only to an identity created by
    /// [`with_certificates`](Self::with_certificates).
    pub fn renew_certificates(&self, certificates: MutualTls) {
        self.0.tls.renew(certificates);
    }

    /// Returns the TLS configuration of the peer port.
    #[must_use]
    pub fn tls(&self) -> Tls {
        self.0.tls.listening.clone()
    }

    /// Sets the node's id and cluster id. After this, the node rejects incoming and outgoing connections with other
    /// clusters.
    ///
    /// # Panics
    /// Panics if a different identity was set before, because a node's identity never changes.
    pub fn set_membership(&self, cluster_id: impl Into<String>, node: NodeId) {
        let membership = Membership { cluster_id: cluster_id.into(), node };
        let stored = self.0.membership.get_or_init(|| membership.clone());
        assert_eq!(*stored, membership, "a node's identity never changes");
    }

    /// Returns the node's id, or [`NodeId::ZERO`] if it is not set yet.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.membership.get().map_or(NodeId::ZERO, |membership| membership.node)
    }

    /// Returns the cluster id, or an empty string if it is not set yet.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        self.0.membership.get().map_or("", |membership| &membership.cluster_id)
    }

    /// Returns the handshake service. Serve it on the peer port, behind [`PeerGuard`].
    #[must_use]
    pub fn handshake_service(&self) -> HandshakeServiceServer<Handshake> {
        HandshakeServiceServer::new(Handshake::new(self.clone()))
            .max_decoding_message_size(HANDSHAKE_BYTES_MAX)
    }

    /// Returns the node of the session with this token, if the session exists and belongs to the connection from
    /// `remote`.
    fn session(&self, token: &[u8], remote: Option<SocketAddr>) -> Option<PeerNode> {
        self.0.sessions.find(token, remote)
    }
}

#[cfg(test)]
mod tests;
