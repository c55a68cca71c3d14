//! `callboard.peer.v1.MembershipService`: joins, greetings and lease renewals.

use callboard_proto::peer::v1::{
    GreetRequest, GreetResponse, HandOverRequest, HandOverResponse, JoinRequest, JoinResponse,
    ListLeasesRequest, ListLeasesResponse, RenewLeaseRequest, RenewLeaseResponse,
    membership_service_server::{MembershipService, MembershipServiceServer},
};
use callboard_transport::{peer::PeerNode, status::to_status};
use callboard_types::{CallError, ErrorKind, NodeId, Tick};
use tonic::{Request, Response, Status};

use super::peer::check;
use crate::{
    lease::Timings,
    machine::{Command, command::AllocateNode},
    peer_context::PeerContext,
    transfer::transfer_leadership,
};

/// The maximum message size. Messages contain only names and addresses.
const MESSAGE_BYTES_MAX: usize = 1024 * 1024;
/// The maximum length of a joining node's directory id or address, in bytes.
const NAME_BYTES_MAX: usize = 512;

/// The membership service. Until this node is a member, it handles only greetings.
#[derive(Clone, Debug)]
pub struct Membership {
    peer_context: PeerContext,
    timings: Timings,
}

impl Membership {
    pub(crate) fn new(peer_context: PeerContext, timings: Timings) -> Self {
        Self { peer_context, timings }
    }

    /// Returns the server for the peer listener, with its size limit. The listener must be guarded by
    /// [`callboard_transport::peer::PeerGuard`].
    #[must_use]
    pub fn into_server(self) -> MembershipServiceServer<Self> {
        MembershipServiceServer::new(self).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Assigns a node id to the joining node's data directory.
    async fn admit(&self, request: JoinRequest) -> Result<JoinResponse, CallError> {
        let member = self.peer_context.member()?;
        let names = [&request.folder_id, &request.address, &request.peer_address];
        if names.iter().any(|name| name.is_empty() || name.len() > NAME_BYTES_MAX) {
            return Err(CallError::new(
                ErrorKind::InvalidArgument,
                "a join request needs a data directory id, a gateway address and a peer address; one of them \
                     is missing or too long",
            ));
        }
        if member.proposer.replicated.read().machine.cluster_id().is_empty() {
            let text = "the cluster is still being created, or this node has not received the cluster metadata \
                yet; try again";
            return Err(CallError::new(ErrorKind::StoreUnavailable, text));
        }
        let data_dir_id = request.folder_id.clone();
        let command = Command::AllocateNode(AllocateNode {
            data_dir_id: request.folder_id,
            address: request.address,
            peer_address: request.peer_address,
            commands_min: request.commands_min,
            commands_max: request.commands_max,
        });
        member.proposer.propose(&command).await?;
        let node = member.proposer.replicated.read().machine.node_of_data_dir(&data_dir_id);
        let (Some(node), Some(own)) = (node, self.peer_context.peers().identity()) else {
            // The node was removed immediately after it was added.
            let text = "the node was removed from the cluster while it was joining; try again";
            return Err(CallError::new(ErrorKind::StoreUnavailable, text));
        };
        Ok(JoinResponse {
            cluster_id: own.cluster_id.clone(),
            group: own.group.clone(),
            node_id: node.0,
            ask_instead: String::new(),
        })
    }
}

#[tonic::async_trait]
impl MembershipService for Membership {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let joined = self.admit(request.into_inner()).await;
        joined.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn renew_lease(
        &self,
        request: Request<RenewLeaseRequest>,
    ) -> Result<Response<RenewLeaseResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let (node, member) = check(&self.peer_context, request.envelope.as_ref(), &extensions)?;
        Ok(Response::new(member.confirmer.renew(node, request).await))
    }

    async fn greet(
        &self,
        request: Request<GreetRequest>,
    ) -> Result<Response<GreetResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let proved = extensions.get::<PeerNode>().map_or(NodeId::ZERO, |peer| peer.0);
        if proved != NodeId(request.node_id) {
            let text = "the node id in the Greet request differs from the id that the sender authenticated with";
            return Err(to_status(&CallError::new(ErrorKind::PeerRefused, text)));
        }
        Ok(Response::new(self.peer_context.greet(&request, Tick::now())))
    }

    async fn list_leases(
        &self,
        request: Request<ListLeasesRequest>,
    ) -> Result<Response<ListLeasesResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let (_, member) = check(&self.peer_context, request.envelope.as_ref(), &extensions)?;
        if member.proposer.leadership().is_none() {
            return Ok(Response::new(ListLeasesResponse::default()));
        }
        let mut applied_at_least = 0;
        if request.confirm {
            match member.proposer.read_index().await {
                Some(index) => applied_at_least = index,
                None => return Ok(Response::new(ListLeasesResponse::default())),
            }
        }
        let leases = member.confirmer.registry().leases(&self.timings, Tick::now());
        Ok(Response::new(ListLeasesResponse { leading: true, leases, applied_at_least }))
    }

    async fn hand_over(
        &self,
        request: Request<HandOverRequest>,
    ) -> Result<Response<HandOverResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let (_, member) = check(&self.peer_context, request.envelope.as_ref(), &extensions)?;
        match transfer_leadership(&member.proposer, request.to_node).await {
            Ok(to_node) => Ok(Response::new(HandOverResponse { leading: true, to_node })),
            Err(error) if error.kind == ErrorKind::NotOwner => {
                Ok(Response::new(HandOverResponse::default()))
            }
            Err(error) => Err(to_status(&error)),
        }
    }
}
