//! An execution's view of the journal. It matches the function's requests with the stored operations, and releases their
//! outcomes in the original order.
//!
//! Stored and new entries take the same path, so a replay cannot differ from the first execution.

use std::collections::{BTreeMap, BTreeSet};

use super::{signals::Signals, voided};
use crate::{
    journal::{Entry, Event, Kind, REPLACES_CHILD, UNDO_PREFIX, label},
    state::{Pending, Stop},
    value::{Metadata, Value},
};

/// An operation that has begun.
#[derive(Debug)]
pub(super) struct Known {
    pub(super) kind: Kind,
    pub(super) target: String,
    /// True once this execution has requested the operation.
    pub(super) is_requested: bool,
    /// True if the code must request the operation before it may begin a new one.
    is_required: bool,
    /// The number of the entry with which the operation ended.
    ended: Option<u64>,
    /// The operation's place in a race: that entry, or the arrival of the signal that it has received.
    occurred: u64,
    /// The entry with which it ended, until it is released.
    outcome: Option<Box<Entry>>,
    /// The index of the request that waits for the operation.
    waiter: Option<u32>,
}

impl Known {
    /// Returns the entry that the replay must reach before the outcome is released. Limits and patches do not wait,
    /// because new code may add them in front of the stored operations.
    fn rank(&self) -> Option<u64> {
        self.ended.map(|it| if matches!(self.kind, Kind::Limit | Kind::Patch) { 0 } else { it })
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) input: Value,
    pub(super) metadata: Metadata,
    pub(super) signals: Signals,
    /// The ids of the children that a retry continues, by the name of their operation.
    pub(super) retried_children: BTreeMap<String, String>,
    /// The number of entries.
    len: u64,
    known: BTreeMap<String, Known>,
    /// The number of known operations that were not requested, and how many of them are required.
    unrequested: (usize, usize),
    /// The entries of the required outcomes that were not released. No later outcome is released before them.
    unreleased: BTreeSet<u64>,
    /// The outcomes that have a waiter, by [`Known::rank`].
    awaited: BTreeSet<(u64, String)>,
    waiters: usize,
    waiters_peak: usize,
    /// True if outcomes are released in any order.
    is_unordered: bool,
    /// The winner of each race, and the entry of that decision.
    races: BTreeMap<String, (String, u64)>,
    /// The answer of each patch. Unlike other operations, a patch may be requested again.
    patches: BTreeMap<String, bool>,
    cancelled_at: Option<u64>,
    failing_at: Option<u64>,
    /// The entries of the decisions that the replay has not reached: races, a cancellation and a failure.
    decisions: BTreeSet<u64>,
    /// The operations to compensate with their results, oldest first.
    undoable: Vec<(String, Option<Value>)>,
    /// The entry of the last outcome, if that was an error.
    last_error: Option<u64>,
}

impl History {
    pub(super) fn load(mut entries: Vec<Entry>) -> Self {
        let voided = voided::find(&mut entries);
        let mut history = Self::default();
        for entry in entries {
            match voided.contains(&history.len) {
                true => history.skip(&entry),
                false => history.apply(entry),
            }
        }
        history
    }

    fn skip(&mut self, entry: &Entry) {
        self.len += 1;
        if entry.has_received_signal() {
            self.signals.take(&entry.target);
        } else if entry.effect_of_retry() == Some(REPLACES_CHILD) {
            self.retried_children.remove(&entry.name);
        } else if !entry.child.is_empty() {
            self.retried_children.insert(entry.name.clone(), entry.child.clone());
        }
    }

    pub(super) fn apply(&mut self, entry: Entry) {
        let number = self.len;
        self.len += 1;
        match entry.event {
            Event::Started => {
                self.input = entry.value.unwrap_or_default();
                self.metadata = entry.metadata;
            }
            Event::Signal => self.signals.add(number, entry),
            Event::Sent | Event::AttemptFailed => _ = self.signals.on_operation(&entry),
            Event::Ended => self.on_ended(number, entry),
            Event::Cancelled => {
                self.cancelled_at = Some(number);
                self.decisions.insert(number);
            }
            Event::Failing => {
                self.failing_at = Some(number);
                self.decisions.insert(number);
            }
            // An approval of the original run does not approve its fork.
            Event::Forked => {
                self.signals = Signals::default();
                self.retried_children.clear();
            }
            Event::Blocked | Event::Retried | Event::Skipped => {}
        }
    }

