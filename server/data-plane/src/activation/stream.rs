//! The part of an activation that only a resumable stream has. The stream's values are the entries of the actor's log.
//!
//! Readers wait at the actor, which answers them from memory. A reader that keeps up therefore never reads the store.

mod pages;
mod state;
#[cfg(test)]
mod tests;

use std::ops::Range;

use bytes::Bytes;
use callboard_types::{ActorId, CallError, ErrorKind, streams};
use serde::Deserialize;

use self::{
    pages::{Event, Segment},
    state::{StreamState, Write},
};
pub(crate) use self::{
    pages::{PageEnd, ReadRequest},
    state::Status,
};
use super::run::{LogRequest, LogResult};
use crate::budget::MemoryReservation;

/// The size of the newest entries that stay in memory, in bytes.
const RECENT_BYTES: usize = 16 * 1_024;
/// The number of older entries that are read from the store at a time.
const OLDER_ENTRIES: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct StreamActor {
    pub(super) state: StreamState,
    /// The reason why the stored state cannot be used. The actor can still be deleted or imported.
    problem: Option<String>,
    /// The position of the log's first entry.
    first: u64,
    recent: Segment,
    /// The entries that were last read from the store.
    older: Segment,
    older_memory: Vec<MemoryReservation>,
    /// The number of store reads so far, and the positions of the one in progress.
    reads: u64,
    reading: Option<Range<u64>>,
    /// True if the waiting readers must be served again.
    pub(super) has_news: bool,
}

/// The result of an action that may change the stream.
#[derive(Debug, Default)]
pub(super) struct Change {
    pub(super) is_changed: bool,
    /// The entries to append to the log.
    pub(super) entries: Vec<Bytes>,
    /// The reply as JSON, or empty.
    pub(super) reply: &'static str,
}

/// The result of a read.
#[derive(Debug)]
pub(super) enum Reading {
    Page(Bytes),
    /// The reader waits for news, or for the store read that is given here.
    Wait(Option<Range<u64>>),
}

/// The argument of the action `end`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct End {
    error: Option<String>,
}

impl StreamActor {
    /// Replaces everything with the stored data. `log` has the positions of the log's entries.
    pub(super) fn load(&mut self, state: Option<&[u8]>, is_deleted: bool, log: Range<u64>) {
        let recent = Segment::starting_at(log.end);
        *self =
            Self { first: log.start, recent, reads: self.reads, has_news: true, ..Self::default() };
        match state.map(serde_json::from_slice) {
            Some(Ok(state)) => self.state = state,
            Some(Err(error)) => self.problem = Some(format!("its state cannot be read: {error}")),
            None if is_deleted => self.state.status = Status::Expired,
            None => {}
        }
    }

    pub(super) fn cached_bytes(&self) -> usize {
        self.recent.bytes
    }

    /// Frees the older entries. Call it only while all entries are durable.
    pub(super) fn shrink(&mut self) {
        self.recent.shrink_to(RECENT_BYTES);
    }

    /// Runs `write`, `end` or `stop`. All of them are idempotent, so they store no outcome.
    pub(super) fn change(
        &mut self,
        action: &str,
        argument: &[u8],
        caller: Option<&ActorId>,
    ) -> Result<Change, CallError> {
        self.check_usable()?;
        let change = match action {
            streams::WRITE => {
                let mut write =
                    serde_json::from_slice(argument).map_err(|it| invalid(action, &it))?;
                self.state.name_part(&mut write, caller)?;
                self.write(&write)?
            }
            _ => {
                let end: End =
                    if action == streams::END { parse(action, argument)? } else { End::default() };
                let status = match end.error {
                    _ if action == streams::STOP => Status::Stopped,
                    Some(_) => Status::Failed,
                    None => Status::Ended,
                };
                Change { is_changed: self.state.end(status, end.error), ..Change::default() }
            }
        };
        self.has_news |= change.is_changed;
        Ok(change)
    }

