//! An execution's view of the journal. It matches the function's requests with the stored operations, and releases their
//! outcomes in the original order.
//!
//! Stored and new entries take the same path, so a replay cannot differ from the first execution.

use std::collections::BTreeMap;

use super::{
    checkpoints::Checkpoints,
    clean_up_sleeps::CleanUpSleeps,
    decisions::Decisions,
    errors::Errors,
    idle_point::IdlePoint,
    known::Known,
    order::{Order, Rank},
    patches::Patches,
    signals::Signals,
    undo_stack::UndoStack,
    voided,
};
use crate::{
    journal::{Entry, Event, Kind, REPLACES_CHILD, UNDO_PREFIX, label},
    pending::{Pending, Stop},
    value::{Metadata, Value},
};

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) input: Value,
    pub(super) metadata: Metadata,
    pub(super) signals: Signals,
    /// The ids of the children that a retry continues, by the name of their operation.
    pub(super) retried_children: BTreeMap<String, String>,
    /// The latest recorded failure of each operation in progress.
    pub(super) failed_attempts: BTreeMap<String, Entry>,
    /// The number of retries of the run.
    pub(super) retries: u32,
    /// When the run was last started, retried or forked, or would have been without an outage.
    pub(super) resumed_at: i64,
    /// True if no operation has an entry since the last retry or fork.
    pub(super) is_repaired: bool,
    /// The entry of that retry or fork, or 0.
    pub(super) repaired_at: u64,
    /// The longest delay of an outcome.
    pub(super) delay_ms_max: i64,
    /// When an earlier execution last began an operation.
    pub(super) acted_at: i64,
    pub(super) checkpoints: Checkpoints,
    pub(super) clean_up_sleeps: CleanUpSleeps,
    pub(super) order: Order,
    pub(super) undo: UndoStack,
    pub(super) errors: Errors,
    pub(super) decisions: Decisions,
    pub(super) patches: Patches,
    pub(super) idle_point: IdlePoint,
    /// The JSON arguments of the calls and children that the code has not requested yet.
    pub(super) sent: BTreeMap<String, Value>,
    /// The systems to which they were sent.
    pub(super) systems: BTreeMap<String, Box<str>>,
    /// The run of which this one is a fork, and the number of copied entries.
    source: Option<(String, u64)>,
    /// The number of entries.
    len: u64,
    known: BTreeMap<String, Known>,
    /// The number of known operations that were not requested, and how many of them are required.
    unrequested: (usize, usize),
    waiters: usize,
    waiters_peak: usize,
}

impl History {
    pub(super) fn load(mut entries: Vec<Entry>) -> Self {
        let voided = voided::find(&mut entries);
        let mut history = Self::default();
        for entry in entries {
            if let Some(argument) =
                entry.value.as_ref().filter(|it| entry.event == Event::Sent && it.is_json())
            {
                history.sent.insert(entry.name.clone(), argument.clone());
            }
            history.acted_at = history.acted_at.max(entry.since);
            history.systems.extend(entry.system.clone().map(|it| (entry.name.clone(), it)));
            match voided.contains(&history.len) {
                true => history.skip(&entry),
                false => history.apply(entry),
            }
        }
        history
    }

    fn skip(&mut self, entry: &Entry) {
        let rank = Rank::of(self.len, entry);
        self.len += 1;
        self.retries += u32::from(entry.event == Event::Retried);
        self.checkpoints.on_discarded(entry);
        if entry.kind == Some(Kind::Limit) && entry.ordered && !entry.is_optional {
            self.order.reserve(&entry.name, rank);
        } else if entry.has_received_signal() {
            self.signals.take(&entry.target);
        } else if entry.effect_of_retry() == Some(REPLACES_CHILD) {
            self.retried_children.remove(&entry.name);
        } else if !entry.child.is_empty() {
            self.retried_children.insert(entry.name.clone(), entry.child.clone());
        }
    }

