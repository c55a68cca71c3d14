//! `callboard.control.v1.DataService`: bulk export, import and purge. Reads go to the store. Changes are sent as calls
//! to the actors' owners.

mod discard;
mod export;
mod log;
mod pending;

use callboard_proto::{
    control::v1::{
        ActorData, DropPendingCallsRequest, DropPendingCallsResponse, ExportActorsRequest,
        ExportActorsResponse, ExportLogRequest, ExportLogResponse, ImportActorsRequest,
        ImportActorsResponse, ImportLogRequest, ImportLogResponse, ImportResult,
        ListPendingCallsRequest, ListPendingCallsResponse, PurgeActorsRequest, PurgeActorsResponse,
        data_service_server::DataService,
    },
    types::v1 as pb,
};
use callboard_statestore::StateBlob;
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::{CallError, Durability, ErrorKind, Millis, Revision, Tick, limits};
use futures::future::join_all;
use tokio::sync::oneshot;
use tonic::{Request, Response, Status};

use super::{admin_operations::stopped, control::Actors, convert};
use crate::{
    activation::operate::{AdminOperation, ImportOutcome, PastState},
    budget::MemoryCategory,
    call::{Payload, Reply, ReplyTo, generate_id},
    derived::Times,
    router::Route,
};

impl Actors {
    async fn import(
        &self,
        auth: &AuthContext,
        request: ImportActorsRequest,
    ) -> Result<ImportActorsResponse, CallError> {
        let calls = try_each(request.actors, |actor| self.check_import(auth, actor))?;
        if request.validate_only {
            return Ok(ImportActorsResponse::default());
        }
        let replies = self
            .run_on_all(auth, AdminOperation::Import { replace: request.replace }, calls)
            .await?;
        let results =
            replies.iter().map(|reply| match ImportOutcome::decode(&reply.payload.data) {
                Some(ImportOutcome::Created) => ImportResult::Created,
                Some(ImportOutcome::Replaced) => ImportResult::Replaced,
                Some(ImportOutcome::Unchanged) => ImportResult::Unchanged,
                Some(ImportOutcome::Conflict) => ImportResult::Conflict,
                None => ImportResult::Unspecified,
            });
        Ok(ImportActorsResponse { results: results.map(i32::from).collect() })
    }

