//! The stored state of a resumable stream, and the rules for its writers.

use std::collections::BTreeMap;

use bytes::Bytes;
use callboard_types::{ActorId, CallError, ErrorKind, Millis, limits};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use xxhash_rust::xxh3::xxh3_64;

/// The maximum length of a part's name, of a writer's id and of an error, in bytes.
const PART_BYTES_MAX: usize = 512;
const WRITER_BYTES_MAX: usize = 64;
const ERROR_BYTES_MAX: usize = 4_096;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Status {
    #[default]
    Absent,
    Open,
    Ended,
    Failed,
    Stopped,
    Expired,
}

impl Status {
    /// Returns true if more values may follow.
    pub(crate) fn is_pending(self) -> bool {
        matches!(self, Self::Absent | Self::Open)
    }
}

/// The actor's state as JSON. Fields may only be added.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(in crate::activation) struct StreamState {
    pub(super) status: Status,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
    /// The total size of the log's entries.
    bytes: u64,
    /// The retention that the hosts last declared. No host may be connected when the stream ends.
    retention_ms: u64,
    pub(in crate::activation) expires_at: Millis,
    /// The [`Write::author`] of the first write.
    #[serde(skip_serializing_if = "String::is_empty")]
    first_author: String,
    pub(super) parts: BTreeMap<String, Part>,
}

/// The values of one turn or step.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Part {
    /// The attempt that may write.
    writer: String,
    /// The sequence number of its next write.
    next: u64,
    /// The part's entries before this position have been replaced.
    pub(super) from: u64,
    /// The position of the part's first values, or 0 if it has never had any.
    pub(super) first: u64,
}

/// The argument of the action `write`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Write<'a> {
    pub(super) part: String,
    writer: String,
    sequence: u64,
    #[serde(default, borrow)]
    values: Vec<&'a RawValue>,
    /// A hash of the writing actor's id. Readers may see it, but not the id.
    #[serde(skip)]
    author: String,
}

/// An entry of the log, as JSON.
#[derive(Serialize)]
struct Entry<'a> {
    part: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    values: &'a [&'a RawValue],
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    reset: bool,
}

/// The log entries of one write, in this order.
#[derive(Default)]
pub(super) struct Written {
    pub(super) reset: Option<Bytes>,
    pub(super) values: Option<Bytes>,
}

impl StreamState {
    /// Checks a write, and makes the name of its part unique. Step names and request ids are unique only within an
    /// actor, so the parts of all but the first writing actor get a suffix.
    pub(super) fn name_part(
        &self,
        write: &mut Write<'_>,
        actor: Option<&ActorId>,
    ) -> Result<(), CallError> {
        write.check()?;
        let Some(ActorId { system, actor_type, key }) = actor else { return Ok(()) };
        write.author =
            format!("{:016x}", xxh3_64(format!("{system}/{actor_type}/{key}").as_bytes()));
        if !self.parts.is_empty() && self.first_author != write.author {
            write.part = format!("{}@{}", write.part, write.author);
        }
        Ok(())
    }

