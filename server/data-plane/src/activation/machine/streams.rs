//! Streaming actions: the flow-control window of a turn, and the choice of its reader.
//!
//! Stream messages bypass the output gate. A streaming turn therefore runs alone and starts only when every earlier
//! commit is durable. It never runs a second time for a reader that has already received a message.

use callboard_types::{CallError, ErrorKind, SessionId, Tick, limits};

use super::{
    Activation, Effect, Env, PendingWork, QueuedCall, TurnCompletion, refuse,
    reply_extras::check_reply_metadata, reply_to_all, sizes::check_size,
};
use crate::call::{Call, MessageSink, Payload, ReplyTo, StreamedMessage, interrupted};

/// The flow-control window, which limits how far a turn may run ahead of its reader.
#[derive(Debug)]
pub(super) struct Window {
    /// The remaining bytes. The host may send while this is above 0.
    bytes: i64,
    /// True once the turn was cancelled, so its host is not waiting for a reader.
    cancelled: bool,
}

/// The decision on where a stream message goes.
#[derive(Debug)]
pub enum MessageRoute<'a> {
    /// Send the message to this sink. If that fails, call [`Activation::interrupt`].
    To(&'a mut MessageSink),
    /// The message is invalid. Call [`Activation::interrupt`] with this error.
    Refused(CallError),
    /// The message has no reader and is dropped.
    Dropped,
    /// The host exceeded the turn's window, which is a protocol violation.
    WindowExceeded,
}

impl PendingWork {
    /// Opens a window at the start of a run, if its turn streams to a reader.
    pub(super) fn open_window(&mut self, env: Env<'_>) {
        let call = self.run.front().map(|head| &head.item.call);
        let is_read = call.is_some_and(|call| {
            call.reply_to.message_sink().is_some() && env.streams(&call.action)
        });
        self.window =
            is_read.then(|| Window { bytes: limits::TURN_WINDOW_BYTES.into(), cancelled: false });
    }

    /// Closes the window when the host completes the first turn of the run.
    pub(super) fn close_window(&mut self, end: &TurnCompletion) {
        if self.window.take().is_some()
            && let Some(head) = self.run.front_mut()
            && let Some(sink) = head.item.call.reply_to.message_sink_mut()
        {
            sink.complete = matches!(end.outcome, Some(Ok(_)));
        }
    }

    /// Returns true if the turn is blocked by a slow reader, in which case the turn timeout does not apply.
    pub(super) fn is_blocked_by_reader(&self) -> bool {
        self.window.as_ref().is_some_and(|window| window.bytes <= 0 && !window.cancelled)
    }
}

impl QueuedCall {
    /// Returns the index of a joined retry that can replace a disconnected reader of a streaming call.
    pub(super) fn next_reader(&self, env: Env<'_>) -> Option<usize> {
        let is_free = matches!(self.call.reply_to, ReplyTo::Discard) && !self.call.asynchronous;
        if !is_free || !env.streams(&self.call.action) {
            return None;
        }
        self.joined.iter().position(|(to, _)| to.message_sink().is_some_and(|sink| !sink.is_used()))
    }
}

