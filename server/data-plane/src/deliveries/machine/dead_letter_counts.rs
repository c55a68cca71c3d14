//! Tracks how many dead letters each shard has in the store, to enforce [`DEAD_LETTERS_MAX`].
//!
//! Any node can delete a dead letter, so only the store knows the number. Counting reads all dead letters of a type. It
//! therefore happens only after a shard's first new dead letter, and while the limit holds up a delivery.

use std::collections::{BTreeMap, VecDeque};

use callboard_types::{Tick, limits::DEAD_LETTERS_MAX};

use crate::catalog::TypeShard;

/// The minimum delay between two counts, in milliseconds. The store reader also throttles the whole node.
const COUNT_PAUSE_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct DeadLetterCounts {
    shards: BTreeMap<TypeShard, ShardCount>,
    /// The ids of the types to count.
    wanted: VecDeque<u32>,
    is_counting: bool,
    not_before: Tick,
}

#[derive(Debug, Default)]
struct ShardCount {
    total: usize,
    /// The dead letters that were added since the latest count began, which that count may have missed.
    recent: usize,
}

impl DeadLetterCounts {
    pub(super) fn is_full(&self, place: TypeShard) -> bool {
        self.shards.get(&place).is_some_and(|count| count.total >= DEAD_LETTERS_MAX)
    }

    /// Returns true if a failed row must stay in the outbox, and then requests a new count.
    pub(super) fn refuses(&mut self, place: TypeShard) -> bool {
        let is_full = self.is_full(place);
        if is_full {
            self.request_count(place.0);
        }
        is_full
    }

    pub(super) fn add(&mut self, place: TypeShard) {
        if !self.shards.contains_key(&place) {
            self.request_count(place.0);
        }
        let count = self.shards.entry(place).or_default();
        count.total += 1;
        count.recent += 1;
    }

    pub(super) fn forget(&mut self, place: TypeShard) {
        self.shards.remove(&place);
    }

    fn request_count(&mut self, type_id: u32) {
        if !self.wanted.contains(&type_id) {
            self.wanted.push_back(type_id);
        }
    }

    /// Returns the type to count now. Pass the result to [`on_counted`](Self::on_counted).
    pub(crate) fn begin_count(&mut self, now: Tick) -> Option<u32> {
        if self.is_counting || now < self.not_before {
            return None;
        }
        let type_id = self.wanted.pop_front()?;
        self.is_counting = true;
        self.shards.values_mut().for_each(|count| count.recent = 0);
        Some(type_id)
    }

    /// Takes the number of stored dead letters of each shard. A shard that is missing from `stored` keeps its number.
    pub(crate) fn on_counted(&mut self, type_id: u32, stored: &[usize], now: Tick) {
        self.is_counting = false;
        self.not_before = now.plus_millis(COUNT_PAUSE_MS);
        for (shard, stored) in (0..).zip(stored) {
            if let Some(count) = self.shards.get_mut(&(type_id, shard)) {
                count.total = stored + count.recent;
            }
        }
    }
}
