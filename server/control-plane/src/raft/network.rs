//! Sends Raft messages between nodes, over `callboard.peer.v1.RaftService`.
//!
//! Requests are unary, and an RPC is opened only when openraft has a request to send. A dead peer therefore costs one
//! attempt per backoff period instead of a busy loop. Every request has an envelope that names the cluster, the group
//! and the node. The receiver rejects a mismatched envelope before it decodes the body.

use std::{future::Future, io, time::Duration};

use callboard_proto::peer::v1::{
    AppendEntriesRequest, Envelope, InstallSnapshotRequest, TransferLeaderRequest, VoteRequest,
};
use openraft::{
    BasicNode, OptionalSend,
    error::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
    raft,
};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{
    codec,
    messages::{AppendReply, Ballot},
    snapshot_store::{CHUNK_BYTES, SnapshotBytes},
    types::{Snapshot, TypeConfig, Vote},
};
use crate::peers::{Peers, RaftClient};

/// The minimum timeout for an append, so that a brief stall of the peer's disk does not cause all entries to be sent
/// again.
const APPEND_TIMEOUT_MIN: Duration = Duration::from_millis(500);
/// The time that each byte adds to an append's timeout. A large append that times out is sent again in full, so a fixed
/// timeout would keep it from ever reaching a slow peer.
const APPEND_TIME_PER_BYTE: Duration = Duration::from_micros(2);
/// For how long a leadership transfer is sent to the successor, and the pause between the attempts.
const TRANSFER_DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);
const TRANSFER_RETRY_PAUSE: Duration = Duration::from_millis(50);

type TransferResult = Result<raft::TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>>;

/// openraft's client for one peer.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    peers: Peers,
    target: u64,
    /// The peer's address in the Raft membership. The peer may have announced a newer address since.
    address: String,
}

impl RaftNetworkFactory<TypeConfig> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        Peer { peers: self.clone(), target, address: node.addr.clone() }
    }
}

// === impl Peer ===

impl Peer {
    fn client(&self) -> Result<RaftClient, Unreachable<TypeConfig>> {
        let client = self.peers.raft(self.target, &self.address);
        client.map_err(|error| Unreachable::from_string(error.to_string()))
    }

    fn envelope(&self) -> Option<Envelope> {
        Some(self.peers.envelope(self.target))
    }

    async fn request_vote(
        &self,
        request: &raft::VoteRequest<TypeConfig>,
        pre_vote: bool,
        option: RPCOption,
    ) -> Result<raft::VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.client()?;
        let body = codec::encode(&Ballot::new(request)).into();
        let request = VoteRequest { envelope: self.envelope(), body, pre_vote };
        let answer = await_response(option.hard_ttl(), client.vote(request)).await?;
        Ok(codec::decode(&answer.body).map_err(decode_error)?)
    }

    /// Repeats a transfer until the successor accepts it or the term ends. The leader stops confirming leases when it
    /// starts a transfer, and openraft makes only one attempt, which a busy successor misses.
    async fn deliver_transfer(
        self,
        request: raft::TransferLeaderRequest<TypeConfig>,
    ) -> TransferResult {
        let deadline = Instant::now() + TRANSFER_DELIVERY_TIMEOUT;
        loop {
            let result = self.send_transfer(&request, deadline - Instant::now()).await;
            let is_final =
                matches!(result, Ok(Ok(()) | Err(raft::TransferLeaderError::VoteChanged { .. })));
            if is_final || Instant::now() >= deadline {
                return result;
            }
            tokio::time::sleep(TRANSFER_RETRY_PAUSE).await;
        }
    }

    async fn send_transfer(
        &self,
        request: &raft::TransferLeaderRequest<TypeConfig>,
        timeout: Duration,
    ) -> TransferResult {
        let mut client = self.client()?;
        let body = codec::encode(request).into();
        let request = TransferLeaderRequest { envelope: self.envelope(), body };
        let answer = await_response(timeout, client.transfer_leader(request)).await?;
        Ok(codec::decode(&answer.body).map_err(decode_error)?)
    }

    /// Splits a snapshot into messages. The first message carries the vote, the metadata and the length.
    fn snapshot_chunks(&self, vote: Vote, snapshot: &Snapshot) -> Vec<InstallSnapshotRequest> {
        let header = (vote, &snapshot.meta, snapshot.snapshot.len());
        let first = InstallSnapshotRequest {
            envelope: self.envelope(),
            header: codec::encode(&header).into(),
            ..InstallSnapshotRequest::default()
        };
        let rest = snapshot.snapshot.chunks(CHUNK_BYTES).map(|chunk| InstallSnapshotRequest {
            chunk: chunk.to_vec().into(),
            ..InstallSnapshotRequest::default()
        });
        std::iter::once(first).chain(rest).collect()
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotBytes;

    async fn append_entries(
        &mut self,
        request: raft::AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<raft::AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.client()?;
        let body = codec::encode(&request);
        let transfer = APPEND_TIME_PER_BYTE * u32::try_from(body.len()).unwrap_or(u32::MAX);
        let timeout = option.hard_ttl().max(APPEND_TIMEOUT_MIN) + transfer;
        let message = AppendEntriesRequest { envelope: self.envelope(), body: body.into() };
        let answer = await_response(timeout, client.append_entries(message)).await?;
        let reply: AppendReply = codec::decode(&answer.body).map_err(decode_error)?;
        Ok(reply.into_result(&request).map_err(decode_error)?)
    }

    async fn vote(
        &mut self,
        request: raft::VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<raft::VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(&request, false, option).await
    }

    async fn pre_vote(
        &mut self,
        request: raft::VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<raft::VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(&request, true, option).await
    }

    async fn transfer_leader(
        &mut self,
        request: raft::TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> TransferResult {
        if *request.to_node_id() != self.target {
            return self.send_transfer(&request, option.hard_ttl()).await;
        }
        // The delivery is a task, because openraft drops this future after half an election timeout.
        let delivery = tokio::spawn(self.clone().deliver_transfer(request));
        delivery.await.map_err(|error| NetworkError::new(&error))?
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<raft::SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let mut client = self.client()?;
        let pieces = futures::stream::iter(self.snapshot_chunks(vote, &snapshot));
        let sending = await_response(option.hard_ttl(), client.install_snapshot(pieces));
        let answer = tokio::select! {
            closed = cancel => return Err(closed.into()),
            answer = sending => answer?,
        };
        Ok(codec::decode(&answer.body).map_err(decode_error)?)
    }
}

/// Waits for a response with a timeout. Reports an unavailable or unresponsive peer as `Unreachable`, which makes
/// openraft back off.
async fn await_response<T>(
    timeout: Duration,
    answer: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, RPCError<TypeConfig>> {
    match tokio::time::timeout(timeout, answer).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) if status.code() == Code::Unavailable => {
            Err(Unreachable::new(&status).into())
        }
        Ok(Err(status)) => Err(NetworkError::new(&status).into()),
        Err(_) => {
            let late = io::Error::from(io::ErrorKind::TimedOut);
            Err(Unreachable::new(&late).into())
        }
    }
}

fn decode_error(error: codec::CodecError) -> NetworkError<TypeConfig> {
    NetworkError::new(&io::Error::from(error))
}
