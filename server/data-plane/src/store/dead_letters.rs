//! Counts the dead letters of a type by shard. The store does not record their shards, so all rows are read.

use std::collections::BTreeMap;

use callboard_statestore::{Error, StateStore};
use callboard_types::{TypeView, limits::DEAD_LETTERS_MAX};
use tokio::{sync::Mutex, time::Instant};

/// The number of dead letters per read.
const PAGE_ROWS: usize = 1_000;
/// The delay after a count is this many times its duration.
const PAUSE_FACTOR: u32 = 10;
/// The maximum number of types whose latest count is kept.
const CACHED_TYPES_MAX: usize = 256;

/// Runs one count at a time for all workers of a node. Workers that wait for the same type share one count.
#[derive(Default)]
pub(super) struct SharedCounter(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    not_before: Option<Instant>,
    /// The start time and result of the latest count, by type id.
    latest: BTreeMap<u32, (Instant, Vec<usize>)>,
}

impl SharedCounter {
    /// Returns a count that began after this call. An older count could miss the caller's dead letters.
    pub(super) async fn count(&self, store: &dyn StateStore, actor_type: &TypeView) -> Vec<usize> {
        let requested = Instant::now();
        let mut counts = self.0.lock().await;
        if let Some((began, by_shard)) = counts.latest.get(&actor_type.id)
            && *began > requested
        {
            return by_shard.clone();
        }
        if let Some(not_before) = counts.not_before {
            tokio::time::sleep_until(not_before).await;
        }
        let started = Instant::now();
        let by_shard = count(store, actor_type).await;
        counts.not_before = Some(Instant::now() + started.elapsed() * PAUSE_FACTOR);
        if counts.latest.len() >= CACHED_TYPES_MAX {
            counts.latest.clear();
        }
        counts.latest.insert(actor_type.id, (started, by_shard.clone()));
        by_shard
    }
}

/// Returns the number for each shard, or an empty list if the store fails. Logs a shard that is at its limit.
async fn count(store: &dyn StateStore, actor_type: &TypeView) -> Vec<usize> {
    let counts = read(store, actor_type).await.unwrap_or_else(|error| {
        tracing::warn!(system = %actor_type.system, r#type = %actor_type.name, %error, "failed to count dead letters");
        Vec::new()
    });
    if let Some(shard) = counts.iter().position(|count| *count >= DEAD_LETTERS_MAX) {
        tracing::warn!(
            system = %actor_type.system, r#type = %actor_type.name, shard, limit = DEAD_LETTERS_MAX,
            "too many dead letters, so failed side effects block later ones; retry or drop some with \
             `callboard dead-letters`"
        );
    }
    counts
}

async fn read(store: &dyn StateStore, actor_type: &TypeView) -> Result<Vec<usize>, Error> {
    let mut counts = vec![0; actor_type.shards.len()];
    let mut after = String::new();
    loop {
        let page =
            store.dead_letters(&actor_type.system, &actor_type.name, &after, PAGE_ROWS).await?;
        let Some(last) = page.last() else { return Ok(counts) };
        after.clone_from(&last.id);
        for row in page {
            if let Some(count) = counts.get_mut(actor_type.shard_of(&row.source.key) as usize) {
                *count += 1;
            }
        }
    }
}
