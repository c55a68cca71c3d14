//! Runs the statements that all databases share on a SQLite connection.

use bytes::Bytes;
use callboard_statestore::Error;
use futures::FutureExt as _;
use rusqlite::{
    Params, ToSql, params_from_iter,
    types::{ToSqlOutput, ValueRef},
};
use sea_orm::{DbBackend, Statement};

use super::{classify, connection::StoreConnection, sql};
use crate::{
    columns::{Columns, Row, wrong_type},
    maintenance::Executor,
    plan::log::position_in_use,
    rows::{Action, Cell, Rows, Write, cells},
};

/// Returns the result of work on an [`Executor`] for SQLite, whose statements block instead of waiting.
pub(super) fn now<T>(work: impl Future<Output = T>) -> T {
    work.now_or_never().expect("SQLite's statements never wait")
}

/// Returns the parameters of one row.
pub(super) fn parameters(rows: &Rows<'_>, row: usize) -> impl Params {
    params_from_iter(rows.columns.iter().map(move |column| column.cells[row]))
}

/// Writes rows. Returns the positions of those for which the statement changed nothing.
pub(super) fn write(connection: &StoreConnection, write: &Write<'_>) -> Result<Vec<usize>, Error> {
    if write.rows.is_empty() {
        return Ok(Vec::new());
    }
    write_with(connection, &sql::write(write), write)
}

/// Like [`write()`], with the text that [`sql::write`] has built for the same columns and action.
pub(super) fn write_with(
    connection: &StoreConnection,
    text: &str,
    write: &Write<'_>,
) -> Result<Vec<usize>, Error> {
    let mut unchanged = Vec::new();
    let mut statement = connection.prepare(text)?;
    for row in 0..write.rows.len() {
        if statement.execute(parameters(&write.rows, row))? == 0 {
            unchanged.push(row);
        }
    }
    if write.action == Action::Append && !unchanged.is_empty() {
        return Err(position_in_use());
    }
    Ok(unchanged)
}

pub(super) fn query(
    connection: &StoreConnection,
    statement: &Statement,
) -> Result<Vec<Row>, Error> {
    connection.prepare(&statement.sql)?.rows(params_from_iter(cells(statement)), |row| {
        let copy = |index| match row.get_ref(index).map_err(classify::native)? {
            ValueRef::Null => Ok(Stored::Null),
            ValueRef::Integer(number) => Ok(Stored::Number(number)),
            _ => row.bytes(index).map(Stored::Bytes),
        };
        let values: Result<Vec<Stored>, Error> =
            (0..row.as_ref().column_count()).map(copy).collect();
        Ok(Box::new(values?) as Row)
    })
}

impl Executor for &StoreConnection {
    type Error = Error;

    fn backend(&self) -> DbBackend {
        DbBackend::Sqlite
    }

    async fn query(&mut self, statement: &Statement) -> Result<Vec<Row>, Error> {
        query(self, statement)
    }

    async fn write(&mut self, rows: &Write<'_>) -> Result<(), Error> {
        write(self, rows).map(drop)
    }
}

impl ToSql for Cell<'_> {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        Ok(ToSqlOutput::Borrowed(match *self {
            Self::Null => ValueRef::Null,
            Self::Number(number) => ValueRef::Integer(number),
            Self::Text(text) => ValueRef::Text(text.as_bytes()),
            Self::Bytes(bytes) => ValueRef::Blob(bytes),
        }))
    }
}

impl Columns for rusqlite::Row<'_> {
    fn nullable_number(&self, index: usize) -> Result<Option<i64>, Error> {
        self.get(index).map_err(classify::native)
    }

    fn nullable_bytes(&self, index: usize) -> Result<Option<&[u8]>, Error> {
        let value = self.get_ref(index).map_err(classify::native)?;
        value.as_bytes_or_null().map_err(|_| wrong_type(index, "bytes"))
    }
}

/// A value that was copied out of SQLite's buffers.
enum Stored {
    Null,
    Number(i64),
    Bytes(Bytes),
}

impl Columns for Vec<Stored> {
    fn nullable_number(&self, index: usize) -> Result<Option<i64>, Error> {
        match self.get(index) {
            Some(Stored::Null) => Ok(None),
            Some(Stored::Number(number)) => Ok(Some(*number)),
            _ => Err(wrong_type(index, "a number")),
        }
    }

    fn nullable_bytes(&self, index: usize) -> Result<Option<&[u8]>, Error> {
        match self.get(index) {
            Some(Stored::Null) => Ok(None),
            Some(Stored::Bytes(bytes)) => Ok(Some(bytes)),
            _ => Err(wrong_type(index, "bytes")),
        }
    }
}
