//! The records of an actor's turns, and their storage format.
//!
//! A row of its own for each record would make a call about twice as expensive. The newest records therefore stay in
//! the actor's row, which the commit writes anyway. They move to the log table as one *pack*, whose position is the
//! revision of its first record.

use callboard_statestore::{CallLog, LogEntry};
use callboard_types::{ActorId, Millis, call_history::stored_id, limits};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::call::Payload;

/// The size from which a commit moves the records out of the row, in bytes.
const INLINE_BYTES_MAX: usize = 512;
/// The size at which a pack is complete, in bytes.
const PACK_BYTES: usize = 16 * 1_024;
/// How long a pack collects records, in milliseconds. A pack is deleted when its newest record has expired.
const PACK_SPAN_MS: i64 = 3_600_000;

/// The record of one turn. Its encoding is stored, so a change needs a new variant of `Versioned`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record<'a> {
    pub(crate) revision: u64,
    pub(crate) at: Millis,
    pub(crate) action: &'a str,
    /// Empty if the caller is unknown.
    pub(crate) principal: &'a str,
    /// The system, type and key of the calling actor.
    pub(crate) caller: Option<[&'a str; 3]>,
    #[serde(borrow)]
    pub(crate) request_id: RecordedId<'a>,
    pub(crate) attempts: u32,
    pub(crate) micros: u64,
    /// The reason and the message.
    pub(crate) error: Option<[&'a str; 2]>,
    pub(crate) argument: RecordedPayload,
    pub(crate) reply: RecordedPayload,
}

#[derive(Serialize, Deserialize)]
enum Versioned<'a> {
    #[serde(borrow)]
    First(Record<'a>),
}

/// A request id. Most are UUIDs, whose text would take more than half of a record.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RecordedId<'a> {
    Text(&'a str),
    Uuid([u8; 16]),
}

impl<'a> RecordedId<'a> {
    pub(crate) fn of(text: &'a str) -> Self {
        let mut buffer = Uuid::encode_buffer();
        let uuid = Uuid::try_parse(text)
            .ok()
            .filter(|it| it.hyphenated().encode_lower(&mut buffer) == text);
        uuid.map_or(Self::Text(text), |uuid| Self::Uuid(uuid.into_bytes()))
    }

    pub(crate) fn text(&self) -> String {
        match *self {
            Self::Text(text) => text.to_owned(),
            Self::Uuid(bytes) => Uuid::from_bytes(bytes).to_string(),
        }
    }
}

/// An argument or a reply in a record.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RecordedPayload {
    /// There was no value, or the type stores no payloads.
    Absent,
    /// The value is too large, or the actor does not exist.
    Omitted,
    /// The content type, the type URL and the data.
    Stored(String, String, bytes::Bytes),
}

impl RecordedPayload {
    pub(crate) fn of(payload: &Payload) -> Self {
        let Payload { content_type, type_url, data } = payload;
        let bytes = content_type.len() + type_url.len() + data.len();
        if content_type.is_empty() {
            Self::Absent
        } else if bytes > limits::CALL_HISTORY_PAYLOAD_BYTES_MAX {
            Self::Omitted
        } else {
            Self::Stored(content_type.clone(), type_url.clone(), data.clone())
        }
    }
}

/// Decodes the records of a pack or a row, oldest first.
pub(crate) fn decode(mut data: &[u8]) -> Result<Vec<Record<'_>>, String> {
    let mut records = Vec::new();
    while !data.is_empty() {
        let (Versioned::First(record), rest) =
            postcard::take_from_bytes(data).map_err(|error| error.to_string())?;
        records.push(record);
        data = rest;
    }
    Ok(records)
}

/// The part of a call history that an activation holds.
#[derive(Debug, Default)]
pub(crate) struct RecentCalls {
    bounds: Bounds,
    /// The encoded records that no pack has.
    records: Vec<u8>,
    /// The packs that the next commit writes.
    packs: Vec<LogEntry>,
    /// The next commit deletes the packs before this position.
    trim_below: u64,
}

/// The header of the records in an actor's row.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Bounds {
    /// True if the log table may have packs.
    has_packs: bool,
    /// The revision and the time of the first record in the row.
    first: (u64, Millis),
    /// The revision and the time of the newest record.
    last: (u64, Millis),
}

impl RecentCalls {
    /// Decodes the end of an actor's row.
    pub(crate) fn load(row: &[u8]) -> Result<Self, String> {
        let (bounds, records): (Bounds, &[u8]) =
            postcard::from_bytes(row).map_err(|error| error.to_string())?;
        Ok(Self { bounds, records: records.to_vec(), ..Self::default() })
    }