    fn check_import(
        &self,
        auth: &AuthContext,
        data: ActorData,
    ) -> Result<(Route, Payload), CallError> {
        let route = self.admitted(auth, data.actor.unwrap_or_default())?;
        let definition = &route.actor_type.definition;
        if definition.durability == Durability::Volatile {
            let text = format!("type {} is volatile and stores no state", definition.name);
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        let tags = convert::tags_from_proto(data.tags);
        check_size("the tags have", tags.len(), limits::TAGS_BYTES_MAX)?;
        let times =
            Times { created: Millis(data.created_at_ms), updated: Millis(data.updated_at_ms) };
        if [times.created, times.updated].iter().any(|it| !(Millis(0)..=Millis::LAST).contains(it))
        {
            let text = "the times of an actor must be between the years 1970 and 9999";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        // An owner of an earlier release would take the times for tags.
        let has_times = times != Times::default() && !self.router.catalog().view.before_version_14;
        let tags = if has_times { times.after(&tags) } else { tags };
        let mut past = PastState { revision: Revision::ZERO, state: None, tags };
        if let Some(pb::Payload { content_type, type_url, data }) = data.state {
            check_size("the state has", data.len(), limits::STATE_BYTES_MAX)?;
            let names = content_type.len() + type_url.len();
            check_size("content type and type URL have", names, limits::IMPORT_TYPE_BYTES_MAX)?;
            past.state = Some(StateBlob { content_type, type_url, data });
        }
        Ok((route, past.encode()))
    }

    async fn purge(&self, auth: &AuthContext, actors: Vec<pb::ActorId>) -> Result<(), CallError> {
        let calls = try_each(actors, |id| Ok((self.admitted(auth, id)?, Payload::default())))?;
        self.run_on_all(auth, AdminOperation::Purge, calls).await.map(drop)
    }

    fn admitted(&self, auth: &AuthContext, id: pb::ActorId) -> Result<Route, CallError> {
        self.router.admit(auth, &convert::target_of(&id))?;
        self.one_actor(Some(id))
    }

    /// Runs an admin operation on many actors. Each worker receives its calls in one batch, so that they share loads
    /// and commits.
    async fn run_on_all(
        &self,
        auth: &AuthContext,
        operation: AdminOperation,
        calls: Vec<(Route, Payload)>,
    ) -> Result<Vec<Reply>, CallError> {
        self.router.budget().admit()?;
        for (route, _) in &calls {
            self.mark_if_projection(route, operation).await?;
        }
        let tick = Tick::now();
        let now = (tick, self.router.clock().at(tick));
        let mut queues: Vec<_> = (0..self.router.queues()).map(|_| Vec::new()).collect();
        let mut outcomes = Vec::with_capacity(calls.len());
        for (route, mut argument) in calls {
            let (to, outcome) = oneshot::channel();
            argument.data = self.router.budget().hold(MemoryCategory::Calls, argument.data);
            let call = operation.call(argument, generate_id(now.1), now, ReplyTo::Unary(to));
            queues[self.router.queue_of(&route)]
                .push(route.with_call(call.made_by(auth.caller.name())));
            outcomes.push(outcome);
        }
        for (queue, calls) in queues.into_iter().enumerate() {
            if !calls.is_empty() {
                self.router.send(queue, calls).await;
            }
        }
        try_each(join_all(outcomes).await, |outcome| match outcome {
            Ok(Err(error)) if error.kind == ErrorKind::UnknownAction => {
                let text = "the actor's node runs an older release, which cannot import or purge; upgrade all nodes first";
                Err(CallError::new(ErrorKind::ProtocolVersion, text))
            }
            Ok(outcome) => outcome,
            Err(_) => Err(stopped()),
        })
    }
}

/// Maps the items of a batch. An error includes the index of the failing item.
fn try_each<T, U>(
    items: Vec<T>,
    map: impl Fn(T) -> Result<U, CallError>,
) -> Result<Vec<U>, CallError> {
    let limit = limits::BULK_ACTORS_MAX;
    if items.len() > limit {
        let text = format!("a batch may have at most {limit} actors; nothing was done");
        return Err(CallError::new(ErrorKind::InvalidArgument, text).with("limit", limit));
    }
    let items = items.into_iter().enumerate();
    items.map(|(index, item)| map(item).map_err(|error| error.with("index", index))).collect()
}

fn check_size(what: &str, bytes: usize, limit: usize) -> Result<(), CallError> {
    if bytes <= limit {
        return Ok(());
    }
    let text = format!("{what} {bytes} bytes, over the limit of {limit}");
    Err(CallError::new(ErrorKind::StateTooLarge, text).with("limit", limit))
}

#[tonic::async_trait]
impl DataService for Actors {
    async fn export_actors(
        &self,
        request: Request<ExportActorsRequest>,
    ) -> Result<Response<ExportActorsResponse>, Status> {
        let page = self.export(&AuthContext::of(&request), request.get_ref()).await;
        page.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn import_actors(
        &self,
        request: Request<ImportActorsRequest>,
    ) -> Result<Response<ImportActorsResponse>, Status> {
        let results = self.import(&AuthContext::of(&request), request.into_inner()).await;
        results.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn export_log(
        &self,
        request: Request<ExportLogRequest>,
    ) -> Result<Response<ExportLogResponse>, Status> {
        let response = log::export(self, &AuthContext::of(&request), request.into_inner()).await;
        response.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn import_log(
        &self,
        request: Request<ImportLogRequest>,
    ) -> Result<Response<ImportLogResponse>, Status> {
        let response = log::import(self, &AuthContext::of(&request), request.into_inner()).await;
        response.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn purge_actors(
        &self,
        request: Request<PurgeActorsRequest>,
    ) -> Result<Response<PurgeActorsResponse>, Status> {
        let purged = self.purge(&AuthContext::of(&request), request.into_inner().actors).await;
        purged.map_err(|error| to_status(&error))?;
        Ok(Response::new(PurgeActorsResponse {}))
    }

    async fn list_pending_calls(
        &self,
        request: Request<ListPendingCallsRequest>,
    ) -> Result<Response<ListPendingCallsResponse>, Status> {
        let page = self.list_pending(&AuthContext::of(&request), request.into_inner()).await;
        page.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn drop_pending_calls(
        &self,
        request: Request<DropPendingCallsRequest>,
    ) -> Result<Response<DropPendingCallsResponse>, Status> {
        let dropped =
            self.drop_pending(&AuthContext::of(&request), request.into_inner().calls).await;
        dropped.map_err(|error| to_status(&error))?;
        Ok(Response::new(DropPendingCallsResponse {}))
    }
}
