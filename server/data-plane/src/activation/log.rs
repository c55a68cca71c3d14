//! An actor's log: its bounds, the entries that wait for a commit, and the storage format of an entry.
//!
//! The actor's row holds only the bounds, so the cost of a turn does not depend on the length of the log. A workflow's
//! short log is an exception: it is *inline*, which means that the row holds all of its entries.

use std::ops::Range;

use bytes::Bytes;
use callboard_statestore::LogEntry;
use callboard_types::{CallError, ErrorKind, Millis, limits};
use serde::{Deserialize, Serialize};

use crate::{call::Payload, transcode::JSON};

/// The maximum size of an inline log, in bytes. With the run's state, the row stays near the 2 KiB from which PostgreSQL
/// compresses rows.
pub(super) const INLINE_BYTES_MAX: usize = 1_400;

/// The log of one activation. Its encoding is stored in the actor's row.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ActorLog {
    /// The entries up to this position have been deleted.
    trimmed: u64,
    /// The last position that was used. It survives the actor's deletion, so a reader never sees a position twice.
    last: u64,
    /// The time of the last entry. Times never decrease, so that expiry only removes entries from the start.
    last_at: Millis,
    /// The number of positions that were trimmed since the last commit.
    #[serde(skip)]
    newly_trimmed: u64,
    /// The entries that the store's log table does not have.
    #[serde(skip)]
    pending: Vec<LogEntry>,
    /// True if `pending` is the whole log, and is stored in the actor's row.
    #[serde(skip)]
    is_inline: bool,
}

/// The storage format of an entry.
#[derive(Serialize, Deserialize)]
enum EntryRecord {
    Json(Bytes),
    Other { content_type: String, type_url: String, data: Bytes },
}

/// The argument of the internal call that imports entries.
#[derive(Debug, Serialize, Deserialize)]
pub struct LogImport {
    /// The position at which the log must end, or 0 to replace the log.
    pub after: u64,
    /// The position that the first entry had when it was exported.
    pub first: u64,
    /// The time and the encoded value of each entry.
    pub entries: Vec<(Millis, Bytes)>,
}

