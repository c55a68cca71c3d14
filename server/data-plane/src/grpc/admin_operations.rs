//! The `ActorsService` methods that change a single actor or read its history.

use std::sync::Arc;

use callboard_proto::{
    control::v1::{
        CancelCallRequest, GetRevisionRequest, GetRevisionResponse, ListRevisionsRequest,
        ListRevisionsResponse, RestoreActorRequest, RestoreActorResponse, Revision as PbRevision,
        get_revision_request::At as ReadAt, restore_actor_request::At as RestoreAt,
    },
    types::v1 as pb,
};
use callboard_statestore::{HistoryAt, HistoryRow};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, ErrorKind, Millis, Revision, Tick};
use tokio::sync::oneshot;

use super::{
    control::pending::Pending,
    control::{Actors, page_size},
    convert,
};
use crate::{
    activation::operate::{AdminOperation, PastState, stop_call, withdraw_call},
    call::{Call, Payload, Reply, ReplyTo},
    router::{Requester, Route, Router},
    store::read_error,
    transcode,
};

/// The interval at which the store is polled until a cancelled outbox row is deleted.
const WITHDRAW_POLL: std::time::Duration = std::time::Duration::from_millis(25);

fn not_due(due_at: Millis, latest: Millis) -> Result<(), CallError> {
    if due_at > latest {
        return Ok(());
    }
    let text = "the call was not cancelled, because it is already due for delivery. If it is running, cancel it at \
        its target actor. If it waits behind a failing call to the same target, cancel that call first. A call cannot \
        be cancelled between attempts if its target is unavailable, or if it is a step of a pipe or forward";
    Err(CallError::new(ErrorKind::InvalidArgument, text))
}

impl Actors {
    /// Runs an admin operation at the actor's owner.
    pub(super) async fn run_admin_operation(
        &self,
        auth: &AuthContext,
        id: Option<pb::ActorId>,
        operation: AdminOperation,
        argument: Payload,
    ) -> Result<Reply, CallError> {
        let route = self.one_actor(id)?;
        self.mark_if_projection(&route, operation).await?;
        call_internal(&self.router, route, |request_id, now, to| {
            operation.call(argument, request_id, now, to).made_by(auth.caller.name())
        })
        .await
    }

    /// Marks the actor's type as needing a rebuild if it is a projection, and the operation changes the actor's state.
    pub(super) async fn mark_if_projection(
        &self,
        route: &Route,
        operation: AdminOperation,
    ) -> Result<(), CallError> {
        let changed = match operation {
            AdminOperation::Purge => "purged",
            AdminOperation::Delete => "deleted",
            AdminOperation::Restore => "restored",
            AdminOperation::Import { .. } => "imported",
            _ => return Ok(()),
        };
        if route.actor_type.queries.projection.feeds.is_empty() {
            return Ok(());
        }
        let cause = format!("an operator has {changed} some of its actors");
        self.metadata.mark_damaged(route.actor_type.view.id, &cause).await
    }

    /// Permanently cancels a call at the actor's owner. Returns true if the call was found.
    pub(super) async fn cancel(&self, request: CancelCallRequest) -> Result<bool, CallError> {
        let id = request.actor.unwrap_or_default();
        let catalog = Arc::clone(&self.router.catalog());
        // The call may run in a pool, in which case the actor key names the instance.
        let route = || self.router.route_for(Requester::Node, &catalog, id.clone());
        let request_id = &request.request_id;
        let reply = call_internal(&self.router, route()?, |own_id, now, to| {
            stop_call(request_id, own_id, now, to)
        })
        .await?;
        let is_cancelled = !reply.payload.data.is_empty();
        if is_cancelled || request_id.is_empty() {
            return Ok(is_cancelled);
        }
        // The actor is not handling such a call, so look for it among the actor's outgoing calls. Poll until its outbox
        // row is gone. If the row disappears before its due time, it was cancelled and not delivered.
        let mut due = None;
        let until = Tick::now().plus_millis(callboard_types::limits::CALL_TIMEOUT_DEFAULT_MS);
        loop {
            let pending = Pending::read(&*self.store, &route()?).await?.find(request_id);
            let latest = self.router.clock().latest_at(Tick::now());
            let Some((sequence, due_at_ms)) = pending else {
                return due.map_or(Ok(false), |due| not_due(due, latest).map(|()| true));
            };
            let due_at = *due.insert(Millis(due_at_ms));
            if let Err(already_due) = not_due(due_at, latest) {
                // The call is already due. Passing a due time of 0 makes the owner delete the row only if the call is
                // waiting for a retry after its action failed.
                let row = (sequence, Millis(0));
                let reply = call_internal(&self.router, route()?, |own_id, now, to| {
                    withdraw_call(row, own_id, now, to)
                })
                .await?;
                return if reply.payload.data.is_empty() { Err(already_due) } else { Ok(true) };
            }
            if Tick::now() > until {
                let text =
                    "the call could not be removed from the store in time; retry the cancellation";
                return Err(CallError::new(ErrorKind::StoreUnavailable, text));
            }
            let reply = call_internal(&self.router, route()?, |own_id, now, to| {
                withdraw_call((sequence, due_at), own_id, now, to)
            })
            .await?;
            if !reply.payload.data.is_empty() {
                return Ok(true);
            }
            tokio::time::sleep(WITHDRAW_POLL).await;
        }
    }