    /// Applies a write whose first entry gets `position`. Returns `None` if the write is a duplicate or the stream was
    /// stopped. After an error, the state is unchanged.
    pub(super) fn write(
        &mut self,
        write: &Write<'_>,
        position: u64,
    ) -> Result<Option<Written>, CallError> {
        let known = self.parts.get(&write.part);
        let next = known.filter(|part| part.writer == write.writer).map(|part| part.next);
        if self.status == Status::Stopped || next > Some(write.sequence) {
            return Ok(None);
        }
        let is_new_attempt = next.is_none() && write.sequence == 0;
        if self.status == Status::Ended || (self.status == Status::Failed && !is_new_attempt) {
            let text = "the stream has ended, so the values were not written; use a new key for each stream";
            return Err(CallError::new(ErrorKind::StreamEnded, text));
        }
        if !is_new_attempt && next != Some(write.sequence) {
            return Err(out_of_sequence(next, write.sequence));
        }
        let first = known.map_or(0, |part| part.first);
        let entry = |values, reset| {
            let json = serde_json::to_vec(&Entry { part: &write.part, values, reset });
            Bytes::from(json.expect("plain data always encodes"))
        };
        let written = Written {
            reset: (is_new_attempt && first > 0).then(|| entry(&[], true)),
            values: (!write.values.is_empty()).then(|| entry(&write.values, false)),
        };
        let added = written.reset.iter().chain(&written.values).map(Bytes::len).sum::<usize>();
        let parts = self.parts.len() + usize::from(known.is_none());
        check_limit("the size of a write in bytes", added, limits::LOG_ENTRY_BYTES_MAX)?;
        check_limit(
            "the size of the stream in bytes",
            self.bytes + added as u64,
            limits::STREAM_BYTES_MAX,
        )?;
        check_limit("the number of the stream's parts", parts, limits::STREAM_PARTS_MAX)?;
        let part = Part {
            writer: write.writer.clone(),
            next: write.sequence + 1,
            from: known.filter(|_| !is_new_attempt).map_or(position, |part| part.from),
            first: if first == 0 && written.values.is_some() { position } else { first },
        };
        if self.parts.is_empty() {
            self.first_author.clone_from(&write.author);
        }
        self.parts.insert(write.part.clone(), part);
        self.bytes += added as u64;
        self.status = Status::Open;
        self.error = None;
        Ok(Some(written))
    }

    /// Ends the stream. Returns false if it had already ended.
    pub(super) fn end(&mut self, status: Status, mut error: Option<String>) -> bool {
        if !self.status.is_pending() {
            return false;
        }
        error.iter_mut().for_each(|text| text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX)));
        self.status = status;
        self.error = error;
        true
    }

    /// Restarts the retention after a change. `declared_ms` is 0 if no host is connected.
    pub(in crate::activation) fn renew(&mut self, now: Millis, declared_ms: u64) {
        let known = [declared_ms, self.retention_ms].into_iter().find(|it| *it > 0);
        self.retention_ms = known.unwrap_or(limits::STREAM_RETENTION_DEFAULT_MS);
        let at_least = if self.status.is_pending() { limits::STREAM_IDLE_MAX_MS } else { 0 };
        let expires_at = now.0.saturating_add_unsigned(self.retention_ms.max(at_least));
        self.expires_at = Millis(expires_at).min(Millis::LAST);
    }
}

impl Write<'_> {
    fn check(&self) -> Result<(), CallError> {
        let largest = self.values.iter().map(|value| value.get().len()).max().unwrap_or(0);
        check_limit("the size of a value in bytes", largest, limits::STREAM_VALUE_BYTES_MAX)?;
        check_limit("the length of the part's name", self.part.len(), PART_BYTES_MAX)?;
        check_limit("the length of the writer's id", self.writer.len(), WRITER_BYTES_MAX)
    }
}

fn check_limit<T: Copy + PartialOrd + std::fmt::Display>(
    what: &str,
    amount: T,
    limit: T,
) -> Result<(), CallError> {
    if amount <= limit {
        return Ok(());
    }
    let text =
        format!("{what} would be {amount}, over the limit of {limit}; the values were not written");
    Err(CallError::new(ErrorKind::PayloadTooLarge, text).with("limit", limit))
}

fn out_of_sequence(expected: Option<u64>, sequence: u64) -> CallError {
    let Some(expected) = expected else {
        let text = "the values were not written, because a later attempt has replaced this writer, the stream was \
            deleted, or the writer did not begin with sequence 0";
        return CallError::new(ErrorKind::StreamInterrupted, text);
    };
    let text = format!(
        "the write has the sequence {sequence} instead of {expected}; send one write at a time"
    );
    CallError::new(ErrorKind::InvalidArgument, text)
}
