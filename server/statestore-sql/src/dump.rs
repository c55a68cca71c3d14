//! All rows of a store, in pieces that a store of any kind can load. Values stay as they are stored, encrypted or not.
//!
//! Both directions have connections of their own, on the task of whoever asks. Nobody else ever uses those, so dropping
//! the work half way harms no commit.

mod load;
mod snapshot;
mod tables;

use bytes::Bytes;
use callboard_statestore::Error;
use serde::{Deserialize, Serialize};

pub use load::Loader;
pub(crate) use load::UNFINISHED;
pub use snapshot::Snapshot;

/// Rows of one table. Backups hold it, so its encoding is frozen.
#[derive(Serialize, Deserialize)]
struct Piece {
    table: String,
    /// Named, so that a later schema can load it and fill in its own.
    columns: Vec<String>,
    rows: Vec<Vec<Cell>>,
}

/// A value. Text is bytes as well: databases differ in what they keep as text.
#[derive(Serialize, Deserialize)]
enum Cell {
    Null,
    Number(i64),
    Bytes(Bytes),
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::Refused(error.to_string())
}
