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

use bytes::Bytes;
use callboard_statestore::{Error, IndexBackfill};
use callboard_types::Revision;

use super::{
    dialect::{Failure, Transaction},
    fences::lock,
    reconnect::retry_on_conflict,
    rows::{Parameters, keys},
    sql::{Statement, queries::QueryStatement},
    writer::Writer,
    writes,
};
use crate::{
    budget::DELETE_ROWS_MAX,
    columns::Columns,
    counter::{bits, signed},
    fences::shard_of,
    plan::index::backfill_rows,
};

/// The last entry that dropping an index has deleted. Deleted rows stay in the B-tree until the database cleans them up, so
/// starting each step at the beginning would take quadratic time.
#[derive(Clone, Debug, Default)]
pub(super) struct DropCursor {
    index: u64,
    value: Bytes,
    key: String,
}

/// Inserts the entries of the actors that have not changed since they were read.
pub(super) async fn backfill(writer: &mut Writer, actors: &[IndexBackfill]) -> Result<(), Error> {
    let all = Vec::from_iter(actors);
    for busy in retry_on_conflict!(backfill_once(writer, &all))? {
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
    let ids =
        |actors: &[&'a IndexBackfill]| keys(&Vec::from_iter(actors.iter().map(|actor| &actor.id)));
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
            lock(link, Statement::FencesExclusive, &shards.iter().collect()).await?;
        }
        let mut unlocked: Vec<_> = actors.iter().copied().map(Some).collect();
        let mut unchanged = Vec::new();
        let statement = QueryStatement::LockActors { wait: actors.len() == 1 };
        for row in link.rows(statement.into(), ids(actors)).await? {
            let actor = unlocked.get_mut(row.position(0)?.wrapping_sub(1)).and_then(Option::take);
            let revision = row.counter(1)?;
            let deleted = row.counter(2)?;
            unchanged.extend(
                actor.filter(|actor| actor.revision.0 == revision && deleted != revision + 1),
            );
        }
        link.write(QueryStatement::RewriteActors.into(), ids(&unchanged)).await?;
        for part in backfill_rows(&unchanged).chunks(writes::ENTRIES_MAX) {
            link.write(QueryStatement::InsertEntries.into(), writes::index_entries(part)).await?;
        }
        Ok(unlocked.into_iter().flatten().collect())
    };
    let work = work.await;
    writer.finish(work).await
}

/// Deletes some entries of an index. Returns true if more may remain.
pub(super) async fn drop_part(writer: &mut Writer, index: u64) -> Result<bool, Failure> {
    let link = &mut writer.link;
    let cursor = link.server.drop_cursor().clone().filter(|cursor| cursor.index == index);
    let is_resumed = cursor.is_some();
    let work = async {
        link.begin_as(Transaction::Maintenance).await?;
        let DropCursor { value, key, .. } = cursor.unwrap_or_default();
        let parameters = Parameters::default()
            .and(bits(index))
            .and(&*value)
            .and(&*key)
            .and(signed(DELETE_ROWS_MAX as u64));
        let mut entries = Vec::new();
        for row in link.rows(QueryStatement::LockEntries.into(), parameters).await? {
            entries.push(DropCursor { index, value: row.bytes(0)?, key: row.text(1)?.to_owned() });
        }
        let rows: Vec<_> =
            entries.iter().map(|entry| (bits(index), &*entry.value, &*entry.key)).collect();
        link.write(QueryStatement::DeleteEntries.into(), writes::index_entries(&rows)).await?;
        Ok(entries.into_iter().nth(DELETE_ROWS_MAX - 1))
    };
    let work = work.await;
    let next = writer.finish(work).await?;
    // The last step starts at the beginning again, to find the entries that were in use earlier.
    let more = next.is_some() || is_resumed;
    *writer.link.server.drop_cursor() = next;
    Ok(more)
}