    pub(super) fn one_actor(&self, id: Option<pb::ActorId>) -> Result<Route, CallError> {
        let catalog = Arc::clone(&self.router.catalog());
        let route = self.router.route(&catalog, id.unwrap_or_default())?;
        if route.pool_permit.is_some() {
            let text =
                "pool instances are managed by Callboard and have no state; nothing was done";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        Ok(route)
    }

    pub(super) async fn revisions(
        &self,
        request: ListRevisionsRequest,
    ) -> Result<ListRevisionsResponse, CallError> {
        let route = self.one_actor(request.actor)?;
        let below = match request.below {
            0 => u64::try_from(i64::MAX).expect("it is positive"),
            below => below,
        };
        let at = HistoryAt::Below(Revision(below));
        let limit = page_size(request.page_size);
        let rows = self.store.history(&route.actor_id(), at, limit).await;
        let rows = rows.map_err(|error| read_error(&error))?;
        Ok(ListRevisionsResponse { revisions: rows.iter().map(revision).collect() })
    }

    pub(super) async fn revision(
        &self,
        request: GetRevisionRequest,
    ) -> Result<GetRevisionResponse, CallError> {
        let route = self.one_actor(request.actor)?;
        let at = match request.at {
            Some(ReadAt::Revision(number)) => Some(HistoryAt::Revision(Revision(number))),
            Some(ReadAt::TimeMs(time)) => Some(HistoryAt::Time(Millis(time))),
            None => None,
        };
        let row = self.past(&route, at).await?;
        let summary = revision(&row);
        let tags = convert::tags_to_proto(&row.tags);
        let state = row.state.map(|state| Payload {
            content_type: state.content_type,
            type_url: state.type_url,
            data: state.data,
        });
        // A state that does not match its content type is still returned, but not as JSON.
        let readable = state.as_ref().filter(|_| request.as_json);
        let json = readable.and_then(|state| transcode::value(&route.actor_type, state).ok());
        Ok(GetRevisionResponse {
            revision: Some(summary),
            state: state.and_then(convert::payload_to_proto),
            json: json.flatten(),
            tags,
        })
    }

    pub(super) async fn restore(
        &self,
        auth: &AuthContext,
        request: RestoreActorRequest,
    ) -> Result<RestoreActorResponse, CallError> {
        let route = self.one_actor(request.actor.clone())?;
        let at = match request.at {
            Some(RestoreAt::Revision(number)) => Some(HistoryAt::Revision(Revision(number))),
            Some(RestoreAt::TimeMs(time)) => Some(HistoryAt::Time(Millis(time))),
            None => None,
        };
        let past = PastState::from(self.past(&route, at).await?);
        let reply = self
            .run_admin_operation(auth, request.actor, AdminOperation::Restore, past.encode())
            .await?;
        Ok(RestoreActorResponse { revision: reply.revision.0, restored: past.revision.0 })
    }

    async fn past(&self, route: &Route, at: Option<HistoryAt>) -> Result<HistoryRow, CallError> {
        let Some(at) = at else {
            let text = "specify a revision or a timestamp to select a past state; nothing was done";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        };
        let rows = self.store.history(&route.actor_id(), at, 1).await;
        let rows = rows.map_err(|error| read_error(&error))?;
        rows.into_iter().next().ok_or_else(|| {
            let text = format!(
                "no state of {} is kept for that revision or time. The type's history settings determine \
                     which states are kept",
                route.actor_id()
            );
            CallError::new(ErrorKind::UnknownRevision, text)
        })
    }
}

/// Makes an internal call to an actor at its owner.
pub(super) async fn call_internal(
    router: &Router,
    route: Route,
    call: impl FnOnce(String, (Tick, Millis), ReplyTo) -> Call,
) -> Result<Reply, CallError> {
    let (to, outcome) = oneshot::channel();
    let queue = router.queue_of(&route);
    let tick = Tick::now();
    let now = (tick, router.clock().at(tick));
    let call = call(crate::call::generate_id(now.1), now, ReplyTo::Unary(to));
    router.send(queue, vec![route.with_call(call)]).await;
    outcome.await.unwrap_or_else(|_| Err(stopped()))
}

pub(super) fn stopped() -> CallError {
    let text = "the node stopped before it replied; the operation may have been applied. Check its result, and retry if \
         necessary";
    CallError::new(ErrorKind::OutcomeUnknown, text)
}

fn revision(row: &HistoryRow) -> PbRevision {
    PbRevision { revision: row.revision.0, committed_at_ms: row.at.0, state_bytes: row.state_bytes }
}
