//! Paces the scans that load rows which did not fit into memory.
//!
//! A scan reads all due rows of its shard, however few of them fit. While deliveries are waiting for an in-flight slot, more
//! rows cannot start anyway. The shards are then scanned one at a time, and only when memory has space.

use std::collections::BTreeMap;

use callboard_types::Tick;

use super::shard::Shard;
use crate::catalog::TypeShard;

/// The use of memory, in percent, below which a refill is worth its cost.
pub(super) const REFILL_BELOW_PERCENT: usize = 75;
/// The delay before postponed refills are considered again, in milliseconds.
pub(super) const RECHECK_MS: u64 = 5;
/// The longest time between two refills, in milliseconds. New rows could otherwise keep the old ones out of memory.
const INTERVAL_MS_MAX: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Refills {
    latest: Option<(TypeShard, Tick)>,
}

impl Refills {
    /// Returns the shard that has waited longest for a refill, if one may start now.
    pub(super) fn start(
        &mut self,
        shards: &BTreeMap<TypeShard, Shard>,
        has_space: bool,
        now: Tick,
    ) -> Option<TypeShard> {
        if let Some((place, started_at)) = self.latest
            && now < started_at.plus_millis(INTERVAL_MS_MAX)
            && (!has_space || shards.get(&place).is_some_and(Shard::is_reading))
        {
            return None;
        }
        let waiting = shards.iter().map(|(place, shard)| (shard.refill_at(), *place));
        let (_, place) = waiting.min().filter(|(at, _)| *at <= now)?;
        self.latest = Some((place, now));
        Some(place)
    }
}
