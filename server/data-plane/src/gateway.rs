//! How callers reach actors, whatever protocol they speak: an adapter turns its request into an `InvokeRequest`, and hands
//! it in with the [`Visitor`] who made it.
//!
//! The request path of a call, in order: shape → name → argument → limits → worker. Everything that depends on the actor
//! itself is decided by the worker that owns it.

mod channels;
pub(crate) mod later;
mod streaming;

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use callboard_proto::{
    gateway::v1::{
        GetStateRequest, GetStateResponse, InvokeMode, InvokeRequest, InvokeResponse,
        SpawnResponse, SpawnResult, invoke_request::Argument, invoke_response,
    },
    types::v1 as pb,
};
use callboard_statestore::StateStore;
use callboard_transport::door::Visitor;
use callboard_types::{CallError, Durability, ErrorKind, Millis, Tick, limits};
use futures::stream::BoxStream;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::{
    budget::Part,
    call::{self, Call, JsonFor, Outcome, Payload, Reply, ReplyTo, sign},
    catalog::Catalog,
    convert,
    look::Looker,
    ports::Schedules,
    router::{Asks, Route, Router},
    store::not_read,
    transcode,
    workers::RoutedCall,
};

pub use channels::Channels;

/// What a caller gets one by one. An error is the last of them.
pub type Items<T> = BoxStream<'static, Result<T, CallError>>;

/// How long before the deadline of its protocol a call is answered at the latest.
const ANSWER_AHEAD: Duration = Duration::from_millis(15);

/// The gateway of one node. Cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    pub(crate) router: Router,
    store: Arc<dyn StateStore>,
    looker: Looker,
    schedules: Arc<dyn Schedules>,
    channels: Channels,
    /// Numbers the streams of this process.
    pub(crate) sinks: Arc<AtomicU64>,
    /// True once streams take no more calls.
    pub(crate) refuses: Arc<AtomicBool>,
    /// Cancelled a moment later, so that they end.
    pub(crate) closing: CancellationToken,
}

impl std::fmt::Debug for Gateway {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gateway").finish_non_exhaustive()
    }
}

impl Gateway {
    /// A gateway over the router. What is in the store is read there, whoever owns it; `looker` reads the rest. Calls that
    /// are to be made later become `schedules`. `sinks` numbers streams, uniquely in the process.
    #[must_use]
    pub fn new(
        router: Router,
        store: Arc<dyn StateStore>,
        looker: Looker,
        schedules: Arc<dyn Schedules>,
        channels: Channels,
        sinks: Arc<AtomicU64>,
    ) -> Self {
        Self {
            router,
            store,
            looker,
            schedules,
            channels,
            sinks,
            refuses: Arc::default(),
            closing: CancellationToken::new(),
        }
    }

    /// The node is about to stop: streams refuse calls from now on, and end when those that they took have been answered.
    /// Whoever serves the gateway sees to it that connections take no other requests either.
    pub fn close(&self) {
        self.refuses.store(true, Ordering::Release);
        self.closing.cancel();
    }

    /// Where its calls go.
    #[must_use]
    pub fn router(&self) -> &Router {
        &self.router
    }

    /// Where things are said and heard.
    #[must_use]
    pub fn channels(&self) -> &Channels {
        &self.channels
    }

