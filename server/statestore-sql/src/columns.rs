//! Decodes the rows of any database into the store's record types.

use std::sync::Arc;

use bytes::Bytes;
use callboard_statestore::{
    ActorRecord, ActorSummary, BroadcastRow, DeadLetterRow, Error, HistoryRow, InboxEntry,
    InboxRow, LogEntry, OutboxRow, ScanRow, StateBlob,
};
use callboard_types::{ActorId, Millis, Revision, ShardId};

use crate::{counter::unsigned, requests::Listing};

/// Reads a row's columns by index. A column of an unexpected type means that the database is damaged or is not
/// Callboard's.
pub(crate) trait Columns {
    fn number(&self, index: usize) -> Result<i64, Error>;
    fn nullable_number(&self, index: usize) -> Result<Option<i64>, Error>;
    fn text(&self, index: usize) -> Result<&str, Error>;
    fn bytes(&self, index: usize) -> Result<Bytes, Error>;
    /// Reads text that a host supplied, which some databases store as bytes.
    fn untrusted_text(&self, index: usize) -> Result<Option<String>, Error>;

    /// Reads a column that holds the row's position in the request's parameter arrays.
    fn position(&self, index: usize) -> Result<usize, Error> {
        Ok(usize::try_from(self.number(index)?).unwrap_or(usize::MAX))
    }

    fn counter(&self, index: usize) -> Result<u64, Error> {
        self.number(index).map(unsigned)
    }
}

/// Decodes an actor. The columns, from index 1, are: revision, update time, spilled until, content type, type URL,
/// tags, outcomes, state, deleted.
pub(crate) fn actor(row: &impl Columns) -> Result<ActorRecord, Error> {
    let revision = row.number(1)?;
    Ok(ActorRecord {
        revision: Revision(unsigned(revision)),
        state: state(row, [4, 5, 8])?,
        tags: row.bytes(6)?,
        outcomes: row.bytes(7)?,
        spilled_until: Millis(row.number(3)?),
        updated_at: Millis(row.number(2)?),
        deleted: row.number(9)? == revision.saturating_add(1),
    })
}

/// Decodes a state from the given columns: content type, type URL and data.
fn state(row: &impl Columns, columns: [usize; 3]) -> Result<Option<StateBlob>, Error> {
    let Some(content_type) = row.untrusted_text(columns[0])? else {
        return Ok(None);
    };
    let type_url = row.untrusted_text(columns[1])?.unwrap_or_default();
    Ok(Some(StateBlob { content_type, type_url, data: row.bytes(columns[2])? }))
}

/// Decodes an inbox row from the columns: sequence, key, call.
pub(crate) fn call(shard: &ShardId, row: &impl Columns) -> Result<InboxRow, Error> {
    let id = ActorId {
        system: Arc::clone(&shard.system),
        actor_type: Arc::clone(&shard.actor_type),
        key: row.text(1)?.into(),
    };
    Ok(InboxRow { id, sequence: row.counter(0)?, call: row.bytes(2)? })
}

/// Decodes an inbox entry from the columns: sequence, key, call size.
pub(crate) fn entry(row: &impl Columns) -> Result<InboxEntry, Error> {
    Ok(InboxEntry {
        sequence: row.counter(0)?,
        key: row.text(1)?.to_owned(),
        bytes: row.counter(2)?,
    })
}

/// Decodes a listing from rows in key order, with the columns: key, revision, update time, state size.
pub(crate) fn summaries(
    listing: &Listing,
    rows: &[impl Columns],
) -> Result<Vec<ActorSummary>, Error> {
    let mut summaries = Vec::with_capacity(rows.len());
    for row in rows {
        let key = row.text(0)?;
        // Keys with the prefix are contiguous, so the first key without it ends the listing.
        if !key.starts_with(&listing.prefix) {
            break;
        }
        summaries.push(ActorSummary {
            id: ActorId {
                system: Arc::clone(&listing.system),
                actor_type: Arc::clone(&listing.actor_type),
                key: key.into(),
            },
            revision: Revision(row.counter(1)?),
            state_bytes: unsigned(row.nullable_number(3)?.unwrap_or(0)),
            updated_at: Millis(row.number(2)?),
        });
    }
    Ok(summaries)
}

