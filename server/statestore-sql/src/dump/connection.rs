//! A dedicated connection that streams rows from any kind of database, without time limits.

use bytes::Bytes;
use callboard_migrations::{Engine, Kind, SCHEMA_VERSION, entities::store_meta};
use callboard_statestore::Error;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use sea_orm::{
    DatabaseConnection, DbBackend, TransactionTrait as _,
    sea_query::{Expr, ExprTrait as _, Query, SelectStatement},
};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _};

use super::{Cell, failed};
use crate::{SqlStore, postgres::NO_TIME_LIMITS_IN_TRANSACTION, requests::ReadRequest, rows};

#[derive(Debug)]
pub(crate) struct Connection {
    driver: Driver,
    pub(crate) engine: Engine,
}

#[derive(Debug)]
enum Driver {
    Sqlite(Box<sqlx::SqliteConnection>),
    Postgres(Box<sqlx::PgConnection>),
    MySql(Box<sqlx::MySqlConnection>),
}

/// Runs the same code on whichever driver the connection uses.
macro_rules! with {
    ($any:expr, $connection:ident => $code:expr) => {
        match $any {
            Driver::Sqlite($connection) => $code,
            Driver::Postgres($connection) => $code,
            Driver::MySql($connection) => $code,
        }
    };
}

impl Driver {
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
}

impl Connection {
    pub(crate) async fn open(store: &SqlStore) -> Result<Self, Error> {
        let pool = store.read(ReadRequest::Orm).await?;
        let connect = async {
            let transaction = pool.begin().await.map_err(failed)?;
            let engine = Engine::detect(&transaction).await.map_err(failed)?;
            transaction.commit().await.map_err(failed)?;
            Ok(Self { driver: Driver::take(&pool).await.map_err(failed)?, engine })
        };
        let connection = connect.await;
        pool.close().await.map_err(failed)?;
        connection
    }

    pub(crate) fn backend(&self) -> DbBackend {
        match self.driver {
            Driver::Sqlite(_) => DbBackend::Sqlite,
            Driver::Postgres(_) => DbBackend::Postgres,
            Driver::MySql(_) => DbBackend::MySql,
        }
    }

    pub(crate) async fn execute(&mut self, text: &str) -> Result<(), Error> {
        let text = AssertSqlSafe(text.to_owned());
        with!(&mut self.driver, connection => connection.execute(text).await.map(drop).map_err(failed))
    }

    /// Opens a transaction that reads the database as it is now. Fails if the schema is newer than this release.
    pub(crate) async fn begin(&mut self) -> Result<(), Error> {
        for statement in self.engine.begin_dump() {
            self.execute(statement).await?;
        }
        if self.backend() == DbBackend::Postgres {
            self.execute(NO_TIME_LIMITS_IN_TRANSACTION).await?;
        }
        // The database takes the snapshot at the first read, not at BEGIN.
        let select = Query::select()
            .column(store_meta::Column::Value)
            .from(store_meta::Entity)
            .and_where(Expr::col(store_meta::Column::Name).eq("schema_version"))
            .take();
        match self.rows(&select, &[Kind::Name]).try_concat().await?.as_slice() {
            [Cell::Bytes(version)] if *version == SCHEMA_VERSION.to_string() => Ok(()),
            _ => Err(failed(
                "the database has the schema of a newer release; use a node that runs that release",
            )),
        }
    }

    pub(crate) async fn end(&mut self) -> Result<(), Error> {
        self.execute("COMMIT").await
    }

    pub(crate) fn rows<'a>(
        &'a mut self,
        select: &SelectStatement,
        kinds: &'a [Kind],
    ) -> BoxStream<'a, Result<Vec<Cell>, Error>> {
        let statement = self.backend().build(select);
        with!(&mut self.driver, connection => {
            let mut query = sqlx::query(AssertSqlSafe(statement.sql.clone())).persistent(false);
            for value in rows::cells(&statement) {
                query = match value {
                    rows::Cell::Null => query.bind(None::<i64>),
                    rows::Cell::Number(number) => query.bind(number),
                    rows::Cell::Text(text) => query.bind(text.to_owned()),
                    rows::Cell::Bytes(bytes) => query.bind(bytes.to_vec()),
                };
            }
            let cells = query.fetch(&mut **connection).map(move |row| {
                let row = row?;
                let cell = |(at, kind): (usize, &Kind)| match kind {
                    Kind::Number => row.try_get(at).map(Cell::Number),
                    _ => row.try_get_unchecked(at).map(|bytes: Option<&[u8]>| {
                        bytes.map(Bytes::copy_from_slice).map_or(Cell::Null, Cell::Bytes)
                    }),
                };
                kinds.iter().enumerate().map(cell).collect::<Result<_, sqlx::Error>>()
            });
            cells.map_err(failed).fuse().boxed()
        })
    }

    pub(crate) async fn close(self) -> Result<(), Error> {
        with!(self.driver, connection => connection.close().await.map_err(failed))
    }
}
