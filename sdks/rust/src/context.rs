//! What an action can see and do during its turn.

use std::{
    any::type_name,
    mem,
    sync::{Arc, OnceLock},
    time::SystemTime,
};

use callboard_proto::host::v1::{Broadcast, TimerChange, Workflow, workflow::Next};
use parking_lot::Mutex;
use serde::Serialize;
use tonic::Extensions;

use crate::{
    ActionError, ActionResult, ActorId, Call, Codec, Error, LogPage, LogRead, Message, Metadata,
    Payload, Query, Result,
    action::Exit,
    call::check_side_effect,
    codec::{Encoder, Reader},
    raw::TurnHandle,
    streams::{StreamType, StreamWriter, Writers},
    telemetry,
};

/// An actor's state and the operations of one turn.
///
/// Changes to the state and the tags, and all side effects, are committed together if the action succeeds. A read-only
/// action receives a shared reference, so the compiler rejects changes and side effects.
#[derive(Debug)]
pub struct Context<S> {
    /// The actor's state. A new actor starts with `S::default()`.
    pub state: S,
    /// Name-value pairs that are stored with the state. Operators can list actors by tag.
    pub tags: Metadata,
    handle: TurnHandle,
    extensions: Arc<Extensions>,
    /// The side effects, or the error of the first invalid one, which fails the turn.
    pub(crate) workflow: Result<Workflow>,
    reply_metadata: OnceLock<Arc<Mutex<Metadata>>>,
    pub(crate) writers: Writers,
}

impl<S> Context<S> {
    pub(crate) fn new(state: S, tags: Metadata, handle: TurnHandle, with: Arc<Extensions>) -> Self {
        let workflow = Ok(Workflow::default());
        let reply_metadata = OnceLock::new();
        Self {
            state,
            tags,
            handle,
            extensions: with,
            workflow,
            reply_metadata,
            writers: Writers::default(),
        }
    }

    /// The actor's key.
    pub fn key(&self) -> &str {
        &self.handle.actor().key
    }

    /// The actor that made the call, or `None` for a client.
    pub fn caller(&self) -> Option<&ActorId> {
        self.handle.turn().caller.as_ref()
    }

    /// The authenticated identity behind the original call, such as `key:web` or `jwt:alice`.
    pub fn principal(&self) -> Option<&str> {
        self.metadata("callboard-principal").filter(|name| !["", "anonymous"].contains(name))
    }

    /// An entry of the caller's metadata.
    pub fn metadata(&self, name: &str) -> Option<&str> {
        self.handle.turn().metadata.get(name).map(String::as_str)
    }

    /// A key that is the same in all attempts of this call. Pass it to external services.
    pub fn idempotency_key(&self) -> &str {
        self.handle.idempotency_key()
    }

    /// The number of this attempt to run the call, starting at 1.
    pub fn attempt(&self) -> u32 {
        self.handle.turn().attempt
    }

    /// The current time. Use it instead of the system clock, so that tests can advance it.
    pub fn now(&self) -> SystemTime {
        self.handle.now()
    }

    /// Restarts the turn's timeout.
    pub fn heartbeat(&self) {
        self.handle.heartbeat();
    }

    /// The remaining details of the turn. Clone the handle to send heartbeats or observe cancellation on another thread.
    pub fn handle(&self) -> &TurnHandle {
        &self.handle
    }

