//! The protocol-independent entry point for calls. An adapter converts its request into an `InvokeRequest` and passes
//! it here with the caller's [`AuthContext`].
//!
//! The gateway checks a call's shape, name, argument and limits, in that order, and sends it to a worker. The worker
//! that owns the actor makes every decision that depends on the actor itself.

mod channels;
pub(crate) mod delayed;
mod following;
mod identity;
pub(crate) mod reads;
mod runs;
mod state;
mod streaming;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use callboard_proto::gateway::v1::{
    InvokeMode, InvokeRequest, InvokeResponse, invoke_request::Argument, invoke_response,
};
use callboard_statestore::StateStore;
use callboard_transport::auth::AuthContext;
use callboard_types::{
    CallError, ErrorKind, Millis, Permission, Target, Tick, external_request_id, limits,
    queries::RUN_AS_ENTRY,
};
use futures::{FutureExt as _, future::Either, stream::BoxStream};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::{
    activation::machine::TIMER_ENTRY,
    activation::outcome::id_hash,
    budget::MemoryCategory,
    call::{self, Call, ErrorRedaction, JsonConversion, Payload, Reply, ReplyTo, set_principal},
    catalog::Catalog,
    convert,
    inspect::Inspector,
    ports::Schedules,
    queries::Reads,
    router::{Requester, Router},
    transcode,
    workers::RoutedCall,
};

pub use channels::Channels;
use identity::identity;

/// A stream of items for a caller. An error ends the stream.
pub type Items<T> = BoxStream<'static, Result<T, CallError>>;

/// The maximum margin that is subtracted from a transport's timeout, so that the call times out before the transport
/// does.
const DEADLINE_MARGIN: Duration = Duration::from_millis(15);

/// The gateway of one node. Cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    pub(crate) router: Router,
    store: Arc<dyn StateStore>,
    inspector: Inspector,
    schedules: Arc<dyn Schedules>,
    channels: Channels,
    pub(crate) reads: Reads,
    /// The counter that generates the ids of this process's streams.
    pub(crate) sinks: Arc<AtomicU64>,
    /// True once streams reject new calls.
    pub(crate) refuses: Arc<AtomicBool>,
    /// Cancelled just after `refuses` is set, to end the streams.
    pub(crate) closing: CancellationToken,
}

impl std::fmt::Debug for Gateway {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gateway").finish_non_exhaustive()
    }
}

impl Gateway {
    /// Creates a gateway. Stored state is read from `store` regardless of its owner, and in-memory state through the
    /// inspector. Delayed calls become `schedules`. `sinks` generates stream ids that are unique within the process.
    #[must_use]
    pub(crate) fn new(
        router: Router,
        store: Arc<dyn StateStore>,
        inspector: Inspector,
        schedules: Arc<dyn Schedules>,
        channels: Channels,
        reads: Reads,
        sinks: Arc<AtomicU64>,
    ) -> Self {
        Self {
            router,
            store,
            inspector,
            schedules,
            channels,
            reads,
            sinks,
            refuses: Arc::default(),
            closing: CancellationToken::new(),
        }
    }

    /// Starts the shutdown: streams reject new calls, and end once their pending calls have replies. The server must
    /// also stop its connections from accepting other requests.
    pub fn close(&self) {
        self.refuses.store(true, Ordering::Release);
        self.closing.cancel();
        self.reads.close();
    }

    /// Returns the router.
    #[must_use]
    pub fn router(&self) -> &Router {
        &self.router
    }

    /// Returns the node's channels.
    #[must_use]
    pub fn channels(&self) -> &Channels {
        &self.channels
    }

