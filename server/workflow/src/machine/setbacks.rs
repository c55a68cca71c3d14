//! Decides whether a run whose execution has gone wrong gets another one at once, or is blocked.

use super::ending::End;
use crate::{
    context::Context,
    state::{Blocked, RunState},
};

/// The number of consecutive lost executions without progress after which a run is blocked.
const LOSSES_MAX: u32 = 5;

/// The setbacks since a run last made progress.
#[derive(Debug, Default)]
pub(super) struct Setbacks {
    losses: u32,
    /// True if the run has been sent to another host because of its current problem.
    is_rerouted: bool,
}

impl Setbacks {
    /// Returns the end to apply.
    pub(super) fn review(&mut self, cx: &mut Context<'_>, state: &RunState, end: End) -> End {
        match &end {
            End::Lost(cause) => {
                cx.changes.problem = Some(Box::new(cause.clone()));
                self.losses += 1;
                let text = "hosts have repeatedly failed to run the function; check their logs";
                let mut lost = Blocked::new("HOST_FAILED", text.into());
                lost.exception = Some(cause.clone());
                let blocked = state.blocked.clone().or((self.losses >= LOSSES_MAX).then_some(lost));
                return blocked.map_or(End::Yielded, End::Blocked);
            }
            End::Blocked(blocked) => cx.changes.problem = Some(Box::new(blocked.to_failure())),
            End::Undecodable(_) => {}
            _ => return end,
        }
        self.is_rerouted = cx.has_other_hosts && !self.is_rerouted;
        cx.changes.avoid_host = self.is_rerouted;
        if self.is_rerouted { End::Yielded } else { end }
    }
}