/// Decodes an outbox row from the columns: key, sequence, due time, item.
pub(crate) fn delivery(row: &impl Columns) -> Result<OutboxRow, Error> {
    Ok(OutboxRow {
        key: row.text(0)?.to_owned(),
        sequence: row.counter(1)?,
        due_at: Millis(row.number(2)?),
        item: row.bytes(3)?,
    })
}

/// Decodes an outbox's next due time and highest sequence number. Both columns are null for an empty outbox.
pub(crate) fn outbox_bounds(row: &impl Columns) -> Result<(Option<Millis>, u64), Error> {
    let last = row.nullable_number(1)?.map_or(0, unsigned);
    Ok((row.nullable_number(0)?.map(Millis), last))
}

/// Decodes a broadcast from the columns: id, sequence, cursor, item.
pub(crate) fn broadcast(row: &impl Columns) -> Result<BroadcastRow, Error> {
    Ok(BroadcastRow {
        id: row.text(0)?.to_owned(),
        sequence: row.counter(1)?,
        cursor: row.text(2)?.to_owned(),
        item: row.bytes(3)?,
    })
}

/// Decodes a dead letter from the columns: id, system, type, key, failure time, payload.
pub(crate) fn dead_letter(row: &impl Columns) -> Result<DeadLetterRow, Error> {
    Ok(DeadLetterRow {
        id: row.text(0)?.to_owned(),
        source: ActorId {
            system: row.text(1)?.into(),
            actor_type: row.text(2)?.into(),
            key: row.text(3)?.into(),
        },
        died_at: Millis(row.number(4)?),
        payload: row.bytes(5)?,
    })
}

/// Decodes a history entry without its state, from the columns: revision, time, state size.
pub(crate) fn history_entry(row: &impl Columns) -> Result<HistoryRow, Error> {
    Ok(HistoryRow {
        revision: Revision(row.counter(0)?),
        at: Millis(row.number(1)?),
        state_bytes: unsigned(row.nullable_number(2)?.unwrap_or(0)),
        state: None,
        tags: Bytes::new(),
    })
}

/// Decodes a full history entry: the columns of [`history_entry`], then content type, type URL, tags, state.
pub(crate) fn past_state(row: &impl Columns) -> Result<HistoryRow, Error> {
    let state = state(row, [3, 4, 6])?;
    Ok(HistoryRow { state, tags: row.bytes(5)?, ..history_entry(row)? })
}

/// Decodes a scanned actor. The columns, from index 1, are: key, revision, content type, type URL, tags, state, value.
pub(crate) fn scanned(row: &impl Columns) -> Result<ScanRow, Error> {
    Ok(ScanRow {
        value: row.bytes(7)?,
        key: row.text(1)?.to_owned(),
        revision: Revision(row.counter(2)?),
        state: state(row, [3, 4, 6])?,
        tags: row.bytes(5)?,
    })
}

/// Decodes a log entry. The columns, from index 1, are: position, time, data.
pub(crate) fn log_entry(row: &impl Columns) -> Result<LogEntry, Error> {
    Ok(LogEntry { position: row.counter(1)?, at: Millis(row.number(2)?), data: row.bytes(3)? })
}

/// Decodes a deferred trim from the columns: system, type, key, start, end.
pub(crate) fn deferred_trim(row: &impl Columns) -> Result<(ActorId, i64, i64), Error> {
    let id = ActorId {
        system: row.text(0)?.into(),
        actor_type: row.text(1)?.into(),
        key: row.text(2)?.into(),
    };
    Ok((id, row.number(3)?, row.number(4)?))
}
