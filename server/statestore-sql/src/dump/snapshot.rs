//! Reads every table in one transaction. Rows are streamed from the driver, because spill tables have no key to page
//! by.

use async_recursion::async_recursion as boxed;
use bytes::Bytes;
use callboard_migrations::{
    Kind, SCHEMA_VERSION, SPILL_TABLES, Table, entities::store_meta, spill_table,
};
use callboard_statestore::Error;
use callboard_types::limits;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use sea_orm::{
    DatabaseConnection, DbBackend,
    sea_query::{Expr, ExprTrait as _, Query},
};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _};
use tokio::sync::mpsc;

use super::{Cell, Chunk, failed, tables};
use crate::{SqlStore, postgres::NO_TIME_LIMITS_IN_TRANSACTION, requests::ReadRequest};

/// The maximum number of rows in a chunk. A chunk is loaded with one statement, which can have at most 32,766
/// parameters.
const ROWS_MAX: usize = 1_000;

#[derive(Debug)]
enum Connection {
    Sqlite(Box<sqlx::SqliteConnection>),
    Postgres(Box<sqlx::PgConnection>),
    MySql(Box<sqlx::MySqlConnection>),
}

/// Runs the same code on whichever driver the connection uses.
macro_rules! with {
    ($any:expr, $connection:ident => $code:expr) => {
        match $any {
            Connection::Sqlite($connection) => $code,
            Connection::Postgres($connection) => $code,
            Connection::MySql($connection) => $code,
        }
    };
}

impl Connection {
    async fn take(pool: &DatabaseConnection) -> Result<Self, sqlx::Error> {
        Ok(match pool.get_database_backend() {
            DbBackend::Sqlite => {
                Self::Sqlite(pool.get_sqlite_connection_pool().acquire().await?.detach().into())
            }
            DbBackend::MySql => {
                Self::MySql(pool.get_mysql_connection_pool().acquire().await?.detach().into())
            }
            _ => {
                Self::Postgres(pool.get_postgres_connection_pool().acquire().await?.detach().into())
            }
        })
    }

    async fn execute(&mut self, text: &str) -> Result<(), Error> {
        let text = AssertSqlSafe(text.to_owned());
        with!(self, connection => connection.execute(text).await.map(drop).map_err(failed))
    }

    fn rows<'a>(
        &'a mut self,
        text: String,
        kinds: &'a [Kind],
    ) -> BoxStream<'a, Result<Vec<Cell>, sqlx::Error>> {
        with!(self, connection => {
            let rows = sqlx::query(AssertSqlSafe(text)).persistent(false).fetch(&mut **connection);
            let cells = rows.map(move |row| {
                let row = row?;
                let cell = |(at, kind): (usize, &Kind)| match kind {
                    Kind::Number => row.try_get(at).map(Cell::Number),
                    _ => row.try_get_unchecked(at).map(|bytes: Option<&[u8]>| {
                        bytes.map(Bytes::copy_from_slice).map_or(Cell::Null, Cell::Bytes)
                    }),
                };
                kinds.iter().enumerate().map(cell).collect()
            });
            cells.boxed()
        })
    }
}

/// A consistent snapshot of a store. Commits continue while it is read.
#[derive(Debug)]
pub struct Snapshot {
    connection: Connection,
    backend: DbBackend,
    is_taken: bool,
}

impl Snapshot {
    /// Connects in advance, so that [`take`](Self::take) is fast.
    ///
    /// # Errors
    /// Fails if the database cannot be reached.
    #[boxed]
    pub async fn prepare(store: &SqlStore) -> Result<Self, Error> {
        let pool = store.read(ReadRequest::Orm).await?;
        let backend = pool.get_database_backend();
        let connection = Connection::take(&pool).await;
        pool.close().await.map_err(failed)?;
        Ok(Self { connection: connection.map_err(failed)?, backend, is_taken: false })
    }

    /// Takes the snapshot at the current moment, replacing any earlier one.
    ///
    /// # Errors
    /// Fails if the schema is newer than this release, or if the database fails.
    #[boxed]
    pub async fn take(&mut self) -> Result<(), Error> {
        if std::mem::replace(&mut self.is_taken, true) {
            self.connection.execute("ROLLBACK").await?;
        }
        let begin: &[&str] = match self.backend {
            DbBackend::Sqlite => &["BEGIN"],
            DbBackend::MySql => {
                &["SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", "START TRANSACTION READ ONLY"]
            }
            _ => {
                &["BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY", NO_TIME_LIMITS_IN_TRANSACTION]
            }
        };
        for statement in begin {
            self.connection.execute(statement).await?;
        }
        // The database takes the snapshot at the first read, not at BEGIN.
        let select = Query::select()
            .column(store_meta::Column::Value)
            .from(store_meta::Entity)
            .and_where(Expr::col(store_meta::Column::Name).eq("schema_version"))
            .take();
        let rows = self.connection.rows(self.backend.build(&select).to_string(), &[Kind::Name]);
        match rows.try_concat().await.map_err(failed)?.as_slice() {
            [Cell::Bytes(version)] if *version == SCHEMA_VERSION.to_string() => Ok(()),
            _ => Err(failed(
                "the database has the schema of a newer release; take the backup from a node that runs that release",
            )),
        }
    }

    /// Sends all rows, in chunks for a [`Loader`](super::Loader).
    ///
    /// # Errors
    /// Fails if the receiver was dropped, or if the database fails.
    #[boxed]
    pub async fn send(mut self, to: mpsc::Sender<Vec<u8>>) -> Result<(), Error> {
        if self.backend == DbBackend::Postgres {
            // Read from every spill table now, which takes a lock that blocks TRUNCATE. In PostgreSQL, a concurrent
            // TRUNCATE would remove the rows from this snapshot too.
            let touch = |slot| format!("SELECT 1 FROM {} WHERE 1 = 0", spill_table(slot));
            let selects: Vec<String> = (0..SPILL_TABLES).map(touch).collect();
            self.connection.execute(&selects.join(" UNION ALL ")).await?;
        }
        for table in tables() {
            self.send_table(table, &to).await?;
        }
        self.connection.execute("COMMIT").await?;
        with!(self.connection, connection => connection.close().await.map_err(failed))
    }

    async fn send_table(&mut self, table: Table, to: &mpsc::Sender<Vec<u8>>) -> Result<(), Error> {
        let (columns, kinds): (Vec<_>, Vec<_>) =
            table.columns.iter().map(|column| (column.name, column.kind)).unzip();
        let mut piece = Chunk {
            table: table.name.to_string(),
            columns: columns.iter().map(ToString::to_string).collect(),
            rows: Vec::new(),
        };
        let text = self.backend.build(Query::select().columns(columns).from(table.name)).sql;
        let mut rows = self.connection.rows(text, &kinds).fuse();
        loop {
            let mut bytes = 0;
            while piece.rows.len() < ROWS_MAX
                && bytes < limits::PAGE_BYTES
                && let Some(row) = rows.try_next().await.map_err(failed)?
            {
                bytes += row.iter().map(size).sum::<usize>();
                piece.rows.push(row);
            }
            if piece.rows.is_empty() {
                return Ok(());
            }
            let encoded = postcard::to_stdvec(&piece).expect("plain data always encodes");
            piece.rows.clear();
            to.send(encoded).await.map_err(failed)?;
        }
    }
}

fn size(cell: &Cell) -> usize {
    match cell {
        Cell::Bytes(bytes) => bytes.len(),
        Cell::Null | Cell::Number(_) => size_of::<i64>(),
    }
}
