//! Who a node is to other nodes, and how both ends of a connection prove it.
//!
//! Nodes of one cluster share a secret. The first call on every connection is `HandshakeService.Open`: each side proves
//! by HMAC-SHA256 over both sides' fresh nonces, ids, the cluster's id and the protocol's version that it knows the
//! secret, without sending it. What comes of it is a session: a token that both sides derive and that goes as metadata
//! with every further call. A session belongs to its connection: a token that somebody overheard opens nothing elsewhere.
//!
//! * [`PeerIdentity`]: the secret, and who this node is once it knows. One per node, shared by the two below.
//! * [`PeerDialer`] makes a [`PeerChannel`] per purpose, fit for every generated client of `callboard.peer.v1`.
//! * [`PeerGuard`] is the layer around the listener for nodes; [`PeerIdentity::handshake_service`] is served behind it.
//!
//! # For services behind the guard
//!
//! The guard puts [`PeerNode`] into the extensions of every request: who the session's handshake proved to be. A message
//! that names its sender (`Envelope.from_node`) must be compared with it, and refused with
//! [`callboard_types::ErrorKind::PeerRefused`] if it names another: [`PeerNode::check`] does that. `PeerNode(NodeId::ZERO)`
//! is a node without a number, which the guard lets call `MembershipService.Join` and `Greet` only.
//!
//! # Encryption
//!
//! Connections are encrypted without certificates, and the proofs cover the connection: see `tls`. Nodes of releases before
//! that (protocol 1) speak plain text, and are spoken to in it. Two that both know TLS never do: the version that the caller
//! proves to speak says so. A site with a CA of its own has certificates verified as well: see [`MutualTls`].
//!
//! # Join tokens
//!
//! A new node may have a [`JoinToken`] in place of the secret, and exchanges it for the secret at any member.

mod channel;
mod complaints;
mod dial;
mod error;
mod guard;
mod handshake;
mod join_token;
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
pub use dial::Met;
pub use error::PeerError;
pub use guard::PeerGuard;
pub use handshake::Handshake;
pub use join_token::JoinToken;
pub use mutual_tls::MutualTls;

use complaints::Complaints;
use proof::{Nonce, Secret, Secrets};
use sessions::Sessions;
use tls::PeerTls;

/// The versions of the protocol between nodes that this build speaks.
pub const PROTOCOLS: RangeInclusive<u32> = 1..=ENCRYPTED;
/// The first version that is spoken over TLS only.
const ENCRYPTED: u32 = 2;
/// Shortest secret of a cluster, in bytes.
pub const SECRET_BYTES_MIN: usize = 16;
/// How long a join token may be valid, in days. Only a change of the secret ends one early.
pub const JOIN_TOKEN_DAYS_MAX: u64 = 7;
/// Sessions that a node keeps. A node opens two or three with each of its peers; a cluster has at most 100 or so.
pub const SESSIONS_MAX: usize = 1_024;
/// How long connecting to a peer may take.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a handshake may take, on either side.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a connection between nodes may be silent before it is asked for a sign of life. Half of a lease, so that
/// calls on a dead connection are taken up again about when their actors are elsewhere.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the sign of life may take.
pub const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Largest message of a handshake.
const HANDSHAKE_BYTES_MAX: usize = 4 * 1024;
/// Metadata that carries the session's token.
const SESSION_KEY: &str = "callboard-peer-session";
/// Metadata of a refusal that says that the token opens nothing (any more): a new handshake is due.
const SESSION_UNKNOWN_KEY: &str = "callboard-peer-session-unknown";

/// The node at the other end of a session, as its handshake proved. In the extensions of every request behind
/// [`PeerGuard`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerNode(pub NodeId);

