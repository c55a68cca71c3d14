//! The scheduler's view of the schedules: which occurrences are due, and the results of firing them.

use std::sync::Arc;

use callboard_types::{CallError, DueCursor, Millis, NodeId, Occurrence, OccurrenceResult};
use futures::future::join_all;

use super::{Batcher, firing_result, late::DispatchedOccurrences};
use crate::{
    machine::{
        command::ANNOTATIONS_VERSION,
        schedules::{Change, DueOccurrence, Schedule, delayed_calls::DELAYED_CALLS_VERSION},
    },
    propose::Proposer,
};

/// Hands out due occurrences and records their results.
#[derive(Clone, Copy, Debug)]
pub struct Firings<'a> {
    pub(super) node: NodeId,
    pub(super) proposer: &'a Proposer,
    pub(super) batcher: &'a Batcher,
    pub(super) dispatched: &'a DispatchedOccurrences,
}

impl Firings<'_> {
    /// Returns up to `limit` occurrences that are due by `until`, in order, starting after the cursor `after`.
    ///
    /// The result is not limited to actors that this node owns. Occurrences that are too late to fire are omitted, and
    /// count as missed.
    #[must_use]
    pub fn due(&self, after: DueCursor, until: Millis, limit: usize) -> Vec<Occurrence> {
        let mut firings = Vec::new();
        let mut after = after;
        loop {
            let remaining = limit - firings.len();
            // Clone only pointers while holding the lock.
            let due: Vec<_> = {
                let state = self.proposer.replicated.read();
                let due = state.machine.schedules().due(after, until).take(remaining);
                due.map(|(at, schedule)| (at, Arc::clone(schedule))).collect()
            };
            let Some((last, _)) = due.last() else {
                return firings;
            };
            after = *last;
            let is_last_page = due.len() < remaining;
            for (at, schedule) in &due {
                if let Some(one) = DueOccurrence::at(*at, schedule)
                    && self.dispatched.may_fire(self.node, &self.proposer.publisher, &one, until)
                {
                    firings.push(one.to_occurrence());
                }
            }
            if is_last_page || firings.len() >= limit {
                return firings;
            }
        }
    }

    /// Returns the earliest due time that is later than `after`.
    #[must_use]
    pub fn next_due(&self, after: Millis) -> Option<Millis> {
        self.proposer.replicated.read().machine.schedules().next_due(after)
    }

    /// Records the results of firings, and waits until they are committed.
    ///
    /// # Errors
    /// `StoreUnavailable` if the results were not committed in time. The call can be retried.
    pub async fn record_results(&self, ends: Vec<OccurrenceResult>) -> Result<(), CallError> {
        let now = self.proposer.advanced_now()?;
        let supports = |version| self.proposer.cluster_supports(version);
        let end_of_call = match (supports(ANNOTATIONS_VERSION), supports(DELAYED_CALLS_VERSION)) {
            (true, _) => Change::LaterCompletionByValue,
            (false, true) => Change::LaterCompletion,
            (false, false) => Change::Completion,
        };
        let changes: Vec<Change> = {
            let state = self.proposer.replicated.read();
            let schedules = state.machine.schedules();
            let known = ends.iter().map(|end| schedules.by_number(end.schedule).cloned());
            let known: Vec<Option<Arc<Schedule>>> = known.collect();
            drop(state);
            let ends = ends.iter().zip(known);
            let change = |(end, known): (&OccurrenceResult, Option<Arc<Schedule>>)| {
                let schedule = known?;
                let ended = firing_result::change(end, &schedule, now);
                Some(if schedule.is_delayed_call() {
                    end_of_call(ended)
                } else {
                    Change::Completion(ended)
                })
            };
            ends.filter_map(change).collect()
        };
        let committed =
            join_all(changes.into_iter().map(|change| self.batcher.change(change))).await;
        committed.into_iter().try_for_each(|committed| committed.map(|_| ()))?;
        self.dispatched.forget(&ends);
        Ok(())
    }
}
