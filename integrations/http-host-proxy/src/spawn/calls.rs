//! The calls that a Spawn application makes: invoke, spawn, and reading a state.

use callboard::raw;
use callboard_proto::{
    control::v1::{
        GetActorRequest, RestoreActorRequest, actors_service_client::ActorsServiceClient,
        restore_actor_request::At,
    },
    gateway::v1::{
        GetStateRequest, InvokeMode, InvokeRequest, SpawnRequest,
        gateway_service_client::GatewayServiceClient, invoke_request::Argument,
        invoke_response::Reply,
    },
    types::v1::{ActorId, CallError, Payload},
};

use super::{
    accepted,
    application::{ActorType, Application, timeout_ms},
    directory::Directory,
    is_unknown, value,
    wire::{self, InvocationRequest, InvocationResponse, Noop},
};
use crate::{
    errors::{FAILED_PRECONDITION, INTERNAL, invalid_request, rejection, unreadable_state},
    payload,
};

/// The metadata entry that sets the request id.
const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// The metadata entry that sets the timeout, in milliseconds.
const REQUEST_TIMEOUT: &str = "request-timeout";
/// September 2001 in Unix milliseconds. Spawn's Java SDK sends a delay instead of a time, which is always smaller.
const SCHEDULED_TIME_MIN_MS: i64 = 1_000_000_000_000;

/// Serves one request of the application.
pub(super) struct Calls<'a> {
    pub(super) client: &'a raw::Client,
    pub(super) directory: &'a Directory,
    pub(super) application: &'a Application,
}

impl Calls<'_> {
    pub(super) async fn invoke(
        &self,
        mut request: InvocationRequest,
    ) -> Result<InvocationResponse, CallError> {
        let (system, name, parent) = request.target().map_err(invalid_request)?;
        let actor = self.directory.resolve(self.application, system, name, parent).await?;
        let own = self.application.find(&actor.system, &actor.r#type);
        self.directory.record(self.application, &actor).await?;
        let call = to_call(&mut request, actor.clone(), own)?;
        let is_sync = call.mode() == InvokeMode::Sync;
        let result =
            self.client.invoke(call).await.map_err(|error| not_found(error.into(), &actor));
        let reply = match result?.reply {
            Some(Reply::Payload(reply)) => Some(reply),
            Some(Reply::JsonText(text)) => Some(payload::json(text)),
            Some(Reply::Json(_)) | None => None,
        };
        let InvocationRequest { system, actor, action_name, .. } = request;
        let mut response =
            InvocationResponse { status: accepted(), system, actor, ..Default::default() };
        if is_sync && !reply.as_ref().is_some_and(value::is_null) {
            let value =
                value::to_any(reply.as_ref(), self.application.json_type()).map_err(|cause| {
                    rejection(
                        INTERNAL,
                        "INTERNAL",
                        format!("the call was applied, but its reply {cause}"),
                    )
                })?;
            // An undeclared action that succeeds is a default read such as `getState`. The node answers those itself,
            // and does not know the initial state.
            let default_read = own.filter(|own| !own.has_action(&action_name));
            response.value = value.or_else(|| default_read?.initial_state());
            response.noop = response.value.is_none().then_some(Noop {});
        }
        Ok(response)
    }

    /// Records the parents of actors. With a `revision` other than 0, also restores their states.
    pub(super) async fn spawn(
        &self,
        actors: Vec<wire::ActorId>,
        revision: u64,
    ) -> Result<(), CallError> {
        if actors.is_empty() {
            return Err(invalid_request("the SpawnRequest lists no actor"));
        }
        for wire::ActorId { name, system, parent } in actors {
            let actor = self.directory.resolve(self.application, &system, &name, &parent).await?;
            if revision > 0 {
                self.restore(&actor, revision).await?;
            }
            let activates = match self.application.find(&actor.system, &actor.r#type) {
                // Timers start with the activation. A cached actor may be the one whose turn makes this request.
                Some(own) if own.is_keyed() => {
                    own.is_resident() && !self.directory.is_cached(&actor)
                }
                // The activation checks that the parent exists. A misspelt one would stay in the directory.
                _ => true,
            };
            if activates {
                self.activate(&actor).await?;
            }
            let bound = self.directory.bind(&actor).await?;
            if bound != actor.r#type {
                let message = format!(
                    "the actor {name:?} was already spawned from {bound:?}; choose another name"
                );
                return Err(rejection(FAILED_PRECONDITION, "NAME_TAKEN", message));
            }
        }
        Ok(())
    }

    pub(super) async fn state(
        &self,
        system: &str,
        name: &str,
    ) -> Result<wire::ActorState, CallError> {
        let actor = self.directory.resolve(self.application, system, name, "").await?;
        let actor_type = self.application.find(&actor.system, &actor.r#type);
        let request = GetStateRequest { actor: Some(actor), ..GetStateRequest::default() };
        let get = |channel, request| async {
            GatewayServiceClient::new(channel).get_state(request).await
        };
        let stored = self.client.rpc(request, get).await?;
        let state = value::to_any(stored.state.as_ref(), self.application.json_type());
        let state = state
            .map_err(|cause| unreadable_state(&cause))?
            .or_else(|| actor_type?.initial_state());
        Ok(wire::ActorState { tags: stored.tags, state })
    }

    /// Restores an actor unless it is in memory. Spawn applies a revision only at activation, and its SDKs repeat the
    /// request for every reference to the actor. As in Spawn, an unknown revision leaves the actor as it is.
    async fn restore(&self, actor: &ActorId, revision: u64) -> Result<(), CallError> {
        let request = GetActorRequest { actor: Some(actor.clone()), ..GetActorRequest::default() };
        let get =
            |channel, request| async { ActorsServiceClient::new(channel).get_actor(request).await };
        match self.client.rpc(request, get).await {
            Ok(found) if found.actor.as_ref().is_some_and(|actor| actor.active) => return Ok(()),
            // A deleted actor may still have revisions.
            Err(error) if error.reason() != "UNKNOWN_ACTOR" => return Err(error.into()),
            _ => {}
        }
        let request =
            RestoreActorRequest { actor: Some(actor.clone()), at: Some(At::Revision(revision)) };
        let restore = |channel, request| async {
            ActorsServiceClient::new(channel).restore_actor(request).await
        };
        let options = raw::RpcOptions { at_most_once: true, timeout: None };
        match self.client.rpc_with(options, request, restore).await {
            Err(error) if error.reason() == "UNKNOWN_REVISION" => {
                tracing::warn!(
                    actor = format!("{}/{}", actor.r#type, actor.key),
                    revision,
                    "the requested revision is not kept; the actor starts from its latest state"
                );
                Ok(())
            }
            restored => Ok(restored.map(drop)?),
        }
    }

    async fn activate(&self, actor: &ActorId) -> Result<(), CallError> {
        let request = SpawnRequest { actors: vec![actor.clone()] };
        let spawn =
            |channel, request| async { GatewayServiceClient::new(channel).spawn(request).await };
        let results = self.client.rpc(request, spawn).await?.results;
        results.into_iter().find_map(|result| result.error).map_or(Ok(()), Err)
    }
}

impl InvocationRequest {
    /// Returns the target's system, name and parent. The system and the parent may be empty.
    pub(super) fn target(&self) -> Result<(&str, &str, &str), &'static str> {
        let id = self.actor.as_ref().and_then(|actor| actor.id.as_ref());
        let id = id.filter(|id| !id.name.is_empty() && !self.action_name.is_empty());
        let id = id.ok_or("the InvocationRequest must name an actor and an action")?;
        let system =
            self.system.as_ref().map(|system| &system.name).filter(|name| !name.is_empty());
        // Spawn's Go SDK puts the actor's own name in `register_ref`.
        let has_no_ref = self.register_ref.is_empty() || self.register_ref == id.name;
        let parent = if has_no_ref { &id.parent } else { &self.register_ref };
        Ok((system.unwrap_or(&id.system), &id.name, parent))
    }

    /// Returns the delay and the due time, in milliseconds. At least one of them is 0.
    pub(super) fn schedule(&self) -> (u64, i64) {
        match self.scheduled_to {
            time @ SCHEDULED_TIME_MIN_MS.. => (0, time),
            delay => (delay.try_into().unwrap_or_default(), 0),
        }
    }
}

