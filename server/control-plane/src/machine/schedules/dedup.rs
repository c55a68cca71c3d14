//! A set of hashes of completed operations, kept for as long as a caller may retry them.

use callboard_types::{Millis, limits};
use imbl::{OrdSet, Vector};

/// The maximum number of hashes. Above this limit, the oldest hashes are evicted before they expire.
pub(super) const DEDUP_ENTRIES_MAX: usize = 1_000_000;
/// The number of hashes that are kept regardless of their age, so that a proposer whose clock is ahead cannot empty the
/// set.
pub(super) const DEDUP_ENTRIES_MIN: usize = 100_000;

/// A set of hashes with their insertion times. Clones share structure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DedupSet {
    hashes: OrdSet<u128>,
    since: Vector<(Millis, u128)>,
}

impl DedupSet {
    pub(super) fn contains(&self, hash: u128) -> bool {
        self.hashes.contains(&hash)
    }

    /// Returns the first hash whose upper 64 bits equal `upper`.
    pub(super) fn starting_with(&self, upper: u64) -> Option<u128> {
        let from = u128::from(upper) << 64;
        self.hashes.range(from..=from | u128::from(u64::MAX)).next().copied()
    }

    /// Returns the entries in insertion order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Millis, u128)> {
        self.since.iter().copied()
    }

    /// Inserts a hash, then evicts expired and excess hashes.
    pub(super) fn insert(&mut self, now: Millis, hash: u128) {
        if self.hashes.insert(hash).is_none() {
            self.since.push_back((now, hash));
        }
        let old = now.plus(-limits::OUTCOME_WINDOW_MS);
        while let Some((since, hash)) = self.since.front().copied() {
            let count = self.since.len();
            if count <= DEDUP_ENTRIES_MIN || since >= old && count <= DEDUP_ENTRIES_MAX {
                break;
            }
            self.since.pop_front();
            self.hashes.remove(&hash);
        }
    }
}

impl FromIterator<(Millis, u128)> for DedupSet {
    fn from_iter<T: IntoIterator<Item = (Millis, u128)>>(hashes: T) -> Self {
        let since: Vector<(Millis, u128)> = hashes.into_iter().collect();
        Self { hashes: since.iter().map(|(_, hash)| *hash).collect(), since }
    }
}