    fn write(&mut self, write: &Write<'_>) -> Result<Change, CallError> {
        let written = self.state.write(write, self.recent.positions.end)?;
        let reply = match self.state.status {
            Status::Stopped => r#"{"stopped":true}"#,
            _ => r#"{"stopped":false}"#,
        };
        let mut change = Change { is_changed: written.is_some(), entries: Vec::new(), reply };
        let written = written.unwrap_or_default();
        for (json, reset) in [(written.reset, true), (written.values, false)] {
            let Some(json) = json else { continue };
            change.entries.push(json.clone());
            let position = self.recent.positions.end;
            self.recent.push(Event { position, part: write.part.clone(), reset, json });
        }
        Ok(change)
    }

    pub(super) fn read(&self, argument: &[u8]) -> Result<Reading, CallError> {
        self.check_usable()?;
        let request = ReadRequest::parse(argument)?;
        let asked = request.after.unwrap_or(0);
        let last = self.recent.positions.end - 1;
        if asked > last {
            let text = format!(
                "cannot read the stream after position {asked}, because it ends at position {last}. Read it from its start"
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        // The reader has values of an earlier stream with the same key.
        if asked > 0 && asked < self.first {
            let end =
                PageEnd { position: asked, more: false, status: Status::Expired, error: None };
            return Ok(Reading::Page(end.after_events(b"")));
        }
        let after = asked.max(self.first - 1);
        let segment = match after + 1 {
            next if next >= self.recent.positions.start => &self.recent,
            next if self.older.positions.contains(&next) => &self.older,
            next => {
                let positions = next..self.recent.positions.start.min(next + OLDER_ENTRIES);
                return Ok(Reading::Wait(Some(positions)));
            }
        };
        let (events, position) = segment.events_after(&self.state, after);
        let status = self.state.status;
        if position == after && status.is_pending() && request.wait == Some(true) {
            return Ok(Reading::Wait(None));
        }
        // Until the stream has an entry, the reader stays at 0, so that it is not taken for one of an earlier stream.
        let more = position < last;
        let position = if position < self.first { asked } else { position };
        let end = PageEnd { position, more, status, error: self.state.error.clone() };
        Ok(Reading::Page(end.after_events(&events)))
    }

    /// Returns the request for a store read, unless one is in progress.
    pub(super) fn begin_read(
        &mut self,
        key: &str,
        positions: Range<u64>,
    ) -> Option<Box<LogRequest>> {
        self.reading.is_none().then(|| {
            self.reads += 1;
            self.reading = Some(positions.clone());
            Box::new(LogRequest {
                number: self.reads,
                key: key.to_owned(),
                positions,
                with_state: false,
            })
        })
    }

    pub(super) fn on_log(&mut self, log: LogResult) {
        let Some(positions) = self.reading.take_if(|_| log.number == self.reads) else { return };
        match log.entries.and_then(|entries| Segment::decode(positions, &entries)) {
            Ok(older) => (self.older, self.older_memory) = (older, log.memory),
            Err(error) => self.problem = Some(format!("its log cannot be read: {error}")),
        }
        self.has_news = true;
    }

    fn check_usable(&self) -> Result<(), CallError> {
        self.problem.as_ref().map_or(Ok(()), |problem| {
            let text = format!("the stream cannot be used, because {problem}");
            Err(CallError::new(ErrorKind::StateUnreadable, text))
        })
    }
}

impl ReadRequest {
    pub(crate) fn parse(argument: &[u8]) -> Result<Self, CallError> {
        parse(streams::READ, argument)
    }
}

/// Parses an argument that may be missing or `null`.
fn parse<'a, T: Deserialize<'a> + Default>(
    action: &str,
    argument: &'a [u8],
) -> Result<T, CallError> {
    let parsed = if argument.is_empty() { Ok(None) } else { serde_json::from_slice(argument) };
    parsed.map(Option::unwrap_or_default).map_err(|error| invalid(action, &error))
}

fn invalid(action: &str, error: &serde_json::Error) -> CallError {
    CallError::new(
        ErrorKind::InvalidArgument,
        format!("the argument of {action} is invalid: {error}"),
    )
}
