//! The records of an actor's log.

use std::ops::Range;

use bytes::Bytes;
use callboard_types::{ActorId, Millis};

/// One entry of an actor's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// The entry's position. Positions start at 1, are consecutive, and are never reused.
    pub position: u64,
    /// The time of the append. It never decreases within one actor's log.
    pub at: Millis,
    /// The encoded entry.
    pub data: Bytes,
}

/// A commit's changes to the log that holds an actor's call history. Its positions have gaps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallLog {
    /// The id under which the log is stored and read.
    pub id: ActorId,
    /// The entries to append, oldest first.
    pub entries: Vec<LogEntry>,
    /// The positions to delete. The range is empty or begins at 0.
    pub trim: Range<u64>,
}

/// The changes that one commit makes to one log.
#[derive(Clone, Copy, Debug)]
pub struct LogChange<'a> {
    /// The log's id.
    pub id: &'a ActorId,
    /// The new entries, including any that `trim` deletes.
    pub entries: &'a [LogEntry],
    /// The positions to delete.
    pub trim: &'a Range<u64>,
}

impl<'a> LogChange<'a> {
    /// Returns the entries to store.
    pub fn kept(self) -> impl Iterator<Item = &'a LogEntry> {
        self.entries.iter().filter(move |entry| entry.position >= self.trim.end)
    }
}

/// A request for a page of an actor's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRead {
    /// The exclusive lower bound of the positions.
    pub after: u64,
    /// The exclusive upper bound of the positions, or `u64::MAX` for none.
    pub before: u64,
    /// The earliest time to return. It hides expired entries that have not been deleted yet.
    pub not_before: Millis,
    /// True to start at the upper bound.
    pub newest_first: bool,
    /// The maximum number of entries.
    pub limit: usize,
}

impl LogRead {
    /// Returns true if the entry is within the bounds.
    #[must_use]
    pub fn matches(&self, entry: &LogEntry) -> bool {
        entry.position > self.after && entry.position < self.before && entry.at >= self.not_before
    }
}
