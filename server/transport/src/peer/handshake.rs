//! The server side of `HandshakeService`.

use std::net::SocketAddr;

use bytes::Bytes;
use callboard_proto::peer::v1::{
    OpenRequest, OpenResponse, RedeemRequest, RedeemResponse,
    handshake_service_server::HandshakeService,
};
use callboard_types::{CallError, ErrorKind, NodeId};
use tonic::{Request, Response, Status};

use super::{
    ENCRYPTED, PeerIdentity,
    proof::{Answer, Nonce, Offer},
};
use crate::{
    accept::{Binding, ConnectInfo},
    auth::AUDIT,
    metrics::{PEER_REFUSED, PEER_SESSIONS_OPENED},
    status::to_status,
};

/// Responds to handshakes; see [`PeerIdentity::handshake_service`].
#[derive(Clone, Debug)]
pub struct Handshake {
    identity: PeerIdentity,
}

/// The error metadata key that carries a rejection's metrics label.
pub(super) const REFUSED_KEY: &str = "refused";
/// The label for a handshake that reached a different node than the caller expected.
pub(super) const OTHER_NODE: &str = "other_node";
/// The label for a handshake of a node with itself.
pub(super) const MYSELF: &str = "self";
/// The label for a handshake between nodes with different secrets.
pub(super) const SECRET: &str = "secret";

/// The metrics label and the error of a rejected handshake.
pub(super) type Refusal = (&'static str, CallError);

// === impl Handshake ===

impl Handshake {
    pub(super) fn new(identity: PeerIdentity) -> Self {
        Self { identity }
    }

    fn answer(
        &self,
        request: &OpenRequest,
        remote: Option<SocketAddr>,
        binding: Option<&Binding>,
    ) -> Result<OpenResponse, Refusal> {
        let protocol = self.common_version(request.protocol)?;
        let Ok(nonce) = <&Nonce>::try_from(request.nonce.as_ref()) else {
            return Err(refused("malformed", "the nonce must be 32 bytes long".to_owned()));
        };
        let offer = Offer {
            protocol: request.protocol,
            cluster_id: &request.cluster_id,
            from_node: request.from_node,
            to_node: request.to_node,
            nonce,
            binding,
        };
        let secrets = self.identity.0.secrets.load();
        // Check the secret first, so that an unauthenticated caller learns nothing about this node.
        let Some(secret) = secrets.of_offer(&offer, &request.proof) else {
            let text = "the secrets differ; set the same cluster.secret on every node".to_owned();
            return Err(refused(SECRET, text));
        };
        if binding.is_none() && protocol >= ENCRYPTED {
            let text = "both nodes support TLS, but this connection uses plain text; check whether a proxy or \
                firewall between the nodes is blocking TLS";
            return Err(refused("plain_text", text.to_owned()));
        }
        self.check_names(request, nonce)?;
        let local_node = self.identity.node();
        let own_nonce: Nonce = rand::random();
        let cluster_id = self.identity.cluster_id();
        let answer = Answer { protocol, cluster_id, node: local_node.0, nonce: &own_nonce };
        let token = secret.token(&offer, &answer);
        self.identity.0.sessions.open(token, NodeId(request.from_node), remote);
        self.identity.0.last_seen.record(NodeId(request.from_node), remote);
        Ok(OpenResponse {
            protocol,
            cluster_id: cluster_id.to_owned(),
            node_id: local_node.0,
            nonce: Bytes::copy_from_slice(&own_nonce),
            proof: Bytes::copy_from_slice(&secret.prove_answer(&offer, &answer)),
        })
    }

    /// Returns the newest protocol version that both nodes support. `theirs` is the newest version of the connecting
    /// node. That node rejects the returned version if it no longer supports it.
    fn common_version(&self, theirs: u32) -> Result<u32, Refusal> {
        let min = *self.identity.0.protocols.start();
        let max = *self.identity.0.protocols.end();
        if theirs >= min {
            return Ok(theirs.min(max));
        }
        let text = format!(
            "the receiving node supports versions {min} to {max} of the peer protocol, but the connecting node \
             supports only up to {theirs}; upgrade the connecting node"
        );
        Err(("version", CallError::new(ErrorKind::ProtocolVersion, text)))
    }

    /// Checks that the request comes from another node, and is meant for this node and this cluster.
    fn check_names(&self, request: &OpenRequest, nonce: &Nonce) -> Result<(), Refusal> {
        if self.identity.0.dialing.lock().contains(nonce) {
            return Err(refused(MYSELF, "the node has connected to itself".to_owned()));
        }
        let cluster_id = self.identity.cluster_id();
        let local_id = self.identity.node().0;
        if request.to_node != 0 && request.to_node != local_id {
            let text = match local_id {
                0 => "the receiving node has no id yet, because it has not joined a cluster"
                    .to_owned(),
                local_id => {
                    format!("the receiving node is node {local_id}, not node {}", request.to_node)
                }
            };
            return Err(refused(OTHER_NODE, text));
        }
        if cluster_id.is_empty() {
            return Ok(());
        }
        if !request.cluster_id.is_empty() && request.cluster_id != cluster_id {
            let text = format!(
                "the receiving node belongs to cluster {cluster_id}, but the connecting node belongs to {}; on both \
                 nodes, check that the configured peers and the data directory belong to the intended cluster",
                request.cluster_id
            );
            return Err(refused("cluster", text));
        }
        if request.from_node == local_id {
            let text = format!(
                "both nodes claim to be node {local_id}; if a data directory was copied, stop the node that uses the \
                 copy, and restart it with an empty data directory"
            );
            return Err(refused("same_node", text));
        }
        Ok(())
    }
}

pub(super) fn refused(label: &'static str, text: String) -> Refusal {
    (label, CallError::new(ErrorKind::PeerRefused, text).with(REFUSED_KEY, label))
}

fn reject((label, error): &Refusal, remote: Option<SocketAddr>) -> Status {
    ::metrics::counter!(PEER_REFUSED, "reason" => *label).increment(1);
    // Log only at debug level, because unauthenticated callers could flood the log. The counter and the caller's own
    // log report the rejection.
    tracing::debug!(?remote, reason = label, "a handshake was refused");
    to_status(error)
}

#[tonic::async_trait]
impl HandshakeService for Handshake {
    async fn open(&self, request: Request<OpenRequest>) -> Result<Response<OpenResponse>, Status> {
        let remote = request.remote_addr();
        let connection = request.extensions().get::<ConnectInfo>().cloned();
        let binding = connection.as_ref().and_then(ConnectInfo::binding);
        let request = request.into_inner();
        match self.answer(&request, remote, binding) {
            Ok(answer) => {
                ::metrics::counter!(PEER_SESSIONS_OPENED).increment(1);
                tracing::debug!(node = request.from_node, ?remote, "a peer opened a session");
                Ok(Response::new(answer))
            }
            Err(refusal) => Err(reject(&refusal, remote)),
        }
    }

    async fn redeem(
        &self,
        request: Request<RedeemRequest>,
    ) -> Result<Response<RedeemResponse>, Status> {
        let remote = request.remote_addr();
        let binding = request.extensions().get::<ConnectInfo>().and_then(ConnectInfo::binding);
        let granted = self.identity.grant(request.get_ref(), binding);
        let granted = granted.map_err(|refusal| reject(&refusal, remote))?;
        let remote = remote.map(|address| address.to_string()).unwrap_or_default();
        let expires_at_ms = request.get_ref().expires_at_ms;
        tracing::info!(target: AUDIT, outcome = "done", remote, expires_at_ms, "a join token was redeemed");
        Ok(Response::new(granted))
    }
}
