//! Writes the rows of a move to the new database.
//!
//! Each transaction first locks the row that reserves the database for this move. A late transaction of an earlier move
//! can therefore change nothing.

use std::{sync::Arc, time::Duration};

use callboard_migrations::{Kind, Table};
use callboard_statestore::Error;
use callboard_types::NodeId;
use sea_orm::{DbBackend, Statement};

use super::{
    Move,
    changes::{Shape, kind_of},
    digest,
    record::{explain, lock_meta},
};
use crate::{
    SharedOptions, SqlStore,
    dump::{Cell, failed},
    maintenance::{self, Executor as _, set_meta},
    marks::CLUSTER_ROW,
    rows::{self, Action, Column, Role, Rows, Write},
    shared::{
        self, ReconnectingSession,
        dialect::{CommitError, Failure},
    },
};

/// The time limit of a statement. It is much longer than that of a commit, because no other node waits for its locks.
const TIME_LIMIT: Duration = Duration::from_secs(120);
/// The number of statements after which a transaction ends.
const STATEMENTS_MAX: usize = 32;
/// The number of rows of an earlier move that one statement deletes.
const DELETED_ROWS_MAX: u64 = 1_000;
/// The number of rows from which a table gets statistics. Without them, PostgreSQL may choose the wrong index.
const ANALYZED_ROWS_MIN: usize = 1_000;

#[derive(Debug)]
pub(super) struct Target {
    pub(super) store: Arc<SqlStore>,
    link: ReconnectingSession,
    of: Move,
    /// The row in which this node counts its transactions, and their number. A failover that loses some sets it back.
    counter_row: String,
    transactions: u64,
    /// The number of statements in the open transaction, or 0 if there is none.
    statements: usize,
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
fn in_target(failure: Failure) -> Error {
    match &failure {
        Failure::Server(Error::Fatal(why)) => failed(format!("the new database failed: {why}")),
        other => failed(format!("the new database failed: {other}")),
    }
}

impl Target {
    pub(super) async fn open(
        options: SharedOptions,
        of: Move,
        node: NodeId,
    ) -> Result<Self, Error> {
        let link = shared::session(&SharedOptions { lease: TIME_LIMIT, ..options.clone() })?;
        Ok(Self {
            store: Arc::new(SqlStore::open_shared(options).await?),
            link,
            of,
            counter_row: format!("move_{node}"),
            transactions: 0,
            statements: 0,
        })
    }

    pub(super) async fn reserve(&mut self, tables: &[Table]) -> Result<(), Error> {
        let in_use = |what: &str| {
            failed(format!(
                "the new database must be empty, but it holds {what}; create another database"
            ))
        };
        self.link.begin().await.map_err(in_target)?;
        self.statements = 1;
        let reservation = self.of.reservation();
        maintenance::record_cluster(&mut self.link, &reservation).await.map_err(in_target)?;
        let owner = lock_meta(&mut self.link, CLUSTER_ROW).await.map_err(in_target)?;
        let owner = owner.unwrap_or_default();
        if !self.of.is_of_same_cluster(&owner) {
            return Err(in_use(&match explain(&owner) {
                Some(_) => "the data that an earlier move has left".to_owned(),
                None if owner == self.of.cluster => {
                    "this cluster's own data, or a copy of it".to_owned()
                }
                None => format!("the data of cluster {owner}"),
            }));
        }
        let counts = digest::count(&self.store, tables).await?;
        if owner == reservation && counts.iter().any(|count| *count > 0) {
            return Err(in_use("the data of an unnamed cluster"));
        }
        set_meta(&mut self.link, CLUSTER_ROW, &reservation).await.map_err(in_target)?;
        self.commit().await?;
        for (Table { name, .. }, count) in tables.iter().zip(counts) {
            // On MySQL, TRUNCATE needs the DROP privilege.
            let (statement, times) = match self.link.backend() {
                DbBackend::MySql => (
                    format!("DELETE FROM {name} LIMIT {DELETED_ROWS_MAX}"),
                    count.div_ceil(DELETED_ROWS_MAX),
                ),
                _ => (format!("TRUNCATE TABLE {name}"), count.min(1)),
            };
            for _ in 0..times {
                self.run(statement.clone()).await.map_err(in_target)?;
            }
        }
        Ok(())
    }

    async fn run(&mut self, sql: String) -> Result<(), Failure> {
        self.link.ready().await?;
        self.link.query(&Statement::from_string(self.link.backend(), sql)).await.map(drop)
    }