    pub(super) fn apply(&mut self, entry: Entry) {
        let number = self.len;
        let rank = Rank::of(number, &entry);
        self.len += 1;
        let is_repair = matches!(entry.event, Event::Retried | Event::Forked);
        if is_repair || entry.event == Event::Started {
            self.resumed_at = entry.at.saturating_sub(entry.delay_ms);
        }
        if is_repair {
            self.repaired_at = number;
        }
        self.is_repaired = is_repair || self.is_repaired && entry.kind.is_none();
        if entry.event == Event::Ended {
            self.delay_ms_max = self.delay_ms_max.max(entry.delay_ms);
        }
        self.clean_up_sleeps.on_entry(&entry);
        match entry.event {
            Event::Started => {
                self.input = entry.value.unwrap_or_default();
                self.metadata = entry.metadata;
            }
            Event::Signal => self.signals.add(number, entry),
            Event::Sent => _ = self.signals.on_operation(&entry),
            Event::AttemptFailed => {
                self.signals.on_operation(&entry);
                self.failed_attempts.insert(entry.name.clone(), entry);
            }
            Event::Ended => self.on_ended(number, entry),
            Event::EndedLate => self.undo.on_ended_late(number, entry),
            Event::Stopped => self.on_stopped(&entry, rank),
            Event::Cancelled => self.decisions.on_cancelled(entry, rank, &mut self.order),
            Event::Failing => self.decisions.on_failing(rank, &mut self.order),
            // An approval of the original run does not approve its fork.
            Event::Forked => {
                self.signals = Signals::default();
                self.retried_children.clear();
                self.checkpoints = Checkpoints::default();
                self.source = Some((entry.name, number));
            }
            Event::Retried => self.retries += 1,
            Event::Blocked | Event::Skipped => {}
        }
    }

    fn on_ended(&mut self, number: u64, entry: Entry) {
        let reserved = self.order.take_reserved(&entry.name);
        let rank = reserved.unwrap_or_else(|| Rank::of(number, &entry));
        let arrived_at =
            entry.has_received_signal().then(|| self.signals.arrived_at(&entry.target));
        let arrival = self.signals.on_operation(&entry);
        let is_race = entry.kind == Some(Kind::Race);
        self.failed_attempts.remove(&entry.name);
        self.undo.on_ended(&entry);
        self.errors.on_ended(number, &entry);
        if is_race {
            self.signals.on_race(&entry.name, &entry.target);
            self.decisions.on_race(&entry, rank, &mut self.order);
        } else if entry.kind == Some(Kind::Patch) {
            self.patches.on_ended(&entry, rank);
        }
        self.add(&entry);
        let known = self.known.get_mut(&entry.name).expect("the operation was just added");
        known.ended = Some(rank);
        known.ended_at = entry.at;
        known.has_succeeded = entry.error.is_none();
        let is_placed = arrival.is_none() && entry.before > 0;
        let takes_no_time = is_race || entry.abandoned || is_placed;
        known.occurred = if takes_no_time { 0 } else { arrival.unwrap_or(number) };
        known.arrived_at = arrived_at.flatten();
        let is_grant = known.kind == Kind::Limit && entry.error.is_none();
        if arrival.is_some() || is_placed || !known.is_required && !is_grant {
            self.order.fix(rank);
        }
        // A replay does not request the compensations that have ended.
        if !entry.name.starts_with(UNDO_PREFIX) {
            self.order.add(rank, known.is_required);
        }
        if known.waiter.is_some() {
            self.order.add_waiter(rank, &entry.name);
        }
        known.outcome = Some(Box::new(entry));
    }

    /// Replaces an outcome with an error. A wait ends at once then, while an effect still takes its time.
    fn on_stopped(&mut self, stop: &Entry, rank: Rank) {
        let Some(known) = self.known.get_mut(&stop.name) else { return };
        let Some((outcome, ended)) = known.outcome.as_mut().zip(known.ended) else { return };
        outcome.abandoned = true;
        if !known.kind.has_effect() {
            outcome.error = Some(Box::new(Stop::Abandoned.error_of(&stop.name)));
            outcome.at = stop.at;
            outcome.before = stop.before;
            known.ended = Some(rank);
            known.occurred = 0;
            self.order.replace(&stop.name, ended, rank);
        }
    }

    /// Adds an operation in progress. Returns false if the journal already has its outcome.
    pub(super) fn add_pending(&mut self, pending: &Pending) -> bool {
        let entry = pending.entry(Event::Ended);
        if entry.abandoned {
            self.order.fix(Rank::of(self.len - 1, &entry));
        }
        self.add(&entry)
    }

