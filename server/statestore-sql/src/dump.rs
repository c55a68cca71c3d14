//! Dumps and restores all rows of a store, in chunks that can be loaded into any supported database. Values are copied
//! as stored, so encrypted values stay encrypted.
//!
//! Dumps and restores run on the caller's task and use dedicated connections, so cancelling one cannot affect a commit.

mod connection;
mod load;
mod snapshot;

use bytes::Bytes;
use callboard_migrations::{
    Kind, SCHEMA_VERSION, SPILL_TABLES, Table,
    entities::{
        actors, broadcast, broadcast_done, dead_letter, history, inbox, log_entry, log_trim,
        outbox, shard_fence, spill_slot,
    },
};
use callboard_statestore::Error;
use callboard_types::limits;
use futures::{TryStreamExt as _, stream::BoxStream};
use sea_orm::sea_query::{Query, SelectStatement};
use serde::{Deserialize, Serialize};

pub(crate) use connection::Connection;
pub use load::Loader;
pub(crate) use load::{UNFINISHED, is_slots, value};
pub use snapshot::Snapshot;

/// The maximum number of rows in a chunk. A chunk is loaded with one statement, which can have at most 32,766
/// parameters.
const ROWS_MAX: usize = 1_000;

/// A chunk of rows from one table. It is stored in backups, so its encoding must not change.
#[derive(Serialize, Deserialize)]
struct Chunk {
    table: String,
    /// The column names. They let a later schema load the chunk and use defaults for its new columns.
    columns: Vec<String>,
    rows: Vec<Vec<Cell>>,
}

/// One value of a row. Text is stored as bytes, because databases differ in which columns they keep as text.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Cell {
    Null,
    Number(i64),
    Bytes(Bytes),
}

/// Returns the tables of a dump. Data that is specific to one database, or to one process that opened it, is left out. So
/// are index entries, because a restore rebuilds all indexes.
pub(crate) fn tables() -> Vec<Table> {
    const {
        assert!(
            SCHEMA_VERSION == 3,
            "add the new migration's tables here, or backups will omit them"
        );
    };
    let others = [
        Table::of(spill_slot::Entity),
        Table::of(shard_fence::Entity).without(shard_fence::Column::Writes),
        Table::of(actors::Entity).without(actors::Column::PrevRevision),
        Table::of(history::Entity),
        Table::of(inbox::Entity),
        Table::of(outbox::Entity),
        Table::of(dead_letter::Entity),
        Table::of(broadcast::Entity),
        Table::of(broadcast_done::Entity),
        Table::of(log_entry::Entity),
        Table::of(log_trim::Entity),
    ];
    (0..SPILL_TABLES).map(Table::spill).chain(others).collect()
}

pub(crate) fn kinds(table: &Table) -> Vec<Kind> {
    table.columns.iter().map(|column| column.kind).collect()
}

pub(crate) fn select_all(table: &Table) -> SelectStatement {
    Query::select().columns(table.columns.iter().map(|column| column.name)).from(table.name).take()
}

/// Reads the rows of the next chunk. Returns `None` after the last row.
pub(crate) async fn next_rows(
    stored: &mut BoxStream<'_, Result<Vec<Cell>, Error>>,
) -> Result<Option<Vec<Vec<Cell>>>, Error> {
    let size = |cell: &Cell| match cell {
        Cell::Bytes(bytes) => bytes.len(),
        Cell::Null | Cell::Number(_) => size_of::<i64>(),
    };
    let mut rows = Vec::new();
    let mut bytes = 0;
    while rows.len() < ROWS_MAX
        && bytes < limits::PAGE_BYTES
        && let Some(row) = stored.try_next().await?
    {
        bytes += row.iter().map(size).sum::<usize>();
        rows.push(row);
    }
    Ok(Some(rows).filter(|rows| !rows.is_empty()))
}

pub(crate) fn failed(error: impl std::fmt::Display) -> Error {
    Error::Refused(error.to_string())
}
