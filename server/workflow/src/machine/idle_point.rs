//! The point at which an earlier execution has last waited.
//!
//! A function that waits for another branch requests no operation, so the journal alone does not show how far it has got.

use super::order::Rank;
use crate::{journal::Kind, state::RunState};

/// The value of [`RunState::idle_at`] when the execution began, or 0 once the function has received a later outcome.
#[derive(Debug, Default)]
pub(super) struct IdlePoint(u64);

impl IdlePoint {
    pub(super) fn of(state: &RunState) -> Self {
        // A thread that the SDK cannot see may not have got that far by then.
        let is_reliable = !state.has_slow_threads && !state.has_native_concurrency();
        Self(if is_reliable { state.idle_at } else { 0 })
    }

    pub(super) fn on_released(&mut self, kind: Kind, rank: Rank) {
        if kind != Kind::Patch && self.precedes(rank) {
            self.0 = 0;
        }
    }

    /// Returns true if no earlier execution has received this outcome, and this one has not passed the point.
    pub(super) fn precedes(&self, rank: Rank) -> bool {
        !self.is_passed() && rank.entry() >= self.0
    }

    pub(super) fn is_passed(&self) -> bool {
        self.0 == 0
    }
}