impl ActorLog {
    /// Returns true if the actor has never had an entry.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.last == 0
    }

    /// Returns the position of the last entry, or 0 if the log is empty.
    #[must_use]
    pub fn last_position(&self) -> u64 {
        if self.trimmed < self.last { self.last } else { 0 }
    }

    /// Returns the last position that was ever used.
    pub(crate) fn end(&self) -> u64 {
        self.last
    }

    /// Returns the positions of the entries that have not been trimmed.
    #[must_use]
    pub fn positions(&self) -> Range<u64> {
        self.trimmed + 1..self.last + 1
    }

    /// Appends an encoded entry. Keeps only the newest `max_entries`, unless that is 0.
    pub fn append(&mut self, at: Millis, data: Bytes, max_entries: u64) {
        self.last += 1;
        self.last_at = self.last_at.max(at);
        self.pending.push(LogEntry { position: self.last, at: self.last_at, data });
        if max_entries > 0 {
            self.trim(self.last.saturating_sub(max_entries));
        }
    }

    /// Deletes all entries.
    pub fn clear(&mut self) {
        self.trim(self.last);
        self.last_at = Millis(0);
    }

    /// Applies an import.
    ///
    /// # Errors
    /// Fails without a change if the log does not end at the expected position.
    pub fn import(&mut self, import: LogImport, max_entries: u64) -> Result<(), CallError> {
        if import.after == 0 {
            self.last = self.last.max(import.first.saturating_sub(1));
            self.clear();
        } else if import.after != self.last_position() {
            let text = format!(
                "the actor's log ends at position {}, not at {}, so it changed during the import; no entries were added",
                self.last_position(),
                import.after
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        import.entries.into_iter().for_each(|(at, data)| self.append(at, data, max_entries));
        Ok(())
    }

    /// Deletes the entries up to and including this position.
    pub(crate) fn trim(&mut self, up_to: u64) {
        self.newly_trimmed += up_to.saturating_sub(self.trimmed);
        self.trimmed = self.trimmed.max(up_to);
    }

    /// Decides whether the next commit stores the log inline. Once it is too long, that commit moves it to the log table.
    pub(crate) fn keep_inline_if_short(&mut self) {
        self.pending.retain(|entry| entry.position > self.trimmed);
        let bytes: usize = self.pending.iter().map(|entry| entry.data.len()).sum();
        let is_whole = self.pending.first().is_some_and(|it| it.position == self.trimmed + 1);
        self.is_inline = is_whole && bytes <= INLINE_BYTES_MAX;
    }

    /// Returns the entries that the actor's row holds: either all or none.
    #[must_use]
    pub fn inline(&self) -> &[LogEntry] {
        if self.is_inline { &self.pending } else { &[] }
    }

    pub(crate) fn load_inline(&mut self, entries: Vec<(Millis, Bytes)>) {
        let numbered = entries.into_iter().zip(self.positions());
        self.pending =
            numbered.map(|((at, data), position)| LogEntry { position, at, data }).collect();
        self.is_inline = true;
    }

    /// Returns the entries that the next commit adds, and the positions that it deletes.
    pub fn take_changes(&mut self) -> (Vec<LogEntry>, Range<u64>) {
        let deleted = match std::mem::take(&mut self.newly_trimmed) {
            0 => 0..0,
            count => self.trimmed + 1 - count..self.trimmed + 1,
        };
        let added = if self.is_inline { Vec::new() } else { std::mem::take(&mut self.pending) };
        (added, deleted)
    }
}

/// Encodes the entries of one turn.
///
/// # Errors
/// Returns `PayloadTooLarge` if they exceed a limit.
pub fn encode_entries(entries: Vec<Payload>) -> Result<Vec<Bytes>, CallError> {
    let sizes = || entries.iter().map(|entry| entry.data.len());
    let names = entries.iter().map(|entry| entry.content_type.len() + entry.type_url.len());
    for (what, amount, limit) in [
        ("the number of new log entries", entries.len(), limits::LOG_TURN_ENTRIES_MAX),
        (
            "the size of a log entry in bytes",
            sizes().max().unwrap_or(0),
            limits::LOG_ENTRY_BYTES_MAX,
        ),
        (
            "the total size of the new log entries in bytes",
            sizes().sum(),
            limits::LOG_TURN_BYTES_MAX,
        ),
        (
            "the length of a log entry's type",
            names.max().unwrap_or(0),
            limits::IMPORT_TYPE_BYTES_MAX,
        ),
    ] {
        if amount > limit {
            let text =
                format!("{what} is {amount}, over the limit of {limit}; nothing was applied");
            return Err(CallError::new(ErrorKind::PayloadTooLarge, text).with("limit", limit));
        }
    }
    Ok(entries.into_iter().map(encode_entry).collect())
}

/// Encodes an entry of any size.
pub(crate) fn encode_entry(Payload { content_type, type_url, data }: Payload) -> Bytes {
    if content_type == JSON && type_url.is_empty() {
        return encode_json(data);
    }
    let record = EntryRecord::Other { content_type, type_url, data };
    postcard::to_vec(&record).expect("plain data always encodes").into()
}

pub(crate) fn encode_json(data: Bytes) -> Bytes {
    let buffer = Vec::with_capacity(data.len() + 8);
    postcard::serialize_with_flavor(&EntryRecord::Json(data), buffer)
        .expect("plain data always encodes")
        .into()
}

/// Decodes a stored entry.
///
/// # Errors
/// Returns `Internal` if the entry is corrupt or was written by a later version.
pub fn decode_entry(entry: &LogEntry) -> Result<Payload, CallError> {
    match postcard::from_bytes(&entry.data) {
        Ok(EntryRecord::Json(data)) => {
            Ok(Payload { content_type: JSON.into(), type_url: String::new(), data })
        }
        Ok(EntryRecord::Other { content_type, type_url, data }) => {
            Ok(Payload { content_type, type_url, data })
        }
        Err(error) => {
            let text =
                format!("the log entry at position {} cannot be read: {error}", entry.position);
            Err(CallError::new(ErrorKind::Internal, text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(log: &mut ActorLog) -> (Vec<(u64, i64)>, Range<u64>) {
        let (added, deleted) = log.take_changes();
        (added.iter().map(|entry| (entry.position, entry.at.0)).collect(), deleted)
    }

    #[test]
    fn each_commit_trims_only_its_own_range_and_positions_are_never_reused() {
        let mut log = ActorLog::default();
        [10, 9, 11].into_iter().for_each(|at| log.append(Millis(at), Bytes::new(), 2));
        assert_eq!(changes(&mut log), (vec![(1, 10), (2, 10), (3, 11)], 1..2));
        log.append(Millis(12), Bytes::new(), 2);
        assert_eq!(changes(&mut log), (vec![(4, 12)], 2..3));
        let import =
            |after| LogImport { after, first: 1, entries: vec![(Millis(5), Bytes::new())] };
        assert!(log.import(import(3), 0).is_err());
        assert_eq!(log.import(import(0), 0), Ok(()));
        assert_eq!(changes(&mut log), (vec![(5, 5)], 3..5));
    }

    #[test]
    fn the_stored_formats_are_frozen() {
        let entry = |content_type: &str, type_url: &str| Payload {
            content_type: content_type.into(),
            type_url: type_url.into(),
            data: "7".into(),
        };
        let encoded =
            encode_entries(vec![entry(JSON, ""), entry("c", "t")]).expect("within the limits");
        assert_eq!(encoded, [&b"\x00\x017"[..], b"\x01\x01c\x01t\x017"]);
        let mut log = ActorLog::default();
        encoded.into_iter().for_each(|data| log.append(Millis(3), data, 1));
        assert_eq!(postcard::to_vec(&log), Ok(vec![1, 2, 6]));
    }
}
