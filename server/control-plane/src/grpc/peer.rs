//! `callboard.peer.v1.RaftService`: Raft requests from other nodes.
//!
//! The envelope is checked before the body is decoded, so a request for another cluster, group or node is rejected
//! without effect. The sender was authenticated when it connected; see [`callboard_transport::peer`].

use callboard_proto::peer::v1::{
    AppendEntriesRequest, AppendEntriesResponse, Envelope, InstallSnapshotRequest,
    InstallSnapshotResponse, ProposeRequest, ProposeResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
    raft_service_server::{RaftService, RaftServiceServer},
};
use callboard_transport::{peer::PeerNode, status::to_status};
use callboard_types::{CallError, ErrorKind, NodeId};
use openraft::{async_runtime::watch::WatchReceiver, raft};
use tonic::{Extensions, Request, Response, Status, Streaming};

use crate::{
    peer_context::{PeerContext, PeerHandlers},
    peers::PEER_MESSAGE_BYTES_MAX,
    propose::stopped,
    raft::{
        codec::{self, FORMAT},
        messages::{AppendReply, Ballot},
        snapshot_store::SNAPSHOT_BYTES_MAX,
        types::{Proposal, Snapshot, SnapshotMeta, TypeConfig, Vote},
    },
};

/// How far another node's term may be ahead of this node's. Each election adds one, so a larger gap means corruption,
/// and accepting it could exhaust the range of terms.
const TERMS_AHEAD_MAX: u64 = 1 << 32;

/// Serves the other nodes of the cluster, once this node is a member.
#[derive(Clone, Debug)]
pub struct PeerService(PeerContext);

impl PeerService {
    pub(crate) fn new(peer_context: PeerContext) -> Self {
        Self(peer_context)
    }

    /// Returns the server for the peer listener, with its size limits. The listener must be guarded by
    /// [`callboard_transport::peer::PeerGuard`].
    #[must_use]
    pub fn into_server(self) -> RaftServiceServer<Self> {
        RaftServiceServer::new(self)
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX)
    }

    /// Rejects a vote whose term is too high to have been reached by elections.
    fn check_term(member: &PeerHandlers, vote: &Vote) -> Result<(), Status> {
        let local_term = member.proposer.term();
        if vote.leader_id.term > local_term.saturating_add(TERMS_AHEAD_MAX) {
            let text = format!(
                "the sending node's Raft term {} is too high to have been reached by elections; the receiving node \
                 is at term {local_term}. The sending node has a damaged log: empty its data directory, and let it join \
                 again",
                vote.leader_id.term
            );
            return Err(to_status(&CallError::new(ErrorKind::InvalidArgument, text)));
        }
        Ok(())
    }
}

/// Checks a message's sender and recipient. Returns the sender and the components that serve it.
pub(super) fn check<'a>(
    peer_context: &'a PeerContext,
    envelope: Option<&Envelope>,
    extensions: &Extensions,
) -> Result<(NodeId, &'a PeerHandlers), Status> {
    let refuse = |kind, text: String| Err(to_status(&CallError::new(kind, text)));
    let Some(envelope) = envelope else {
        return refuse(ErrorKind::InvalidArgument, "the peer request has no envelope".into());
    };
    if u32::from(FORMAT) != envelope.format {
        let text = format!(
            "the receiving node uses peer format {FORMAT}, but the sending node uses format {}",
            envelope.format
        );
        return refuse(ErrorKind::ProtocolVersion, text);
    }
    let member = peer_context.member().map_err(|error| to_status(&error))?;
    let Some(own) = peer_context.peers().identity() else {
        return refuse(ErrorKind::ShuttingDown, "this node has not joined a cluster yet".into());
    };
    if envelope.cluster_id != own.cluster_id || envelope.group != own.group {
        let text = "the request came from a node of another cluster. Check the peer addresses of the sending and \
            receiving nodes. If you ran `callboard cluster recover`, either node may still have a data directory \
            from before the recovery. In that case, find out which node has the old directory, and let only that \
            node join again with a new, empty directory";
        return refuse(ErrorKind::PeerRefused, text.into());
    }
    if envelope.to_node != own.node_id {
        let text = format!(
            "the request reached node {}, but was addressed to node {}",
            own.node_id, envelope.to_node
        );
        return refuse(ErrorKind::PeerRefused, text);
    }
    let from = NodeId(envelope.from_node);
    let proved = extensions.get::<PeerNode>().copied().unwrap_or(PeerNode(NodeId::ZERO));
    proved.check(from).map_err(|error| to_status(&error))?;
    Ok((from, member))
}