    /// Authorizes and validates a client's request, and converts it into a routed call.
    pub(crate) fn check(
        &self,
        auth: &AuthContext,
        catalog: &Catalog,
        mut request: InvokeRequest,
        (tick, wall): (Tick, Millis),
    ) -> Result<CheckedCall, CallError> {
        let Some(actor) = request.actor else {
            let text = "the call does not specify an actor";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        };
        let target = convert::target_of(&actor).action(&request.action);
        let is_delayed = request.delay_ms > 0 || request.due_at_ms != 0;
        let sees_failures = self.authorize(auth, &target, is_delayed, tick)?;
        convert::check_not_internal(&request.action)?;
        self.router.budget().admit()?;
        let mode = InvokeMode::try_from(request.mode).unwrap_or(InvokeMode::Unspecified);
        let asynchronous = mode == InvokeMode::Async;
        let route = self.router.route_for(Requester::Caller { asynchronous }, catalog, actor)?;
        let view = &route.actor_type.view;
        if let Err(error) = view.definition.annotations.check_public(&view.name, &request.action) {
            let target =
                Target::actor(&view.system, &view.name, &route.key).action(&request.action);
            auth.audit_refusal(Permission::Call, &target.to_string(), &error);
            return Err(error);
        }
        if view.definition.is_workflow() {
            runs::check(auth, &route.actor_type, &route.key, &request.action)?;
        }
        let permit = route.actor_type.usage().admit(tick)?;
        let latest = self.router.clock().latest_at(tick);
        let due = delayed::due_at(request.delay_ms, request.due_at_ms, latest)?;
        let mut json_for = None;
        let mut argument = match request.argument {
            None => Payload::default(),
            Some(Argument::Payload(payload)) => {
                let payload = convert::payload_from_proto(Some(payload));
                transcode::check(&route.actor_type, &request.action, &payload)?;
                payload
            }
            Some(Argument::Json(value)) => {
                json_for = Some(JsonConversion::value(&route.actor_type));
                transcode::argument(&route.actor_type, &request.action, value)?
            }
            Some(Argument::JsonText(text)) => {
                json_for = Some(JsonConversion::text(&route.actor_type));
                transcode::argument_text(&route.actor_type, &request.action, text)?
            }
        };
        convert::check_size(argument.data.len())?;
        if view.definition.is_workflow() {
            runs::check_parts(auth, &route.actor_type, &route.key, &request.action, &argument)?;
        }
        crate::key_field::check(&route.actor_type, &request.action, &argument, &route.key)?;
        convert::check_metadata(&request.metadata)?;
        convert::check_not_run_as(request.metadata.get(RUN_AS_ENTRY).map(String::as_str))?;
        set_principal(&mut request.metadata, auth.caller.name());
        request.metadata.remove(TIMER_ENTRY);
        argument.data = self.router.budget().hold(MemoryCategory::Calls, argument.data);
        let (request_id, created_at) =
            identity(request.request_id, (request.created_at_ms, request.age_ms), wall)?;
        let concealed = (!sees_failures).then(|| ErrorRedaction { request_id: request_id.clone() });
        let is_ordered = !request.after_request_id.is_empty() && route.pool_permit.is_none();
        let call = Call {
            after: if is_ordered {
                id_hash(&external_request_id(request.after_request_id))
            } else {
                0
            },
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
        Ok(CheckedCall {
            queue,
            worker: route.worker,
            routed: route.with_call(call),
            json_for,
            due,
            concealed,
        })
    }

    /// Checks that the caller may make a call. Returns true if it may also read the call's exceptions.
    fn authorize(
        &self,
        auth: &AuthContext,
        target: &Target<'_>,
        is_delayed: bool,
        now: Tick,
    ) -> Result<bool, CallError> {
        // Check for each call that this node's access rules are still current. A stream is authenticated only when it
        // is opened, which may have been long ago.
        auth.check_rules_current(self.router.lease(), now)?;
        let needs = if is_delayed { Permission::Schedule } else { Permission::Call };
        auth.check_for(needs, target)?;
        Ok(auth.may(Permission::View, target))
    }

    /// Returns the current monotonic time and cluster time.
    pub(crate) fn now(&self) -> (Tick, Millis) {
        let tick = Tick::now();
        (tick, self.router.clock().at(tick))
    }

    /// Makes one call and waits for its reply.
    ///
    /// # Errors
    /// Returns the reason why the call was rejected or failed.
    pub fn call<'a>(
        &'a self,
        auth: &'a AuthContext,
        request: InvokeRequest,
    ) -> impl Future<Output = Result<InvokeResponse, CallError>> + 'a {
        // Every caller's future contains this one and is copied several times, so the request stays out of it, and the
        // rare cases are boxed.
        let catalog = self.router.catalog();
        if reads::is_read(&catalog, &request) {
            return Either::Right(reads::call(self, auth, request).boxed());
        }
        match self.check(auth, &catalog, request, self.now()) {
            Err(error) => Either::Right(std::future::ready(Err(error)).boxed()),
            Ok(checked @ CheckedCall { due: Some(due), .. }) => {
                Either::Right(self.call_later(checked, due).boxed())
            }
            Ok(CheckedCall { queue, worker, routed, json_for, concealed, .. }) => {
                Either::Left(self.call_now(vec![routed], (queue, worker), json_for, concealed))
            }
        }
    }

    async fn call_later(
        &self,
        checked: CheckedCall,
        due: delayed::Due,
    ) -> Result<InvokeResponse, CallError> {
        let request_id = checked.routed.call.request_id.clone();
        let (schedule, reply) = self.schedule_delayed(checked, due).await?;
        Ok(InvokeResponse { schedule, ..respond(reply, request_id, None)? })
    }

    /// Sends a batch of one call, and waits for its reply.
    async fn call_now(
        &self,
        mut batch: Vec<RoutedCall>,
        (queue, worker): (usize, usize),
        json_for: Option<JsonConversion>,
        concealed: Option<ErrorRedaction>,
    ) -> Result<InvokeResponse, CallError> {
        let (to, outcome) = oneshot::channel();
        batch[0].call.reply_to = ReplyTo::Unary(to);
        let request_id = batch[0].call.request_id.clone();
        let guard = CallGuard { router: &self.router, worker, waiting: true };
        self.router.send(queue, batch).await;
        let outcome = outcome.await;
        guard.answered();
        let mut outcome = outcome.map_err(|_| stopped())?;
        call::drop_reply_if_memory_full(&mut outcome, self.router.budget());
        let reply = outcome.map_err(|error| ErrorRedaction::apply(concealed.as_ref(), error))?;
        respond(reply, request_id, json_for.as_ref())
    }
}

