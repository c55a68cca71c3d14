//! The entries of a stream that are in memory, and the pages that readers receive.

use std::{collections::VecDeque, io::Write as _, ops::Range};

use bytes::Bytes;
use callboard_statestore::LogEntry;
use serde::{Deserialize, Serialize};

use super::state::{Status, StreamState};
use crate::activation::log::decode_entry;

/// The size from which a page takes no further events, in bytes.
const PAGE_BYTES: usize = 128 * 1_024;

/// The argument of the action `read`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ReadRequest {
    pub(crate) after: Option<u64>,
    pub(crate) wait: Option<bool>,
}

/// The fields of a page that tell a reader how to continue.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PageEnd {
    pub(crate) position: u64,
    pub(crate) more: bool,
    pub(crate) status: Status,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

impl PageEnd {
    /// Completes a page whose `events` are separated by commas.
    pub(super) fn after_events(&self, events: &[u8]) -> Bytes {
        let fields = serde_json::to_vec(self).expect("plain data always encodes");
        [br#"{"events":["#, events, b"],", &fields[1..]].concat().into()
    }
}

/// An entry of the log.
#[derive(Debug, Deserialize)]
pub(super) struct Event {
    #[serde(skip)]
    pub(super) position: u64,
    pub(super) part: String,
    #[serde(default)]
    pub(super) reset: bool,
    /// The entry, which is a JSON object.
    #[serde(skip)]
    pub(super) json: Bytes,
}

impl Event {
    fn decode(entry: &LogEntry) -> Result<Self, String> {
        let json = decode_entry(entry).map_err(|error| error.message)?.data;
        let event = serde_json::from_slice(&json).ok().filter(|_| json.starts_with(b"{"));
        let event: Self = event.ok_or_else(|| format!("entry {} is malformed", entry.position))?;
        Ok(Self { position: entry.position, json, ..event })
    }

    /// Returns true if a reader that has everything up to `after` needs this event.
    fn is_needed(&self, state: &StreamState, after: u64) -> bool {
        let part = state.parts.get(&self.part);
        part.is_none_or(|part| self.position >= part.from && (!self.reset || after >= part.first))
    }
}

/// All entries of a range of positions.
#[derive(Debug, Default)]
pub(super) struct Segment {
    pub(super) positions: Range<u64>,
    pub(super) bytes: usize,
    events: VecDeque<Event>,
}

impl Segment {
    pub(super) fn starting_at(position: u64) -> Self {
        Self { positions: position..position, ..Self::default() }
    }

    pub(super) fn decode(positions: Range<u64>, entries: &[LogEntry]) -> Result<Self, String> {
        let events = entries.iter().map(Event::decode).collect::<Result<_, _>>()?;
        Ok(Self { positions, bytes: entries.iter().map(|it| it.data.len()).sum(), events })
    }

    pub(super) fn push(&mut self, event: Event) {
        self.positions.end = event.position + 1;
        self.bytes += event.json.len();
        self.events.push_back(event);
    }

    /// Drops the oldest entries until at most this many bytes remain.
    pub(super) fn shrink_to(&mut self, bytes: usize) {
        while self.bytes > bytes
            && let Some(event) = self.events.pop_front()
        {
            self.positions.start = event.position + 1;
            self.bytes -= event.json.len();
        }
    }

    /// Encodes the events that follow a position. Also returns the position at which the reader continues.
    pub(super) fn events_after(&self, state: &StreamState, after: u64) -> (Vec<u8>, u64) {
        let mut text = Vec::new();
        let start = self.events.partition_point(|event| event.position <= after);
        for event in self.events.range(start..).filter(|event| event.is_needed(state, after)) {
            if text.len() >= PAGE_BYTES {
                return (text, event.position - 1);
            }
            let comma = if text.is_empty() { "" } else { "," };
            let _ = write!(text, r#"{comma}{{"position":{},"#, event.position);
            text.extend_from_slice(&event.json[1..]);
        }
        (text, self.positions.end - 1)
    }
}
