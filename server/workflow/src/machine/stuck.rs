//! Ends a cancelled run whose function is stuck, for example on a queue that only a cancelled branch would fill.
//!
//! The order to compensate is a response, and such a function has no request left. The next replay therefore keeps the
//! request for its last operation.

use super::{
    compensation::{self, Compensation},
    ending::End,
    history::History,
    lifecycle::warn,
};
use crate::{context::Context, journal::Kind, state::RunState};

/// Replaces the block of a function that nothing wakes, if its run is cancelled.
pub(super) fn review(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    end: End,
) -> End {
    let is_stuck = matches!(end, End::Blocked(_)) && history.is_replayed();
    if !is_stuck || !state.cancelled || state.is_stuck || !state.waiting.0.is_empty() {
        return end;
    }
    let text = "the function did not end after the cancellation, so the run has compensated without the function's own \
                clean-up. A cancellation stops only operations: while you wait on a queue or a condition, also wait for \
                the branch that feeds it";
    warn(cx, state, "CANCELLATION_MISSED", text.into());
    state.is_stuck = true;
    compensation::begin(cx, state, history, None);
    if history.undo.next().is_some() { End::Yielded } else { End::Failed }
}

/// The operation whose request receives the orders to compensate, instead of its outcome.
#[derive(Debug, Default)]
pub(super) struct KeptRequest(Option<String>);

impl KeptRequest {
    /// The host repeats the request after each compensation.
    pub(super) fn has_name(&self, name: &str) -> bool {
        self.0.as_deref() == Some(name)
    }

    pub(super) fn keep_if_due(
        &mut self,
        state: &RunState,
        history: &mut History,
        compensation: &mut Compensation,
    ) {
        let is_due = state.is_stuck && self.0.is_none() && history.is_replayed();
        // Several branches can request a race or a patch under one name.
        if is_due
            && history.peek().is_some_and(|it| !matches!(it.1.kind, Some(Kind::Race | Kind::Patch)))
            && let Some((index, outcome)) = history.release()
        {
            self.0 = Some(outcome.name);
            compensation.wait(index, false);
        }
    }
}
