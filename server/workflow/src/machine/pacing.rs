//! Decides whether the next outcome must wait until the function has reacted to the previous one.
//!
//! Each such wait costs a round trip, so it applies only where the reaction can put another outcome first.

use super::{errors::has_effect, history::History, host::HostLink, order::Rank};
use crate::{
    context::Context,
    journal::{Entry, Kind},
};

/// Returns true for a wait that a cancellation or a race has ended. These end together, so no sleep comes between them.
pub(super) fn is_stopped_wait(outcome: &Entry) -> bool {
    outcome.kind.is_some_and(Kind::is_wait) && outcome.error.is_some()
}

/// Describes the outcome that was released last.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    follows_wait: bool,
    /// True if that wait has received a signal.
    follows_signal: bool,
    /// When its operation ended.
    ended_at: i64,
    /// The time of the last outcome that has woken the loser of a race, until a later step has ended.
    loser_woken_at: Option<i64>,
    /// True if the code has a patch that the run had passed, so that every replayed outcome waits.
    expects_patches: bool,
    /// True once an outcome has been released.
    has_released: bool,
}

impl Pacing {
    /// Makes every further outcome of the replay wait. Returns false if an earlier one may have overtaken a patch.
    pub(super) fn expect_patches(&mut self) -> bool {
        std::mem::replace(&mut self.expects_patches, true) || !self.has_released
    }

    /// Returns true if a signal may have to reach the function before the next outcome does, because it arrived earlier.
    /// `awaited` is the arrival of the oldest signal that has a wait. Around other waits, such a wait may yet begin.
    pub(super) fn may_signal_precede(&self, history: &History, awaited: Option<u64>) -> bool {
        if history.signals.is_empty() || !history.order.is_open() {
            return false;
        }
        let Some((rank, next)) = history.peek() else { return false };
        let is_near_wait = self.follows_wait || next.kind.is_some_and(Kind::is_wait);
        awaited.is_some_and(|arrival| arrival < rank.0)
            || is_near_wait && history.is_replayed() && history.signals.precede(rank.0)
    }

    /// Returns true if the function has just received a signal, which must decide its races before another branch wakes.
    pub(super) fn may_race_precede(&self, history: &History) -> bool {
        self.follows_signal
            && history.order.is_open()
            && history.peek().is_some_and(|(_, next)| next.since <= self.ended_at)
    }

    /// Returns true if the branch that was woken last may request a patch that a deploy has added. Its answer must precede
    /// the next outcome, or the branches would continue in another order than with the old code.
    pub(super) fn may_patch_precede(&self, history: &History) -> bool {
        let is_on_old_path = !history.is_past_earlier_executions();
        let next = history.peek().filter(|it| is_on_old_path && it.0 != Rank::FIRST);
        // Parallel branches can leave a journal that looks sequential, so the first new outcome always waits.
        next.is_some_and(|(rank, next)| {
            self.expects_patches
                || next.since < self.ended_at
                || history.waiters() > 1
                || self.has_released && history.idle_point.precedes(rank)
        })
    }

    /// Returns true if the function may request an operation that was due before the next outcome.
    pub(super) fn may_due_operation_precede(history: &History) -> bool {
        history.is_replayed()
            && history.order.is_open()
            && history.peek().is_some_and(|(_, next)| !is_stopped_wait(next))
    }

    /// Returns true if the next outcome is an error. A retry must not take the requests on their way for its handlers.
    pub(super) fn may_request_precede(history: &History) -> bool {
        let is_failure = |it: &Entry| it.error.is_some() && !it.abandoned && has_effect(it);
        history.is_replayed() && history.peek().is_some_and(|(_, next)| is_failure(next))
    }

    /// Returns true if the branch that was woken last may compete with the next outcome, which is a timer's or is late.
    pub(super) fn has_woken_rival(&self, history: &History) -> bool {
        history.peek().is_some_and(|(_, next)| {
            let is_timer = next.kind.is_some_and(Kind::is_wait)
                && !next.has_received_signal()
                && !is_stopped_wait(next);
            next.since < self.ended_at
                && next.at > history.acted_at
                && (is_timer || next.delay_ms > 0)
        })
    }

    /// Returns true if the loser of a race may be about to request its clean-up.
    pub(super) fn follows_loser(&self) -> bool {
        self.loser_woken_at.is_some()
    }

    /// Sends the next outcome to the function. Returns false if there is none.
    pub(super) fn release(
        &mut self,
        cx: &mut Context<'_>,
        history: &mut History,
        host: &mut HostLink,
    ) -> bool {
        let is_ordered = history.order.peek().is_some_and(|it| it.0 != Rank::FIRST);
        let Some((index, outcome)) = history.release() else { return false };
        if is_ordered {
            self.has_released = true;
            self.ended_at = outcome.at;
        }
        self.loser_woken_at.take_if(|at| outcome.kind == Some(Kind::Step) && *at < outcome.since);
        if history.is_loser(&outcome.name) {
            self.loser_woken_at = Some(outcome.at);
        }
        self.follows_signal = outcome.has_received_signal();
        self.follows_wait = outcome.kind.is_some_and(Kind::is_wait);
        host.respond_with(cx, index, *outcome);
        true
    }
}
