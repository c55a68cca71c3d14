//! Chooses the wait that receives the next signal.

use super::{
    history::History,
    operations::{Operations, Outcome},
    signals::Signals,
};
use crate::{
    context::Context,
    journal::Kind,
    pending::{Pending, Stop},
    state::RunState,
};

/// A wait whose signal has arrived.
#[derive(Clone, Copy, Debug)]
pub(super) struct Receiver {
    /// The position of the wait.
    at: usize,
    /// The entry of the signal.
    pub(super) arrival: u64,
}

/// Returns the wait for the oldest awaited signal, and updates [`Pending::has_signal`].
pub(super) fn next_receiver(operations: &mut Operations, signals: &Signals) -> Option<Receiver> {
    let waits = operations.0.iter_mut().enumerate().filter(|(_, it)| it.kind == Kind::Signal);
    let candidates = waits.filter_map(|(at, wait)| {
        let arrival = signals.arrival(&wait.target).filter(|_| !wait.is_paused);
        wait.has_signal = arrival.is_some();
        Some(Receiver { at, arrival: arrival? })
    });
    let oldest = candidates.min_by_key(|it| it.arrival)?;
    let first = &operations.0[oldest.at];
    if !first.outlasted {
        return Some(oldest);
    }
    // The earlier waits have probably lost races of the language.
    let at = operations.0.iter().rposition(|it| it.has_signal && it.target == first.target)?;
    Some(Receiver { at, ..oldest })
}

impl Receiver {
    /// Ends the wait with its signal, ahead of the outcomes that the function has not received.
    pub(super) fn receive(self, cx: &mut Context<'_>, state: &mut RunState, history: &History) {
        let signal = history.signals.peek(&state.waiting.0[self.at].target);
        let (value, by) = signal.expect("a receiver has a signal");
        let before = history.order.first_unreleased().map_or(0, |rank| rank.0);
        state.waiting.end(cx, self.at, Outcome::Signal(value, by, Some(before)));
    }
}

/// Stops the oldest paused wait, to make room for another operation. Returns false if there is none.
pub(super) fn stop_paused(cx: &mut Context<'_>, operations: &mut Operations) -> bool {
    let Some(number) = operations.iter().find(|it| it.is_paused).map(|it| it.number) else {
        return false;
    };
    let before = operations.0.len();
    operations.stop(cx, Stop::Abandoned, |it: &Pending| it.number == number);
    operations.0.len() < before
}
