//! Calls whose caller reads a stream of messages.

use std::{mem::take, sync::atomic::Ordering};

use callboard_proto::{
    gateway::v1::{InvokeRequest, InvokeResponse, stream_action_response::Item},
    peer::v1::ForwardedWindow,
};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, ErrorKind, Retry, limits};
use tokio::sync::mpsc;

use super::{CheckedCall, Gateway, Items, following, reads, respond, stopped};
use crate::{
    call::{
        ErrorRedaction, JsonConversion, Messages, Payload, Reply, ReplyTo, StreamOutcome,
        StreamedMessage, interrupted,
    },
    convert::target_of,
    quotas::StreamPermits,
    router::Router,
    worker::shutting_down,
};

/// The number of bytes that a reader consumes between window updates. It must be less than the window, or the turn
/// would block forever.
const READ_STEP_BYTES: u32 = limits::TURN_WINDOW_BYTES / 4;

impl Gateway {
    /// Makes a call and returns the stream of its messages. Dropping the stream cancels the call.
    ///
    /// # Errors
    /// Fails if the gateway rejects the call. A rejection by the actor's owner is the stream's first item.
    pub async fn stream(
        &self,
        auth: &AuthContext,
        request: InvokeRequest,
    ) -> Result<Items<Item>, CallError> {
        if reads::is_read(&self.router.catalog(), &request) {
            return reads::watch(self, auth, request).await;
        }
        if let Some(actor) = &request.actor {
            auth.check_and_watch(&target_of(actor).action(&request.action))?;
        }
        let is_following = following::is_following(&self.router.catalog(), &request);
        let checked = self.check(auth, &self.router.catalog(), request, self.now())?;
        if checked.due.is_some() || checked.routed.call.asynchronous {
            let text = "an asynchronous or delayed call cannot return a stream of messages; the call was not run. Use \
                Invoke instead";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        if self.refuses.load(Ordering::Acquire) {
            return Err(shutting_down());
        }
        let mut permits = StreamPermits::default();
        permits.enter(checked.routed.actor_type.usage())?;
        if is_following {
            return following::follow(self, checked, permits);
        }
        let CheckedCall { queue, worker, mut routed, json_for, concealed, .. } = checked;
        let id = self.sinks.fetch_add(1, Ordering::Relaxed);
        let memory = self.router.budget().clone();
        let (to, messages, end) = ReplyTo::reader(id, memory, self.router.readers_cut_off());
        routed.call.reply_to = to;
        let reading = Box::new(StreamReader {
            router: self.router.clone(),
            worker,
            request_id: routed.call.request_id.clone(),
            json_for,
            concealed,
            messages,
            end,
            stage: Stage::Running,
            begun: false,
            read: 0,
            _permits: permits,
        });
        self.router.send(queue, vec![routed]).await;
        Ok(Box::pin(futures::stream::unfold(Some(reading), |reading| async {
            let mut reading = reading?;
            let item = reading.next().await;
            let goes_on = matches!(item, Ok(Item::Message(_)));
            Some((item, goes_on.then_some(reading)))
        })))
    }
}

/// The caller's side of one streaming call.
struct StreamReader {
    router: Router,
    /// The worker that serves the call if it runs on this node.
    worker: usize,
    request_id: String,
    json_for: Option<JsonConversion>,
    concealed: Option<ErrorRedaction>,
    messages: Messages,
    end: mpsc::Receiver<Vec<StreamOutcome>>,
    stage: Stage,
    /// True once a message was returned to the caller.
    begun: bool,
    /// The bytes read since the last window update.
    read: u32,
    _permits: StreamPermits,
}

enum Stage {
    Running,
    /// The call has completed, but messages may still be buffered.
    Answered(StreamOutcome),
    /// The action does not stream, and its reply has been returned as the only message. This response is returned next
    /// and ends the stream.
    Replied(InvokeResponse),
    Over,
}

impl StreamReader {
    async fn next(&mut self) -> Result<Item, CallError> {
        if matches!(self.stage, Stage::Running) {
            tokio::select! {
                biased;
                Some((_, message)) = self.messages.recv() => {
                    self.update_window(&message).await;
                    return self.message(message);
                }
                answers = self.end.recv() => {
                    let answer = answers.and_then(|mut answers| answers.pop());
                    self.stage = answer.map_or(Stage::Over, Stage::Answered);
                }
            }
        }
        if let Ok((_, message)) = self.messages.try_recv() {
            return self.message(message);
        }
        match std::mem::replace(&mut self.stage, Stage::Over) {
            Stage::Answered(answer) => self.finish(answer),
            Stage::Replied(end) => Ok(Item::End(end)),
            Stage::Running | Stage::Over => Err(self.reader_error(stopped())),
        }
    }

