//! The `callboard.control.v1` services for individual actors and host sessions.
//!
//! `GetActor` queries the actor's owner. `ListActors` reads the shared store, and queries every node for its active
//! actors.

mod list;
pub(super) mod pending;

use std::sync::Arc;

use callboard_proto::{
    control::v1::{
        Actor, CancelCallRequest, CancelCallResponse, CheckpointActorRequest,
        CheckpointActorResponse, DeactivateActorRequest, DeactivateActorResponse,
        DeleteActorRequest, DeleteActorResponse, GetActorRequest, GetActorResponse,
        GetRevisionRequest, GetRevisionResponse, ListActorsRequest, ListActorsResponse,
        ListHostsRequest, ListHostsResponse, ListRevisionsRequest, ListRevisionsResponse,
        RestoreActorRequest, RestoreActorResponse, ShardOwner,
        actors_service_server::ActorsService, hosts_service_server::HostsService,
    },
    peer::v1::survey_request::About,
    types::v1 as pb,
};
use callboard_statestore::StateStore;
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{CallError, ErrorKind, Target};
use tonic::{Request, Response, Status};

use super::{
    convert,
    stats_query::{StatsCollector, sees_host},
};
use crate::{
    activation::operate::AdminOperation,
    call::Payload,
    inspect::Inspector,
    queries::metadata::MetadataWriter,
    router::{Requester, Route, Router},
};

/// The default number of actors per page.
const PAGE_DEFAULT: usize = 100;
/// The maximum number of actors per page.
const PAGE_MAX: usize = 1_000;

/// The implementation of the actor, host and data services. Cheap to clone.
#[derive(Clone)]
pub struct Actors {
    pub(super) router: Router,
    pub(super) metadata: MetadataWriter,
    pub(super) store: Arc<dyn StateStore>,
    inspector: Inspector,
    pub(super) stats: StatsCollector,
}

impl std::fmt::Debug for Actors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Actors").finish_non_exhaustive()
    }
}

impl Actors {
    /// Creates the services. The inspector reads individual actors at their owners, and the stats collector queries all
    /// nodes.
    pub(crate) fn new(
        router: Router,
        store: Arc<dyn StateStore>,
        metadata: MetadataWriter,
        inspector: Inspector,
        stats: StatsCollector,
    ) -> Self {
        Self { router, metadata, store, inspector, stats }
    }

    /// Checks that the caller may perform the request on the actor.
    fn admit<T>(&self, request: &Request<T>, actor: Option<&pb::ActorId>) -> Result<(), Status> {
        let default_id = pb::ActorId::default();
        let target = convert::target_of(actor.unwrap_or(&default_id));
        self.router.admit(&AuthContext::of(request), &target).map_err(|error| to_status(&error))
    }

    async fn describe(&self, id: pb::ActorId, timer: &str) -> Result<Actor, CallError> {
        let catalog = Arc::clone(&self.router.catalog());
        // Operators may inspect a specific instance of a pool.
        let requester = if id.key.is_empty() {
            Requester::Caller { asynchronous: false }
        } else {
            Requester::Node
        };
        let route = self.router.route_for(requester, &catalog, id)?;
        let inspected = self.inspector.inspect(&route).await?;
        let (pending, more_pending) =
            pending::Pending::read(&*self.store, &route).await?.into_first(timer);
        if inspected.unknown && pending.is_empty() {
            let text = format!("actor {} has no stored state and is not active", route.actor_id());
            let error = CallError::new(ErrorKind::UnknownActor, text);
            let row =
                self.store.load(&[route.actor_id()]).await.ok().and_then(|mut it| it.pop()?);
            return Err(if row.is_some() { error.with("deleted", true) } else { error });
        }
        let Actor { condition, stuck, running, waiting, .. } = inspected.doing.unwrap_or_default();
        Ok(Actor {
            condition,
            stuck,
            running,
            waiting,
            pending,
            more_pending,
            active: inspected.active,
            revision: inspected.revision,
            state_bytes: inspected.state.map_or(0, |state| state.data.len() as u64),
            mailbox_depth: inspected.mailbox_depth,
            updated_at_ms: inspected.updated_at_ms,
            trouble: inspected.trouble,
            ..actor(&route)
        })
    }
}

/// Builds an actor's description with its id and shard owner.
fn actor(route: &Route) -> Actor {
    let owner = route.owner();
    Actor {
        actor: Some(convert::actor_id_to_proto(&route.actor_id())),
        shard: Some(ShardOwner { shard: route.shard, node_id: owner.node.0, epoch: owner.epoch.0 }),
        ..Actor::default()
    }
}

/// Returns the page size to use for a requested size, where 0 means the default.
pub(super) fn page_size(asked: u32) -> usize {
    match asked as usize {
        0 => PAGE_DEFAULT,
        size => size.min(PAGE_MAX),
    }
}

