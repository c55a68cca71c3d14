//! Statement parameters and result rows for shared databases.

use bytes::Bytes;
use callboard_statestore::{ActorCommit, Error, HistoryInsert, StateBlob};
use callboard_types::ActorId;
use sqlx::{Decode, MySql, Postgres, Row as _, mysql::MySqlRow, postgres::PgRow};

use crate::{budget::Budget, columns::Columns, counter::signed};

/// The value of a placeholder: either a scalar, or a column with one element per row.
#[derive(Debug)]
pub(crate) enum Value<'a> {
    Number(i64),
    Text(&'a str),
    Blob(&'a [u8]),
    Numbers(Vec<i64>),
    Texts(Vec<&'a str>),
    Blobs(Vec<&'a [u8]>),
    NullableBlobs(Vec<Option<&'a [u8]>>),
}

macro_rules! values {
    ($($variant:ident($held:ty)),*) => {$(
        impl<'a> From<$held> for Value<'a> {
            fn from(held: $held) -> Self {
                Self::$variant(held)
            }
        }
    )*};
}
values!(
    Number(i64),
    Text(&'a str),
    Blob(&'a [u8]),
    Numbers(Vec<i64>),
    Texts(Vec<&'a str>),
    Blobs(Vec<&'a [u8]>),
    NullableBlobs(Vec<Option<&'a [u8]>>)
);

/// The values of a statement's placeholders, in order. They are either all scalars, or all columns of equal length.
#[derive(Debug, Default)]
pub(crate) struct Parameters<'a>(pub(crate) Vec<Value<'a>>);

impl<'a> Parameters<'a> {
    /// Appends a value.
    pub(crate) fn and(mut self, value: impl Into<Value<'a>>) -> Self {
        self.0.push(value.into());
        self
    }

    /// Appends a column with one element per row.
    pub(crate) fn column<R: Copy, T>(self, rows: &[R], of: impl Fn(R) -> T) -> Self
    where
        Vec<T>: Into<Value<'a>>,
    {
        self.and(rows.iter().copied().map(of).collect::<Vec<T>>())
    }

    /// Returns true if the values are columns with at least one element.
    pub(crate) fn has_rows(&self) -> bool {
        match self.0.first() {
            None | Some(Value::Number(_) | Value::Text(_) | Value::Blob(_)) => false,
            Some(Value::Numbers(column)) => !column.is_empty(),
            Some(Value::Texts(column)) => !column.is_empty(),
            Some(Value::Blobs(column)) => !column.is_empty(),
            Some(Value::NullableBlobs(column)) => !column.is_empty(),
        }
    }
}

/// A result row.
#[derive(Debug)]
pub(crate) enum Row {
    Postgres(PgRow),
    MySql(MySqlRow),
}

impl Row {
    /// Decodes a column without checking its SQL type, because integer widths and text types differ between databases.
    /// A value that fails to decode is still an error.
    fn get<'r, T: Decode<'r, Postgres> + Decode<'r, MySql>>(
        &'r self,
        index: usize,
    ) -> Result<T, Error> {
        let value = match self {
            Self::Postgres(row) => row.try_get_unchecked(index),
            Self::MySql(row) => row.try_get_unchecked(index),
        };
        value.map_err(|error| Error::Rejected(error.to_string()))
    }
}

impl Columns for Row {
    fn number(&self, index: usize) -> Result<i64, Error> {
        self.get(index)
    }

    fn nullable_number(&self, index: usize) -> Result<Option<i64>, Error> {
        self.get(index)
    }

    fn text(&self, index: usize) -> Result<&str, Error> {
        self.get(index)
    }

    fn bytes(&self, index: usize) -> Result<Bytes, Error> {
        self.get(index).map(Bytes::copy_from_slice)
    }

    fn untrusted_text(&self, index: usize) -> Result<Option<String>, Error> {
        let bytes: Option<&[u8]> = self.get(index)?;
        Ok(bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned()))
    }
}

/// Keeps the leading rows that fit into a budget. The first column of each row is its size.
pub(super) fn within(budget: &mut Budget, mut rows: Vec<Row>) -> Result<Vec<Row>, Error> {
    let mut count = 0;
    while count < rows.len() && budget.admit(rows[count].number(0)?) {
        count += 1;
    }
    rows.truncate(count);
    Ok(rows)
}

/// Builds the three parameters that identify one actor.
pub(super) fn key(id: &ActorId) -> Parameters<'_> {
    Parameters::default().and(&*id.system).and(&*id.actor_type).and(&*id.key)
}

/// Builds the three parameter columns that identify actors.
pub(crate) fn keys<'a>(ids: &[&'a ActorId]) -> Parameters<'a> {
    Parameters::default()
        .and(ids.iter().map(|id| &*id.system).collect::<Vec<&str>>())
        .and(ids.iter().map(|id| &*id.actor_type).collect::<Vec<&str>>())
        .and(ids.iter().map(|id| &*id.key).collect::<Vec<&str>>())
}

/// Builds the columns of actor rows: system, type, key, shard, revision, update time, spilled until, outcomes, tags,
/// content type, type URL, state.
pub(crate) fn actors<'a>(items: &[&'a ActorCommit]) -> Parameters<'a> {
    let number =
        |of: fn(&ActorCommit) -> i64| -> Vec<i64> { items.iter().copied().map(of).collect() };
    let front = keys(&items.iter().map(|item| &item.id).collect::<Vec<_>>())
        .and(number(|item| i64::from(item.shard)))
        .and(number(|item| signed(item.record.revision.0)))
        .and(number(|item| item.record.updated_at.0))
        .and(number(|item| item.record.spilled_until.0))
        .and(items.iter().map(|item| &*item.record.outcomes).collect::<Vec<&[u8]>>())
        .and(items.iter().map(|item| &*item.record.tags).collect::<Vec<&[u8]>>());
    with_states(front, &items.iter().map(|item| item.record.state.as_ref()).collect::<Vec<_>>())
}

/// Builds the columns of history rows: system, type, key, revision, time, tags, content type, type URL, state.
pub(crate) fn history<'a>(items: &[(&'a ActorId, &'a HistoryInsert)]) -> Parameters<'a> {
    let front = keys(&items.iter().map(|(id, _)| *id).collect::<Vec<_>>())
        .and(items.iter().map(|(_, past)| signed(past.revision.0)).collect::<Vec<i64>>())
        .and(items.iter().map(|(_, past)| past.at.0).collect::<Vec<i64>>())
        .and(items.iter().map(|(_, past)| &*past.tags).collect::<Vec<&[u8]>>());
    with_states(front, &items.iter().map(|(_, past)| past.state.as_ref()).collect::<Vec<_>>())
}

fn with_states<'a>(front: Parameters<'a>, states: &[Option<&'a StateBlob>]) -> Parameters<'a> {
    let part = |of: fn(&StateBlob) -> &[u8]| states.iter().map(move |state| state.map(of));
    front
        .and(part(|state| state.content_type.as_bytes()).collect::<Vec<_>>())
        .and(
            part(|state| state.type_url.as_bytes())
                .map(Option::unwrap_or_default)
                .collect::<Vec<_>>(),
        )
        .and(part(|state| &state.data).collect::<Vec<_>>())
}
