//! Writes index entries, in the caller's transaction.

use callboard_statestore::{Error, IndexBackfill};

use crate::{
    budget::DELETE_ROWS_MAX,
    columns::Columns,
    counter::{bits, signed},
    plan::index::{IndexChanges, backfill_rows},
    sqlite::{connection::StoreConnection, sql::queries},
};

pub(super) fn write(connection: &StoreConnection, changes: &IndexChanges<'_>) -> Result<(), Error> {
    connection.execute_each(queries::DELETE_INDEX_ENTRY, changes.delete.iter().copied())?;
    connection.execute_each(queries::INSERT_INDEX_ENTRY, changes.insert.iter().copied())
}

/// Inserts the entries of the actors that have not changed since they were read.
pub(super) fn backfill(
    connection: &StoreConnection,
    actors: &[IndexBackfill],
) -> Result<(), Error> {
    let mut has_revision = connection.prepare(queries::HAS_REVISION)?;
    let mut unchanged = Vec::with_capacity(actors.len());
    for actor @ IndexBackfill { id, revision, .. } in actors {
        let values = (&*id.system, &*id.actor_type, &*id.key, signed(revision.0));
        unchanged.extend(has_revision.row(values, |_| Ok(actor))?);
    }
    connection.execute_each(queries::INSERT_INDEX_ENTRY, backfill_rows(&unchanged).into_iter())
}

/// Deletes some entries of an index. Returns true if more may remain.
pub(super) fn drop_part(connection: &StoreConnection, index: u64) -> Result<bool, Error> {
    let values = (bits(index), signed(DELETE_ROWS_MAX as u64));
    let mut first = connection.prepare(queries::FIRST_INDEX_ENTRIES)?;
    let entries = first.rows(values, |row| Ok((row.bytes(0)?, row.text(1)?.to_owned())))?;
    let rows = entries.iter().map(|(value, key)| (bits(index), &**value, key));
    connection.execute_each(queries::DELETE_INDEX_ENTRY, rows)?;
    Ok(entries.len() == DELETE_ROWS_MAX)
}
