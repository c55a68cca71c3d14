//! An index of caller-chosen request ids whose outcomes have been spilled from the actor's row.
//!
//! A generated id contains its creation time. If that time is later than every spilled outcome, the id must be new. A
//! caller-chosen id such as `order-17` contains no time, so the activation needs a list of all such ids to recognise a
//! new one. It builds that list by scanning the actor's stored outcomes once.

use std::collections::HashMap;

use callboard_types::{Millis, limits};

/// The index is not pruned until it has more than this many ids.
const PRUNE_THRESHOLD: usize = 1_024;

/// Where the outcome for a request id may be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutcomeLocation {
    /// No outcome exists.
    Nowhere,
    /// In the store, among the outcomes of calls created at this time.
    At(Millis),
    /// Anywhere in the store.
    Unknown,
}

/// An activation's index of caller-chosen ids. Most actors have no such ids, so the map is allocated lazily.
#[derive(Debug, Default)]
pub struct ChosenIds {
    known: Option<Box<Index>>,
    /// True if the store may contain ids that are missing from the index.
    gaps: bool,
}

#[derive(Debug, Default)]
struct Index {
    /// Creation times, by the hash of the request id.
    times: HashMap<u64, Millis>,
    /// The number of entries above which expired entries are pruned.
    prune_threshold: usize,
}

impl ChosenIds {
    /// Creates an empty index. `gaps` is true if outcomes have been spilled from the row before.
    #[must_use]
    pub fn new(gaps: bool) -> Self {
        Self { known: None, gaps }
    }

    /// Returns where to look for the outcome of the id with this hash.
    #[must_use]
    pub fn find(&self, hash: u64) -> OutcomeLocation {
        match self.known.as_ref().and_then(|known| known.times.get(&hash)) {
            Some(created_at) => OutcomeLocation::At(*created_at),
            None if self.gaps => OutcomeLocation::Unknown,
            None => OutcomeLocation::Nowhere,
        }
    }

    /// Records that an outcome was spilled from the row.
    pub fn add(&mut self, hash: u64, created_at: Millis) {
        self.known.get_or_insert_default().times.insert(hash, created_at);
    }

    /// Completes the index with the ids from a full scan of the store. Entries that were added since the scan take
    /// precedence.
    pub fn fill(&mut self, found: impl IntoIterator<Item = (u64, Millis)>) {
        for (hash, created_at) in found {
            self.known.get_or_insert_default().times.entry(hash).or_insert(created_at);
        }
        self.gaps = false;
    }

    /// Removes the ids of calls created before `floor`, whose outcomes the store deletes too.
    pub fn prune(&mut self, floor: Millis) {
        let Some(known) = &mut self.known else { return };
        if known.times.len() <= known.prune_threshold.max(PRUNE_THRESHOLD) {
            return;
        }
        known.times.retain(|_, created_at| *created_at >= floor);
        known.prune_threshold = known.times.len() * 2;
        if known.times.len() > limits::CHOSEN_IDS_MAX {
            *self = Self::new(true);
        }
    }

    /// Releases memory that an idle actor does not need.
    pub fn shrink(&mut self) {
        if let Some(known) = &mut self.known {
            known.times.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_new_only_if_nothing_is_missing() {
        assert_eq!(ChosenIds::new(false).find(1), OutcomeLocation::Nowhere);
        let mut ids = ChosenIds::new(true);
        ids.add(1, Millis(10));
        assert_eq!(
            (ids.find(1), ids.find(2)),
            (OutcomeLocation::At(Millis(10)), OutcomeLocation::Unknown)
        );
        ids.fill([(1, Millis(9)), (3, Millis(5))]);
        assert_eq!(
            ids.find(1),
            OutcomeLocation::At(Millis(10)),
            "the entry added after the scan takes precedence"
        );
        assert_eq!(
            (ids.find(3), ids.find(2)),
            (OutcomeLocation::At(Millis(5)), OutcomeLocation::Nowhere)
        );
    }

    #[test]
    fn expired_ids_are_pruned_and_overflow_marks_the_index_incomplete() {
        let mut ids = ChosenIds::new(false);
        let many = 2 * PRUNE_THRESHOLD as u64;
        (0..many).for_each(|hash| ids.add(hash, Millis(i64::from(hash % 2 == 0))));
        ids.prune(Millis(1));
        assert_eq!(
            (ids.find(1), ids.find(2)),
            (OutcomeLocation::Nowhere, OutcomeLocation::At(Millis(1)))
        );
        (0..=limits::CHOSEN_IDS_MAX as u64).for_each(|hash| ids.add(hash, Millis(2)));
        ids.prune(Millis(1));
        assert_eq!(ids.find(7), OutcomeLocation::Unknown);
    }
}