/// A validated and authorised call, with its destination.
pub(crate) struct CheckedCall {
    /// See [`Router::send`].
    pub(crate) queue: usize,
    /// The worker that serves the call while this node owns the shard.
    worker: usize,
    pub(crate) routed: RoutedCall,
    /// Set if the reply must be converted to JSON.
    pub(crate) json_for: Option<JsonConversion>,
    /// Set if the call is delayed.
    pub(crate) due: Option<delayed::Due>,
    /// Set if the caller may not read the text of an exception.
    pub(crate) concealed: Option<ErrorRedaction>,
}

/// Notifies the worker if a unary caller disconnects before its reply.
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

/// Returns the shorter of two timeouts: `asked` from the request (0 for none), and `header` from the transport.
///
/// `header` is reduced slightly first. The caller then receives Callboard's error, which explains the timeout, before
/// the transport cancels the call without an explanation.
#[must_use]
pub fn effective_timeout_ms(asked: u32, header: Option<Duration>) -> u32 {
    let Some(header) = header else { return asked };
    let header = header.saturating_sub((header / 10).min(DEADLINE_MARGIN));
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
    json_for: Option<&JsonConversion>,
) -> Result<InvokeResponse, CallError> {
    let json = match json_for {
        None => None,
        Some(JsonConversion { actor_type, text: true }) => {
            transcode::text(actor_type, &reply.payload)?.map(invoke_response::Reply::JsonText)
        }
        Some(JsonConversion { actor_type, text: false }) => {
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
        "the node stopped before it replied; the call may have been applied. Retry it with the same request id",
    )
}
