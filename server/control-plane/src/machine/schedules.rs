//! The replicated state of all schedules: their specs, due times and results.
//!
//! A schedule's *spec* defines the call to make and when to make it. Each time at which the schedule is due is an
//! *occurrence*, and making the call for an occurrence is a *firing*.
//!
//! The state machine never reads a clock. The proposer of a change computes all times with its own clock and time zone
//! data. The state machine stores those times and compares occurrence numbers, so that each firing completes exactly
//! once. All maps are persistent (clones share structure), so a snapshot of a million schedules does not block other
//! work.

pub mod change;
mod dedup;
pub mod delayed_calls;
mod due;
pub mod record;
pub mod requests;
pub mod spec;
pub mod stored;

use std::sync::Arc;

use callboard_types::{CallError, DueCursor, ErrorKind, Millis};
use imbl::{OrdMap, OrdSet, Vector};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::command::no_system;

pub use change::{Change, ChangeResult};
pub use due::DueOccurrence;
pub use record::{Counters, NextTime, Schedule};
pub use spec::{Argument, Overlap, Spec, UNTIL_NEXT, When};

use dedup::DedupSet;

/// The maximum total size of a cluster's schedules, in bytes. Every node keeps all schedules in memory and in
/// snapshots. Unit tests use a lower limit so that they can reach it quickly.
pub const SCHEDULES_BYTES_MAX: usize = if cfg!(test) { 64 << 20 } else { 1 << 30 };
/// The approximate size of a schedule excluding its name and spec, in bytes.
const RECORD_BYTES: usize = 256;
/// The number of recent batch ids that are kept for deduplication. It exceeds the number of batches that can be
/// proposed while one batch is being retried.
const RECENT_BATCHES_MAX: usize = 4_096;
/// The maximum number of rejections that are stored for recent batches. Above this limit, the oldest batches are
/// evicted early. If an evicted batch is retried, its rejected changes are either rejected again or applied once.
const RECENT_REFUSALS_MAX: usize = 64 * 1_024;

/// Every schedule of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedules {
    by_number: OrdMap<u64, Arc<Schedule>>,
    /// Schedule numbers, by system and name.
    names: OrdMap<Arc<str>, OrdMap<Arc<str>, u64>>,
    due: OrdSet<(Millis, u64)>,
    bytes: usize,
    last_number: u64,
    /// The ids of the most recent batches, each with its rejected changes.
    batches: Vector<(u128, Arc<Refusals>)>,
    /// The total number of rejections in `batches`.
    refusals: usize,
    /// Hashes of the delayed calls and one-shot schedules that have fired and been removed.
    removed: DedupSet,
    /// Hashes of the requests that were applied. They are kept even if the schedule has since changed or been deleted.
    requests: DedupSet,
}

/// The rejected changes of a batch, as (index in the batch, error).
type Refusals = Vec<(u32, CallError)>;

/// The deduplication state in a snapshot, which makes retried changes idempotent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DedupState {
    batches: Vec<(u128, Arc<Refusals>)>,
    removed: Vec<(Millis, u128)>,
}

