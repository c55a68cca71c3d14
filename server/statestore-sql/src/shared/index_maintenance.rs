//! Builds and drops indexes while all nodes commit.
//!
//! A backfill locks each actor's row, checks its revision, and inserts its entries. A later commit of that actor must see
//! those entries in order to delete them. The lock alone does not ensure that everywhere:
//!
//! * On PostgreSQL, a single-statement commit or a SERIALIZABLE transaction keeps the snapshot that it took before it waited
//!   for the lock. The backfill therefore rewrites the row, which makes such a commit start again.
//! * A commit that expects revision 0 is an upsert, which does not notice a rewrite. On Galera, other members see neither
//!   the lock nor a rewrite that changes nothing. In these two cases, the backfill also rewrites the shards' fence rows.
//!
//! A transaction that has locked actor rows never waits for another one, so it cannot deadlock with a commit.

use callboard_statestore::{Error, IndexBackfill};
use callboard_types::Revision;

use super::{
    dialect::{Failure, Transaction},
    fences::lock,
    lookup::Lookup,
    reconnect::retry_on_conflict,
    writer::Writer,
};
use crate::{
    fences::shard_of,
    maintenance::{Executor as _, drop_index_part},
    plan::index::backfill_rows,
    rows::Action,
    writes,
};

/// Inserts the entries of the actors that have not changed since they were read.
pub(super) async fn backfill(writer: &mut Writer, actors: &[IndexBackfill]) -> Result<(), Error> {
    let batch = Vec::from_iter(actors);
    for busy in retry_on_conflict!(backfill_once(writer, &batch))? {
        retry_on_conflict!(backfill_once(writer, &[busy]))?;
    }
    Ok(())
}

/// Runs one transaction, which waits for a lock only if it has a single actor. Returns the actors that it could not lock.
async fn backfill_once<'a>(
    writer: &mut Writer,
    actors: &[&'a IndexBackfill],
) -> Result<Vec<&'a IndexBackfill>, Failure> {
    let link = &mut writer.link;
    let ids = |actors: &[&'a IndexBackfill]| {
        writes::actor_keys(&Vec::from_iter(actors.iter().map(|actor| &actor.id)))
    };
    let work = async {
        link.begin_as(Transaction::Maintenance).await?;
        let needs_fence =
            |actor: &&&IndexBackfill| link.is_multi_primary() || actor.revision == Revision::ZERO;
        let shards: Vec<_> = actors
            .iter()
            .filter(needs_fence)
            .map(|actor| shard_of(&actor.id, actor.shard))
            .collect();
        if !shards.is_empty() {
            lock(link, Lookup::FencesExclusive, &shards.iter().collect()).await?;
        }
        let mut unlocked: Vec<_> = actors.iter().copied().map(Some).collect();
        let mut unchanged = Vec::new();
        for (at, row) in
            link.look_up(Lookup::LockActors { wait: actors.len() == 1 }, &ids(actors)).await?
        {
            let actor = unlocked[at].take();
            let revision = row.counter(1)?;
            let deleted = row.counter(2)?;
            unchanged.extend(
                // `deleted == revision + 1` marks a deleted actor.
                actor.filter(|actor| actor.revision.0 == revision && deleted != revision + 1),
            );
        }
        link.look_up(Lookup::RewriteActors, &ids(&unchanged)).await?;
        for part in backfill_rows(&unchanged).chunks(writes::ENTRIES_MAX) {
            link.write(&writes::index_entries(Action::InsertMissing, part)).await?;
        }
        Ok(unlocked.into_iter().flatten().collect())
    };
    let work = work.await;
    writer.finish(work).await
}

/// Deletes some entries of an index. Returns true if more may remain.
pub(super) async fn drop_part(writer: &mut Writer, index: u64) -> Result<bool, Failure> {
    let link = &mut writer.link;
    let cursor = link.server.drop_cursor().clone().filter(|(dropped, _)| *dropped == index);
    let is_resumed = cursor.is_some();
    let work = async {
        link.begin_as(Transaction::Maintenance).await?;
        drop_index_part(link, index, cursor.map(|(_, position)| position)).await
    };
    let work = work.await;
    let next = writer.finish(work).await?;
    // The last step starts at the beginning again, to find the entries that were in use earlier.
    let has_more = next.is_some() || is_resumed;
    *writer.link.server.drop_cursor() = next.map(|position| (index, position));
    Ok(has_more)
}
