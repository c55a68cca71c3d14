//! A connection to PostgreSQL, on the driver tokio-postgres. Unlike sqlx, that driver reports the server's warnings and can
//! enable TCP keepalive.

use std::{
    collections::HashMap,
    error::Error as StdError,
    fmt,
    future::poll_fn,
    pin::pin,
    task::{Context, Poll},
};

use bytes::{BufMut as _, BytesMut};
use callboard_migrations::{Engine, Kind};
use callboard_statestore::Error;
use futures::TryStreamExt as _;
use sea_orm::DbBackend;
use tokio_postgres::{
    AsyncMessage, Client, Config, SimpleQueryMessage, Socket, Statement,
    error::Severity,
    tls::MakeTlsConnect,
    types::{FromSql, IsNull, ToSql, Type, to_sql_checked},
};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::classify;
use crate::{
    columns::{Columns, Row, wrong_type},
    rows::{Cell, Column},
    shared::dialect::{CommitError, ConnectError, Failure, ServerSettings},
};

/// The maximum number of prepared statements. Some statements exist once per spill table.
const STATEMENTS_MAX: usize = 256;

type Stream = <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream;
type Conversion<T> = Result<T, Box<dyn StdError + Send + Sync>>;

/// A value, and its type in PostgreSQL.
pub(super) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

pub(super) struct Connection {
    /// The server's product. It is PostgreSQL until the server has been identified.
    pub(super) engine: Engine,
    client: Client,
    io: Io,
    /// The prepared statements by their text, or `None` behind a pooler that would lose them.
    prepared: Option<HashMap<String, Statement>>,
}

impl Connection {
    pub(super) async fn open(
        config: &Config,
        tls: MakeRustlsConnect,
        is_pooled: bool,
    ) -> Result<Self, ConnectError> {
        let (client, socket) =
            config.connect(tls).await.map_err(|error| classify::connect_error(&error))?;
        let io = Io { socket: Some(socket), warning: None, next_warning: None };
        Ok(Self { engine: Engine::Postgres, client, io, prepared: (!is_pooled).then(HashMap::new) })
    }