    pub(crate) fn check(
        &self,
        visitor: &Visitor,
        catalog: &Catalog,
        mut request: InvokeRequest,
        (tick, wall): (Tick, Millis),
    ) -> Result<Checked, CallError> {
        let Some(actor) = request.actor else {
            return Err(CallError::new(ErrorKind::InvalidArgument, "the call names no actor"));
        };
        let target = convert::target_of(&actor).action(&request.action);
        visitor.check(&catalog.view.access, &target)?;
        convert::check_not_internal(&request.action)?;
        self.router.budget().admit()?;
        let mode = InvokeMode::try_from(request.mode).unwrap_or(InvokeMode::Unspecified);
        let asynchronous = mode == InvokeMode::Async;
        let route = self.router.route_for(Asks::Caller { asynchronous }, catalog, actor)?;
        let permit = route.actor_type.usage().let_in(tick)?;
        let latest = self.router.clock().latest_at(tick);
        let due = later::due_at(request.delay_ms, request.due_at_ms, latest)?;
        let mut json_for = None;
        let mut argument = match request.argument {
            None => Payload::default(),
            Some(Argument::Payload(payload)) => {
                let payload = convert::payload_from_proto(Some(payload));
                transcode::check(&route.actor_type, &request.action, &payload)?;
                payload
            }
            Some(Argument::Json(value)) => {
                json_for = Some(JsonFor::value(&route.actor_type));
                transcode::argument(&route.actor_type, &request.action, value)?
            }
            Some(Argument::JsonText(text)) => {
                json_for = Some(JsonFor::text(&route.actor_type));
                transcode::argument_text(&route.actor_type, &request.action, text)?
            }
        };
        convert::check_size(argument.data.len())?;
        convert::check_metadata(&request.metadata)?;
        sign(&mut request.metadata, visitor.caller.name());
        argument.data = self.router.budget().hold(Part::Calls, argument.data);
        let (request_id, created_at) =
            identity(request.request_id, (request.created_at_ms, request.age_ms), wall)?;
        let call = Call {
            argument,
            request_id,
            created_at,
            deadline: tick.plus_millis(timeout_ms(request.timeout_ms)),
            metadata: request.metadata,
            asynchronous,
            from_json: json_for.is_some(),
            permit,
            ..Call::of(request.action)
        };
        let queue = self.router.queue_of(&route);
        Ok(Checked { queue, worker: route.worker, routed: route.carry(call), json_for, due })
    }

    /// The time, and the cluster's.
    pub(crate) fn now(&self) -> (Tick, Millis) {
        let tick = Tick::now();
        (tick, self.router.clock().at(tick))
    }

    /// Makes one call.
    ///
    /// # Errors
    /// Why it was refused, or how it failed.
    pub async fn call(
        &self,
        visitor: &Visitor,
        request: InvokeRequest,
    ) -> Result<InvokeResponse, CallError> {
        let (to, outcome) = oneshot::channel();
        let now = self.now();
        let catalog = self.router.catalog();
        let checked = self.check(visitor, &catalog, request, now)?;
        drop(catalog);
        if let Some(due) = checked.due {
            let request_id = checked.routed.call.request_id.clone();
            let (schedule, reply) = self.make_later(checked, due).await?;
            return Ok(InvokeResponse { schedule, ..respond(reply, request_id, None)? });
        }
        let Checked { queue, worker, mut routed, json_for, .. } = checked;
        routed.call.reply_to = ReplyTo::Unary(to);
        let request_id = routed.call.request_id.clone();
        let guard = CallGuard { router: &self.router, worker, waiting: true };
        self.router.send(queue, vec![routed]).await;
        let outcome = outcome.await;
        guard.answered();
        let mut outcome = outcome.map_err(|_| stopped())?;
        call::leave_out(&mut outcome, self.router.budget());
        respond(outcome?, request_id, json_for.as_ref())
    }
}

/// A call that may be run, and where it goes.
pub(crate) struct Checked {
    /// See [`Router::send`].
    pub(crate) queue: usize,
    /// The worker that has the call while this node owns the shard.
    worker: usize,
    pub(crate) routed: RoutedCall,
    /// Set if the reply is to be JSON.
    pub(crate) json_for: Option<JsonFor>,
    /// Set if the call is to be made later.
    pub(crate) due: Option<later::Due>,
}

/// Tells the worker when a unary caller goes away before it is answered.
struct CallGuard<'a> {
    router: &'a Router,
    worker: usize,
    waiting: bool,
}

impl CallGuard<'_> {
    fn answered(mut self) {
        self.waiting = false;
    }
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        if self.waiting {
            self.router.callers_gone(self.worker);
        }
    }
}

impl Gateway {
    /// Brings actors into memory, and says of each what came of it.
    pub(crate) async fn activate_all(
        &self,
        visitor: &Visitor,
        actors: Vec<pb::ActorId>,
    ) -> Result<SpawnResponse, CallError> {
        if actors.len() > limits::SPAWN_ACTORS_MAX {
            let error = CallError::new(ErrorKind::InvalidArgument, "too many actors in one Spawn");
            return Err(error.with("limit", limits::SPAWN_ACTORS_MAX));
        }
        let mut waiting = Vec::with_capacity(actors.len());
        for actor in actors {
            waiting.push((actor.clone(), self.activate(visitor, actor).await));
        }
        let mut results = Vec::with_capacity(waiting.len());
        for (actor, outcome) in waiting {
            let outcome = match outcome {
                Ok(outcome) => outcome.await.unwrap_or_else(|_| Err(stopped())),
                Err(error) => Err(error),
            };
            let (error, revision) = match outcome {
                Ok(reply) => (None, reply.revision.0),
                Err(error) => (Some(convert::error_to_proto(&error)), 0),
            };
            results.push(SpawnResult { actor: Some(actor), error, revision });
        }
        Ok(SpawnResponse { results })
    }