    /// Reports that the caller has read a message, which frees space in the turn's flow-control window.
    async fn update_window(&mut self, message: &StreamedMessage) {
        let turn_id = message.turn_id;
        // A call to a pool may have gone to another instance.
        self.worker = self.router.workers().of_turn(turn_id);
        self.read += message.cost();
        if self.read < READ_STEP_BYTES {
            return;
        }
        let bytes = take(&mut self.read);
        match &message.via {
            // Ignore a send error: if the stream to the peer has ended, so has the call.
            Some(peer) => _ = peer.send(ForwardedWindow { turn_id, bytes }).await,
            None => self.router.workers().read(turn_id, bytes).await,
        }
    }

    fn message(&mut self, message: StreamedMessage) -> Result<Item, CallError> {
        let StreamedMessage { payload, metadata, .. } = message;
        let request_id = if self.begun { String::new() } else { self.request_id.clone() };
        self.begun = true;
        let response =
            respond(Reply { payload, ..Reply::default() }, request_id, self.json_for.as_ref())?;
        Ok(Item::Message(InvokeResponse { metadata, ..response }))
    }

    fn finish(&mut self, answer: StreamOutcome) -> Result<Item, CallError> {
        let reply = answer.outcome.map_err(|error| self.reader_error(error))?;
        let request_id = take(&mut self.request_id);
        if !self.begun && !reply.extras.as_ref().is_some_and(|extras| extras.streamed) {
            let end =
                Reply { revision: reply.revision, durable: reply.durable, ..Reply::default() };
            self.stage = Stage::Replied(respond(end, request_id.clone(), None)?);
            return respond(reply, request_id, self.json_for.as_ref()).map(Item::Message);
        }
        if !answer.extras.and_then(|extras| extras.message_sink).is_some_and(|sink| sink.complete) {
            let text = "a call with this request id was already applied and is not run again; the messages of a \
                 streaming action are not stored. Read the actor's state, or call with a new request id";
            return Err(
                CallError::new(ErrorKind::MessagesNotKept, text).with("revision", reply.revision.0)
            );
        }
        respond(Reply { payload: Payload::default(), ..reply }, request_id, None).map(Item::End)
    }

    /// Converts an error for a stream reader. Once the reader has received a message, most retryable errors become
    /// `StreamInterrupted`. Clients would otherwise retry automatically and receive the same messages again.
    fn reader_error(&self, error: CallError) -> CallError {
        let error = ErrorRedaction::apply(self.concealed.as_ref(), error);
        match error.kind {
            _ if error.from_actor.is_some() || error.retry() == Retry::Never => error,
            ErrorKind::DeadlineExceeded | ErrorKind::StreamInterrupted => error,
            // This caller is still connected, so the cancellation came from elsewhere.
            ErrorKind::Cancelled => {
                interrupted("a node or a host that serves the call is stopping")
            }
            _ if self.begun => interrupted(error.reason()).retry_after(error.retry_after_ms),
            _ => error,
        }
    }
}

impl Drop for StreamReader {
    fn drop(&mut self) {
        if matches!(self.stage, Stage::Running) {
            self.end.close();
            self.router.callers_gone(self.worker);
        }
    }
}
