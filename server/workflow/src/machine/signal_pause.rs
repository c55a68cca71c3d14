//! Delays the signals that arrive just after a function's last timer, until the function has reacted to that timer.
//!
//! If it returns, their senders get `RUN_FINISHED`. A function that returns when it finds no more signals could not avoid
//! leaving an acknowledged one unread otherwise.

use callboard_types::Tick;

use crate::{
    context::Context,
    journal::{Entry, Event, Kind},
    pending::Pending,
    state::RunState,
};

/// The longest pause, in milliseconds. Senders must not depend on a slow or a missing host.
const PAUSE_MAX_MS: u64 = 1_000;

/// Returns true for the end of a sleep or a timeout, false for another outcome, and `None` for any other entry.
pub(super) fn is_timer(entry: &Entry) -> Option<bool> {
    let kind = entry.kind.filter(|it| *it != Kind::Race && entry.event == Event::Ended)?;
    (!entry.abandoned).then(|| kind.is_wait() && entry.value.is_none() && entry.error.is_none())
}

#[derive(Clone, Copy, Debug)]
struct Pause {
    until: Tick,
    /// The number of operations that had begun before it.
    operations: u32,
}

#[derive(Debug, Default)]
pub(super) struct SignalPause(Option<Pause>);

impl SignalPause {
    /// Call it at the end of each input. `is_parked` is true if the function only waits.
    pub(super) fn update(&mut self, cx: &mut Context<'_>, state: &RunState, is_parked: bool) {
        match cx.changes.ends_with_timer.take() {
            Some(true) => {
                // A loop of polls must not extend the pause.
                let until = self.0.map_or(cx.now.tick.plus_millis(PAUSE_MAX_MS), |it| it.until);
                self.0 = Some(Pause { until, operations: state.operations });
            }
            Some(false) => self.0 = None,
            None => {}
        }
        self.0.take_if(|pause| {
            // Such a wait may be the rival of the timer in a race.
            let may_lose = |it: &Pending| {
                it.kind == Kind::Signal && it.due_at.is_none() && it.number <= pause.operations
            };
            is_parked || !state.active || !state.waiting.iter().all(may_lose)
        });
    }

    /// Returns the end of the pause, if there is one.
    pub(super) fn until(&self, now: Tick) -> Option<Tick> {
        self.0.map(|it| it.until).filter(|until| now < *until)
    }
}