#[tonic::async_trait]
impl ActorsService for Actors {
    async fn checkpoint_actor(
        &self,
        request: Request<CheckpointActorRequest>,
    ) -> Result<Response<CheckpointActorResponse>, Status> {
        self.admit(&request, request.get_ref().actor.as_ref())?;
        let auth = AuthContext::of(&request);
        let actor = request.into_inner().actor;
        let reply = self
            .run_admin_operation(&auth, actor, AdminOperation::Checkpoint, Payload::default())
            .await;
        let revision = reply.map_err(|error| to_status(&error))?.revision.0;
        Ok(Response::new(CheckpointActorResponse { revision }))
    }

    async fn deactivate_actor(
        &self,
        request: Request<DeactivateActorRequest>,
    ) -> Result<Response<DeactivateActorResponse>, Status> {
        self.admit(&request, request.get_ref().actor.as_ref())?;
        let auth = AuthContext::of(&request);
        let actor = request.into_inner().actor;
        let reply = self
            .run_admin_operation(&auth, actor, AdminOperation::Deactivate, Payload::default())
            .await;
        reply.map_err(|error| to_status(&error))?;
        Ok(Response::new(DeactivateActorResponse {}))
    }

    async fn delete_actor(
        &self,
        request: Request<DeleteActorRequest>,
    ) -> Result<Response<DeleteActorResponse>, Status> {
        self.admit(&request, request.get_ref().actor.as_ref())?;
        let auth = AuthContext::of(&request);
        let actor = request.into_inner().actor;
        let reply = self
            .run_admin_operation(&auth, actor, AdminOperation::Delete, Payload::default())
            .await;
        let revision = reply.map_err(|error| to_status(&error))?.revision.0;
        Ok(Response::new(DeleteActorResponse { revision }))
    }

    async fn list_revisions(
        &self,
        request: Request<ListRevisionsRequest>,
    ) -> Result<Response<ListRevisionsResponse>, Status> {
        self.admit(&request, request.get_ref().actor.as_ref())?;
        let page = self.revisions(request.into_inner()).await;
        page.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn get_revision(
        &self,
        request: Request<GetRevisionRequest>,
    ) -> Result<Response<GetRevisionResponse>, Status> {
        self.admit(&request, request.get_ref().actor.as_ref())?;
        let past = self.revision(request.into_inner()).await;
        past.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn restore_actor(
        &self,
        request: Request<RestoreActorRequest>,
    ) -> Result<Response<RestoreActorResponse>, Status> {
        self.admit(&request, request.get_ref().actor.as_ref())?;
        let restored = self.restore(&AuthContext::of(&request), request.into_inner()).await;
        restored.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn cancel_call(
        &self,
        request: Request<CancelCallRequest>,
    ) -> Result<Response<CancelCallResponse>, Status> {
        self.admit(&request, request.get_ref().actor.as_ref())?;
        let cancelled = self.cancel(request.into_inner()).await;
        let cancelled = cancelled.map_err(|error| to_status(&error))?;
        Ok(Response::new(CancelCallResponse { cancelled }))
    }

    async fn list_actors(
        &self,
        request: Request<ListActorsRequest>,
    ) -> Result<Response<ListActorsResponse>, Status> {
        let auth = AuthContext::of(&request);
        let request = request.into_inner();
        let system = convert::system_or_default(&request.system);
        let target = Target::keys(system, &request.r#type, &request.key_prefix);
        self.router.admit(&auth, &target).map_err(|error| to_status(&error))?;
        let page = self.list(request).await;
        page.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn get_actor(
        &self,
        request: Request<GetActorRequest>,
    ) -> Result<Response<GetActorResponse>, Status> {
        self.admit(&request, request.get_ref().actor.as_ref())?;
        let GetActorRequest { actor, timer } = request.into_inner();
        let actor = self.describe(actor.unwrap_or_default(), &timer).await;
        let actor = actor.map_err(|error| to_status(&error))?;
        Ok(Response::new(GetActorResponse { actor: Some(actor) }))
    }
}

#[tonic::async_trait]
impl HostsService for Actors {
    async fn list_hosts(
        &self,
        request: Request<ListHostsRequest>,
    ) -> Result<Response<ListHostsResponse>, Status> {
        let auth = AuthContext::of(&request);
        let query = request.into_inner();
        let (all, silent_nodes) = match query.all_nodes {
            true => self.stats.query_cluster(About::Hosts(query)).await,
            false => (self.stats.query_local(About::Hosts(query)).await, Vec::new()),
        };
        let mut hosts = all.hosts;
        hosts.retain(|host| sees_host(&auth, &host.types));
        hosts.sort_by_key(|host| (host.node_id, host.session_id));
        Ok(Response::new(ListHostsResponse { hosts, silent_nodes }))
    }
}