    fn add(&mut self, entry: &Entry) -> bool {
        if self.known.contains_key(&entry.name) {
            return false;
        }
        self.checkpoints.remove(&entry.name);
        let known = Known::new(entry);
        self.unrequested.0 += 1;
        self.unrequested.1 += usize::from(known.is_required);
        self.known.insert(entry.name.clone(), known);
        true
    }

    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn get(&self, name: &str) -> Option<&Known> {
        self.known.get(name)
    }

    pub(super) fn get_mut(&mut self, name: &str) -> Option<&mut Known> {
        self.known.get_mut(name)
    }

    /// Returns true if this execution has requested the operation.
    pub(super) fn is_requested(&self, name: &str) -> bool {
        self.get(name).is_some_and(|known| known.is_requested)
    }

    /// Returns true if the code must request this stored operation, and has not done so.
    pub(super) fn is_missing(&self, name: &str) -> bool {
        self.get(name).is_some_and(Known::is_missing)
    }

    /// Returns true if the function has received the operation's outcome.
    pub(super) fn is_delivered(&self, name: &str) -> bool {
        self.get(name).is_some_and(|known| known.ended.is_some() && known.outcome.is_none())
    }

    /// Returns true if the journal has the permit of this limit, and the function has not received it yet.
    pub(super) fn has_grant(&self, name: &str) -> bool {
        let outcome = self.get(name).and_then(|it| it.outcome.as_deref());
        outcome
            .is_some_and(|it| it.kind == Some(Kind::Limit) && it.error.is_none() && !it.abandoned)
    }

    /// Returns true if the function is going to receive an error, because it has stopped the operation.
    pub(super) fn is_abandoned(&self, name: &str) -> bool {
        self.get(name).and_then(|it| it.outcome.as_deref()).is_some_and(|it| it.abandoned)
    }

    /// Returns true if the operation has failed with an error that has a class, and the function has not received it yet.
    pub(super) fn has_error_class(&self, name: &str) -> bool {
        let outcome = self.get(name).and_then(|it| it.outcome.as_deref());
        outcome.and_then(|it| it.error.as_ref()).is_some_and(|it| !it.class.is_empty())
    }

    /// Records that a request waits for a known operation.
    pub(super) fn wait(&mut self, name: &str, index: u32) {
        let Some(known) = self.known.get_mut(name) else { return };
        self.patches.on_requested(name);
        if !std::mem::replace(&mut known.is_requested, true) {
            self.unrequested.0 -= 1;
            self.unrequested.1 -= usize::from(known.is_required);
        }
        self.waiters += usize::from(known.waiter.replace(index).is_none());
        self.waiters_peak = self.waiters_peak.max(self.waiters);
        match known.ended {
            Some(rank) => self.order.add_waiter(rank, name),
            None => self.order.await_reserved(name),
        }
    }

    /// Records that the function has received an outcome before its entry was written.
    pub(super) fn mark_delivered(&mut self, name: &str) {
        let Some(known) = self.known.get_mut(name) else { return };
        known.is_requested = true;
        known.outcome = None;
        self.unrequested.0 -= 1;
        self.unrequested.1 -= usize::from(known.is_required);
        known.ended.into_iter().for_each(|rank| self.order.remove(rank));
    }

    /// Takes the request that waits for an operation in progress.
    pub(super) fn take_waiter(&mut self, name: &str) -> Option<u32> {
        let waiter = self.known.get_mut(name)?.waiter.take()?;
        self.waiters -= 1;
        Some(waiter)
    }

    /// Returns the outcome that [`release`](Self::release) would take, with its place.
    pub(super) fn peek(&self) -> Option<(Rank, &Entry)> {
        let (rank, name) = self.order.peek()?;
        Some((*rank, self.known.get(name)?.outcome.as_deref()?))
    }

    /// Returns the outcomes for which the function waits, in their order.
    pub(super) fn awaited_outcomes(&self) -> impl Iterator<Item = &Entry> {
        self.order.awaited().filter_map(|name| self.known.get(name)?.outcome.as_deref())
    }

    /// Returns those on whose places no stored decision depends.
    pub(super) fn unfixed_outcomes(&self) -> impl Iterator<Item = &Entry> {
        self.order.unfixed().filter_map(|name| self.known.get(name)?.outcome.as_deref())
    }

    /// Takes the next outcome that may be released, with the request that waits for it.
    pub(super) fn release(&mut self) -> Option<(u32, Box<Entry>)> {
        self.order.peek()?;
        let name = self.order.pop()?;
        let known = self.known.get_mut(&name)?;
        let outcome = known.outcome.take()?;
        let rank = known.ended?;
        self.idle_point.on_released(known.kind, rank);
        self.errors.on_released(rank.entry());
        Some((self.take_waiter(&name)?, outcome))
    }

