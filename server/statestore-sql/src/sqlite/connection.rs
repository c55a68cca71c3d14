//! A SQLite connection that is owned by one task, and the parameters of its statements.

use std::sync::Arc;

use bytes::Bytes;
use callboard_statestore::Error;
use sqlx::{
    Arguments, AssertSqlSafe, Connection, Row, SqliteConnection,
    sqlite::{SqliteArguments, SqliteRow},
};

use crate::{columns::Columns, sqlite::classify};

/// A connection. Its statements run sequentially on the owning task, which a request cannot cancel.
#[derive(Debug)]
pub(crate) struct StoreConnection(SqliteConnection);

impl StoreConnection {
    pub(crate) fn new(connection: SqliteConnection) -> Self {
        Self(connection)
    }

    /// Runs one or more statements, and returns all rows.
    pub(crate) async fn rows(
        &mut self,
        text: Arc<str>,
        parameters: Parameters,
    ) -> Result<Vec<SqliteRow>, Error> {
        // All SQL text comes from `sql.rs`, and values are always bound as parameters.
        sqlx::query_with(AssertSqlSafe(text), parameters.0)
            .fetch_all(&mut self.0)
            .await
            .map_err(|error| classify::driver(&error))
    }

    /// Runs a single statement and returns how many rows it changed.
    pub(crate) async fn execute(
        &mut self,
        text: Arc<str>,
        parameters: Parameters,
    ) -> Result<u64, Error> {
        sqlx::query_with(AssertSqlSafe(text), parameters.0)
            .execute(&mut self.0)
            .await
            .map(|done| done.rows_affected())
            .map_err(|error| classify::driver(&error))
    }

    /// Runs static SQL without parameters.
    pub(crate) async fn run_static(&mut self, text: &'static str) -> Result<Vec<SqliteRow>, Error> {
        sqlx::query(text).fetch_all(&mut self.0).await.map_err(|error| classify::driver(&error))
    }

    /// Closes the connection. Closing the last connection also checkpoints and removes the write-ahead log.
    pub(crate) async fn close(self) -> Result<(), Error> {
        self.0.close().await.map_err(|error| classify::driver(&error))
    }
}

/// The values of a statement's placeholders, in order.
#[derive(Debug, Default)]
pub(crate) struct Parameters(SqliteArguments);

impl Parameters {
    /// Creates an empty list with capacity for `values` parameters.
    pub(crate) fn with_capacity(values: usize) -> Self {
        let mut parameters = Self::default();
        parameters.0.reserve(values, 0);
        parameters
    }

    pub(crate) fn text(&mut self, value: &Arc<str>) -> &mut Self {
        self.add(Arc::clone(value))
    }

    pub(crate) fn string(&mut self, value: String) -> &mut Self {
        self.add(value)
    }

    pub(crate) fn bytes(&mut self, value: &Bytes) -> &mut Self {
        self.add(value.to_vec())
    }

    pub(crate) fn number(&mut self, value: i64) -> &mut Self {
        self.add(value)
    }

    pub(crate) fn null(&mut self) -> &mut Self {
        self.add(None::<i64>)
    }

    fn add<'q, T>(&mut self, value: T) -> &mut Self
    where
        T: sqlx::Encode<'q, sqlx::Sqlite> + sqlx::Type<sqlx::Sqlite>,
    {
        let added = self.0.add(value);
        added.expect("text, bytes and numbers always encode");
        self
    }
}

impl Columns for SqliteRow {
    fn number(&self, index: usize) -> Result<i64, Error> {
        self.try_get(index).map_err(|error| classify::driver(&error))
    }

    fn nullable_number(&self, index: usize) -> Result<Option<i64>, Error> {
        self.try_get(index).map_err(|error| classify::driver(&error))
    }

    fn text(&self, index: usize) -> Result<&str, Error> {
        self.try_get(index).map_err(|error| classify::driver(&error))
    }

    fn bytes(&self, index: usize) -> Result<Bytes, Error> {
        let bytes: &[u8] = self.try_get(index).map_err(|error| classify::driver(&error))?;
        Ok(Bytes::copy_from_slice(bytes))
    }

    fn untrusted_text(&self, index: usize) -> Result<Option<String>, Error> {
        self.try_get(index).map_err(|error| classify::driver(&error))
    }
}
