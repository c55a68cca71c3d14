//! The state store on SQL databases: SQLite for a single node, and PostgreSQL, MariaDB or MySQL for nodes that share a
//! database. Statements run on rusqlite, tokio-postgres or sqlx.
//!
//! # Structure
//! Tasks on the store's own thread own the connections to a shared database. Each SQLite connection has a thread.
//! [`SqlStore`] is a handle that sends them requests over bounded channels, so a caller on any runtime waits for the
//! result without running SQL on its own thread. A caller that stops waiting cancels nothing, because no statement runs
//! on a future that the caller holds.
//!
//! The requests are defined in `requests.rs`, and handled in `sqlite/` and `shared/`. `shared/` uses the dialects in
//! `postgres/` and `mysql/`. Snapshots and log reads use a separate pool of connections (`queries.rs`).
//!
//! A running node wraps its store in a [`LiveStore`], which lets `transfer.rs` move the data to another database.
//!
//! # Statements
//! All statements take their tables and columns from the entities in `callboard_migrations`.
//!
//! * sea-orm builds the listings (`reads.rs`), the maintenance (`maintenance.rs`) and the backups (`dump/`), once for all
//!   databases.
//! * Commits, loads and query scans use tuned SQL, which is in the `sql.rs` of each database. `plan.rs` lists the rows that
//!   a batch writes, and `writes.rs` describes them by column. PostgreSQL normally writes them all in one statement
//!   (`postgres/single_statement.rs`).
//!
//! # Commit safety
//! * Commits are checked against fence rows (`fences.rs`). With SQLite, a single process writes: it holds the data
//!   directory's lock and checks the writer epoch. With a shared database, each commit locks the fence rows of its
//!   batch and reads their epochs.
//! * Weak durability settings are rejected, and the settings in effect are read back from the database.
//! * After an error that leaves the data in doubt, the store rejects every request (`health.rs`).
//! * A database that was restored to an earlier point is not used until the node has caught up with that (`marks.rs`).
//! * If a commit's response is lost, its status is looked up before any other work on its shards
//!   (`shared/commit_status.rs`).

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use async_recursion::async_recursion as boxed;
use callboard_statestore::Error;
use callboard_types::{Epoch, ShardId};
use tokio::sync::{mpsc, oneshot, watch};

mod budget;
pub mod check;
mod columns;
mod counter;
pub mod dump;
mod fences;
mod health;
mod live;
mod maintenance;
mod marks;
mod metric_names;
mod mysql;
mod own_thread;
mod plan;
mod postgres;
mod queries;
mod reads;
mod requests;
mod ring;
mod rows;
mod select;
mod shared;
pub mod spawn_snapshots;
mod sqlite;
mod state_store;
pub mod transfer;
mod writes;

pub use live::{Entered, LiveStore};
pub use marks::MarkRecord;
pub use shared::{SharedOptions, address::without_password};
pub use sqlite::{SqliteOptions, capture_pages, check_integrity, check_usable, open_count, vacuum};

use health::Health;
use maintenance::Task;
use marks::{CLUSTER_ROW, Marks};
use queries::{Pool, QueryRequest, ReadTransaction};
use reads::Reads;
use requests::{ReadRequest, Reply, WriteRequest};
use select::Select;

/// The capacity of the request queues of the writer and of each reader. Callers wait when a queue is full.
const QUEUE_CAPACITY: usize = 64;

/// A store in a SQL database.
///
/// Dropping it lets running work finish and closes the database in the background. Use [`close`](Self::close) to wait
/// for that, for example before reopening the same data directory.
#[derive(Debug)]
pub struct SqlStore {
    writer: mpsc::Sender<WriteRequest>,
    /// The queue for the requests of `marks.rs`. On a shared database, they have their own connection.
    monitor: mpsc::Sender<WriteRequest>,
    marks: Arc<Marks>,
    write_partitions: usize,
    /// True if a setting or a pooler leaves room for only one further connection in the whole cluster.
    has_connection_limit: bool,
    readers: Vec<mpsc::Sender<ReadRequest>>,
    next_reader: AtomicUsize,
    reads: Reads,
    ring: Arc<ring::Ring>,
    queries: Pool,
    health: Arc<Health>,
    ended: watch::Receiver<bool>,
}

impl SqlStore {
    /// Opens the SQLite database in a data directory. Locks the directory, migrates the schema, verifies the durability
    /// settings and increments the writer epoch.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the directory is in use, the data is from a newer release, the settings are too
    /// weak, or the file is not a Callboard database. Returns [`Error::Unavailable`] if the disk is full, and
    /// [`Error::Fatal`] if the database is damaged.
    #[boxed]
    pub async fn open_sqlite(options: SqliteOptions) -> Result<Self, Error> {
        options.check()?;
        sqlite::start(options).await
    }