impl Activation {
    /// Charges a message to the turn's window and decides where it goes. A message counts as progress, so it restarts
    /// the turn timeout.
    pub fn on_message(
        &mut self,
        env: Env<'_>,
        session: SessionId,
        message: &StreamedMessage,
    ) -> MessageRoute<'_> {
        let Some(busy) = self.busy.as_mut().filter(|busy| busy.session == session) else {
            return MessageRoute::Dropped;
        };
        let Some(turn) = busy.run.iter_mut().find(|turn| turn.turn_id == message.turn_id) else {
            return MessageRoute::Dropped;
        };
        let Some(window) = busy.window.as_mut().filter(|window| window.bytes > 0) else {
            return MessageRoute::WindowExceeded;
        };
        window.bytes -= i64::from(message.cost());
        // A turn that an operator cancelled still has its reader, but fails regardless of what its host sends.
        let Some(sink) = turn.item.call.reply_to.message_sink_mut().filter(|_| !turn.item.stopped)
        else {
            return MessageRoute::Dropped;
        };
        busy.head_since = env.now;
        check_message(message).map_or_else(MessageRoute::Refused, |()| MessageRoute::To(sink))
    }

    /// Reopens the window by the number of bytes that the reader consumed. Returns the session to notify if the turn is
    /// still running.
    pub fn on_read(
        &mut self,
        env: Env<'_>,
        turn_id: u64,
        bytes: u32,
        fx: &mut Vec<Effect>,
    ) -> Option<SessionId> {
        let busy = self.busy.as_mut()?;
        busy.run.front().filter(|head| head.turn_id == turn_id)?;
        if busy.is_blocked_by_reader() {
            busy.head_since = env.now;
        }
        let window = busy.window.as_mut()?;
        window.bytes = (window.bytes + i64::from(bytes)).min(limits::TURN_WINDOW_BYTES.into());
        let session = busy.session;
        self.arm(self.turn_deadline(env), fx);
        Some(session)
    }

    /// Fails the running turn because one of its messages did not reach the reader. The host's result is ignored.
    pub fn interrupt(&mut self, env: Env<'_>, error: CallError, fx: &mut Vec<Effect>) {
        self.abandon_run(fx);
        if let Some(item) = self.busy_mut().mailbox.pop_front() {
            reply_to_all(item, Err(error), fx);
        }
        self.release_if_idle(env, fx);
    }

    /// Cancels a streaming turn whose reader has disconnected. Without a reader, flow control would block the turn
    /// forever. The host must confirm the cancellation within the turn timeout.
    pub(super) fn cancel_if_reader_gone(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        if let Some(busy) = self.busy.as_mut()
            && let Some(window) = busy.window.as_mut().filter(|window| !window.cancelled)
            && let Some(head) = busy.run.front_mut()
            && (head.cancelled || head.item.call.reply_to.message_sink().is_none())
        {
            if !std::mem::replace(&mut head.cancelled, true) {
                fx.push(Effect::CancelTurn { session: busy.session, turn_id: head.turn_id });
            }
            window.cancelled = true;
            busy.head_since = env.now;
            self.arm(self.turn_deadline(env), fx);
        }
    }

    /// Chooses the reader for the call at the front of the mailbox. Returns true if the call was removed because it has
    /// no waiters left.
    pub(super) fn choose_reader(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) -> bool {
        let mailbox = &mut self.busy_mut().mailbox;
        let Some(item) = mailbox.front_mut().filter(|item| !item.checking) else { return false };
        let checked = match item.call.reply_to.message_sink() {
            Some(sink) if sink.is_used() => Err(interrupted(
                "the action has to run again, because the host died or hung, or a commit was discarded",
            )),
            // Check again, because the call may have arrived before any host had declared the action.
            _ => check_caller(env, &item.call),
        };
        if let Err(error) = checked {
            refuse(std::mem::replace(&mut item.call.reply_to, ReplyTo::Discard), error, fx);
            item.call.deadline = Tick::NEVER;
            if !item.is_wanted() {
                mailbox.pop_front();
                return true;
            }
        }
        if let Some(at) = item.next_reader(env) {
            (item.call.reply_to, item.call.deadline) = item.joined.remove(at);
        }
        false
    }
}

/// Rejects a call that expects a single reply from a streaming action.
pub(super) fn check_caller(env: Env<'_>, call: &Call) -> Result<(), CallError> {
    if !env.streams(&call.action) || call.asynchronous || call.delivery {
        return Ok(());
    }
    if call.reply_to.message_sink().is_some()
        || matches!(call.reply_to, ReplyTo::Scan(_) | ReplyTo::Discard)
    {
        return Ok(());
    }
    let text = format!(
        "action {} returns a stream of messages; the call was not run. Call it as a stream (StreamAction, \
             `callboard invoke --stream`), or asynchronously if you do not need the messages",
        call.action
    );
    Err(CallError::new(ErrorKind::InvalidArgument, text).with("streaming", true))
}

fn check_message(message: &StreamedMessage) -> Result<(), CallError> {
    let Payload { content_type, type_url, data } = &message.payload;
    let sizes = [
        ("a message", data.len(), limits::PAYLOAD_BYTES_MAX),
        (
            "a message's type",
            content_type.len() + type_url.len(),
            limits::TURN_MESSAGE_TYPE_BYTES_MAX,
        ),
    ];
    for (what, size, limit) in sizes {
        check_size(ErrorKind::PayloadTooLarge, what, size, limit)?;
    }
    check_reply_metadata(&message.metadata)
}
