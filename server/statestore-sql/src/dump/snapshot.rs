//! Reads every table in one transaction. Rows are streamed from the driver, because spill tables have no key to page
//! by.

use async_recursion::async_recursion as boxed;
use callboard_migrations::{SPILL_TABLES, Table, spill_table};
use callboard_statestore::Error;
use sea_orm::DbBackend;
use tokio::sync::mpsc;

use super::{Chunk, Connection, failed, kinds, next_rows, select_all, tables};
use crate::SqlStore;

/// A consistent snapshot of a store. Commits continue while it is read.
#[derive(Debug)]
pub struct Snapshot {
    connection: Connection,
    is_taken: bool,
}

impl Snapshot {
    /// Connects in advance, so that [`take`](Self::take) is fast.
    ///
    /// # Errors
    /// Fails if the database cannot be reached.
    #[boxed]
    pub async fn prepare(store: &SqlStore) -> Result<Self, Error> {
        Ok(Self { connection: Connection::open(store).await?, is_taken: false })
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
        self.connection.begin().await
    }

    /// Sends all rows, in chunks for a [`Loader`](super::Loader).
    ///
    /// # Errors
    /// Fails if the receiver was dropped, or if the database fails.
    #[boxed]
    pub async fn send(mut self, to: mpsc::Sender<Vec<u8>>) -> Result<(), Error> {
        if self.connection.backend() == DbBackend::Postgres {
            // Read from every spill table now, which takes a lock that blocks TRUNCATE. In PostgreSQL, a concurrent
            // TRUNCATE would remove the rows from this snapshot too.
            let touch = |slot| format!("SELECT 1 FROM {} WHERE 1 = 0", spill_table(slot));
            let selects: Vec<String> = (0..SPILL_TABLES).map(touch).collect();
            self.connection.execute(&selects.join(" UNION ALL ")).await?;
        }
        for table in tables() {
            self.send_table(table, &to).await?;
        }
        self.connection.end().await?;
        self.connection.close().await
    }

    async fn send_table(&mut self, table: Table, to: &mpsc::Sender<Vec<u8>>) -> Result<(), Error> {
        let columns = table.columns.iter().map(|column| column.name.to_owned()).collect();
        let mut piece = Chunk { table: table.name.to_owned(), columns, rows: Vec::new() };
        let kinds = kinds(&table);
        let mut stored = self.connection.rows(&select_all(&table), &kinds);
        while let Some(rows) = next_rows(&mut stored).await? {
            piece.rows = rows;
            let encoded = postcard::to_vec(&piece).expect("plain data always encodes");
            to.send(encoded).await.map_err(failed)?;
        }
        Ok(())
    }
}
