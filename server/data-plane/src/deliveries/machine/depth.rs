//! Counts the undelivered side effects of one actor, so that a producer can apply back-pressure.

use callboard_types::Tick;
use hashbrown::HashMap;

use super::{Deliveries, QueueKey};
use crate::catalog::TypeShard;

/// The due outbox rows of one actor. `GetOutboxResponse` describes the fields.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct OutboxDepth {
    pub(crate) moving: Vec<u32>,
    pub(crate) stalled: Vec<u32>,
    pub(crate) busiest: String,
    pub(crate) failing: String,
    pub(crate) incomplete: bool,
    pub(crate) dead_letters_full: bool,
}

impl OutboxDepth {
    /// Counts the rows of the actor with this key, both in memory and in the store.
    #[must_use]
    pub fn of(deliveries: &Deliveries, place: TypeShard, actor: &str, now: Tick) -> Self {
        let Some(shard) = deliveries.shards.get(&place) else {
            return Self { incomplete: true, ..Self::default() };
        };
        let mut targets: HashMap<&QueueKey, (usize, bool)> = HashMap::new();
        let mut failing = String::new();
        for queue in deliveries.queues.of_source(place, actor) {
            targets.insert(&queue.key, (queue.rows.len(), queue.is_stalled(now)));
            if queue.failures > 0 && failing.is_empty() {
                failing = queue.key.target_name();
            }
        }
        for (key, rows) in shard.unqueued_rows().filter(|(key, _)| key.is_from(place, actor)) {
            targets.entry(key).or_default().0 += rows;
        }
        let busiest = targets.iter().max_by_key(|(_, (rows, _))| *rows);
        let mut depth = Self {
            busiest: busiest.map(|(key, _)| key.target_name()).unwrap_or_default(),
            failing,
            incomplete: shard.has_uncounted_rows(),
            ..Self::default()
        };
        for (rows, is_stalled) in targets.into_values() {
            let list = if is_stalled { &mut depth.stalled } else { &mut depth.moving };
            list.push(u32::try_from(rows).unwrap_or(u32::MAX));
        }
        depth.dead_letters_full =
            !depth.stalled.is_empty() && deliveries.dead_letters.is_full(place);
        depth
    }
}