    async fn activate(
        &self,
        visitor: &Visitor,
        actor: pb::ActorId,
    ) -> Result<oneshot::Receiver<Outcome>, CallError> {
        self.router.admit(visitor, &convert::target_of(&actor))?;
        self.router.budget().admit()?;
        let (to, outcome) = oneshot::channel();
        let catalog = self.router.catalog();
        let route = self.router.route(&catalog, actor)?;
        drop(catalog);
        let queue = self.router.queue_of(&route);
        let now = Tick::now();
        let permit = route.actor_type.usage().let_in(now)?;
        let routed = route.carry(Call { permit, ..Call::activation(ReplyTo::Unary(to), now) });
        self.router.send(queue, vec![routed]).await;
        Ok(outcome)
    }

    /// Reads the committed state of an actor.
    ///
    /// # Errors
    /// Why it may not be read, or cannot be.
    pub async fn read_state(
        &self,
        visitor: &Visitor,
        request: GetStateRequest,
    ) -> Result<GetStateResponse, CallError> {
        let actor = request.actor.unwrap_or_default();
        self.router.admit(visitor, &convert::target_of(&actor))?;
        let catalog = self.router.catalog();
        let route = self.router.route(&catalog, actor)?;
        drop(catalog);
        let _permit = route.actor_type.usage().let_in(Tick::now())?;
        if route.seat.is_some() {
            // Instances of a pool have no state.
            return Ok(GetStateResponse::default());
        }
        if route.actor_type.definition.durability == Durability::Volatile {
            return self.read_volatile(route, (request.as_json, request.as_json_text)).await;
        }
        let rows = self.store.load(&[route.actor_id()]).await.map_err(|error| not_read(&error))?;
        let row = rows.into_iter().next().flatten().filter(|row| !row.deleted);
        let Some(record) = row else {
            return Ok(GetStateResponse::default());
        };
        let state = record.state.map(|state| Payload {
            content_type: state.content_type,
            type_url: state.type_url,
            data: state.data,
        });
        let tags = convert::tags_to_proto(&record.tags);
        let shown = (request.as_json, request.as_json_text);
        Ok(show_state(&route, state, record.revision.0, tags, shown))
    }

    /// The state of an actor that is only in memory: its owner's.
    async fn read_volatile(
        &self,
        route: Route,
        shown: (bool, bool),
    ) -> Result<GetStateResponse, CallError> {
        let seen = self.looker.look(&route).await?;
        if !seen.active {
            return Ok(GetStateResponse::default());
        }
        let state = seen.state.map(|state| convert::payload_from_proto(Some(state)));
        Ok(show_state(&route, state, seen.revision, seen.tags, shown))
    }
}

fn show_state(
    route: &Route,
    state: Option<Payload>,
    revision: u64,
    tags: HashMap<String, String>,
    (as_json, as_text): (bool, bool),
) -> GetStateResponse {
    // A state that contradicts its own content type is still handed out as it is.
    let shown = state.as_ref().filter(|_| as_json);
    let json = shown.and_then(|state| transcode::value(&route.actor_type, state).ok().flatten());
    let shown = state.as_ref().filter(|_| as_text);
    let text = shown.and_then(|state| transcode::text(&route.actor_type, state).ok().flatten());
    GetStateResponse {
        exists: true,
        state: state.and_then(convert::payload_to_proto),
        json,
        json_text: text.unwrap_or_default(),
        revision,
        tags,
    }
}

/// How far the time that an id holds and that of its call lie apart at most if the id was drawn for the call.
const DRAWN_WITHIN_MS: u64 = limits::CREATED_AHEAD_MS.unsigned_abs();

/// The same for a call that is repeated. Its first attempt took the id's time to be that of the call, or did not: by the
/// smaller bound a repetition never does so alone, however long one of them was on its way.
const DRAWN_WITHIN_AGAIN_MS: u64 = DRAWN_WITHIN_MS / 4;