    /// Returns a clone of the value that [`ActorType::extension`](crate::ActorType::extension) added.
    pub fn extension<T: Clone + Send + Sync + 'static>(&self) -> Result<T> {
        let missing = || Error::crash(format!("the type has no extension {}", type_name::<T>()));
        self.extensions.get().cloned().ok_or_else(missing)
    }

    /// Sets metadata that the caller receives with the reply or the error.
    pub fn set_reply_metadata(&self, name: impl Into<String>, value: impl Into<String>) {
        self.reply_metadata.get_or_init(Arc::default).lock().insert(name.into(), value.into());
    }

    /// Calls another actor and waits for its reply. The call is not rolled back if this turn fails.
    ///
    /// Calls are deduplicated by their position, so every attempt of a turn must start its calls in the same order. Do
    /// not make calls while iterating over a `HashMap` or `HashSet`.
    pub async fn call<R>(&self, call: Call<R>) -> Result<R> {
        let decoder = call.reply;
        decoder.decode("reply", &self.handle.call(call.into_nested()?).await?)
    }

    /// Runs a declared query, which does not see this turn's changes.
    pub async fn query<R>(&self, query: Query<R>) -> Result<R> {
        let decoder = query.0.reply;
        decoder.decode("reply", &self.handle.query(query.0.into_nested()?).await?)
    }

    /// Reads the entries that earlier turns appended to this actor's log.
    pub async fn read_log(&self, read: LogRead) -> Result<LogPage> {
        self.query(Query(read.into_call(&self.handle.actor().r#type, self.key()))).await
    }

    /// Appends a JSON entry to this actor's log when the turn commits.
    pub fn append_log(&mut self, entry: &impl Serialize) {
        self.append(Encoder::JSON, entry);
    }

    /// Like [`append_log`](Self::append_log), with any codec.
    pub fn append_log_with<T>(&mut self, codec: Codec<T>, entry: &T) {
        self.append(codec.encoder, entry);
    }

    fn append<T>(&mut self, encoder: Encoder<T>, entry: &T) {
        // An entry always has a value, so `()` is written as null.
        let data = encoder.write_checked("entry", entry, Reader::SameType);
        self.record(data, |workflow, data| workflow.log.push(encoder.payload(data)));
    }

    /// Opens a resumable stream, which ends when the turn commits. It replaces the values of an earlier attempt.
    pub async fn write_stream(&mut self, streams: StreamType, key: &str) -> Result<StreamWriter> {
        let writer = self.write_stream_part(streams, key).await?;
        self.end_stream(streams, key, None);
        Ok(writer)
    }

    /// Like [`write_stream`](Self::write_stream), but the stream stays open.
    pub async fn write_stream_part(&self, streams: StreamType, key: &str) -> Result<StreamWriter> {
        let stream = streams.actor(&self.handle.actor().system, key);
        self.writers.open(&self.handle, stream, &self.handle.turn().request_id).await
    }

    /// Ends a stream when the turn commits. With an error, the stream fails.
    pub fn end_stream(&mut self, streams: StreamType, key: &str, error: Option<&str>) {
        self.tell(streams.end(key, error));
    }

    /// Makes a one-way call after the turn has committed.
    pub fn tell<R>(&mut self, call: Call<R>) {
        let effect = call.into_effect(&self.handle.actor().system);
        self.record(effect, |workflow, effect| workflow.effects.push(effect));
    }

    /// Publishes a message after the turn has committed.
    pub fn broadcast(&mut self, message: Message) {
        let Message { mut request, payload } = message;
        telemetry::propagate(&mut request.metadata);
        let payload = check_side_effect(request.timeout_ms, &request.request_id).and(payload);
        let channel = request.channel;
        let metadata = request.metadata;
        self.record(payload.map(Some), |workflow, payload| {
            workflow.broadcasts.push(Broadcast { channel, payload, metadata });
        });
    }

    /// Sets or replaces a named timer. `call` must address this actor, and gives the time with `after` or `at`.
    pub fn set_timer<R>(&mut self, name: impl Into<String>, call: Call<R>) {
        let name = name.into();
        let actor = self.handle.actor();
        let call = call.into_effect(&actor.system).and_then(|mut effect| {
            let ActorId { system, r#type, key } = effect.target.take().unwrap_or_default();
            if system == actor.system
                && r#type == actor.r#type
                && (key == actor.key || key.is_empty())
            {
                return Ok(Some(effect));
            }
            Err(Error::invalid(format!("timer {name:?} must call its own actor, not {type}/{key}")))
        });
        self.record(call, |workflow, call| workflow.timers.push(TimerChange { name, call }));
    }

    /// Cancels a named timer, if it exists.
    pub fn cancel_timer(&mut self, name: impl Into<String>) {
        let change = TimerChange { name: name.into(), call: None };
        self.record(Ok(change), |workflow, change| workflow.timers.push(change));
    }

    /// Saves a `snapshot` actor when this turn ends.
    pub fn checkpoint(&mut self) {
        self.record(Ok(()), |workflow, ()| workflow.checkpoint = true);
    }

    /// Removes the actor from memory after this turn.
    pub fn deactivate(&mut self) {
        self.record(Ok(()), |workflow, ()| workflow.deactivate = true);
    }

    /// Deletes the actor's state, tags, history, log and timers when this turn commits.
    pub fn delete(&mut self) {
        self.record(Ok(()), |workflow, ()| workflow.delete = true);
    }

    /// Commits this turn, and lets the target of `call` reply to the caller. Return the result from the action unchanged.
    pub fn pipe<R>(&mut self, call: Call<R>) -> ActionResult<R> {
        let (next, argument) = call.into_next(&self.handle.actor().system)?;
        Err(ActionError(Exit::Delegated(Box::new((Next::Pipe(next), argument)))))
    }

    /// Like [`pipe`](Self::pipe), but the target receives the original bytes of this turn's argument instead of `call`'s.
    pub fn forward<R>(&mut self, call: Call<R>) -> ActionResult<R> {
        let (next, _) = call.into_next(&self.handle.actor().system)?;
        Err(ActionError(Exit::Delegated(Box::new((Next::Forward(next), Payload::default())))))
    }

    fn record<T>(&mut self, effect: Result<T>, add: impl FnOnce(&mut Workflow, T)) {
        match (&mut self.workflow, effect) {
            (Ok(workflow), Ok(effect)) => add(workflow, effect),
            (Ok(_), Err(error)) => self.workflow = Err(error),
            (Err(_), _) => {}
        }
    }

    pub(crate) fn sender<R>(&self, encoder: Encoder<R>) -> Sender<R> {
        let reply_metadata = self.reply_metadata.get_or_init(Arc::default).clone();
        Sender { handle: self.handle.clone(), encoder, reply_metadata }
    }

    pub(crate) fn take_reply_metadata(&self) -> Metadata {
        self.reply_metadata.get().map(|entries| mem::take(&mut *entries.lock())).unwrap_or_default()
    }
}

/// Sends the messages of a streaming action. The caller receives them before the turn commits.
#[derive(Debug)]
pub struct Sender<R> {
    handle: TurnHandle,
    encoder: Encoder<R>,
    reply_metadata: Arc<Mutex<Metadata>>,
}

impl<R> Sender<R> {
    /// Sends a message, and waits if the caller reads slowly.
    pub async fn send(&self, message: R) -> Result<()> {
        let payload = self.encoder.encode("message", &message)?;
        let entries = self.reply_metadata.lock().clone();
        let mut unsent = entries.clone();
        self.handle.send(payload, &mut unsent).await?;
        if unsent.is_empty() {
            self.reply_metadata.lock().retain(|name, value| entries.get(name) != Some(value));
        }
        Ok(())
    }
}
