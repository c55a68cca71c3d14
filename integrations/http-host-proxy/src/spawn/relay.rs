//! Runs a turn on a Spawn application.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use callboard::raw;
use callboard_proto::{
    host::v1::{self as proto, workflow::Next},
    types::v1::{ActorId, CallError, Retry},
};
use prost::Message as _;
use tokio::{sync::Semaphore, time::sleep};

use super::{
    application::{ActorType, Application, Sdk},
    calls::is_reserved,
    directory::Directory,
    value,
    wire::{self, ActorInvocation, ActorInvocationResponse, Noop},
};
use crate::{
    endpoint::{Endpoint, Fault},
    errors::{INVALID_ARGUMENT, rejection, unknown_action, unreadable_argument, unreadable_state},
    exchange::{Exchange, OnClose},
    hosting::RunTurn,
    payload,
};

const INIT_ACTIONS: [&str; 4] = ["init", "Init", "setup", "Setup"];
/// The metadata entry that gives an action its request id, from which it can derive idempotency keys.
const CALL_ID: &str = "callboard-call-id";
/// The largest request for Spawn's Node SDK, in bytes. Node reads 64 KiB at a time, including the headers.
const NODE_REQUEST_BYTES_MAX: usize = 63 << 10;
/// The largest state for that SDK. It leaves space for a later call that shrinks the state.
const NODE_STATE_BYTES_MAX: usize = 61 << 10;
/// How long a killed process may keep its port open after its connections have closed.
const EXIT_DELAY: Duration = Duration::from_millis(100);

/// Relays the turns of one registration's types.
pub(super) struct Relay {
    pub(super) application: Arc<Application>,
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) limit: Arc<Semaphore>,
    pub(super) directory: Arc<Directory>,
}

