//! Finds occurrences that were not fired in time, counts them as missed, and advances their schedules.
//!
//! An occurrence is late if it was not dispatched within its schedule's catch-up window. Once dispatched, it is never
//! late, however long its call runs. Only the node that fires an occurrence knows whether it has been dispatched. Each
//! node therefore checks the schedules whose target actor it owns. The leader checks the schedules whose target has no
//! owner.
//!
//! The leader also corrects stored due times that have become wrong. After the clock is set back, times computed
//! earlier lie too far in the future. After time zone rules change, times computed with the old rules may be wrong.

use std::{collections::HashSet, convert::Infallible, sync::Arc, time::Duration};

use callboard_types::{
    DueCursor, Kind, Millis, NodeId, NodeState, OccurrenceResult, Tick, TypeView,
};
use parking_lot::Mutex;
use tokio::time::MissedTickBehavior;

use super::{
    Schedules,
    clock_set_back::SetBackScans,
    times::{self, Times},
    zones,
};
use crate::{
    machine::schedules::{
        Change, DueOccurrence, NextTime, Schedule, Spec, UNTIL_NEXT, change::MissedOccurrences,
    },
    metrics,
    view::Publisher,
};

/// The interval between scans for late occurrences.
const INTERVAL: Duration = Duration::from_millis(500);
/// The number of late occurrences after which a scan stops.
const FOUND_PER_SCAN_MAX: usize = 4_096;
/// The maximum number of occurrences that one scan checks. The next scan continues from there.
const CHECKED_PER_SCAN_MAX: usize = 16 * STRIDE;
/// The number of occurrences read each time the lock is taken.
const STRIDE: usize = 1_024;
/// The interval between checks for updated time zone rules on this machine, in milliseconds.
const ZONE_RELOAD_INTERVAL_MS: u64 = 10 * 60_000;

/// The occurrences that this node dispatched and that have not completed, as (schedule, number). Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct DispatchedOccurrences(Arc<Mutex<HashSet<(u64, u64)>>>);

impl DispatchedOccurrences {
    /// Returns true if an occurrence is not late, or was dispatched before it became late. Records the occurrence as
    /// dispatched if this node owns its target.
    pub(super) fn may_fire(
        &self,
        node: NodeId,
        publisher: &Publisher,
        one: &DueOccurrence,
        now: Millis,
    ) -> bool {
        let spec = one.schedule.spec();
        let key = (one.schedule.number(), one.due.number);
        if is_late(one, &spec, now) {
            return self.0.lock().contains(&key);
        }
        if owner(publisher, &one.schedule, &spec) == Some(node) {
            self.0.lock().insert(key);
        }
        true
    }

    pub(super) fn forget(&self, ends: &[OccurrenceResult]) {
        let mut dispatched = self.0.lock();
        for end in ends {
            dispatched.remove(&(end.schedule, end.number));
        }
    }

    fn contains(&self, schedule: u64, number: u64) -> bool {
        self.0.lock().contains(&(schedule, number))
    }
}

/// The task that scans for late occurrences.
pub(crate) struct LateScanner(pub(crate) Schedules);

impl LateScanner {
    /// Scans periodically until the future is dropped.
    pub(crate) async fn run(self) -> Result<(), Infallible> {
        metrics::time_zones(zones::version(), true);
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut after = DueCursor::default();
        let mut was_leader = false;
        let mut scans = SetBackScans::default();
        // The number of the last schedule checked against the current time zone rules, or `None` once all are checked.
        let mut zones_checked_through = None;
        let mut next_zone_reload = Tick::now().plus_millis(ZONE_RELOAD_INTERVAL_MS);
        loop {
            ticks.tick().await;
            self.prune_dispatched();
            let Ok(now) = self.0.proposer.advanced_now() else { continue };
            let mut changes = self.scan(&mut after, now).await;
            let leads = self.0.proposer.leadership().is_some();
            let tick = Tick::now();
            if scans.is_due(now, tick, leads) {
                let corrections = self.set_back_corrections(now).await;
                scans.scanned(corrections.len());
                changes.extend(corrections);
            }
            let mut zones_changed = false;
            if tick >= next_zone_reload {
                next_zone_reload = tick.plus_millis(ZONE_RELOAD_INTERVAL_MS);
                zones_changed = reload_zones();
            }
            // Only the leader checks. It starts again after its election, and whenever the rules change.
            if zones_changed || !was_leader {
                zones_checked_through = Some(0);
            }
            was_leader = leads;
            zones_checked_through = zones_checked_through.filter(|_| leads);
            if let Some(above) = zones_checked_through {
                zones_checked_through = self.check_zone_rules(above, now, &mut changes);
            }
            if changes.is_empty() {
                continue;
            }
            let missed = changes.iter().map(|one| one.missed).sum();
            let proposed =
                changes.into_iter().map(|one| self.0.change(Change::MissedOccurrences(one)));
            let committed = futures::future::join_all(proposed).await;
            match committed.into_iter().find_map(Result::err) {
                None => metrics::schedules_late(missed),
                Some(error) => {
                    tracing::warn!(%error, "failed to commit missed schedule occurrences; retrying");
                }
            }
        }
    }

