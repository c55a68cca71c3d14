//! The order in which a function receives its outcomes.

use std::collections::{BTreeMap, BTreeSet};

use crate::journal::{Entry, Kind};

/// The place of an outcome: the number of an entry, and the order among the outcomes that are placed before that entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank(pub(super) u64, u64);

impl Rank {
    /// The rank of an outcome that waits for no other.
    pub(super) const FIRST: Self = Self(0, 0);

    pub(super) fn of(number: u64, entry: &Entry) -> Self {
        match entry.before {
            _ if matches!(entry.kind, Some(Kind::Limit | Kind::Patch)) && !entry.ordered => {
                Self::FIRST
            }
            0 => Self(number, u64::MAX),
            before => Self(before, number),
        }
    }

    /// Returns the number of the outcome's own entry, or 0 for [`FIRST`](Self::FIRST).
    pub(super) fn entry(self) -> u64 {
        if self.1 == u64::MAX { self.0 } else { self.1 }
    }
}

#[derive(Debug, Default)]
pub(super) struct Order {
    /// The outcomes that hold back later ones, each with whether the code must request it.
    unreleased: BTreeMap<Rank, bool>,
    /// The outcomes that have a waiter.
    awaited: BTreeSet<(Rank, String)>,
    /// The places of the permits that the run must acquire again after a retry or a fork, by the name of their operation.
    reserved: BTreeMap<String, Rank>,
    /// No outcome may be placed before this one, because a stored decision depends on the order up to here.
    fixed: Rank,
    /// True if outcomes are released in any order.
    is_ignored: bool,
}

impl Order {
    pub(super) fn add(&mut self, rank: Rank, is_required: bool) {
        if rank != Rank::FIRST {
            self.unreleased.insert(rank, is_required);
        }
    }

    /// Keeps the first place of a permit for the permit that replaces it.
    pub(super) fn reserve(&mut self, name: &str, rank: Rank) {
        let rank = *self.reserved.entry(name.to_owned()).or_insert(rank);
        self.add(rank, false);
        self.fix(rank);
    }

    /// Holds back the later outcomes, if this operation has a reserved place.
    pub(super) fn await_reserved(&mut self, name: &str) {
        if let Some(rank) = self.reserved.get(name) {
            self.add(*rank, true);
        }
    }

    pub(super) fn is_reserved(&self, name: &str) -> bool {
        self.reserved.contains_key(name)
    }

    pub(super) fn take_reserved(&mut self, name: &str) -> Option<Rank> {
        self.reserved.remove(name)
    }

    pub(super) fn remove(&mut self, rank: Rank) {
        self.unreleased.remove(&rank);
    }

    /// Moves an outcome to an earlier place.
    pub(super) fn replace(&mut self, name: &str, old: Rank, new: Rank) {
        let is_required = self.unreleased.remove(&old).unwrap_or_default();
        self.add(new, is_required);
        self.fix(new);
        if self.awaited.remove(&(old, name.to_owned())) {
            self.add_waiter(new, name);
        }
    }

    /// Returns the names of the awaited outcomes, in their order.
    pub(super) fn awaited(&self) -> impl Iterator<Item = &String> {
        self.awaited.iter().map(|it| &it.1)
    }

    /// Returns the names of the awaited outcomes, if new ones may be placed before them.
    pub(super) fn unfixed(&self) -> impl Iterator<Item = &String> {
        let is_open = self.is_open();
        self.awaited.iter().filter(move |it| is_open && it.0 != Rank::FIRST).map(|it| &it.1)
    }

    pub(super) fn add_waiter(&mut self, rank: Rank, name: &str) {
        self.awaited.insert((rank, name.to_owned()));
    }

    pub(super) fn fix(&mut self, rank: Rank) {
        self.fixed = self.fixed.max(rank);
    }

    /// Returns true if a new outcome may be placed before all unreleased ones.
    pub(super) fn is_open(&self) -> bool {
        self.first_unreleased().is_none_or(|rank| rank > self.fixed)
    }

    /// Returns true if a new outcome may be placed before this entry, after those that are already placed there.
    pub(super) fn may_precede(&self, entry: u64) -> bool {
        Rank(entry, u64::MAX) > self.fixed
    }

    pub(super) fn first_unreleased(&self) -> Option<Rank> {
        self.unreleased.keys().next().copied()
    }

    pub(super) fn has_reached(&self, rank: Rank) -> bool {
        self.is_ignored || self.first_unreleased().is_none_or(|next| next >= rank)
    }

    /// Returns the next outcome that may be released.
    pub(super) fn peek(&self) -> Option<&(Rank, String)> {
        self.awaited.first().filter(|(rank, _)| self.has_reached(*rank))
    }

    pub(super) fn pop(&mut self) -> Option<String> {
        let (rank, name) = self.awaited.pop_first()?;
        self.remove(rank);
        Some(name)
    }

    /// Returns the next outcome if the code has not requested it, and need not do so.
    pub(super) fn skippable(&self) -> Option<Rank> {
        let (rank, is_required) = self.unreleased.first_key_value()?;
        (!is_required && self.peek().is_none()).then_some(*rank)
    }

    /// Stops insisting on the original order. Returns false if that would not help.
    pub(super) fn ignore(&mut self) -> bool {
        !self.awaited.is_empty() && !std::mem::replace(&mut self.is_ignored, true)
    }
}
