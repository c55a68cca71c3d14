//! Descriptions of calls and channel messages, which a client or a context then sends.

use std::time::{Duration, SystemTime};

use callboard_proto::{
    gateway::v1::{InvokeMode, InvokeRequest, PublishRequest, invoke_request::Argument},
    host::v1::{CallOperation, Effect, NextCall, TurnCall},
};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    ActorId, Codec, Error, Payload, Result,
    codec::{Decoder, Encoder},
    telemetry, time,
};

/// A call that has not been made yet: a target, an action, an argument and options. `R` is the type of the reply.
///
/// An argument that cannot be encoded, or an option that does not apply, is reported when the call is made.
#[derive(Debug)]
#[must_use = "a call does nothing until it is passed to a client or a context"]
pub struct Call<R> {
    request: InvokeRequest,
    pub(crate) payload: Result<Payload>,
    pub(crate) reply: Decoder<R>,
    /// Lets a workflow check that the reply's type reads its fields.
    pub(crate) reply_encoder: Option<Encoder<R>>,
}

impl<R> Clone for Call<R> {
    fn clone(&self) -> Self {
        Self { request: self.request.clone(), payload: self.payload.clone(), ..*self }
    }
}

impl<R: DeserializeOwned> Call<R> {
    /// Describes a JSON call by name. Prefer [`Action::to`](crate::Action::to), which checks the types.
    pub fn json(actor_type: &str, key: &str, action: &str, argument: &impl Serialize) -> Self {
        Self::new(
            [actor_type, key, action],
            Encoder::JSON.encode("argument", argument),
            Decoder::JSON,
        )
    }
}

/// Defines the options that calls and messages have in common.
macro_rules! request_options {
    () => {
        /// Adds a metadata entry, such as `traceparent`.
        pub fn metadata(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
            self.request.metadata.insert(name.into(), value.into());
            self
        }

        /// Sets how long to wait for the response, including all retries.
        pub fn timeout(mut self, timeout: Duration) -> Self {
            self.request.timeout_ms = time::timeout_millis(timeout);
            self
        }

        /// Sets the request id. A repetition with the same key receives the first outcome, and has no effect.
        pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
            self.request.request_id = key.into();
            if self.request.request_id.is_empty() {
                self.payload = Err(Error::invalid("an idempotency key must not be empty"));
            }
            self
        }
    };
}

impl<R> Call<R> {
    pub(crate) fn new(names: [&str; 3], payload: Result<Payload>, reply: Decoder<R>) -> Self {
        let [r#type, key, action] = names.map(str::to_owned);
        let actor = Some(ActorId { system: String::new(), r#type, key });
        Self {
            request: InvokeRequest { actor, action, ..InvokeRequest::default() },
            payload,
            reply,
            reply_encoder: None,
        }
    }

    request_options!();

    /// Calls an actor in another system than that of the client or the calling actor.
    pub fn system(mut self, system: impl Into<String>) -> Self {
        self.request.actor.get_or_insert_default().system = system.into();
        self
    }

    /// Delays a one-way call or a timer.
    pub fn after(mut self, delay: Duration) -> Self {
        (self.request.delay_ms, self.request.due_at_ms) = (time::millis(delay), 0);
        self
    }

    /// Sets when a one-way call or a timer is due.
    pub fn at(mut self, time: SystemTime) -> Self {
        (self.request.delay_ms, self.request.due_at_ms) = (0, time::unix_millis(time));
        self
    }

    pub(crate) fn into_request(self, system: &str, mode: InvokeMode) -> Result<InvokeRequest> {
        let (request, payload) = self.traced().into_parts(system, mode)?;
        Ok(InvokeRequest { argument: payload.map(Argument::Payload), mode: mode.into(), ..request })
    }

    pub(crate) fn into_nested(self) -> Result<TurnCall> {
        let (request, payload) = self.traced().into_parts("", InvokeMode::Sync)?;
        let InvokeRequest { actor: target, action, timeout_ms, metadata, request_id, .. } = request;
        Ok(TurnCall { target, action, payload, timeout_ms, metadata, request_id, ..<_>::default() })
    }

    pub(crate) fn into_effect(self, system: &str) -> Result<Effect> {
        let (request, payload) = self.traced().into_parts(system, InvokeMode::Async)?;
        check_side_effect(request.timeout_ms, &request.request_id)?;
        let InvokeRequest { actor: target, action, delay_ms, due_at_ms, metadata, .. } = request;
        Ok(Effect { target, action, payload, delay_ms, due_at_ms, metadata })
    }

    pub(crate) fn into_operation(self) -> Result<CallOperation> {
        let Effect { target, action, payload, metadata, delay_ms: 0, due_at_ms: 0 } =
            self.into_effect("")?
        else {
            return Err(Error::invalid("a workflow's call cannot be delayed; sleep before it"));
        };
        Ok(CallOperation { target, action, payload, metadata })
    }

    pub(crate) fn into_next(self, system: &str) -> Result<(NextCall, Payload)> {
        let (request, payload) = self.into_parts(system, InvokeMode::Sync)?;
        check_side_effect(request.timeout_ms, &request.request_id)?;
        if !request.metadata.is_empty() {
            return Err(Error::invalid("a pipe or forward cannot have metadata of its own"));
        }
        Ok((
            NextCall { target: request.actor, action: request.action },
            payload.unwrap_or_default(),
        ))
    }

    fn traced(mut self) -> Self {
        telemetry::propagate(&mut self.request.metadata);
        self
    }

    fn into_parts(
        self,
        system: &str,
        mode: InvokeMode,
    ) -> Result<(InvokeRequest, Option<Payload>)> {
        let mut request = self.request;
        if mode == InvokeMode::Sync && (request.delay_ms, request.due_at_ms) != (0, 0) {
            return Err(Error::invalid("only a one-way call can be delayed; use send or tell"));
        }
        if let Some(actor) = request.actor.as_mut().filter(|actor| actor.system.is_empty()) {
            system.clone_into(&mut actor.system);
        }
        Ok((request, Some(self.payload?).filter(|payload| !payload.content_type.is_empty())))
    }
}

pub(crate) fn check_side_effect(timeout_ms: u32, request_id: &str) -> Result<()> {
    match (timeout_ms, request_id) {
        (0, "") => Ok(()),
        _ => Err(Error::invalid("a side effect cannot have a timeout or an idempotency key")),
    }
}

/// A message for a channel that has not been published yet.
#[derive(Clone, Debug)]
#[must_use = "a message does nothing until it is published or broadcast"]
pub struct Message {
    pub(crate) request: PublishRequest,
    pub(crate) payload: Result<Payload>,
}

impl Message {
    /// Describes a JSON message.
    pub fn json(channel: &str, value: &impl Serialize) -> Self {
        Self::encode(channel, Encoder::JSON, value)
    }

    /// Describes a message with any codec.
    pub fn new<T>(channel: &str, codec: Codec<T>, value: &T) -> Self {
        Self::encode(channel, codec.encoder, value)
    }

    fn encode<T>(channel: &str, encoder: Encoder<T>, value: &T) -> Self {
        let request = PublishRequest { channel: channel.to_owned(), ..PublishRequest::default() };
        Self { request, payload: encoder.encode("message", value) }
    }

    request_options!();
}