    /// Returns the entry before which an outcome belongs that the function receives now.
    pub(super) fn position(&self) -> u64 {
        self.order.first_unreleased().map_or(self.len, |rank| rank.0)
    }

    /// Returns the run from which a fork has copied this operation.
    pub(super) fn source_of(&self, name: &str) -> Option<&str> {
        let (source, copied) = self.source.as_ref()?;
        (self.known.get(name)?.ended?.0 < *copied).then_some(source)
    }

    /// Returns true if the code has requested every required operation.
    pub(super) fn is_replayed(&self) -> bool {
        self.unrequested.1 == 0
    }

    /// Returns true if the function has also received every stored outcome.
    pub(super) fn is_consumed(&self) -> bool {
        self.is_replayed() && self.order.first_unreleased().is_none()
    }

    /// Returns true if no earlier execution has got as far as this one, so that a new patch chooses the new code.
    pub(super) fn is_past_earlier_executions(&self) -> bool {
        self.is_replayed() && self.idle_point.is_passed()
    }

    /// Returns true if every name that the host has not used is a new operation, with no refusal and no checkpoint.
    pub(super) fn accepts_any_name(&self) -> bool {
        self.unrequested.0 == 0 && self.decisions.is_empty() && self.checkpoints.is_empty()
    }

    pub(super) fn waiters_peak(&self) -> usize {
        self.waiters_peak
    }

    pub(super) fn waiters(&self) -> usize {
        self.waiters
    }

    /// Returns the reason why a new operation must not begin.
    pub(super) fn refusal(&self, name: &str, is_shielded: bool) -> Option<Stop> {
        let counts = |rank| self.is_replayed() || self.order.has_reached(rank);
        self.decisions.refusal(name, is_shielded, counts)
    }

    /// Returns true if the operation is in a losing branch of any race.
    pub(super) fn is_loser(&self, name: &str) -> bool {
        self.decisions.has_lost(name, 0, |_| true)
    }

    /// Returns the operations whose names start with the prefix.
    pub(super) fn in_scope(&self, prefix: &str) -> impl Iterator<Item = (&str, &Known)> + use<'_> {
        let prefix = prefix.to_owned();
        let rest = self.known.range(prefix.clone()..).map(|(name, known)| (name.as_str(), known));
        rest.take_while(move |(name, _)| name.starts_with(&prefix))
    }

    /// Returns the entry of the last outcome of each branch of a race. The losers of inner races do not count, and
    /// `is_loser` knows those of the races that have no entry yet.
    pub(super) fn branches(
        &self,
        race: &str,
        is_loser: impl Fn(&str) -> bool,
    ) -> BTreeMap<&str, u64> {
        let prefix = format!("{race}/");
        let mut branches = BTreeMap::new();
        for (name, known) in self.in_scope(&prefix) {
            let rest = &name[prefix.len()..];
            if is_loser(name) || self.decisions.has_lost(name, race.len(), |_| true) {
                continue;
            }
            let last: &mut u64 =
                branches.entry(rest.split('/').next().unwrap_or(rest)).or_default();
            *last = known.occurred.max(*last);
        }
        branches
    }

    /// Passes an outcome that the code has not requested. A branch that was slow to start may still do so.
    pub(super) fn pass(&mut self, rank: Rank) {
        self.order.remove(rank);
        self.patches.on_passed(rank);
    }

    /// Returns the name and the label of the first required operation that the code has not requested.
    pub(super) fn first_unrequested(&self) -> Option<(String, String)> {
        let missing = self.known.iter().filter(|(_, it)| it.is_missing());
        missing.min_by_key(|(_, it)| (it.ended.is_none(), it.ended)).map(describe)
    }

    /// Returns the name and the label of an operation that the code waits for.
    pub(super) fn first_awaited(&self) -> Option<(String, String)> {
        let awaited = self.known.iter().filter(|(_, it)| it.waiter.is_some());
        awaited.min_by_key(|(_, it)| (it.ended.is_none(), it.ended)).map(describe)
    }
}

fn describe((name, known): (&String, &Known)) -> (String, String) {
    (name.clone(), label(known.kind, name, &known.target))
}