/// The secret of the cluster, and who this node is in it once that is known. Cheap to clone; all clones are one.
#[derive(Clone, Debug)]
pub struct PeerIdentity(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    secrets: ArcSwap<Secrets>,
    tls: PeerTls,
    protocols: RangeInclusive<u32>,
    settled: OnceLock<Settled>,
    /// What join tokens expire by. Set once the node is a member.
    clock: OnceLock<ClusterClock>,
    sessions: Sessions,
    /// Nonces of handshakes that this node begins now: one that comes back was sent to itself.
    dialing: Mutex<Vec<Nonce>>,
    complaints: Complaints,
}

/// A node's name for life.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Settled {
    cluster_id: String,
    node: NodeId,
}

// === impl PeerNode ===

impl PeerNode {
    /// Refuses a message that names another sender than its session's.
    ///
    /// # Errors
    /// [`ErrorKind::PeerRefused`].
    pub fn check(self, claimed: NodeId) -> Result<(), CallError> {
        if self.0 == claimed && claimed != NodeId::ZERO {
            return Ok(());
        }
        let text = format!(
            "the message says that node {claimed} sent it, and its connection is node {}'s; it was \
             not read",
            self.0
        );
        Err(CallError::new(ErrorKind::PeerRefused, text))
    }
}

// === impl PeerIdentity ===

impl PeerIdentity {
    /// A node that knows the cluster's secret and not yet its own name. Secrets shorter than [`SECRET_BYTES_MIN`] are for
    /// the configuration to refuse.
    #[must_use]
    pub fn new(secret: impl AsRef<[u8]>) -> Self {
        Self::with_protocols(secret, PROTOCOLS)
    }

    /// The same for a node that talks only to nodes with a certificate of its site's CAs.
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
            settled: OnceLock::new(),
            clock: OnceLock::new(),
            sessions: Sessions::new(SESSIONS_MAX),
            dialing: Mutex::default(),
            complaints: Complaints::default(),
        }))
    }

    /// From now on this secret is proved. The previous one, if any, is taken too, and proved to nodes without the new one.
    /// Connections that there are stay.
    pub fn renew(&self, secret: impl AsRef<[u8]>, previous: Option<impl AsRef<[u8]>>) {
        self.0.secrets.store(Arc::new(Secrets {
            current: Secret::new(secret.as_ref()),
            previous: previous.map(|previous| Secret::new(previous.as_ref())),
        }));
    }

    /// New connections of a node that began [`with_certificates`](Self::with_certificates) use these. Others stay.
    pub fn renew_certificates(&self, certificates: MutualTls) {
        self.0.tls.renew(certificates);
    }

    /// What the listener for nodes is to speak.
    #[must_use]
    pub fn tls(&self) -> Tls {
        self.0.tls.listening.clone()
    }

    /// Tells the node its name. From now on it refuses other clusters, in both directions.
    ///
    /// # Panics
    /// If it was told another name before: a node keeps its name for life.
    pub fn settle(&self, cluster_id: impl Into<String>, node: NodeId) {
        let settled = Settled { cluster_id: cluster_id.into(), node };
        let known = self.0.settled.get_or_init(|| settled.clone());
        assert_eq!(*known, settled, "a node keeps its name for life");
    }

    /// The node's number; [`NodeId::ZERO`] before it is settled.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.0.settled.get().map_or(NodeId::ZERO, |settled| settled.node)
    }

    /// The cluster; empty before the node is settled.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        self.0.settled.get().map_or("", |settled| &settled.cluster_id)
    }

    /// Answers handshakes. To be served on the listener for nodes, behind [`PeerGuard`].
    #[must_use]
    pub fn handshake_service(&self) -> HandshakeServiceServer<Handshake> {
        HandshakeServiceServer::new(Handshake::new(self.clone()))
            .max_decoding_message_size(HANDSHAKE_BYTES_MAX)
    }

    /// Who the session with this token is, if it is one and came over this connection.
    fn session(&self, token: &[u8], remote: Option<SocketAddr>) -> Option<PeerNode> {
        self.0.sessions.find(token, remote)
    }
}

#[cfg(test)]
mod tests;