    /// Removes occurrences that are no longer pending from the dispatched set.
    fn prune_dispatched(&self) {
        let state = self.0.proposer.replicated.read();
        let schedules = state.machine.schedules();
        self.0.dispatched().0.lock().retain(|(schedule, number)| {
            schedules
                .by_number(*schedule)
                .is_some_and(|known| known.pending().any(|one| one.number == *number))
        });
    }

    /// Returns the changes to propose for occurrences that are late at `now`. Starts at the cursor `after` and advances
    /// it. Resets the cursor once every occurrence has been checked.
    async fn scan(&self, after: &mut DueCursor, now: Millis) -> Vec<MissedOccurrences> {
        let mut missed = Vec::new();
        let mut judged = 0;
        while missed.len() < FOUND_PER_SCAN_MAX && judged < CHECKED_PER_SCAN_MAX {
            let due: Vec<(DueCursor, Arc<Schedule>)> = {
                let state = self.0.proposer.replicated.read();
                let due = state.machine.schedules().due(*after, now).take(STRIDE);
                due.map(|(at, schedule)| (at, Arc::clone(schedule))).collect()
            };
            judged += due.len();
            *after = due
                .last()
                .filter(|_| due.len() == STRIDE)
                .map_or_else(DueCursor::default, |last| last.0);
            let due = due.iter().filter_map(|(at, schedule)| DueOccurrence::at(*at, schedule));
            missed.extend(due.filter_map(|one| self.check_occurrence(&one, now)));
            if *after == DueCursor::default() {
                break;
            }
            tokio::task::yield_now().await;
        }
        missed
    }

    /// Returns corrections for due times that lie too far in the future because the clock was set back to `now`.
    async fn set_back_corrections(&self, now: Millis) -> Vec<MissedOccurrences> {
        let mut corrections = Vec::new();
        let mut after = 0;
        loop {
            let (last, candidates) = {
                let state = self.0.proposer.replicated.read();
                let page = state.machine.schedules().by_numbers(after).take(STRIDE);
                let page: Vec<&Arc<Schedule>> = page.collect();
                // Only this cheap check runs under the lock: a correction may have to parse a cron line.
                let candidates = page.iter().filter(|one| times::was_set_back(one, now));
                let candidates: Vec<Arc<Schedule>> = candidates.copied().cloned().collect();
                (page.last().map(|last| last.number()), candidates)
            };
            corrections.extend(candidates.iter().filter_map(|one| set_back_correction(one, now)));
            let Some(last) = last else { return corrections };
            after = last;
            tokio::task::yield_now().await;
        }
    }

    /// Checks one page of schedules against the current time zone rules, and appends corrections to `changes`. The page
    /// starts after the schedule number `above`. Returns the number to continue from, or `None` at the end.
    fn check_zone_rules(
        &self,
        above: u64,
        now: Millis,
        changes: &mut Vec<MissedOccurrences>,
    ) -> Option<u64> {
        let page: Vec<Arc<Schedule>> = {
            let state = self.0.proposer.replicated.read();
            state.machine.schedules().by_numbers(above).take(STRIDE).cloned().collect()
        };
        changes.extend(page.iter().filter_map(|one| {
            let next = times::after_new_rules(one, now)?;
            Some(reschedule(one, next))
        }));
        page.last().map(|last| last.number())
    }

