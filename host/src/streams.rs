//! Turns of streaming actions, between their action's end and their last message.

use std::{collections::HashMap, vec::IntoIter};

use callboard_proto::{
    host::v1::{TurnMessage, TurnResult, TurnWindow, host_frame::Frame, turn_result::Outcome},
    types::v1::Payload,
};

/// What a message takes of the window beside its data, by the protocol.
const OVERHEAD_BYTES: i64 = 64;

/// What a turn has yet to send.
#[derive(Debug)]
pub(crate) struct Streamed {
    messages: IntoIter<Payload>,
    window: i64,
    result: TurnResult,
}

impl Streamed {
    pub(crate) fn new(messages: Vec<Payload>, window: u32, result: TurnResult) -> Self {
        Self { messages: messages.into_iter(), window: window.into(), result }
    }
}

/// The turns of a session that wait for their readers.
#[derive(Debug, Default)]
pub(crate) struct Streams(HashMap<u64, Streamed>);

impl Streams {
    /// Sends what the turn's window has room for, and keeps the turn if that is not all.
    pub(crate) fn go_on(&mut self, mut turn: Streamed, mut send: impl FnMut(Frame)) {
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

    pub(crate) fn widen(&mut self, window: TurnWindow, send: impl FnMut(Frame)) {
        if let Some(mut turn) = self.0.remove(&window.turn_id) {
            turn.window += i64::from(window.bytes);
            self.go_on(turn, send);
        }
    }

    /// Any other turn is over before the next frame is looked at, so its result is on the way already.
    pub(crate) fn cancel(&mut self, turn_id: u64, send: impl FnOnce(Frame)) {
        if self.0.remove(&turn_id).is_some() {
            let outcome = Some(Outcome::Cancelled(Default::default()));
            send(Frame::Result(TurnResult { turn_id, outcome, ..TurnResult::default() }));
        }
    }
}
