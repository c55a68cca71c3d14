//! Dumps and restores all rows of a store, in chunks that can be loaded into any supported database. Values are copied
//! as stored, so encrypted values stay encrypted.
//!
//! Dumps and restores run on the caller's task and use dedicated connections, so cancelling one cannot affect a commit.

mod load;
mod snapshot;

use bytes::Bytes;
use callboard_migrations::{
    SCHEMA_VERSION, SPILL_TABLES, Table,
    entities::{
        actors, broadcast, broadcast_done, dead_letter, history, inbox, log_entry, log_trim,
        outbox, shard_fence, spill_slot,
    },
};
use callboard_statestore::Error;
use serde::{Deserialize, Serialize};

pub use load::Loader;
pub(crate) use load::UNFINISHED;
pub use snapshot::Snapshot;

/// A chunk of rows from one table. It is stored in backups, so its encoding must not change.
#[derive(Serialize, Deserialize)]
struct Chunk {
    table: String,
    /// The column names. They let a later schema load the chunk and use defaults for its new columns.
    columns: Vec<String>,
    rows: Vec<Vec<Cell>>,
}

/// One value of a row. Text is stored as bytes, because databases differ in which columns they keep as text.
#[derive(Serialize, Deserialize)]
enum Cell {
    Null,
    Number(i64),
    Bytes(Bytes),
}

/// Returns the tables of a dump. Data that is specific to one database, or to one process that opened it, is left out. So
/// are index entries, because a restore rebuilds all indexes.
fn tables() -> Vec<Table> {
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

fn failed(error: impl std::fmt::Display) -> Error {
    Error::Refused(error.to_string())
}