    /// Makes sure that a transaction with room for another statement is open.
    pub(super) async fn begin(&mut self) -> Result<(), Error> {
        if self.statements >= STATEMENTS_MAX {
            self.commit().await?;
        }
        if self.statements == 0 {
            self.link.begin().await.map_err(in_target)?;
            let owner = lock_meta(&mut self.link, CLUSTER_ROW).await.map_err(in_target)?;
            if owner != Some(self.of.reservation()) {
                return Err(failed(
                    "the new database is not reserved for this move. The URL must lead to the same database from every node",
                ));
            }
            let stored = lock_meta(&mut self.link, &self.counter_row).await.map_err(in_target)?;
            if self.transactions > 0 && stored != Some(self.transactions.to_string()) {
                return Err(failed(
                    "the new database has lost a part of the copy, probably in a failover or a restore",
                ));
            }
            self.transactions += 1;
            set_meta(&mut self.link, &self.counter_row, &self.transactions.to_string())
                .await
                .map_err(in_target)?;
        }
        self.statements += 1;
        Ok(())
    }

    pub(super) async fn commit(&mut self) -> Result<(), Error> {
        if std::mem::take(&mut self.statements) == 0 {
            return Ok(());
        }
        let result = self.link.commit().await;
        result.map_err(|(CommitError::RolledBack(why) | CommitError::Unknown(why))| in_target(why))
    }

    async fn write(&mut self, action: Action, rows: Rows<'_>) -> Result<(), Error> {
        self.begin().await?;
        self.link.write(&Write { action, rows }).await.map_err(in_target)
    }

    pub(super) async fn insert_new(
        &mut self,
        table: &Table,
        rows: &[Vec<Cell>],
    ) -> Result<(), Error> {
        self.write(Action::Insert, whole_rows(table, rows)).await
    }

    /// A row may match several changes, and then appears several times.
    pub(super) async fn insert_missing(
        &mut self,
        table: &Table,
        rows: &[Vec<Cell>],
    ) -> Result<(), Error> {
        self.write(Action::InsertMissing, whole_rows(table, rows)).await
    }

    pub(super) async fn delete(
        &mut self,
        table: &Table,
        shape: &Shape,
        keys: &[Vec<Cell>],
    ) -> Result<(), Error> {
        let columns = shape
            .columns
            .iter()
            .map(|(name, operator)| (*name, kind_of(table, name), Role::Find(operator)));
        let rows =
            Rows { table: table.name, index: shape.index, columns: by_column(columns, keys) };
        self.write(Action::Delete, rows).await
    }

    pub(super) async fn analyze(&mut self, table: &Table, rows: usize) -> Result<(), Error> {
        if rows < ANALYZED_ROWS_MIN || self.link.backend() != DbBackend::Postgres {
            return Ok(());
        }
        match self.run(format!("ANALYZE {}", table.name)).await {
            Err(Failure::Server(error)) => {
                tracing::warn!(%error, table = table.name, "failed to update the new database's statistics");
                Ok(())
            }
            result => result.map_err(in_target),
        }
    }

    pub(super) async fn write_metadata(
        &mut self,
        slots: &[(usize, i64)],
        marks: &[(String, String)],
    ) -> Result<(), Error> {
        self.begin().await?;
        let known = self.link.select(self.store.reads.slots()).await.map_err(in_target)?;
        for (slot, end) in slots.iter().filter(|slot| !known.contains(slot)) {
            let extend = maintenance::extend_slot(self.link.backend(), *slot, *end);
            self.link.query(&extend).await.map_err(in_target)?;
        }
        for (name, value) in marks {
            set_meta(&mut self.link, name, value).await.map_err(in_target)?;
        }
        self.commit().await
    }
}

fn whole_rows<'a>(table: &Table, rows: &'a [Vec<Cell>]) -> Rows<'a> {
    let columns = table.columns.iter().map(|column| (column.name, column.kind, Role::Value));
    Rows { table: table.name, index: "PRIMARY", columns: by_column(columns, rows) }
}

/// Both drivers send text and bytes alike, so the kind of a column is enough to tell them apart.
fn by_column(
    columns: impl Iterator<Item = (&'static str, Kind, Role)>,
    rows: &[Vec<Cell>],
) -> Vec<Column<'_>> {
    let column = |(at, (name, kind, role)): (usize, _)| {
        let cells = rows.iter().map(|row| match &row[at] {
            Cell::Null => rows::Cell::Null,
            Cell::Number(number) => rows::Cell::Number(*number),
            Cell::Bytes(bytes) => rows::Cell::Bytes(bytes),
        });
        Column { name, kind, role, cells: cells.collect() }
    };
    columns.enumerate().map(column).collect()
}