impl Schedules {
    /// Returns the number of schedules.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_number.len()
    }

    /// Returns true if there are no schedules.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_number.is_empty()
    }

    /// Returns the number of schedules in `system`.
    #[must_use]
    pub fn count(&self, system: &str) -> usize {
        self.names.get(system).map_or(0, OrdMap::len)
    }

    /// Returns the schedule with this name.
    #[must_use]
    pub fn get(&self, system: &str, name: &str) -> Option<&Arc<Schedule>> {
        self.by_number.get(self.names.get(system)?.get(name)?)
    }

    /// Returns the schedule with this number.
    #[must_use]
    pub fn by_number(&self, number: u64) -> Option<&Arc<Schedule>> {
        self.by_number.get(&number)
    }

    /// Returns the schedules whose number is greater than `after`, in order.
    pub fn by_numbers(&self, after: u64) -> impl Iterator<Item = &Arc<Schedule>> {
        self.by_number.range(after + 1..).map(|(_, schedule)| schedule)
    }

    /// Returns the schedules of `system` whose name starts with `prefix` and sorts after `after`, in name order.
    pub fn list<'a>(
        &'a self,
        system: &str,
        after: &str,
        prefix: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Schedule>> + use<'a> {
        let from: Arc<str> = if after >= prefix { after.into() } else { prefix.into() };
        let inclusive = after < prefix || after.is_empty();
        let names = self.names.get(system).into_iter();
        names
            .flat_map(move |names| names.range(Arc::clone(&from)..))
            .skip_while({
                let after: Arc<str> = after.into();
                move |(name, _)| !inclusive && **name == after
            })
            .take_while(move |(name, _)| name.starts_with(prefix))
            .filter_map(|(_, number)| self.by_number.get(number))
    }

    /// Returns the earliest due time that is later than `after`.
    #[must_use]
    pub fn next_due(&self, after: Millis) -> Option<Millis> {
        let from = (after.plus(1), 0);
        self.due.range(from..).next().map(|(due, _)| *due)
    }

    /// Returns the occurrences after the cursor `after` that are due at or before `until`, in order of due time.
    pub fn due(
        &self,
        after: DueCursor,
        until: Millis,
    ) -> impl Iterator<Item = (DueCursor, &Arc<Schedule>)> {
        let from = (after.due, after.schedule);
        let due = self.due.range((std::ops::Bound::Excluded(from), std::ops::Bound::Unbounded));
        due.take_while(move |(due, _)| *due <= until).filter_map(|(due, number)| {
            let schedule = self.by_number.get(number)?;
            Some((DueCursor { due: *due, schedule: *number }, schedule))
        })
    }

    /// Applies a batch unless it has already been applied. Returns whether the state changed, and one result per
    /// change.
    pub(super) fn apply(
        &mut self,
        id: u128,
        now: Millis,
        changes: Vec<Change>,
        has_system: impl Fn(&str) -> bool,
    ) -> (bool, Vec<ChangeResult>) {
        if let Some((_, refusals)) = self.batches.iter().rev().find(|(known, _)| *known == id) {
            return (false, self.results_for_retry(&changes, &Arc::clone(refusals)));
        }
        let mut results = Vec::with_capacity(changes.len());
        for change in changes {
            results.push(match change.needs_system() {
                Some(system) if !has_system(system) => no_system(system),
                _ => change.run(self, now),
            });
        }
        let refusals = (0_u32..).zip(&results);
        let refusals = refusals.filter_map(|(at, result)| Some((at, result.clone().err()?)));
        self.remember_batch(id, refusals.collect());
        (true, results)
    }

    fn remember_batch(&mut self, id: u128, refusals: Refusals) {
        self.refusals += refusals.len();
        self.batches.push_back((id, Arc::new(refusals)));
        // Always keep the newest batch.
        while self.batches.len() > 1
            && (self.batches.len() > RECENT_BATCHES_MAX || self.refusals > RECENT_REFUSALS_MAX)
        {
            let forgotten = self.batches.pop_front();
            self.refusals -= forgotten.map_or(0, |(_, refusals)| refusals.len());
        }
    }

    /// Returns the results for a retried batch: the original errors for rejected changes, and the current schedules for
    /// the others.
    fn results_for_retry(&self, changes: &[Change], refusals: &Refusals) -> Vec<ChangeResult> {
        let results = (0_u32..).zip(changes).map(|(at, change)| {
            if let Some((_, error)) = refusals.iter().find(|(refused, _)| *refused == at) {
                return Err(error.clone());
            }
            Ok(change.schedule_name().and_then(|(system, name)| self.get(system, name).cloned()))
        });
        results.collect()
    }

    /// Resets each schedule to its state in `earlier`, and restores the schedules that have been removed since. A
    /// schedule is skipped if it has been updated since (it has a new generation), or if another schedule has taken its
    /// name.
    pub(super) fn rewind(&mut self, earlier: &Self) {
        for old in earlier.by_number.values() {
            let now = self.get(&old.system, &old.name).cloned();
            let has_gone_on = |now: &Arc<Schedule>| {
                (now.number, now.generation) == (old.number, old.generation) && now != old
            };
            if now.as_ref().is_none_or(has_gone_on) {
                self.put(now.as_ref(), Schedule::clone(old));
            }
        }
    }

    /// Stores and indexes `after`, replacing its previous version `before`.
    fn put(&mut self, before: Option<&Arc<Schedule>>, after: Schedule) -> Arc<Schedule> {
        if let Some(before) = before {
            self.unindex(before);
        }
        let after = Arc::new(after);
        for one in after.pending() {
            self.due.insert((one.due, after.number));
        }
        self.bytes += after.bytes();
        if before.is_none() {
            let names = self.names.entry(Arc::clone(&after.system)).or_default();
            names.insert(Arc::clone(&after.name), after.number);
        }
        self.by_number.insert(after.number, Arc::clone(&after));
        after
    }

    fn remove(&mut self, removed: &Arc<Schedule>) {
        self.unindex(removed);
        self.by_number.remove(&removed.number);
        if let Some(names) = self.names.get_mut(&removed.system) {
            names.remove(&removed.name);
            if names.is_empty() {
                self.names.remove(&removed.system);
            }
        }
    }

    /// Reverses part of [`put`](Self::put): removes the schedule from the due-time index and from the total size. The
    /// schedule stays in the name index.
    fn unindex(&mut self, schedule: &Schedule) {
        for one in schedule.pending() {
            self.due.remove(&(one.due, schedule.number));
        }
        self.bytes -= schedule.bytes();
    }
}

impl Schedule {
    fn bytes(&self) -> usize {
        let detail_bytes = self.details.as_ref().map_or(0, |more| more.bytes());
        self.name.len() + self.spec.len() + RECORD_BYTES + detail_bytes
    }
}

fn call_hash(system: &str, name: &str) -> u128 {
    xxh3_128(&[system.as_bytes(), &[0], name.as_bytes()].concat())
}

/// Returns the hash that identifies a one-shot schedule that has fired. A later request with the same hash is treated
/// as a retry after a lost reply.
fn one_shot_hash(system: &str, name: &str, spec: &[u8]) -> u128 {
    xxh3_128(&[system.as_bytes(), &[0], name.as_bytes(), &[0], spec].concat())
}

fn unknown_schedule(system: &str, name: &str) -> CallError {
    let text = format!(
        "system {} has no schedule \"{}\"; run `callboard schedule list` to see its schedules",
        system.escape_debug(),
        name.escape_debug()
    );
    CallError::new(ErrorKind::UnknownSchedule, text)
}

#[cfg(test)]
pub(crate) mod tests;
