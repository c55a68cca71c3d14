//! Copies a store that is in use to a shared database. `server/src/store_move/` decides when each step runs.
//!
//! A first pass copies all rows, while each node records which rows it changes ([`Changes`]). The nodes then copy those rows
//! again, one node at a time. Values are copied as stored, so encrypted values stay encrypted. `record` has the transaction
//! that decides whether the move takes effect.

mod changes;
mod digest;
pub(crate) mod record;
mod target;

use std::sync::Arc;

use async_recursion::async_recursion as boxed;
use callboard_migrations::{Engine, Table, entities::index_entry};
use callboard_statestore::Error;
use callboard_types::NodeId;
use sea_orm::{
    DbBackend,
    sea_query::{Expr, ExprTrait as _, Order, SelectStatement},
};
use tokio::sync::mpsc;

use crate::{
    SharedOptions, SqlStore,
    dump::{self, Cell, Connection, failed, kinds, next_rows, select_all},
};
pub use changes::Changes;
pub(crate) use changes::RowSet;
use digest::Digest;
pub use record::Move;
use target::Target;

/// The number of rows that the first pass reads from SQLite in one transaction. The write-ahead log grows meanwhile.
const SQLITE_PAGE_ROWS: u64 = 4_000;
/// The number of changes that one statement reads. SQLite allows 500 parts in a compound SELECT.
const CHANGES_PER_STATEMENT: usize = 400;

/// Receives the number of further rows that a step has handled.
pub type Progress = Box<dyn Fn(u64) + Send + Sync>;

/// One node's connections to the old and the new database. After an error or a cancelled step, it must be dropped.
#[derive(Debug)]
pub struct Transfer {
    source: Arc<SqlStore>,
    /// Opened on demand, because it would be idle for long on most nodes.
    reader: Option<Connection>,
    target: Target,
    tables: Vec<Table>,
}

impl Transfer {
    /// Opens the new database, and creates its tables if needed.
    ///
    /// # Errors
    /// The same as for [`SqlStore::open_shared`].
    #[boxed]
    pub async fn open(
        source: Arc<SqlStore>,
        options: SharedOptions,
        of: Move,
        node: NodeId,
    ) -> Result<Self, Error> {
        let mut tables = dump::tables();
        tables.retain(|table| !dump::is_slots(table));
        tables.push(Table::of(index_entry::Entity));
        Ok(Self { source, reader: None, target: Target::open(options, of, node).await?, tables })
    }

    /// Returns the store in the new database, which must not be used before the switch.
    #[must_use]
    pub fn target(&self) -> Arc<SqlStore> {
        Arc::clone(&self.target.store)
    }

    /// Reserves the new database for this move, and deletes what an earlier move of the same cluster has left there.
    ///
    /// # Errors
    /// Fails if the database has other data, or fails.
    #[boxed]
    pub async fn reserve(&mut self) -> Result<(), Error> {
        self.target.reserve(&self.tables).await
    }

    /// Checks that this node has reached the database that the coordinator has reserved.
    ///
    /// # Errors
    /// Fails if it is another database, or fails.
    #[boxed]
    pub async fn check_reserved(&mut self) -> Result<(), Error> {
        self.target.begin().await?;
        self.target.commit().await
    }

    async fn take_reader(&mut self) -> Result<Connection, Error> {
        match self.reader.take() {
            Some(reader) => Ok(reader),
            None => Connection::open(&self.source).await.map_err(|error| match error {
                Error::Refused(why) | Error::Unavailable(why) => {
                    failed(format!("the current database allows no further connection: {why}"))
                }
                other => other,
            }),
        }
    }

    async fn put_back(&mut self, reader: Connection) -> Result<(), Error> {
        if self.source.has_connection_limit {
            return reader.close().await;
        }
        self.reader = Some(reader);
        Ok(())
    }

    /// Counts the rows of the old database.
    ///
    /// # Errors
    /// Returns the database's error.
    #[boxed]
    pub async fn count(&mut self) -> Result<u64, Error> {
        Ok(digest::count(&self.source, &self.tables).await?.into_iter().sum())
    }

    /// Copies all rows. Rows that change meanwhile may be copied in any version, or not at all.
    ///
    /// # Errors
    /// Returns the error of either database.
    #[boxed]
    pub async fn copy_all(&mut self, progress: Progress) -> Result<(), Error> {
        let mut reader = self.take_reader().await?;
        for table in &self.tables {
            let (sender, mut chunks) = mpsc::channel(4);
            let writing = async {
                let mut count = 0;
                while let Some(rows) = chunks.recv().await {
                    let rows: Vec<Vec<Cell>> = rows;
                    self.target.insert_new(table, &rows).await?;
                    self.target.commit().await?;
                    count += rows.len();
                    progress(rows.len() as u64);
                }
                self.target.analyze(table, count).await
            };
            tokio::try_join!(read_table(&mut reader, table, sender), writing)?;
        }
        self.put_back(reader).await?;
        Ok(())
    }