fn to_call(
    request: &mut InvocationRequest,
    actor: ActorId,
    own: Option<&ActorType>,
) -> Result<InvokeRequest, CallError> {
    let mut metadata = std::mem::take(&mut request.metadata);
    // Actions often pass on the metadata that they received, which describes their own turn.
    metadata.retain(|name, _| !is_reserved(name));
    let default_ms = timeout_ms(own.is_some_and(|own| own.is_task));
    let timeout_ms = metadata.get(REQUEST_TIMEOUT).map_or(Ok(default_ms), |text| {
        let invalid =
            format!("the metadata entry {REQUEST_TIMEOUT} must be milliseconds, not {text:?}");
        text.trim().parse().map_err(|_| invalid_request(invalid))
    })?;
    let keys = metadata.extract_if(|name, _| name.eq_ignore_ascii_case(IDEMPOTENCY_KEY));
    let request_id = keys.map(|(_, key)| key).min().unwrap_or_default();
    let argument = |value: Payload| match own.is_none() && payload::is(&value, payload::JSON) {
        // In this form, the node converts JSON for a native action that takes protobuf.
        true => Argument::JsonText(String::from_utf8_lossy(&value.data).into_owned()),
        false => Argument::Payload(value),
    };
    let (delay_ms, due_at_ms) = request.schedule();
    let is_async = request.is_async || request.scheduled_to != 0;
    Ok(InvokeRequest {
        actor: Some(actor),
        action: request.action_name.clone(),
        argument: request.value.take().and_then(value::to_payload).map(argument),
        mode: if is_async { InvokeMode::Async } else { InvokeMode::Sync }.into(),
        request_id,
        timeout_ms,
        metadata,
        delay_ms,
        due_at_ms,
        ..InvokeRequest::default()
    })
}

/// Returns true for the name of a metadata entry that Callboard sets.
pub(super) fn is_reserved(name: &str) -> bool {
    name.starts_with("callboard-")
}

/// Restates the error for an unknown type in Spawn's terms. The type may be one that `actor` passed the call to.
fn not_found(mut error: CallError, actor: &ActorId) -> CallError {
    if !is_unknown(&error) {
        return error;
    }
    // The node names the unknown type only in its message.
    let names = |what: &str, name: &str| error.message.contains(&format!("{what} {name:?}"));
    let is_about_actor = names("system", &actor.system)
        && (error.reason == "UNKNOWN_SYSTEM" || names("type", &actor.r#type));
    if is_about_actor {
        error.message = format!(
            "no actor {:?} is registered or spawned in the system {:?}",
            actor.r#type, actor.system
        );
    } else {
        // ACTOR_NOT_FOUND would tell the application that its call has not run.
        error.from_actor = true;
        error.message = format!(
            "the action has run, but it pipes to, forwards to or calls an actor that is not registered or spawned: {}",
            error.message
        );
    }
    error
}
