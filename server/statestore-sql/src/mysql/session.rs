//! Statements and transactions on one connection to MariaDB or MySQL.

use async_trait::async_trait;
use callboard_migrations::spill_table;
use callboard_statestore::{ActorCommit, Error};
use callboard_types::{Revision, limits::QUERY_TIME_MAX_MS};
use sea_orm::{DbBackend, Statement};
use sqlx::{AssertSqlSafe, Connection, MySqlConnection, Row as _, mysql::MySqlRow};

use super::{
    NO_TIME_LIMITS, classify,
    sql::{self, Sql},
};
use crate::{
    columns::{Columns, Row},
    marks::CLUSTER_ROW,
    reads::Reads,
    rows::{Action, Cell, Rows, Write, cells},
    shared::{
        dialect::{CommitError, Failure, SCHEMA_LOCK_TABLE, Session, Transaction},
        lookup::{Lookup, RangeRead},
    },
    writes,
};

/// Commits, and restores the server's default idle timeout for the time between transactions.
const COMMIT: &str = "SET wait_timeout = DEFAULT; COMMIT";
/// On Galera these are two requests, and a client that stalls between them must not keep its locks.
const GALERA_COMMIT: &str = "COMMIT; SET wait_timeout = DEFAULT";
const ROLLBACK: &str = "ROLLBACK; SET wait_timeout = DEFAULT";

#[derive(Debug)]
pub(super) struct MySqlSession {
    pub(super) connection: MySqlConnection,
    pub(super) primary: u64,
    /// The SQL that starts a transaction.
    pub(super) begin: String,
    pub(super) is_mariadb: bool,
    pub(super) is_galera: bool,
    /// The server's `max_allowed_packet`. The server closes a connection that sends a longer statement.
    pub(super) packet_bytes: usize,
}

/// Runs trusted SQL: fixed statements, or those of `sql.rs`.
pub(super) async fn script(
    connection: &mut MySqlConnection,
    text: String,
) -> Result<Vec<Row>, Failure> {
    let rows = sqlx::raw_sql(AssertSqlSafe(text)).fetch_all(connection).await;
    Ok(rows
        .map_err(|error| classify::statement_error(&error))?
        .into_iter()
        .map(|row| Box::new(row) as Row)
        .collect())
}

/// The columns' SQL types are not checked, because they differ between the servers. A value that fails to decode is still an
/// error.
impl Columns for MySqlRow {
    fn nullable_number(&self, index: usize) -> Result<Option<i64>, Error> {
        self.try_get_unchecked(index).map_err(|error| Error::Rejected(error.to_string()))
    }

    fn nullable_bytes(&self, index: usize) -> Result<Option<&[u8]>, Error> {
        self.try_get_unchecked(index).map_err(|error| Error::Rejected(error.to_string()))
    }
}

impl MySqlSession {
    /// Runs statements that may be part of a transaction. Their values are digits, so a semicolon always ends a statement.
    async fn run(&mut self, text: String) -> Result<Vec<Row>, Failure> {
        if text.len() + 1 >= self.packet_bytes {
            let bytes = text.len();
            let reason = format!(
                "a row of {bytes} bytes exceeds the database server's max_allowed_packet setting"
            );
            return Err(Error::Rejected(reason).into());
        }
        if !self.is_galera {
            return script(&mut self.connection, text).await;
        }
        // If Galera aborts a transaction during a request with several statements, it may report no error and run the
        // rest outside the transaction. COMMIT would then succeed although the writes were rolled back.
        let mut rows = Vec::new();
        for statement in text.split(';') {
            rows.extend(script(&mut self.connection, statement.into()).await?);
        }
        Ok(rows)
    }

    /// Runs one statement for each chunk of the rows.
    async fn run_rows(
        &mut self,
        rows: &Rows<'_>,
        text: impl Fn(Sql<'_>) -> String,
    ) -> Result<Vec<Row>, Failure> {
        let mut results = Vec::new();
        for range in sql::chunks(rows) {
            results.extend(self.run(text(Sql { rows, range, is_mariadb: self.is_mariadb })).await?);
        }
        Ok(results)
    }
}

#[async_trait]
impl Session for MySqlSession {
    fn primary(&self) -> u64 {
        self.primary
    }

    fn is_multi_primary(&self) -> bool {
        self.is_galera
    }

    /// Runs a read to check the server. A Galera member that has lost contact with its cluster rejects reads.
    async fn confirm(&mut self) -> Result<(), Failure> {
        self.query(&Reads(DbBackend::MySql).meta(&[CLUSTER_ROW]).statement).await.map(drop)
    }

