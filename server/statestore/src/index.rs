//! Index entries, and the snapshots through which queries read them.
//!
//! An entry consists of an index id, a value and an actor's key. A store treats values as opaque bytes.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use callboard_types::{ActorId, Millis, Revision};

use crate::{Error, StateBlob};

/// An idempotent insertion or deletion of one of an actor's index entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexChange {
    /// The index's id, which is below 2^63 and belongs to one type.
    pub index: u64,
    /// The value, of at most [`INDEX_VALUE_BYTES_MAX`](callboard_types::limits::INDEX_VALUE_BYTES_MAX) bytes.
    pub value: Bytes,
    /// True to insert the entry, and false to delete it.
    pub present: bool,
}

/// The entries that an index build computed from one stored actor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexBackfill {
    /// The actor's id.
    pub id: ActorId,
    /// The actor's shard number.
    pub shard: u32,
    /// The revision from which the entries were computed.
    pub revision: Revision,
    /// The index id and the value of each entry.
    pub entries: Vec<(u64, Bytes)>,
}

/// A range of index entries or of actors. Its bounds are pairs of a value and an actor key. They are compared byte by byte,
/// and need not be valid keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scan {
    /// The actors' system.
    pub system: Arc<str>,
    /// The actors' type.
    pub actor_type: Arc<str>,
    /// The index's id. With `None`, the scan reads the type's actors by key and ignores the values of its bounds.
    pub index: Option<u64>,
    /// The inclusive lower bound.
    pub from: (Bytes, Bytes),
    /// The exclusive upper bound.
    pub to: (Bytes, Bytes),
    /// True to start at the upper bound.
    pub descending: bool,
    /// The maximum number of rows. A limit of 0 is treated as 1.
    pub limit: usize,
}

/// An actor that a scan found. Scans skip the entries of deleted and missing actors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanRow {
    /// The entry's value, or empty in a scan without an index.
    pub value: Bytes,
    /// The actor's key.
    pub key: String,
    /// The actor's revision.
    pub revision: Revision,
    /// The actor's state, or `None` if no turn has set one.
    pub state: Option<StateBlob>,
    /// See [`ActorRecord::tags`](crate::ActorRecord::tags).
    pub tags: Bytes,
    /// When the row was last written.
    pub updated_at: Millis,
}

impl ScanRow {
    /// Returns the number of bytes that count towards the size of a page.
    #[must_use]
    pub fn size(&self) -> usize {
        self.state.as_ref().map_or(0, |state| state.data.len()) + self.tags.len()
    }
}

/// The first rows of a scan. A page ends early once it holds [`PAGE_BYTES`](callboard_types::limits::PAGE_BYTES).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanPage {
    /// The rows, in the order of the scan.
    pub rows: Vec<ScanRow>,
    /// True if the range has more rows. The page then has at least one row.
    pub more: bool,
}

/// The first entries of a scan, without their actors. A page may end before the scan's limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntryPage {
    /// The value and the key of each entry, in the order of the scan.
    pub entries: Vec<(Vec<u8>, String)>,
    /// True if the range has more entries. The page then has at least one.
    pub more: bool,
}

/// Actors of one type, by key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRead {
    /// The actors' system.
    pub system: Arc<str>,
    /// The actors' type.
    pub actor_type: Arc<str>,
    /// Valid, distinct keys in ascending order.
    pub keys: Vec<String>,
}

/// A consistent view of all actors and indexes. Dropping it ends its transaction, and is safe at any time.
#[async_trait]
pub trait Snapshot: Send {
    /// Reads the first page of a range. After an error, the caller must take a new snapshot.
    async fn scan(&mut self, scan: &Scan) -> Result<ScanPage, Error>;

    /// Like [`scan`](Self::scan), but reads only the index, and so does not check that the actors exist. A scan without an
    /// index has no entries.
    async fn entries(&mut self, scan: &Scan) -> Result<EntryPage, Error>;

    /// Counts the [`entries`](Self::entries) of a range, up to the scan's limit.
    async fn count(&mut self, scan: &Scan) -> Result<u64, Error>;

    /// Reads the first page of the actors that exist among some keys.
    async fn get(&mut self, read: &KeyRead) -> Result<ScanPage, Error>;
}