    fn check_occurrence(&self, one: &DueOccurrence, now: Millis) -> Option<MissedOccurrences> {
        let schedule = &one.schedule;
        let number = one.due.number;
        // Run the cheap checks first. Most due occurrences are not late, and parsing a cron line is slow.
        if one.due.triggered || self.0.dispatched().contains(schedule.number(), number) {
            return None;
        }
        let spec = schedule.spec();
        if !is_late(one, &spec, now) {
            return None;
        }
        let mine = match owner(&self.0.proposer.publisher, schedule, &spec) {
            Some(owner) => owner == self.0.node,
            None => self.0.proposer.leadership().is_some(),
        };
        let nominal = schedule.next().filter(|_| mine)?.nominal;
        let (_, times) = Times::of_schedule(schedule)?;
        let step = if spec.is_one_shot() {
            super::times::Step { next: None, missed: 1 }
        } else {
            times.after_miss(&spec, nominal, now)
        };
        Some(MissedOccurrences {
            schedule: schedule.number(),
            generation: schedule.generation(),
            number,
            missed: step.missed,
            next: step.next,
        })
    }
}

/// Reloads the system's time zone rules. Returns true if they changed.
fn reload_zones() -> bool {
    let before = zones::version();
    let has_news = zones::reload();
    if has_news {
        let version = zones::version();
        tracing::info!(before, version, "reloaded updated time zone rules");
        metrics::time_zones(before, false);
        metrics::time_zones(version, true);
    }
    has_news
}

/// Returns a change that moves a schedule's next time earlier, if the clock was set back to `now` after that time was
/// computed.
pub(super) fn set_back_correction(schedule: &Schedule, now: Millis) -> Option<MissedOccurrences> {
    let next =
        times::was_set_back(schedule, now).then(|| times::after_set_back(schedule, now))??;
    Some(reschedule(schedule, next))
}

/// Returns a change that moves a schedule's next occurrence to `next` without counting a miss.
fn reschedule(schedule: &Schedule, next: NextTime) -> MissedOccurrences {
    MissedOccurrences {
        schedule: schedule.number(),
        generation: schedule.generation(),
        number: schedule.next().map_or(0, |next| next.number),
        missed: 0,
        next: Some(next),
    }
}

/// Returns true if an occurrence is past its catch-up window. A manually triggered occurrence is never late.
fn is_late(one: &DueOccurrence, spec: &Spec, now: Millis) -> bool {
    !one.due.triggered
        && one.due.due.plus(spec.window()) < now
        && (spec.window_ms != UNTIL_NEXT || times::is_following_due(&one.schedule, now))
}

/// Returns the node that owns a schedule's target, unless that node is down.
fn owner(publisher: &Publisher, schedule: &Schedule, spec: &Spec) -> Option<NodeId> {
    let view = publisher.current();
    let system = if spec.system.is_empty() { schedule.system() } else { spec.system.as_str() };
    let target = view.type_of(system, &spec.actor_type)?;
    let owner = target.shards.get(shard(target, schedule.number(), &spec.key)?)?.node;
    let live = view.node_of(owner).is_some_and(|node| node.state != NodeState::Down);
    live.then_some(owner)
}

/// Returns the shard that receives a schedule's calls. Calls to a pooled type have no key, so its schedules are
/// distributed by schedule number, as in the data plane.
fn shard(target: &TypeView, schedule: u64, key: &str) -> Option<usize> {
    let shard = match target.definition.kind {
        Kind::Pooled => schedule.checked_rem(target.shards.len() as u64)?,
        _ => target.shard_of(key).into(),
    };
    usize::try_from(shard).ok()
}

#[cfg(test)]
mod tests {
    use callboard_types::{Epoch, ShardOwner, TypeDefinition};

    use super::*;

    #[test]
    fn a_pool_has_its_schedules_by_their_numbers_and_other_types_by_their_keys() {
        let mut target = TypeView {
            id: 1,
            system: "default".into(),
            name: "Counter".into(),
            definition: TypeDefinition::new("Counter"),
            descriptor_hash: "".into(),
            descriptor_set: [].into(),
            shards: vec![ShardOwner::new(NodeId(1), Epoch(1)); 4].into(),
        };
        let by_key = target.shard_of("a") as usize;
        assert_eq!([6, 7].map(|number| shard(&target, number, "a")), [Some(by_key); 2]);
        target.definition.kind = Kind::Pooled;
        assert_eq!([6, 7].map(|number| shard(&target, number, "a")), [Some(2), Some(3)]);
        target.shards = [].into();
        assert_eq!(shard(&target, 6, "a"), None);
    }
}
