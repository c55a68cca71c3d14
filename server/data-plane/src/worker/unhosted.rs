//! Remembers the actors that rejected a delivery because their type had no host.
//!
//! Side effects, named timers, schedules and channel messages wait at their senders, which may be on any node. The
//! senders' retries keep these entries alive, so the owner of an actor knows that work is due for it.

use std::collections::BTreeMap;

use callboard_types::Tick;
use hashbrown::HashMap;

use crate::catalog::TypeShard;

/// How long after its rejection a delivery counts as waiting for a host, in milliseconds. Every sender retries sooner,
/// unless the delivery was cancelled.
const HOST_WANTED_MS: u64 = 11_000;
/// The interval at which expired entries are removed, in milliseconds.
const EXPIRY_INTERVAL_MS: u64 = 1_000;
/// The maximum number of actors that are remembered per shard. Further actors are not counted as demand.
const SHARD_ACTORS_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct UnhostedActors {
    /// When each entry expires, by shard and key hash.
    shards: BTreeMap<TypeShard, HashMap<u64, Tick>>,
    next_expiry: Tick,
}

impl UnhostedActors {
    pub(super) fn add(&mut self, shard: TypeShard, key_hash: u64, now: Tick) {
        let actors = self.shards.entry(shard).or_default();
        if actors.len() < SHARD_ACTORS_MAX || actors.contains_key(&key_hash) {
            actors.insert(key_hash, now.plus_millis(HOST_WANTED_MS));
        }
    }

    /// Iterates over the shard and key hash of each actor.
    pub(super) fn actors(&self) -> impl Iterator<Item = (TypeShard, u64)> {
        self.shards.iter().flat_map(|(shard, actors)| actors.keys().map(|hash| (*shard, *hash)))
    }

    pub(super) fn forget_type(&mut self, type_id: u32) {
        self.shards.retain(|shard, _| shard.0 != type_id);
    }

    pub(super) fn forget_shard(&mut self, shard: TypeShard) {
        self.shards.remove(&shard);
    }

    pub(super) fn expire(&mut self, now: Tick) {
        if now < self.next_expiry {
            return;
        }
        self.next_expiry = now.plus_millis(EXPIRY_INTERVAL_MS);
        self.shards.retain(|_, actors| {
            actors.retain(|_, expires_at| now < *expires_at);
            !actors.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_actor_is_forgotten_when_its_sender_stops_retrying() {
        let mut unhosted = UnhostedActors::default();
        let start = Tick::default();
        unhosted.add((0, 0), 1, start);
        unhosted.add((0, 0), 2, start);
        unhosted.add((0, 0), 2, start.plus_millis(5_000));
        unhosted.expire(start.plus_millis(HOST_WANTED_MS));
        assert_eq!(unhosted.actors().collect::<Vec<_>>(), [((0, 0), 2)]);
    }
}
