//! A send buffer for replies and host frames. They are collected while a batch of input is processed, and sent together
//! at the end.
//!
//! Each component that replies to calls owns a buffer: a shard worker, the forwarding queue, and the stream to a peer.

use std::sync::Arc;

use callboard_proto::host::v1::{NodeFrame, TurnCallResult, node_frame::Frame, turn_call_result};
use callboard_types::{CallError, ErrorKind, SessionId, error::MARK_DEAD_LETTER};
use hashbrown::HashMap;
use tokio::sync::oneshot;

use crate::{
    call::{DeliveryWaiter, Outcome, ReplyTo, StreamOutcome, StreamSink},
    convert,
    session::SessionLink,
};

/// Replies and frames that have not been sent yet. Nothing is sent before [`flush`](Self::flush).
#[derive(Debug, Default)]
pub struct ReplyBuffer {
    streams: HashMap<u64, (Arc<StreamSink>, Vec<StreamOutcome>)>,
    unary: Vec<(oneshot::Sender<Outcome>, Outcome)>,
    turns: Vec<TurnCallReply>,
    deliveries: Vec<(DeliveryWaiter, Outcome)>,
    sessions: HashMap<SessionId, (Arc<SessionLink>, Vec<NodeFrame>)>,
}

/// The outcome of a call that a turn made.
#[derive(Debug)]
struct TurnCallReply {
    session: Arc<SessionLink>,
    turn_id: u64,
    call_index: u32,
    outcome: Outcome,
}

impl ReplyBuffer {
    /// Queues an outcome for a waiter.
    pub fn answer(&mut self, to: ReplyTo, outcome: Outcome) {
        match to {
            ReplyTo::Stream { sink, stream_id, extras } => {
                let (_, batch) = self.streams.entry(sink.id).or_insert_with(|| (sink, Vec::new()));
                batch.push(StreamOutcome { stream_id, outcome, extras });
            }
            ReplyTo::Unary(waiter) => self.unary.push((waiter, outcome)),
            ReplyTo::Turn { session, turn_id, call_index } => {
                self.turns.push(TurnCallReply { session, turn_id, call_index, outcome });
            }
            ReplyTo::Delivery(waiter) => self.deliveries.push((waiter, outcome)),
            // Nothing to send. A broadcast scan gets its results directly from its worker, and retries a call whose
            // result does not arrive.
            ReplyTo::Scan(_) | ReplyTo::Discard => {}
        }
    }

    /// Queues an error for a waiter.
    pub fn refuse(&mut self, to: ReplyTo, error: CallError) {
        self.answer(to, Err(error));
    }

    /// Queues a frame for a session.
    pub fn frame(&mut self, link: &Arc<SessionLink>, frame: NodeFrame) {
        if !link.is_closed() {
            self.register_session(link).push(frame);
        }
    }

    /// Queues a frame for a registered session. Does nothing if the session is not registered.
    pub fn frame_by_id(&mut self, session: SessionId, frame: NodeFrame) {
        if let Some((_, frames)) = self.sessions.get_mut(&session) {
            frames.push(frame);
        }
    }

    /// Registers a session's link until the session ends, so that frames can be addressed by session id. Returns the
    /// frames queued for it.
    pub fn register_session(&mut self, link: &Arc<SessionLink>) -> &mut Vec<NodeFrame> {
        let entry = self.sessions.entry(link.id);
        &mut entry.or_insert_with(|| (Arc::clone(link), Vec::new())).1
    }

    /// Removes a session that has ended.
    pub fn remove_session(&mut self, session: SessionId) {
        self.sessions.remove(&session);
    }

    /// Returns true if any call outcome is queued.
    #[must_use]
    pub fn has_outcomes(&self) -> bool {
        let waited_for = !self.streams.is_empty() || !self.unary.is_empty();
        waited_for || !self.turns.is_empty() || !self.deliveries.is_empty()
    }

    /// Replaces every queued outcome that depends on this node's ownership with the error `by`, and returns how many
    /// were replaced.
    ///
    /// Two kinds of outcome are kept, because they are true whichever node owns the shard: committed replies, and
    /// errors that say that this node does not serve the shard.
    pub fn withhold(&mut self, by: &CallError) -> usize {
        let mut count = 0;
        let mut replace = |outcome: &mut Outcome| {
            let still_valid = match outcome {
                Ok(reply) => reply.durable,
                Err(error) => {
                    let kind = error.from_actor.is_none().then_some(error.kind);
                    matches!(kind, Some(ErrorKind::NotOwner | ErrorKind::LeaseLost))
                }
            };
            if !still_valid {
                *outcome = Err(by.clone());
                count += 1;
            }
        };
        for (_, batch) in self.streams.values_mut() {
            batch.iter_mut().for_each(|answer| replace(&mut answer.outcome));
        }
        self.unary.iter_mut().for_each(|(_, outcome)| replace(outcome));
        self.turns.iter_mut().for_each(|turn| replace(&mut turn.outcome));
        self.deliveries.iter_mut().for_each(|(_, outcome)| replace(outcome));
        count
    }

    /// Sends all queued replies and frames.
    pub fn flush(&mut self) {
        for (waiter, outcome) in self.unary.drain(..) {
            // Sending fails only if the caller has dropped its receiver.
            drop(waiter.send(outcome));
        }
        for (waiter, outcome) in self.deliveries.drain(..) {
            waiter.answer(outcome);
        }
        let mut turns = std::mem::take(&mut self.turns);
        for turn in turns.drain(..) {
            let session = Arc::clone(&turn.session);
            self.frame(&session, turn.into_frame());
        }
        // Reuse the vector's capacity.
        self.turns = turns;
        self.sessions.retain(|_, (link, frames)| {
            if !frames.is_empty() {
                link.send(std::mem::take(frames));
            }
            !link.is_closed()
        });
        for (_, (sink, batch)) in self.streams.drain() {
            sink.send(batch);
        }
    }
}

impl TurnCallReply {
    fn into_frame(self) -> NodeFrame {
        let outcome = match self.outcome {
            Ok(reply) => turn_call_result::Outcome::Reply(
                convert::payload_to_proto(reply.payload).unwrap_or_default(),
            ),
            Err(mut error) => {
                // The mark applies only to the nested call. A caller that rethrows the error must keep its retries.
                error.metadata.remove(MARK_DEAD_LETTER);
                turn_call_result::Outcome::Error(convert::error_to_proto(&error))
            }
        };
        let turn_id = self.turn_id;
        let call_index = self.call_index;
        let result = TurnCallResult { turn_id, call_index, outcome: Some(outcome) };
        NodeFrame { frame: Some(Frame::CallResult(result)) }
    }
}