    /// Runs trusted SQL without parameters. Returns its rows, which are pairs of name and value.
    pub(super) async fn try_script(
        &mut self,
        text: &str,
    ) -> Result<ServerSettings, tokio_postgres::Error> {
        let messages = self.io.run(self.client.simple_query(text)).await?;
        let pair = |message: &SimpleQueryMessage| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            Some((row.try_get(0).ok()??.to_owned(), row.try_get(1).ok()??.to_owned()))
        };
        Ok(ServerSettings(messages.iter().filter_map(pair).collect()))
    }

    pub(super) async fn script(&mut self, text: &str) -> Result<ServerSettings, Failure> {
        self.try_script(text).await.map_err(|error| classify::statement_error(&error, self.engine))
    }

    pub(super) async fn prepare(
        &mut self,
        text: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Statement, Failure> {
        let types = Vec::from_iter(parameters.iter().map(|(_, kind)| kind.clone()));
        let prepared = self.io.run(self.client.prepare_typed(text, &types)).await;
        prepared.map_err(|error| classify::statement_error(&error, self.engine))
    }

    pub(super) async fn query(
        &mut self,
        text: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, Failure> {
        let rows = match self.prepared.as_ref().map(|prepared| prepared.get(text).cloned()) {
            None => self.io.run(self.client.query_typed(text, parameters)).await,
            Some(known) => {
                let statement = match known {
                    Some(statement) => statement,
                    None => self.prepare_and_keep(text, parameters).await?,
                };
                let values = Vec::from_iter(parameters.iter().map(|(value, _)| *value));
                self.io.run(self.client.query(&statement, &values)).await
            }
        };
        let rows = rows.map_err(|error| classify::statement_error(&error, self.engine))?;
        Ok(rows.into_iter().map(|row| Box::new(row) as Row).collect())
    }

    async fn prepare_and_keep(
        &mut self,
        text: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Statement, Failure> {
        let statement = self.prepare(text, parameters).await?;
        let prepared = self.prepared.get_or_insert_default();
        if prepared.len() >= STATEMENTS_MAX {
            prepared.clear();
        }
        prepared.insert(text.to_owned(), statement.clone());
        Ok(statement)
    }

    /// Runs a script that commits the open transaction.
    pub(super) async fn commit(&mut self, text: &str) -> Result<(), CommitError> {
        self.io.warning = None;
        self.io.next_warning = None;
        self.script(text).await.map_err(|failure| classify::commit_error(failure, self.engine))?;
        self.check_warnings()
    }

    /// Runs a statement that commits by itself, and returns the number in its only row.
    pub(super) async fn run_and_commit(
        &mut self,
        statement: &Statement,
        parameters: &[Parameter<'_>],
    ) -> Result<i64, CommitError> {
        let first_row = async {
            let values = Vec::from_iter(parameters.iter().map(|(value, _)| *value));
            let mut rows = Box::pin(self.client.query_raw(statement, values).await?);
            Ok((rows.try_next().await?, rows))
        };
        let first_row = self.io.run(first_row).await;
        let (result, rest) = first_row.map_err(|error| classify::error_before_result(&error))?;
        // The server commits after the result row, when the statement timeout no longer applies. Only the end of the
        // response confirms the commit.
        self.io.warning = None;
        let end = self.io.run(rest.try_collect::<Vec<_>>()).await;
        end.map_err(|error| CommitError::Unknown(classify::statement_error(&error, self.engine)))?;
        self.check_warnings()?;
        let result = result.map_or_else(|| Err(wrong_type(0, "a number")), |row| row.number(0));
        result.map_err(|error| CommitError::Unknown(error.into()))
    }

    /// Fails if a commit got a warning. If the wait for a synchronous standby is cancelled, PostgreSQL sends a warning with
    /// the general SQLSTATE and then reports success, although a failover could still lose the commit.
    fn check_warnings(&mut self) -> Result<(), CommitError> {
        let Some(text) = self.io.warning.take().or(self.io.next_warning.take()) else {
            return Ok(());
        };
        let summary = "the database reported a warning during a commit";
        Err(CommitError::Unknown(Failure::transient(summary, &text)))
    }

    /// Tells the server that the session ends.
    pub(super) async fn close(self) {
        drop((self.client, self.prepared));
        if let Some(socket) = self.io.socket {
            let _ignored = socket.await;
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

/// The driver's socket. The task that waits for a response also drives the socket, so dropping the connection closes it at
/// once, and warnings keep their order among the rows.
struct Io {
    socket: Option<tokio_postgres::Connection<Socket, Stream>>,
    /// The latest warning that arrived before a piece of work had its result.
    warning: Option<String>,
    /// A warning that may have followed that result.
    next_warning: Option<String>,
}

impl Io {
    async fn run<T>(
        &mut self,
        work: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, tokio_postgres::Error> {
        let mut work = pin!(work);
        let mut cause = None;
        let result = poll_fn(|cx| {
            loop {
                if let Poll::Ready(done) = work.as_mut().poll(cx) {
                    return Poll::Ready(done);
                }
                self.warning = self.next_warning.take().or(self.warning.take());
                if self.poll_socket(cx, &mut cause).is_pending() {
                    return work.as_mut().poll(cx);
                }
            }
        });
        // The work learns only that the socket was closed, and not why.
        result.await.map_err(|error| cause.filter(|_| error.is_closed()).unwrap_or(error))
    }

    /// Sends and receives until a notice arrives or the socket fails.
    fn poll_socket(
        &mut self,
        cx: &mut Context<'_>,
        cause: &mut Option<tokio_postgres::Error>,
    ) -> Poll<()> {
        let Some(socket) = &mut self.socket else { return Poll::Pending };
        socket.poll_message(cx).map(|message| match message {
            Some(Ok(AsyncMessage::Notice(notice))) => {
                if notice.parsed_severity().is_none_or(|severity| severity == Severity::Warning) {
                    tracing::debug!(text = notice.message(), "the database sent a warning");
                    self.next_warning = Some(notice.message().to_owned());
                }
            }
            Some(Ok(_)) => {}
            Some(Err(_)) | None => {
                *cause = message.and_then(Result::err);
                self.socket = None;
            }
        })
    }
}

/// Returns a column as an array parameter.
pub(super) fn array<'a>(column: &'a Column<'a>) -> Parameter<'a> {
    let array = match column.kind {
        Kind::Number => Type::INT8_ARRAY,
        kind if kind.is_text(DbBackend::Postgres) => Type::TEXT_ARRAY,
        _ => Type::BYTEA_ARRAY,
    };
    (&column.cells, array)
}

pub(super) fn scalar<'a>(cell: &'a Cell<'a>) -> Parameter<'a> {
    match cell {
        Cell::Number(_) => (cell, Type::INT8),
        Cell::Text(_) => (cell, Type::TEXT),
        Cell::Bytes(_) | Cell::Null => (cell, Type::BYTEA),
    }
}

impl ToSql for Cell<'_> {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Conversion<IsNull> {
        match *self {
            Self::Null => return Ok(IsNull::Yes),
            Self::Number(number) => out.put_i64(number),
            Self::Text(text) => out.put_slice(text.as_bytes()),
            Self::Bytes(bytes) => out.put_slice(bytes),
        }
        Ok(IsNull::No)
    }

    fn accepts(kind: &Type) -> bool {
        [Type::INT8, Type::TEXT, Type::BYTEA].contains(kind)
    }

    to_sql_checked!();
}

impl<'a> FromSql<'a> for Cell<'a> {
    fn from_sql(kind: &Type, raw: &'a [u8]) -> Conversion<Self> {
        Ok(match *kind {
            Type::INT8 => Self::Number(i64::from_sql(kind, raw)?),
            Type::INT4 => Self::Number(i32::from_sql(kind, raw)?.into()),
            _ => Self::Bytes(raw),
        })
    }

    fn from_sql_null(_: &Type) -> Conversion<Self> {
        Ok(Self::Null)
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

impl Columns for tokio_postgres::Row {
    fn nullable_number(&self, index: usize) -> Result<Option<i64>, Error> {
        match self.try_get(index) {
            Ok(Cell::Null) => Ok(None),
            Ok(Cell::Number(number)) => Ok(Some(number)),
            _ => Err(wrong_type(index, "a number")),
        }
    }

    fn nullable_bytes(&self, index: usize) -> Result<Option<&[u8]>, Error> {
        match self.try_get(index) {
            Ok(Cell::Null) => Ok(None),
            Ok(Cell::Bytes(bytes)) => Ok(Some(bytes)),
            _ => Err(wrong_type(index, "bytes")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Cell, scalar};

    #[test]
    fn the_drivers_debug_log_shows_no_keys_or_states() {
        for cell in [Cell::Text("secret"), Cell::Bytes(b"secret"), Cell::Number(4711)] {
            let logged = format!("{:?}", scalar(&cell).0);
            assert!(!logged.contains(char::is_alphanumeric), "{logged}");
        }
    }
}
