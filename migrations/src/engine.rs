//! Identifies the database product. Several products use PostgreSQL's protocol, but need different statements.

use sea_orm::{ConnectionTrait, DbBackend, DbErr, Statement};

/// A database product, as far as it needs its own statements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    /// SQLite.
    Sqlite,
    /// MariaDB or MySQL.
    MySql,
    /// PostgreSQL.
    Postgres,
    /// CockroachDB.
    Cockroach,
    /// YugabyteDB.
    Yugabyte,
}

impl Engine {
    /// Identifies a server with PostgreSQL's protocol by the result of `version()`.
    #[must_use]
    pub fn from_postgres_version(version: &str) -> Self {
        if version.contains("CockroachDB") {
            Self::Cockroach
        } else if version.contains("-YB-") {
            Self::Yugabyte
        } else {
            Self::Postgres
        }
    }

    /// Identifies the server of a connection. Behind a pooler in transaction mode, `db` must be a transaction.
    ///
    /// # Errors
    /// Returns the database's error.
    pub async fn detect(db: &impl ConnectionTrait) -> Result<Self, DbErr> {
        match db.get_database_backend() {
            DbBackend::Sqlite => Ok(Self::Sqlite),
            DbBackend::MySql => Ok(Self::MySql),
            backend => {
                let rows =
                    db.query_all_raw(Statement::from_string(backend, "SELECT version()")).await?;
                let row = rows.first().ok_or_else(|| DbErr::RecordNotFound("version()".into()))?;
                Ok(Self::from_postgres_version(&row.try_get_by_index::<String>(0)?))
            }
        }
    }

    /// Returns true if the database replicates by consensus, so that it has no primary and no disk durability settings.
    #[must_use]
    pub fn is_distributed(self) -> bool {
        matches!(self, Self::Cockroach | Self::Yugabyte)
    }

    /// Returns the statements that start a long, read-only transaction. Each must be sent by itself.
    ///
    /// A distributed database aborts an ordinary transaction that meets a row written within the maximum clock skew of its
    /// start. These transactions wait for that time to pass instead, which is half a second by default.
    #[must_use]
    pub fn begin_dump(self) -> &'static [&'static str] {
        match self {
            Self::Sqlite => &["BEGIN"],
            Self::MySql => {
                &["SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", "START TRANSACTION READ ONLY"]
            }
            Self::Postgres => &["BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"],
            Self::Cockroach => &["SELECT pg_sleep(0.501)", "BEGIN AS OF SYSTEM TIME '-1ms'"],
            Self::Yugabyte => &["BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE"],
        }
    }

    /// Returns true if a migration runs in a transaction. A transaction needs one sync instead of one per table, and leaves
    /// no partial schema after a crash.
    ///
    /// CockroachDB supports only one schema change per transaction. YugabyteDB needs the transaction: without one,
    /// CREATE INDEX waits for all older transactions, including the one that holds the schema lock.
    pub(crate) fn migrates_in_transaction(self) -> bool {
        self != Self::Cockroach
    }

    /// Makes the keys that this transaction creates ordered. YugabyteDB otherwise hashes the first column of each key, which
    /// puts a whole system on one tablet and rules out range scans of that column.
    pub(crate) async fn use_range_keys(self, db: &impl ConnectionTrait) -> Result<(), DbErr> {
        if self == Self::Yugabyte {
            db.execute_unprepared(
                "SELECT set_config('yb_use_hash_splitting_by_default', 'off', true)",
            )
            .await?;
        }
        Ok(())
    }
}