    fn on_ended(&mut self, number: u64, entry: Entry) {
        let arrival = self.signals.on_operation(&entry);
        if let Some(undone) = entry.name.strip_prefix(UNDO_PREFIX) {
            self.undoable.pop_if(|(name, _)| name == undone);
        } else if entry.undo {
            self.undoable.push((entry.name.clone(), entry.value.clone()));
        }
        if entry.kind == Some(Kind::Race) {
            self.signals.on_race(&entry.name, &entry.target);
            self.races.insert(entry.name.clone(), (entry.target.clone(), number));
            self.decisions.insert(number);
        } else if entry.kind == Some(Kind::Patch) {
            self.patches.insert(entry.name.clone(), entry.value == Some(Value::json(&true)));
        } else if !entry.abandoned {
            self.last_error = entry.error.is_some().then_some(number);
        }
        self.add(&entry);
        let known = self.known.get_mut(&entry.name).expect("the operation was just added");
        known.ended = Some(number);
        known.occurred = arrival.unwrap_or(number);
        self.unreleased.extend(known.is_required.then_some(number));
        self.awaited.extend(known.waiter.and(known.rank()).map(|rank| (rank, entry.name.clone())));
        known.outcome = Some(Box::new(entry));
    }

    /// Adds an operation in progress. Returns false if the journal already has its outcome.
    pub(super) fn add_pending(&mut self, pending: &Pending) -> bool {
        self.add(&pending.entry(Event::Ended))
    }

    fn add(&mut self, entry: &Entry) -> bool {
        if self.known.contains_key(&entry.name) {
            return false;
        }
        let kind = entry.kind.unwrap_or_default();
        let is_optional = matches!(kind, Kind::Limit | Kind::Patch)
            || entry.name.starts_with(UNDO_PREFIX)
            || entry.abandoned
            || entry.is_optional;
        self.unrequested.0 += 1;
        self.unrequested.1 += usize::from(!is_optional);
        let known = Known {
            kind,
            target: entry.target.clone(),
            is_requested: false,
            is_required: !is_optional,
            ended: None,
            occurred: 0,
            outcome: None,
            waiter: None,
        };
        self.known.insert(entry.name.clone(), known);
        true
    }

    pub(super) fn get(&self, name: &str) -> Option<&Known> {
        self.known.get(name)
    }

    /// Records that a request waits for a known operation.
    pub(super) fn wait(&mut self, name: &str, index: u32) {
        let Some(known) = self.known.get_mut(name) else { return };
        if !std::mem::replace(&mut known.is_requested, true) {
            self.unrequested.0 -= 1;
            self.unrequested.1 -= usize::from(known.is_required);
        }
        self.waiters += usize::from(known.waiter.replace(index).is_none());
        self.waiters_peak = self.waiters_peak.max(self.waiters);
        self.awaited.extend(known.rank().map(|rank| (rank, name.to_owned())));
    }

    /// Records that the function has received an outcome before its entry was written.
    pub(super) fn mark_delivered(&mut self, name: &str) {
        let Some(known) = self.known.get_mut(name) else { return };
        known.is_requested = true;
        known.outcome = None;
        self.unrequested.0 -= 1;
        self.unrequested.1 -= usize::from(known.is_required);
        self.unreleased.retain(|number| Some(*number) != known.ended);
    }

    /// Takes the request that waits for an operation in progress.
    pub(super) fn take_waiter(&mut self, name: &str) -> Option<u32> {
        let waiter = self.known.get_mut(name)?.waiter.take()?;
        self.waiters -= 1;
        Some(waiter)
    }

    /// Takes the next outcome that may be released, with the request that waits for it.
    pub(super) fn release(&mut self) -> Option<(u32, Box<Entry>)> {
        self.awaited.first().filter(|(rank, _)| self.has_reached(*rank))?;
        let (number, name) = self.awaited.pop_first()?;
        self.unreleased.remove(&number);
        Some((self.take_waiter(&name)?, self.known.get_mut(&name)?.outcome.take()?))
    }

    fn has_reached(&self, number: u64) -> bool {
        self.is_unordered || self.unreleased.first().is_none_or(|next| *next >= number)
    }

    /// Returns true if the replay has reached a decision since the last call.
    pub(super) fn take_decisions(&mut self) -> bool {
        let before = self.decisions.len();
        while self.decisions.first().is_some_and(|number| self.has_reached(*number)) {
            self.decisions.pop_first();
        }
        self.decisions.len() < before
    }

