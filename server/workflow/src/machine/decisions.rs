//! The stored decisions that stop a run's operations: the winners of its races, its failure and its cancellation.

use std::collections::{BTreeMap, BTreeSet};

use super::order::{Order, Rank};
use crate::{
    journal::{Entry, UNDO_PREFIX, races_of},
    pending::Stop,
};

/// A cancellation stops the operations at once, but the function first receives the events that occurred earlier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Cancellation {
    #[default]
    None,
    Undelivered(Rank),
    /// New operations are refused.
    Delivered,
}

/// The decision of a race.
#[derive(Debug)]
pub(super) struct Race {
    winner: String,
    pub(super) rank: Rank,
    pub(super) is_shielded: bool,
}

#[derive(Debug, Default)]
pub(super) struct Decisions {
    cancellation: Cancellation,
    /// The entry of the cancellation, with its number.
    cancelled: Option<Box<(u64, Entry)>>,
    races: BTreeMap<String, Race>,
    failing_at: Option<Rank>,
    /// The entries of the decisions that the replay has not reached.
    unreached: BTreeSet<Rank>,
}

impl Decisions {
    pub(super) fn is_empty(&self) -> bool {
        self.races.is_empty()
            && self.failing_at.is_none()
            && self.cancellation == Cancellation::None
    }

    /// Returns true if the run is cancelled, and the function has not received that yet.
    pub(super) fn is_cancelling(&self) -> bool {
        matches!(self.cancellation, Cancellation::Undelivered(_))
    }

    pub(super) fn cancelling_since(&self) -> Option<i64> {
        self.cancelled.as_deref().filter(|_| self.is_cancelling()).map(|(_, entry)| entry.at)
    }

    pub(super) fn has_delivered_cancellation(&self) -> bool {
        self.cancellation == Cancellation::Delivered
    }

    /// Returns the entry that the journal after a restart needs, with its number.
    pub(super) fn into_cancellation(self) -> Option<(u64, Entry)> {
        self.cancelled.map(|it| *it)
    }

    pub(super) fn on_race(&mut self, race: &Entry, rank: Rank, order: &mut Order) {
        let winner = race.target.clone();
        let decision = Race { winner, rank, is_shielded: race.shielded };
        self.races.insert(race.name.clone(), decision);
        self.add(rank, order);
    }

    pub(super) fn on_failing(&mut self, rank: Rank, order: &mut Order) {
        self.failing_at = Some(rank);
        self.add(rank, order);
    }

    pub(super) fn on_cancelled(&mut self, entry: Entry, rank: Rank, order: &mut Order) {
        self.cancellation = Cancellation::Undelivered(rank);
        self.cancelled = Some(Box::new((rank.entry(), entry)));
        order.add(rank, true);
    }

    fn add(&mut self, rank: Rank, order: &mut Order) {
        self.unreached.insert(rank);
        order.fix(rank);
    }

    /// Returns true if the replay has reached a decision since the last call.
    pub(super) fn take_reached(&mut self, order: &Order) -> bool {
        let before = self.unreached.len();
        while self.unreached.first().is_some_and(|rank| order.has_reached(*rank)) {
            self.unreached.pop_first();
        }
        self.unreached.len() < before
    }

    /// Returns true if the cancellation is the next event.
    pub(super) fn has_reached_cancellation(&self, order: &Order) -> bool {
        matches!(self.cancellation, Cancellation::Undelivered(rank) if order.has_reached(rank))
    }

    pub(super) fn deliver_cancellation(&mut self, order: &mut Order) {
        if let Cancellation::Undelivered(rank) = self.cancellation {
            self.cancellation = Cancellation::Delivered;
            order.remove(rank);
            self.add(rank, order);
        }
    }

    /// Returns the reason why a new operation must not begin. Only races and failures for which `counts` is true apply.
    pub(super) fn refusal(
        &self,
        name: &str,
        is_shielded: bool,
        counts: impl Fn(Rank) -> bool,
    ) -> Option<Stop> {
        if name.starts_with(UNDO_PREFIX) {
            None
        } else if !is_shielded && self.has_delivered_cancellation() {
            Some(Stop::Cancelled)
        } else {
            let is_loser = !is_shielded && self.has_lost(name, 0, &counts);
            (is_loser || self.failing_at.is_some_and(counts)).then_some(Stop::Abandoned)
        }
    }

    /// Returns true if the operation is refused once the function has reached every decision.
    pub(super) fn will_refuse(&self, name: &str, is_shielded: bool) -> bool {
        let is_cancellable = !is_shielded && !name.starts_with(UNDO_PREFIX);
        is_cancellable && self.is_cancelling()
            || self.refusal(name, is_shielded, |_| true).is_some()
    }

    /// Returns true if the operation is in a losing branch of a race whose name is longer than `outer_bytes`.
    pub(super) fn has_lost(
        &self,
        name: &str,
        outer_bytes: usize,
        counts: impl Fn(Rank) -> bool,
    ) -> bool {
        races_of(name).filter(|(race, _)| race.len() > outer_bytes).any(|(race, branch)| {
            self.races.get(race).is_some_and(|it| branch != it.winner && counts(it.rank))
        })
    }

    /// Returns the races that the operation has lost, outermost first.
    pub(super) fn lost_by<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Race> {
        races_of(name)
            .filter_map(|(race, branch)| self.races.get(race).filter(|it| branch != it.winner))
    }

    /// Returns the prefix of the outermost scope around an operation that a cancellation or a lost race has stopped by now.
    pub(super) fn stopped_scope(&self, name: &str, order: &Order) -> Option<String> {
        if self.has_delivered_cancellation() {
            return Some(String::new());
        } else if self.races.is_empty() {
            return None;
        }
        let (race, branch) = races_of(name)
            .find(|(race, branch)| self.winner(race, order).is_some_and(|it| it != *branch))?;
        Some(format!("{race}/{branch}/"))
    }

    /// Returns the winner of a race, once the replay has reached that decision.
    pub(super) fn winner(&self, race: &str, order: &Order) -> Option<&str> {
        let decision = self.races.get(race)?;
        order.has_reached(decision.rank).then_some(&decision.winner)
    }
}