/// The request id and creation time of a call, by when its caller says that it made it, and how long ago that is: the latter
/// counts, because clocks of callers may be wrong. An id that the gateway makes up is new by itself; for one that the
/// caller chose without saying when, the time is unknown, unless the id holds it.
fn identity(
    given: String,
    (created_at_ms, age_ms): (i64, Option<u64>),
    wall: Millis,
) -> Result<(String, Millis), CallError> {
    let by_age = |age: u64| wall.plus(i64::try_from(age).map_or(i64::MIN, |age| -age));
    let said = age_ms.map_or(Millis(created_at_ms), by_age);
    if given.is_empty() {
        return Ok((crate::call::draw_id(wall), if said.0 == 0 { wall } else { said }));
    }
    convert::check_request_id(&given)?;
    let drawn = crate::call::drawn_at(&given);
    let is_again = age_ms.is_some_and(|age| age > 0);
    let within = if is_again { DRAWN_WITHIN_AGAIN_MS } else { DRAWN_WITHIN_MS };
    let made_for_this = drawn.0.abs_diff(said.0) < within;
    Ok((given, if said.0 == 0 || made_for_this { drawn } else { said }))
}

/// The shorter one of a request's timeout, where 0 means none, and that of its protocol. The transport ends a call at the
/// latter without a word; ours must come before.
#[must_use]
pub fn shorter(asked: u32, header: Option<Duration>) -> u32 {
    let Some(header) = header else { return asked };
    let header = header.saturating_sub((header / 10).min(ANSWER_AHEAD));
    let header = u32::try_from(header.as_millis()).unwrap_or(u32::MAX).max(1);
    if asked == 0 { header } else { asked.min(header) }
}

fn timeout_ms(asked: u32) -> u64 {
    match asked {
        0 => limits::CALL_TIMEOUT_DEFAULT_MS,
        millis => u64::from(millis).min(limits::CALL_TIMEOUT_MAX_MS),
    }
}

pub(crate) fn respond(
    reply: Reply,
    request_id: String,
    json_for: Option<&JsonFor>,
) -> Result<InvokeResponse, CallError> {
    let json = match json_for {
        None => None,
        Some(JsonFor { actor_type, text: true }) => {
            transcode::text(actor_type, &reply.payload)?.map(invoke_response::Reply::JsonText)
        }
        Some(JsonFor { actor_type, text: false }) => {
            transcode::value(actor_type, &reply.payload)?.map(invoke_response::Reply::Json)
        }
    };
    let payload = convert::payload_to_proto(reply.payload);
    Ok(InvokeResponse {
        reply: json.or(payload.map(invoke_response::Reply::Payload)),
        request_id,
        revision: reply.revision.0,
        durable: reply.durable,
        metadata: reply.extras.map(|extras| extras.metadata).unwrap_or_default(),
        ..InvokeResponse::default()
    })
}

fn stopped() -> CallError {
    CallError::new(
        ErrorKind::OutcomeUnknown,
        "the node stopped before it answered; the call may have been applied. Retry it with the same \
         request id",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const WALL: Millis = Millis(1_790_000_000_123);
    const HOURS: i64 = 5 * 3_600_000;

    #[test]
    fn a_callers_clock_may_be_hours_off_if_it_says_how_old_its_call_is() {
        let own = crate::call::draw_id(WALL.plus(-HOURS));
        let time = |id: &str, created_at_ms, age_ms| {
            identity(id.to_owned(), (created_at_ms, age_ms), WALL).expect("an id").1
        };
        for id in [own.as_str(), "order-17", ""] {
            let asked = (WALL.0 - HOURS, Some(2_000));
            assert_eq!(time(id, asked.0, asked.1), WALL.plus(-2_000), "{id}");
            assert_eq!(time(id, asked.0, None), WALL.plus(-HOURS), "{id}: it does not say it");
        }
        let right = crate::call::draw_id(WALL.plus(-2_010));
        assert_eq!(time(&right, WALL.0 - 2_010, Some(2_000)), WALL.plus(-2_010), "that of the id");
        assert_eq!(time("order-17", 0, None), Millis(0), "not known");
        assert!(time("order-17", 0, Some(u64::MAX)) < Millis(0), "long ago");
    }
}
