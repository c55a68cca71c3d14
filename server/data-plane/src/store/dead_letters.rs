//! Counts the dead letters of a type by shard. The store does not record their shards, so all rows are read.

use callboard_statestore::{Error, StateStore};
use callboard_types::{TypeView, limits::DEAD_LETTERS_MAX};

/// The number of dead letters per read.
const PAGE_ROWS: usize = 1_000;

/// Returns the number for each shard, or an empty list if the store fails. Logs a shard that is at its limit.
pub(super) async fn count(store: &dyn StateStore, of: &TypeView) -> Vec<usize> {
    let counts = read(store, of).await.unwrap_or_else(|error| {
        tracing::warn!(system = %of.system, r#type = %of.name, %error, "failed to count dead letters");
        Vec::new()
    });
    if let Some(shard) = counts.iter().position(|count| *count >= DEAD_LETTERS_MAX) {
        tracing::warn!(
            system = %of.system, r#type = %of.name, shard, limit = DEAD_LETTERS_MAX,
            "too many dead letters, so failed side effects block later ones; retry or drop some with \
             `callboard dead-letters`"
        );
    }
    counts
}

async fn read(store: &dyn StateStore, of: &TypeView) -> Result<Vec<usize>, Error> {
    let (mut counts, mut after) = (vec![0; of.shards.len()], String::new());
    loop {
        let page = store.dead_letters(&of.system, &of.name, &after, PAGE_ROWS).await?;
        let Some(last) = page.last() else { return Ok(counts) };
        after.clone_from(&last.id);
        for row in page {
            if let Some(count) = counts.get_mut(of.shard_of(&row.source.key) as usize) {
                *count += 1;
            }
        }
    }
}
