//! Sorts the reports that hosts could not deliver in time, so that steps end in the order in which their bodies did.
//!
//! After an outage, the hosts repeat their updates in any order, and the timers fire before any host has reconnected. The
//! run therefore collects the reports for a moment. They are only in memory, so the hosts keep repeating them.

use std::collections::VecDeque;

use callboard_proto::host::v1::StepUpdate;
use callboard_types::{Tick, limits};
use prost::Message as _;

use super::unclaimed::Unclaimed;
use crate::{
    context::Now,
    pending::{Pending, Phase},
    state::RunState,
};

/// A report of this age has missed a connection, in milliseconds.
const LATE_MS: u64 = 100;
/// How long the other reports of a host that has reconnected may take, in milliseconds.
const COLLECT_MS: u64 = 200;
/// How long later reports then wait for the replay to request a step whose start was not stored, in milliseconds.
const CLAIM_MS: u64 = 2_000;
/// The maximum total size of a run's collected reports, in bytes.
const BYTES_MAX: usize = 4 * limits::PAYLOAD_BYTES_MAX;

/// Returns when the attempt's body has ended, if the update has its outcome and its age.
pub(super) fn ended_at(update: &StepUpdate, now: Now) -> Option<i64> {
    update.report.as_ref()?.outcome.as_ref()?;
    Some(now.wall.saturating_sub_unsigned(update.report_age_ms?).max(0))
}

#[derive(Debug, Default)]
pub(super) struct LateReports {
    /// The updates, each with the time at which its body ended, oldest first.
    queue: VecDeque<(i64, StepUpdate)>,
    bytes: usize,
    /// The end of the latest collection.
    until: Tick,
    /// The time until which the run's timers wait for the reports.
    timers_at: Option<i64>,
}

impl LateReports {
    /// Collects reports until the hosts have found the run's new owner.
    pub(super) fn await_hosts(&mut self, state: &RunState, until: Tick, now: Now) {
        self.until = until;
        let is_detached = |it: &Pending| it.state == Phase::Running && it.execution > 0;
        if now.tick < until && state.waiting.iter().any(is_detached) {
            self.timers_at = Some(now.after(until.millis_after(now.tick)));
        }
    }

    /// Returns the time for the stored timer of a run that needs it at `due`.
    pub(super) fn postpone(&self, due: i64) -> i64 {
        self.timers_at.map_or(due, |at| at.max(due))
    }

    pub(super) fn delays_timers(&self, now: Now) -> bool {
        self.timers_at.is_some_and(|at| now.wall < at)
    }

    /// Returns true once, when the timers no longer wait.
    pub(super) fn resume_timers(&mut self, now: Now) -> bool {
        self.timers_at.take_if(|_| self.until <= now.tick).is_some()
    }

    /// Keeps a copy of the update, unless its report can be applied at once.
    pub(super) fn add(
        &mut self,
        state: &RunState,
        (ended_at, update): (i64, &StepUpdate),
        now: Tick,
    ) -> bool {
        if self.queue.iter().any(|(_, it)| is_same_attempt(it, update)) {
            return true;
        }
        if self.queue.is_empty() && self.until <= now {
            if update.report_age_ms() < LATE_MS || !has_other_attempt(state, &update.name) {
                return false;
            }
            self.until = now.plus_millis(COLLECT_MS);
        }
        if self.queue.len() >= limits::RUN_PENDING_MAX || self.bytes > BYTES_MAX {
            return false;
        }
        self.bytes += update.encoded_len();
        let at = self.queue.partition_point(|it| it.0 <= ended_at);
        self.queue.insert(at, (ended_at, update.clone()));
        true
    }

    pub(super) fn next_wake(&self, now: Tick) -> Tick {
        match self.queue.front() {
            None => Tick::NEVER,
            Some(_) if now < self.until => self.until,
            Some(_) => self.until.plus_millis(CLAIM_MS),
        }
    }

    /// Takes the oldest report, once the collection has ended and the function has requested its step.
    pub(super) fn take_due(&mut self, unclaimed: &Unclaimed, now: Now) -> Option<StepUpdate> {
        let (_, oldest) = self.queue.front()?;
        let wait_ms = if unclaimed.contains(&oldest.name) { CLAIM_MS } else { 0 };
        if now.tick < self.until.plus_millis(wait_ms) {
            return None;
        }
        self.take(0, now)
    }

    /// Takes the oldest report that can end its step now.
    pub(super) fn take_claimed(&mut self, unclaimed: &Unclaimed, now: Now) -> Option<StepUpdate> {
        let at = self.queue.iter().position(|(_, it)| !unclaimed.contains(&it.name))?;
        self.take(at, now)
    }

    fn take(&mut self, at: usize, now: Now) -> Option<StepUpdate> {
        let (ended_at, update) = self.queue.remove(at)?;
        self.bytes -= update.encoded_len();
        let age_ms = u64::try_from(now.wall.saturating_sub(ended_at)).unwrap_or(0);
        Some(StepUpdate { report_age_ms: Some(age_ms), ..update })
    }
}

fn is_same_attempt(one: &StepUpdate, other: &StepUpdate) -> bool {
    (one.execution, one.attempt) == (other.execution, other.attempt)
        && one.name == other.name
        && one.token == other.token
}

fn has_other_attempt(state: &RunState, name: &str) -> bool {
    let mut others = state.waiting.iter().filter(|it| it.name != name);
    others.any(|it| matches!(it.state, Phase::Running | Phase::Interrupted))
}
