//! Result rows of any database, and the decoding of the rows that the tuned statements read.

use bytes::Bytes;
use callboard_migrations::entities::actors;
use callboard_statestore::{ActorRecord, Error, LogEntry, ScanRow, StateBlob};
use callboard_types::{ActorId, Millis, Revision};

use crate::counter::unsigned;

/// A row that has left its connection.
pub(crate) type Row = Box<dyn Columns + Send + Sync>;

/// Reads a row's columns by index. A column of an unexpected type means that the database is damaged or is not
/// Callboard's.
pub(crate) trait Columns {
    fn nullable_number(&self, index: usize) -> Result<Option<i64>, Error>;
    /// Reads a column of text or bytes.
    fn nullable_bytes(&self, index: usize) -> Result<Option<&[u8]>, Error>;

    fn number(&self, index: usize) -> Result<i64, Error> {
        self.nullable_number(index)?.ok_or_else(|| wrong_type(index, "a number"))
    }

    fn counter(&self, index: usize) -> Result<u64, Error> {
        self.number(index).map(unsigned)
    }

    /// Reads a number that indexes a list.
    fn position(&self, index: usize) -> Result<usize, Error> {
        Ok(usize::try_from(self.number(index)?).unwrap_or(usize::MAX))
    }

    fn text(&self, index: usize) -> Result<&str, Error> {
        let text = self.nullable_bytes(index)?.and_then(|bytes| str::from_utf8(bytes).ok());
        text.ok_or_else(|| wrong_type(index, "text"))
    }

    fn bytes(&self, index: usize) -> Result<Bytes, Error> {
        Ok(Bytes::copy_from_slice(self.nullable_bytes(index)?.unwrap_or_default()))
    }

    /// Reads system, type and key from the three columns that start at `first`.
    fn actor_id(&self, first: usize) -> Result<ActorId, Error> {
        Ok(ActorId {
            system: self.text(first)?.into(),
            actor_type: self.text(first + 1)?.into(),
            key: self.text(first + 2)?.into(),
        })
    }

    /// Reads a state from the given columns: content type, type URL and data.
    fn state(
        &self,
        [content_type, type_url, data]: [usize; 3],
    ) -> Result<Option<StateBlob>, Error> {
        let Some(content_type) = self.nullable_bytes(content_type)? else { return Ok(None) };
        let type_url = self.nullable_bytes(type_url)?.unwrap_or_default();
        Ok(Some(StateBlob {
            content_type: String::from_utf8_lossy(content_type).into_owned(),
            type_url: String::from_utf8_lossy(type_url).into_owned(),
            data: self.bytes(data)?,
        }))
    }
}

pub(crate) fn wrong_type(index: usize, expected: &str) -> Error {
    Error::Rejected(format!("column {index} does not hold {expected}"))
}

/// The columns that [`actor`] decodes, from index 1.
pub(crate) const ACTOR: [actors::Column; 9] = {
    use actors::Column::{
        ContentType, Deleted, Outcomes, Revision, SpilledUntil, State, Tags, TypeUrl, UpdatedAt,
    };
    [Revision, UpdatedAt, SpilledUntil, ContentType, TypeUrl, Tags, Outcomes, State, Deleted]
};

pub(crate) fn actor(row: &dyn Columns) -> Result<ActorRecord, Error> {
    let revision = row.number(1)?;
    Ok(ActorRecord {
        revision: Revision(unsigned(revision)),
        updated_at: Millis(row.number(2)?),
        spilled_until: Millis(row.number(3)?),
        state: row.state([4, 5, 8])?,
        tags: row.bytes(6)?,
        outcomes: row.bytes(7)?,
        deleted: row.number(9)? == revision.saturating_add(1),
    })
}

/// Decodes a scanned actor. The columns, from index 1, are: key, revision, content type, type URL, tags, state, the time of
/// the last write, and the entry's value.
pub(crate) fn scanned(row: &dyn Columns) -> Result<ScanRow, Error> {
    Ok(ScanRow {
        value: row.bytes(8)?,
        updated_at: Millis(row.number(7)?),
        key: row.text(1)?.to_owned(),
        revision: Revision(row.counter(2)?),
        state: row.state([3, 4, 6])?,
        tags: row.bytes(5)?,
    })
}

/// Decodes an index entry. The columns, from index 1, are: value, key.
pub(crate) fn index_entry(row: &dyn Columns) -> Result<(Vec<u8>, String), Error> {
    Ok((row.nullable_bytes(1)?.unwrap_or_default().to_vec(), row.text(2)?.to_owned()))
}

/// Decodes a log entry. The columns, from index 1, are: position, time, data.
pub(crate) fn log_entry(row: &dyn Columns) -> Result<LogEntry, Error> {
    Ok(LogEntry { position: row.counter(1)?, at: Millis(row.number(2)?), data: row.bytes(3)? })
}