fn malformed(what: &str) -> Status {
    to_status(&CallError::new(ErrorKind::InvalidArgument, format!("{what} cannot be decoded")))
}

fn halted<E>(_: E) -> Status {
    to_status(&stopped())
}

#[tonic::async_trait]
impl RaftService for PeerService {
    async fn append_entries(
        &self,
        request: Request<AppendEntriesRequest>,
    ) -> Result<Response<AppendEntriesResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let (_, member) = check(&self.0, request.envelope.as_ref(), &extensions)?;
        let entries: raft::AppendEntriesRequest<TypeConfig> =
            codec::decode(&request.body).map_err(|_| malformed("the entries"))?;
        Self::check_term(member, &entries.vote)?;
        let last = entries.last_log_id();
        let result = member.proposer.raft.append_entries(entries).await.map_err(halted)?;
        let answer = AppendReply::new(&result, last);
        Ok(Response::new(AppendEntriesResponse { body: codec::encode(&answer).into() }))
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let (_, member) = check(&self.0, request.envelope.as_ref(), &extensions)?;
        let ballot: Ballot = codec::decode(&request.body).map_err(|_| malformed("the vote"))?;
        Self::check_term(member, &ballot.vote)?;
        let raft = &member.proposer.raft;
        let own = raft.metrics().borrow_watched().vote;
        let ballot = ballot.into_request(own);
        let answer =
            if request.pre_vote { raft.pre_vote(ballot).await } else { raft.vote(ballot).await };
        let body = codec::encode(&answer.map_err(halted)?).into();
        Ok(Response::new(VoteResponse { body }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<InstallSnapshotRequest>>,
    ) -> Result<Response<InstallSnapshotResponse>, Status> {
        let (_, extensions, mut pieces) = request.into_parts();
        let first = pieces.message().await?.ok_or_else(|| malformed("an empty snapshot"))?;
        let (_, member) = check(&self.0, first.envelope.as_ref(), &extensions)?;
        let (vote, meta, length): (Vote, SnapshotMeta, usize) =
            codec::decode(&first.header).map_err(|_| malformed("the snapshot's header"))?;
        Self::check_term(member, &vote)?;
        if length > SNAPSHOT_BYTES_MAX {
            return Err(malformed("a snapshot that exceeds the size limit"));
        }
        // Grow the buffer as chunks arrive. The announced length is not trusted for an allocation.
        let mut bytes = first.chunk.to_vec();
        while let Some(piece) = pieces.message().await? {
            bytes.extend_from_slice(&piece.chunk);
            if bytes.len() > length {
                return Err(malformed("a snapshot longer than announced"));
            }
        }
        let snapshot: std::sync::Arc<[u8]> = bytes.into();
        if snapshot.len() != length || !crate::raft::state_machine::is_valid_snapshot(&snapshot) {
            return Err(malformed("a snapshot that is cut off or damaged"));
        }
        let snapshot = Snapshot { meta, snapshot };
        let installed = member.proposer.raft.install_full_snapshot(vote, snapshot).await;
        let body = codec::encode(&installed.map_err(halted)?).into();
        Ok(Response::new(InstallSnapshotResponse { body }))
    }

    async fn propose(
        &self,
        request: Request<ProposeRequest>,
    ) -> Result<Response<ProposeResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let (_, member) = check(&self.0, request.envelope.as_ref(), &extensions)?;
        let proposal = Proposal::from_bytes(request.body.to_vec());
        let reply = member.proposer.apply_for_peer(proposal).await;
        let body = reply.map_err(|error| to_status(&error))?.encode().into();
        Ok(Response::new(ProposeResponse { body }))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let (_, member) = check(&self.0, request.envelope.as_ref(), &extensions)?;
        let transfer = codec::decode(&request.body).map_err(|_| malformed("the transfer"))?;
        let answer = member.proposer.raft.handle_transfer_leader(transfer).await.map_err(halted)?;
        Ok(Response::new(TransferLeaderResponse { body: codec::encode(&answer).into() }))
    }
}