    pub(crate) fn encode(&self, row: Vec<u8>) -> Vec<u8> {
        let header = (self.bounds, self.records.len());
        let mut row =
            postcard::serialize_with_flavor(&header, row).expect("plain data always encodes");
        row.extend_from_slice(&self.records);
        row
    }

    /// Returns true if the actor has no records.
    pub(crate) fn is_unused(&self) -> bool {
        !self.bounds.has_packs && self.records.is_empty()
    }

    /// Returns the encoded records that the actor's row holds.
    pub(crate) fn inline(&self) -> &[u8] {
        &self.records
    }

    pub(crate) fn add(&mut self, mut record: Record<'_>) {
        // Revisions become positions, which must be unique.
        if record.revision <= self.bounds.last.0 {
            return;
        }
        record.at = record.at.max(self.bounds.last.1);
        if record.at > self.bounds.first.1.plus(PACK_SPAN_MS) {
            self.close_pack();
        }
        self.bounds.last = (record.revision, record.at);
        if self.records.is_empty() {
            self.bounds.first = self.bounds.last;
        }
        let records = std::mem::take(&mut self.records);
        self.records = postcard::serialize_with_flavor(&Versioned::First(record), records)
            .expect("plain data always encodes");
        if self.records.len() >= PACK_BYTES {
            self.close_pack();
        }
    }

    /// Deletes all records.
    pub(crate) fn clear(&mut self) {
        let trim_below = if self.bounds.has_packs { self.bounds.last.0 + 1 } else { 0 };
        *self = Self { trim_below: trim_below.max(self.trim_below), ..Self::default() };
    }

    /// Returns the writes of the next commit. Unless `may_stay`, no record stays in the row, where it cannot expire.
    pub(crate) fn take_changes(&mut self, id: &ActorId, may_stay: bool) -> Option<Box<CallLog>> {
        if !may_stay || self.records.len() >= INLINE_BYTES_MAX {
            self.close_pack();
        }
        (!self.packs.is_empty() || self.trim_below > 0).then(|| {
            let entries = std::mem::take(&mut self.packs);
            let trim = 0..std::mem::take(&mut self.trim_below);
            Box::new(CallLog { id: stored_id(id), entries, trim })
        })
    }

    fn close_pack(&mut self) {
        if !self.records.is_empty() {
            let data = std::mem::take(&mut self.records).into();
            self.packs.push(LogEntry {
                position: self.bounds.first.0,
                at: self.bounds.last.1,
                data,
            });
            self.bounds.has_packs = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(revision: u64, at: i64) -> Record<'static> {
        Record {
            revision,
            at: Millis(at),
            action: "a",
            principal: "p",
            caller: Some(["s", "t", "k"]),
            request_id: RecordedId::of("r"),
            attempts: 1,
            micros: 9,
            error: Some(["E", "m"]),
            argument: RecordedPayload::Stored("c".into(), "u".into(), "7".into()),
            reply: RecordedPayload::Omitted,
        }
    }

    #[test]
    fn the_stored_format_is_frozen() {
        let row =
            b"\x00\x03\x08\x03\x08\x20\x00\x03\x08\x01a\x01p\x01\x01s\x01t\x01k\x00\x01r\x01\x09\
            \x01\x01E\x01m\x02\x01c\x01u\x017\x01";
        let mut calls = RecentCalls::default();
        calls.add(record(3, 4));
        assert_eq!(calls.encode(Vec::new()), row);
        assert_eq!(decode(RecentCalls::load(row).unwrap().inline()), Ok(vec![record(3, 4)]));
    }

    #[test]
    fn a_request_id_keeps_its_exact_text() {
        let uuid = "0000000a-0000-0000-0000-000000000001";
        for text in [uuid, &uuid.to_uppercase(), &uuid.replace('-', ""), "order-7", ""] {
            assert_eq!(RecordedId::of(text).text(), text);
        }
        let stored = [1, 0, 0, 0, 10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];
        assert_eq!(postcard::to_vec(&RecordedId::of(uuid)).unwrap(), stored);
    }

    #[test]
    fn an_old_record_does_not_share_a_pack_with_a_new_one_and_a_purge_deletes_all_packs() {
        let id = ActorId::parse("s", "t", "k").unwrap();
        let mut calls = RecentCalls::default();
        calls.add(record(1, 0));
        calls.add(record(2, 5));
        assert_eq!(calls.take_changes(&id, true), None);
        calls.add(record(4, 2 * PACK_SPAN_MS));
        let packs = calls.take_changes(&id, true).unwrap().entries;
        assert_eq!(Vec::from_iter(packs.iter().map(|it| (it.position, it.at.0))), [(1, 5)]);
        calls.clear();
        assert_eq!(calls.take_changes(&id, true).unwrap().trim, 0..5);
        assert!(calls.is_unused());
    }
}
