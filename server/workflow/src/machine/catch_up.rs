//! Holds back the first effects of a resumed function, until all its branches have received the events that they missed.
//!
//! After an outage, one branch of a race would otherwise start a step although a deadline in another has long passed.

use callboard_types::Tick;

use super::{history::History, host::HostLink};
use crate::{context::Context, state::RunState};

/// How long effects are held back at most, in milliseconds. A steady flow of signals must not delay them forever.
const WAIT_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, Default)]
pub(super) enum CatchUp {
    /// No event has had to wait for another branch so far.
    #[default]
    Watching,
    Since(Tick),
    Done,
}

impl CatchUp {
    pub(super) fn holds_effects(self) -> bool {
        matches!(self, Self::Since(_))
    }

    /// `requests` counts those that have not begun.
    pub(super) fn observe(
        &mut self,
        now: Tick,
        state: &RunState,
        history: &History,
        requests: usize,
    ) {
        if matches!(self, Self::Watching)
            && history.waiters() + requests > 1
            && has_event(state, history)
        {
            *self = Self::Since(now);
        }
    }

    /// Returns true once the function has reacted to the last event.
    pub(super) fn is_over(
        self,
        cx: &mut Context<'_>,
        state: &RunState,
        history: &History,
        host: &mut HostLink,
    ) -> bool {
        let is_overdue = matches!(self, Self::Since(at) if at.plus_millis(WAIT_MS) <= cx.now.tick);
        is_overdue || !has_event(state, history) && !host.may_react(cx)
    }
}

fn has_event(state: &RunState, history: &History) -> bool {
    history.peek().is_some()
        || state.waiting.iter().any(|it| it.has_signal && history.is_requested(&it.name))
}
