//! Chooses the wait that receives the next signal.

use callboard_proto::host::v1::SignalOperation;

use super::{
    history::History,
    lag,
    lifecycle::warn,
    operations::{Operations, Outcome},
    signals::Signals,
};
use crate::{
    context::Context,
    journal::Kind,
    pending::{Pending, Stop},
    state::{Blocked, RunState},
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
        Some((arrival?, wait.superseded, at))
    });
    candidates.min().map(|(arrival, _, at)| Receiver { at, arrival })
}

/// Checks a new wait against an earlier one for the same signal, which may have lost a race of the language.
pub(super) fn check_overlap(
    cx: &mut Context<'_>,
    state: &mut RunState,
    name: &str,
    wait: &SignalOperation,
) -> Result<(), Box<Blocked>> {
    let signal = &wait.signal;
    let is_rival = |it: &Pending| it.kind == Kind::Signal && it.target == *signal && !it.is_paused;
    let loser = state.waiting.iter().find(|it| is_rival(it) && (it.overtaken || it.outlasted));
    let Some(loser) = loser else { return Ok(()) };
    let text = format!(
        "{name:?} could miss a signal {signal:?}, because {:?} still waits for it. A race of your language does not stop \
         its losers. Cancel them, use the workflow's `race` or the signal's timeout, or await the earlier operation again. \
         If both waits are intended, use two signals",
        loser.name
    );
    // A host does not recognise a race that the function has built by hand, so there is always a warning.
    if loser.overtaken && wait.may_follow_loser != Some(false) {
        let mut blocked = Blocked::new("OVERLAPPING_WAITS", text);
        name.clone_into(&mut blocked.requested);
        return Err(blocked);
    }
    warn(cx, state, "OVERLAPPING_WAITS", text);
    if wait.may_follow_loser() {
        state.waiting.0.iter_mut().filter(|it| is_rival(it)).for_each(|it| it.superseded = true);
    }
    Ok(())
}

impl Receiver {
    /// Ends the wait with its signal, ahead of the outcomes that the function has not received.
    pub(super) fn receive(self, cx: &mut Context<'_>, state: &mut RunState, history: &History) {
        lag::on_signal(cx, state, history, self.at);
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