    /// Copies the rows that this node has changed since the previous call. No other node may copy at the same time.
    ///
    /// # Errors
    /// Returns the error of either database.
    #[boxed]
    pub async fn copy_changes(&mut self, changes: &Changes) -> Result<(), Error> {
        let changed = changes.take()?;
        // Even a round without changes checks that the new database still has the earlier rounds.
        self.target.begin().await?;
        let mut reader = self.take_reader().await?;
        // The statements need no common snapshot, but a pooler needs a transaction. On SQLite it would keep the log from
        // restarting, and on a distributed database it would wait for the clocks.
        let has_transaction = matches!(reader.engine, Engine::Postgres | Engine::MySql);
        if has_transaction {
            reader.begin().await?;
        }
        for (shape, keys) in changed.into_parts() {
            let table = self.tables.iter().find(|table| table.name == shape.table);
            let table = table.ok_or_else(|| failed(format!("{} is not copied", shape.table)))?;
            let kinds = kinds(table);
            for part in keys.chunks(CHANGES_PER_STATEMENT) {
                let keys = Vec::from_iter(part.iter().map(|key| changes::decode(key)));
                let select = shape.select(table, &keys, reader.backend())?;
                self.target.delete(table, &shape, &keys).await?;
                let mut stored = reader.rows(&select, &kinds);
                while let Some(rows) = next_rows(&mut stored).await? {
                    self.target.insert_missing(table, &rows).await?;
                }
                changes.on_copied(part.len());
            }
        }
        if has_transaction {
            reader.end().await?;
        }
        self.put_back(reader).await?;
        self.target.commit().await
    }

    /// Takes the snapshot for [`verify`](Self::verify). All nodes must be paused, with their changes copied.
    ///
    /// # Errors
    /// Returns the database's error.
    #[boxed]
    pub async fn take_snapshot(&mut self) -> Result<(), Error> {
        let reader = self.take_reader().await?;
        self.reader.insert(reader).begin().await
    }

    /// Compares every row of the new database with the snapshot.
    ///
    /// # Errors
    /// Fails if a table differs, or with the error of either database.
    #[boxed]
    pub async fn verify(&mut self, progress: Progress) -> Result<(), Error> {
        // The old database comes first and alone, so that its snapshot ends as early as possible.
        let expected = Digest::of_tables(self.take_reader().await?, &self.tables, &|_| {}).await?;
        let mut copy = Connection::open(&self.target.store).await?;
        copy.begin().await?;
        let found = Digest::of_tables(copy, &self.tables, &progress).await?;
        let mut pairs = self.tables.iter().zip(expected.iter().zip(&found));
        match pairs.find(|(_, (expected, found))| expected != found) {
            None => Ok(()),
            Some((table, (expected, found))) => Err(failed(format!(
                "the copy of the table {} differs from the original (it has {} rows, and the original {}). Check that \
                 nothing else writes to either database",
                table.name, found.rows, expected.rows
            ))),
        }
    }

    /// Copies the marks and the bounds of the spill tables, which change without being recorded. All nodes must be paused.
    ///
    /// # Errors
    /// Returns the error of either database.
    #[boxed]
    pub async fn copy_metadata(&mut self) -> Result<(), Error> {
        let reads = self.source.reads;
        let slots = self.source.select(reads.slots()).await?;
        let marks = self.source.select(record::marks(reads.0)).await?;
        self.target.write_metadata(&slots, &marks).await
    }
}

/// Sends all rows of a table.
async fn read_table(
    reader: &mut Connection,
    table: &Table,
    to: mpsc::Sender<Vec<Vec<Cell>>>,
) -> Result<(), Error> {
    let kinds = kinds(table);
    let is_paged = reader.backend() == DbBackend::Sqlite && !table.key().is_empty();
    let mut last = None;
    loop {
        let select = if is_paged { page_after(table, last.take())? } else { select_all(table) };
        reader.begin().await?;
        let mut stored = reader.rows(&select, &kinds);
        while let Some(rows) = next_rows(&mut stored).await? {
            last = rows.last().cloned();
            to.send(rows).await.map_err(failed)?;
        }
        drop(stored);
        reader.end().await?;
        if !is_paged || last.is_none() {
            return Ok(());
        }
    }
}

fn page_after(table: &Table, last: Option<Vec<Cell>>) -> Result<SelectStatement, Error> {
    let mut select = select_all(table);
    select.order_by_columns(table.key().iter().map(|name| (*name, Order::Asc)));
    if let Some(last) = last {
        let key = table.columns.iter().zip(last).filter(|(it, _)| table.key().contains(&it.name));
        let values = key.map(|(column, cell)| dump::value(cell, column.kind, DbBackend::Sqlite));
        let names = Expr::tuple(table.key().iter().map(|name| Expr::col(*name)));
        select.and_where(names.gt(Expr::tuple(values.collect::<Result<Vec<_>, _>>()?)));
    }
    Ok(select.limit(SQLITE_PAGE_ROWS).take())
}
