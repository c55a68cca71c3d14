//! Flow control for streaming turns.
//!
//! An action returns all its messages at once. The node limits how many bytes of them the host may send (the window),
//! so the remaining messages wait here until the node increases the window.

use std::{collections::HashMap, vec::IntoIter};

use callboard_proto::{
    host::v1::{TurnMessage, TurnResult, TurnWindow, host_frame::Frame, turn_result::Outcome},
    types::v1::Payload,
};

/// Each message reduces the flow-control window by the size of its data plus this number of bytes.
const OVERHEAD_BYTES: i64 = 64;

/// The unsent messages and the result of a streaming turn.
#[derive(Debug)]
pub(crate) struct StreamingTurn {
    messages: IntoIter<Payload>,
    window: i64,
    result: TurnResult,
}

impl StreamingTurn {
    pub(crate) fn new(messages: Vec<Payload>, window: u32, result: TurnResult) -> Self {
        Self { messages: messages.into_iter(), window: window.into(), result }
    }
}

/// A session's streaming turns that have used up their flow-control window, by turn id.
#[derive(Debug, Default)]
pub(crate) struct Streams(HashMap<u64, StreamingTurn>);

impl Streams {
    /// Sends as many messages as the turn's window allows. Keeps the turn if messages remain, and sends its result
    /// otherwise.
    pub(crate) fn send_pending(&mut self, mut turn: StreamingTurn, mut send: impl FnMut(Frame)) {
        let turn_id = turn.result.turn_id;
        while turn.window > 0
            && let Some(payload) = turn.messages.next()
        {
            turn.window -= OVERHEAD_BYTES.saturating_add_unsigned(payload.data.len() as u64);
            let reply_metadata = std::mem::take(&mut turn.result.reply_metadata);
            send(Frame::Message(TurnMessage { turn_id, payload: Some(payload), reply_metadata }));
        }
        if turn.messages.as_slice().is_empty() {
            send(Frame::Result(turn.result));
        } else {
            self.0.insert(turn_id, turn);
        }
    }

    pub(crate) fn grow_window(&mut self, window: TurnWindow, send: impl FnMut(Frame)) {
        if let Some(mut turn) = self.0.remove(&window.turn_id) {
            turn.window += i64::from(window.bytes);
            self.send_pending(turn, send);
        }
    }

    /// Cancels a streaming turn that still has unsent messages. Does nothing for other turns: they finish before the
    /// host reads the next frame, so it is too late to cancel them.
    pub(crate) fn cancel(&mut self, turn_id: u64, send: impl FnOnce(Frame)) {
        if self.0.remove(&turn_id).is_some() {
            let outcome = Some(Outcome::Cancelled(Default::default()));
            send(Frame::Result(TurnResult { turn_id, outcome, ..TurnResult::default() }));
        }
    }
}
