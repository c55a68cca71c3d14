//! Dumps and restores all rows of a store, in chunks that can be loaded into any supported database. Values are copied
//! as stored, so encrypted values stay encrypted.
//!
//! Dumps and restores run on the caller's task and use dedicated connections, so cancelling one cannot affect a commit.

mod load;
mod snapshot;
mod tables;

use bytes::Bytes;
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

fn failed(error: impl std::fmt::Display) -> Error {
    Error::Refused(error.to_string())
}