    async fn lock_schema(&mut self) -> Result<(), Failure> {
        // Turn off the time limits, because the transaction that holds the lock stays idle for the whole migration.
        script(&mut self.connection, NO_TIME_LIMITS.into()).await?;
        // Use an uncommitted row as the lock, because Galera has no named locks.
        let text = format!(
            "SET innodb_lock_wait_timeout = 120, lock_wait_timeout = 120; {SCHEMA_LOCK_TABLE} ENGINE = InnoDB; \
             BEGIN; INSERT INTO schema_lock VALUES (1) ON DUPLICATE KEY UPDATE id = id"
        );
        loop {
            let locked = sqlx::raw_sql(AssertSqlSafe(&*text)).execute(&mut self.connection).await;
            match locked.as_ref().map_err(classify::server_error) {
                // When the lock holder rolls back, one waiter gets the row. The others get a deadlock error and retry.
                Err(Some((classify::DEADLOCK, _))) if !self.is_galera => {}
                _ => {
                    return Ok(locked
                        .map(drop)
                        .map_err(|error| classify::migration_error(&error))?);
                }
            }
        }
    }

    async fn begin(&mut self, kind: Transaction) -> Result<(), Failure> {
        if kind != Transaction::Snapshot {
            return script(&mut self.connection, self.begin.clone()).await.map(drop);
        }
        // The time limits need not be restored, because a connection for snapshots never writes. For the same reason, it
        // has to ask whether its server has become a replica.
        let seconds = QUERY_TIME_MAX_MS / 1_000;
        let text = format!(
            "{NO_TIME_LIMITS}; SET wait_timeout = {seconds}, net_write_timeout = {seconds}; SET TRANSACTION ISOLATION \
             LEVEL REPEATABLE READ; START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY; SELECT CAST(@@read_only AS CHAR)"
        );
        let rows = script(&mut self.connection, text).await?;
        match rows.first().map_or(Ok(""), |row| row.text(0))? {
            "0" | "OFF" => Ok(()),
            _ => Err(Failure::Lost("the database server has become read-only".into())),
        }
    }

    /// Treats every error as an unknown outcome. A Galera member that loses contact with its cluster reports an error
    /// for COMMIT, although the other members may have applied the transaction.
    async fn commit(&mut self) -> Result<(), CommitError> {
        let text = if self.is_galera { GALERA_COMMIT } else { COMMIT };
        self.run(text.into()).await.map(drop).map_err(CommitError::Unknown)
    }

    async fn roll_back(&mut self) -> Result<(), Failure> {
        self.run(ROLLBACK.into()).await.map(drop)
    }

    async fn query(&mut self, statement: &Statement) -> Result<Vec<Row>, Failure> {
        self.run(sql::inline(&statement.sql, &Vec::from_iter(cells(statement)))).await
    }

    async fn write(&mut self, write: &Write<'_>) -> Result<(), Failure> {
        self.run_rows(&write.rows, |sql| sql.write(write.action)).await.map(drop)
    }

    async fn look_up(&mut self, lookup: Lookup, keys: &Rows<'_>) -> Result<Vec<Row>, Failure> {
        let is_galera = self.is_galera;
        self.run_rows(keys, |sql| sql.look_up(lookup, is_galera)).await
    }

    async fn read_range(
        &mut self,
        read: RangeRead,
        cells: &[Cell<'_>],
    ) -> Result<Vec<Row>, Failure> {
        self.run(sql::inline(&sql::range_read(read, cells), cells)).await
    }

    /// Avoids TRUNCATE, which would commit the transaction and block every member of a Galera cluster.
    async fn empty_spill_table(
        &mut self,
        slot: usize,
        before: i64,
        limit: i64,
    ) -> Result<bool, Failure> {
        let table = spill_table(slot);
        let delete = format!(
            "DELETE FROM {table} WHERE until_ms < {before} ORDER BY id LIMIT {limit}; SELECT ROW_COUNT()"
        );
        Ok(self.run(delete).await?.first().map_or(Ok(0), |row| row.number(0))? < limit)
    }

    /// Checks revisions with a locking read before writing. An upsert's affected-row count cannot be used: it adds 0, 1
    /// or 2 per row, and does not identify the rows.
    async fn write_actors(&mut self, items: &[&ActorCommit]) -> Result<Vec<bool>, Failure> {
        let ids: Vec<_> = items.iter().map(|item| &item.id).collect();
        let revisions = self.look_up(Lookup::Revisions, &writes::actor_keys(&ids)).await?;
        let mut fits: Vec<bool> =
            items.iter().map(|item| item.previous == Revision::ZERO).collect();
        for row in revisions {
            let at = row.position(0)?.wrapping_sub(1);
            if let Some(item) = items.get(at) {
                fits[at] = item.previous == Revision(row.counter(1)?);
            }
        }
        let fitting = items.iter().zip(&fits).filter_map(|(item, fits)| fits.then_some(*item));
        let rows = writes::new_actors(&Vec::from_iter(fitting)).write(Action::CreateActors);
        self.write(&rows).await?;
        Ok(fits)
    }

    async fn close(self: Box<Self>) {
        let _ignored = self.connection.close().await;
    }
}