impl RunTurn for Relay {
    async fn run(&self, input: &raw::TurnInput) -> Result<raw::TurnOutput, CallError> {
        let actor = input.handle.actor();
        let action = &input.handle.turn().action;
        let actor_type =
            self.application.find(&actor.system, &actor.r#type).filter(|it| it.has_action(action));
        let actor_type = actor_type.ok_or_else(|| unknown_action(&actor.r#type, action))?;
        if let Some(query) = actor_type.rows.as_ref().and_then(|rows| rows.view(input)) {
            return input.handle.call(query).await.map(raw::TurnOutput::reply);
        }
        // A native caller can create the actor, and Spawn's SDKs must then find it by name.
        self.directory.record(&self.application, actor).await.map_err(directory_failed)?;
        let body = self.invocation(actor_type, input)?;
        let response = self.send(input, body).await.and_then(|body| read_response(&body));
        let (context, response) = response.map_err(|fault| fault.into_error(&self.endpoint.url))?;

        let is_new = input.state.is_none();
        let state = context.state.and_then(value::to_payload);
        let is_init = INIT_ACTIONS.contains(&action.as_str());
        // A projection stores the returned state as a row, through a side effect of the turn.
        let row = actor_type.rows.as_ref().zip(state.as_ref()).filter(|_| !is_init);
        let row = row.map(|(rows, state)| rows.store(&actor.system, state)).transpose();
        let row = row.map_err(|cause| Fault::BadResponse(cause).into_error(&self.endpoint.url))?;
        let state =
            state.or_else(|| value::to_payload(actor_type.initial_state().filter(|_| is_new)?));
        let bytes = state.as_ref().map_or(0, |state| state.data.len());
        self.check_size("the new state", bytes, NODE_STATE_BYTES_MAX)?;
        // Several SDKs never return the tags, so no tags means no change.
        let tags = if context.tags.is_empty() { tags(actor_type, input) } else { context.tags };
        let workflow = response.workflow.filter(|_| !is_init);
        let mut workflow = self.workflow(input, workflow.unwrap_or_default()).await?;
        workflow.effects.extend(row);
        let reply =
            match (response.value.and_then(value::to_payload), response.noop, &workflow.next) {
                (_, _, Some(Next::Forward(_))) => None,
                // Spawn's callers can tell an omitted reply from `Noop`.
                (None, None, None) => Some(payload::json("null".to_owned())),
                (reply, ..) => reply,
            };
        Ok(raw::TurnOutput {
            state: state.filter(|state| Some(state) != input.state.as_ref()),
            tags: (tags != input.tags).then_some(tags),
            workflow: Some(workflow),
            ..raw::TurnOutput::reply(reply.unwrap_or_default())
        })
    }
}

impl Relay {
    fn invocation(&self, own: &ActorType, input: &raw::TurnInput) -> Result<Bytes, CallError> {
        let turn = input.handle.turn();
        let json_type = self.application.json_type();
        if input.state.as_ref().is_some_and(|state| payload::state_version(state) != Ok(0)) {
            return Err(unreadable_state("has a version, which a Spawn application cannot read"));
        }
        let state = value::to_any(input.state.as_ref(), json_type)
            .map_err(|cause| unreadable_state(&cause))?;
        let argument = turn.payload.as_ref().filter(|argument| !value::is_null(argument));
        let value =
            value::to_any(argument, json_type).map_err(|cause| unreadable_argument(&cause))?;
        let actor = Some(self.spawn_id(input.handle.actor()));
        let calls_itself = INIT_ACTIONS.contains(&turn.action.as_str())
            || turn.metadata.contains_key("callboard-timer");
        let caller = turn.caller.as_ref().map(|caller| self.spawn_id(caller));
        let caller = caller.or_else(|| actor.clone().filter(|_| calls_itself));
        let mut metadata = turn.metadata.clone();
        metadata.insert(CALL_ID.to_owned(), input.handle.idempotency_key().to_owned());
        let context = wire::Context {
            state: state.or_else(|| own.initial_state()),
            caller: caller.clone(),
            actor: actor.clone(),
            metadata,
            tags: tags(own, input),
        };
        let action_name = turn.action.clone();
        let noop = value.is_none().then_some(Noop {});
        let invocation = ActorInvocation {
            actor,
            action_name,
            current_context: Some(context),
            value,
            noop,
            caller,
        };
        let body = invocation.encode_to_vec();
        self.check_size("the state with the argument", body.len(), NODE_REQUEST_BYTES_MAX)?;
        Ok(body.into())
    }

    fn check_size(&self, what: &str, bytes: usize, limit: usize) -> Result<(), CallError> {
        if self.application.sdk != Sdk::Node || bytes <= limit {
            return Ok(());
        }
        let message = format!(
            "{what} has {bytes} bytes, but the endpoint {} uses Spawn's Node SDK, which can read only {limit}. If the \
             application runs on Bun, start the proxy with --large-requests",
            self.endpoint.url
        );
        Err(rejection(INVALID_ARGUMENT, "PAYLOAD_TOO_LARGE", message))
    }

    fn spawn_id(&self, ActorId { system, r#type, key }: &ActorId) -> wire::ActorId {
        let actor_type = self.application.find(system, r#type).filter(|own| !own.is_task);
        let is_spawned = actor_type.map_or(r#type != key, ActorType::is_keyed);
        let (name, parent) =
            if is_spawned { (key, r#type.clone()) } else { (r#type, String::new()) };
        wire::ActorId { name: name.clone(), system: system.clone(), parent }
    }

    async fn send(&self, input: &raw::TurnInput, body: Bytes) -> Result<Bytes, Fault> {
        let exchange = Exchange::begin(&self.limit, input.handle.clone()).await;
        let is_java = self.application.sdk == Sdk::Java;
        let on_close = if is_java { OnClose::Fail } else { OnClose::Resend };
        let response = exchange.send(&self.endpoint, body, on_close).await;
        if is_java && matches!(response, Err(Fault::Closed(_))) {
            sleep(EXIT_DELAY).await;
            if self.endpoint.probe().await.is_ok() {
                let cause = "closed the connection, as Spawn's Java SDK does when an action throws; see its log";
                return Err(Fault::BadResponse(cause.to_owned()));
            }
        }
        response
    }

    async fn workflow(
        &self,
        input: &raw::TurnInput,
        from: wire::Workflow,
    ) -> Result<proto::Workflow, CallError> {
        let mut workflow = proto::Workflow::default();
        for request in from.effects.into_iter().filter_map(|effect| effect.request) {
            let (system, name, parent) = request.target().map_err(|cause| {
                Fault::BadResponse(format!("returned an invalid side effect: {cause}"))
                    .into_error(&self.endpoint.url)
            })?;
            let target = Some(self.resolve(input, system, name, parent).await?);
            let (delay_ms, due_at_ms) = request.schedule();
            let mut metadata = input.handle.turn().metadata.clone();
            metadata.extend(request.metadata);
            metadata.retain(|name, _| !is_reserved(name));
            let action = request.action_name;
            let payload = request.value.and_then(value::to_payload);
            workflow.effects.push(proto::Effect {
                target,
                action,
                payload,
                delay_ms,
                due_at_ms,
                metadata,
            });
        }
        if let Some(wire::Broadcast { channel, value, .. }) =
            from.broadcast.filter(|it| !it.channel.is_empty())
        {
            let payload = value.and_then(value::to_payload);
            workflow.broadcasts.push(proto::Broadcast { channel, payload, ..Default::default() });
        }
        let is_pipe = from.pipe.is_some();
        if let Some(route) = from.pipe.or(from.forward) {
            let target = Some(self.resolve(input, "", &route.actor, &route.register_ref).await?);
            let next = proto::NextCall { target, action: route.action_name };
            workflow.next = Some(if is_pipe { Next::Pipe(next) } else { Next::Forward(next) });
        }
        Ok(workflow)
    }

    async fn resolve(
        &self,
        input: &raw::TurnInput,
        system: &str,
        name: &str,
        parent: &str,
    ) -> Result<ActorId, CallError> {
        let own = self.spawn_id(input.handle.actor());
        // An actor that uses its own name means itself, even if an actor of another type has the same key.
        let is_itself =
            parent.is_empty() && name == own.name && (system.is_empty() || system == own.system);
        let parent = if is_itself { &own.parent } else { parent };
        let target = self.directory.resolve(&self.application, system, name, parent).await;
        let target = target.map_err(directory_failed)?;
        self.directory.record(&self.application, &target).await.map_err(directory_failed)?;
        Ok(target)
    }
}

/// Returns the actor's tags before the turn.
fn tags(own: &ActorType, input: &raw::TurnInput) -> callboard::Metadata {
    if input.tags.is_empty() { own.initial.tags.clone() } else { input.tags.clone() }
}

fn read_response(body: &[u8]) -> Result<(wire::Context, ActorInvocationResponse), Fault> {
    let invalid = |cause: &dyn std::fmt::Display| {
        Fault::of_body(body, "a complete ActorInvocationResponse", cause)
    };
    let mut response = ActorInvocationResponse::decode(body).map_err(|error| invalid(&error))?;
    let context =
        response.updated_context.take().ok_or_else(|| invalid(&"updated_context is missing"))?;
    Ok((context, response))
}

/// Fails a turn because of a failed call to the directory. Such a call is idempotent, so a retry is safe.
fn directory_failed(error: CallError) -> CallError {
    let retry = if error.code == INVALID_ARGUMENT { Retry::Never } else { Retry::Safe }.into();
    let message = format!("the proxy cannot look up the name of a Spawn actor: {}", error.message);
    CallError { message, retry, from_actor: true, crashed: true, ..error }
}