    /// Opens a database that the nodes of a cluster share. Verifies the server's durability settings, migrates the
    /// schema under a lock, and connects the writers and readers.
    ///
    /// Connections that are lost later are reopened. Until then, requests fail with [`Error::Unavailable`].
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the server is too old or a replica, its settings are too weak, the password is
    /// wrong, or the data is from a newer release. Returns [`Error::Unavailable`] if the server is unreachable or
    /// starting up.
    #[boxed]
    pub async fn open_shared(options: SharedOptions) -> Result<Self, Error> {
        let (address, dialect) = shared::parse(&options)?;
        shared::start(options, address, dialect).await
    }

    /// Returns true if several nodes can share the database.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.reads.0 != sea_orm::DbBackend::Sqlite
    }

    /// Records this node's cluster id in the store. If the store already has a cluster id, checks that the two match.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if the store holds another cluster's data, or the error of the failed write.
    #[boxed]
    pub async fn bind_cluster(&self, cluster: &str) -> Result<(), Error> {
        self.write(|reply| WriteRequest::BindCluster(cluster.to_owned(), reply)).await
    }

    /// Returns the id of the cluster whose data the store holds, or `None` if the store is not bound yet.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    #[boxed]
    pub async fn cluster_id(&self) -> Result<Option<String>, Error> {
        Ok(self.select(self.reads.meta(&[CLUSTER_ROW])).await?.pop().map(|(_, id)| id))
    }

    /// Returns the stored epoch of every shard that was ever claimed, in no particular order. A control plane that is
    /// rebuilt from the store assigns epochs above these.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    #[boxed]
    pub async fn highest_epochs(&self) -> Result<Vec<(ShardId, Epoch)>, Error> {
        let fences = self.select(self.reads.fences()).await?;
        Ok(fences.into_iter().map(|(shard, fence)| (shard, fence.epoch)).collect())
    }

    /// Returns the size in bytes that the database reports. For a shared database, this includes any tables that are
    /// not Callboard's.
    ///
    /// # Errors
    /// Fails if the store cannot be read. Returns [`Error::Rejected`] if the database does not report a size.
    #[boxed]
    pub async fn size(&self) -> Result<u64, Error> {
        if let Some(reports_size) = self.reads.reports_size()
            && self.select(reports_size).await? != [true]
        {
            return Err(Error::Rejected("this database does not report its size".into()));
        }
        Ok(self.select(self.reads.size()).await?.pop().unwrap_or(0))
    }

    /// Finishes the queued requests, closes the database and unlocks the data directory. Later calls fail with
    /// [`Error::Unavailable`].
    #[boxed]
    pub async fn close(&self) {
        self.health.close();
        self.queries.close();
        // Sending fails only if the task has already stopped, which is fine.
        for reader in &self.readers {
            let _ended = reader.send(ReadRequest::Close).await;
        }
        for writer in [&self.writer, &self.monitor] {
            let _ended = writer.send(WriteRequest::Close).await;
        }
        let mut ended = self.ended.clone();
        let _gone = ended.wait_for(|ended| *ended).await;
    }

    async fn begin_read(&self) -> Result<ReadTransaction, Error> {
        self.marks.check_open()?;
        self.queries.begin(&self.health).await
    }

    /// Runs a query that reads all rows of a type, on a connection that no activation waits for.
    async fn total(&self, Select { statement, decoder }: Select<u64>) -> Result<u64, Error> {
        let transaction = self.begin_read().await?;
        let rows = transaction.read(|reply| QueryRequest::Select(statement, reply)).await?;
        Ok(decoder.decode(&rows).map_err(health::read_error)?.pop().unwrap_or(0))
    }

    async fn select<T>(&self, Select { statement, decoder }: Select<T>) -> Result<Vec<T>, Error> {
        let rows = self.read(|reply| ReadRequest::Select(statement, reply)).await?;
        decoder.decode(&rows).map_err(health::read_error)
    }

    async fn maintain(&self, task: Task) -> Result<bool, Error> {
        self.write(|reply| WriteRequest::Maintain(task, reply)).await
    }

    async fn write<T>(&self, job: impl FnOnce(Reply<T>) -> WriteRequest) -> Result<T, Error> {
        self.health.check()?;
        self.marks.check_open()?;
        let (reply, answer) = oneshot::channel();
        let sent = self.writer.send(job(reply)).await;
        sent.map_err(|_| self.health.stopped_error())?;
        let result = answer.await.map_err(|_| self.health.stopped_error())?;
        self.marks.record_write();
        result
    }

    async fn read<T>(&self, request: impl FnOnce(Reply<T>) -> ReadRequest) -> Result<T, Error> {
        self.health.check()?;
        self.marks.check_open()?;
        let (reply, answer) = oneshot::channel();
        let turn = self.next_reader.fetch_add(1, Ordering::Relaxed);
        let reader = &self.readers[turn % self.readers.len()];
        let sent = reader.send(request(reply)).await;
        sent.map_err(|_| self.health.stopped_error())?;
        answer.await.map_err(|_| self.health.stopped_error())?
    }
}