    /// Stops insisting on the original order. Returns false if that would not help.
    pub(super) fn ignore_order(&mut self) -> bool {
        !self.awaited.is_empty() && !std::mem::replace(&mut self.is_unordered, true)
    }

    /// Returns true if the code has requested every required operation.
    pub(super) fn is_replayed(&self) -> bool {
        self.unrequested.1 == 0
    }

    /// Returns true if every name that the host has not used is a new operation that would not be refused.
    pub(super) fn accepts_any_name(&self) -> bool {
        let is_closed = self.cancelled_at.or(self.failing_at).is_some();
        self.unrequested.0 == 0 && self.races.is_empty() && !is_closed
    }

    pub(super) fn waiters_peak(&self) -> usize {
        self.waiters_peak
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.waiters > 0
    }

    /// Returns the reason why a new operation must not begin.
    pub(super) fn refusal(&self, name: &str, is_shielded: bool) -> Option<Stop> {
        self.refusal_by(name, is_shielded, |number| self.has_reached(number))
    }

    /// Returns true if the operation is refused once the replay is complete.
    pub(super) fn will_refuse(&self, name: &str, is_shielded: bool) -> bool {
        self.refusal_by(name, is_shielded, |_| true).is_some()
    }

    fn refusal_by(
        &self,
        name: &str,
        is_shielded: bool,
        counts: impl Fn(u64) -> bool,
    ) -> Option<Stop> {
        let applies = |number: Option<u64>| number.is_some_and(&counts);
        let has_lost = |(at, _): (usize, &str)| {
            self.races.get(&name[..at]).is_some_and(|(winner, number)| {
                name[at + 1..].split('/').next() != Some(winner) && counts(*number)
            })
        };
        if name.starts_with(UNDO_PREFIX) {
            None
        } else if !is_shielded && applies(self.cancelled_at) {
            Some(Stop::Cancelled)
        } else {
            let is_loser = !is_shielded && name.match_indices('/').any(has_lost);
            (is_loser || applies(self.failing_at)).then_some(Stop::Abandoned)
        }
    }

    /// Returns the winner of a race, once the replay has reached that decision.
    pub(super) fn winner(&self, race: &str) -> Option<&str> {
        let (winner, number) = self.races.get(race)?;
        self.has_reached(*number).then_some(winner)
    }

    /// Returns the entry of the last outcome of each branch of a race, and whether it has an operation in progress.
    pub(super) fn branches(&self, race: &str) -> BTreeMap<&str, (u64, bool)> {
        let prefix = format!("{race}/");
        let mut branches = BTreeMap::new();
        for (name, known) in self.known.range(prefix.clone()..) {
            let Some(rest) = name.strip_prefix(&prefix) else { break };
            let (last, is_busy): &mut (u64, bool) =
                branches.entry(rest.split('/').next().unwrap_or(rest)).or_default();
            *last = known.occurred.max(*last);
            *is_busy |= known.ended.is_none();
        }
        branches
    }

    pub(super) fn patch(&self, name: &str) -> Option<bool> {
        self.patches.get(name).copied()
    }

    pub(super) fn next_undo(&self) -> Option<&(String, Option<Value>)> {
        self.undoable.last()
    }

    /// Returns the first entry whose error a retry discards, if the function fails with the error of this operation.
    pub(super) fn cause_of_failure(&self, operation: Option<&String>) -> u64 {
        let named = operation.and_then(|name| self.known.get(name)?.ended);
        named.or(self.last_error).unwrap_or(self.len)
    }

    /// Returns the name and the label of the first required operation that the code has not requested.
    pub(super) fn first_unrequested(&self) -> Option<(String, String)> {
        let missing = self.known.iter().filter(|(_, it)| it.is_required && !it.is_requested);
        missing.min_by_key(|(_, it)| it.ended.unwrap_or(u64::MAX)).map(describe)
    }

    /// Returns the name and the label of an operation that the code waits for.
    pub(super) fn first_awaited(&self) -> Option<(String, String)> {
        let awaited = self.known.iter().filter(|(_, it)| it.waiter.is_some());
        awaited.min_by_key(|(_, it)| it.ended.unwrap_or(u64::MAX)).map(describe)
    }
}

fn describe((name, known): (&String, &Known)) -> (String, String) {
    (name.clone(), label(known.kind, name, &known.target))
}
