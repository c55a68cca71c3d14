//! The only task that writes. It takes requests from a bounded channel, and finishes each one even if its caller has
//! stopped waiting.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use callboard_migrations::tables::SPILL_TABLES;
use callboard_statestore::{ClaimResult, DeadLetterRow, Error, ShardClaim};
use callboard_types::{ShardId, Tick, limits::DELIVERED_WINDOW_MS};
use tokio::sync::{Notify, mpsc};

use crate::{
    columns::Columns,
    counter::unsigned,
    fences::{Changes, Fences},
    health::Health,
    requests::{Reply, WriteRequest, wrong_cluster},
    ring::Ring,
    sqlite::{
        self,
        checkpoint::{PASSIVE_CHECKPOINT, START_BYTES},
        connection::{Parameters, StoreConnection},
        sql::{BEGIN, Statements},
    },
};

mod commit;
mod shrink;
mod workflow;

/// The maximum number of message ids that one expiry request deletes. Commits wait while it runs.
const EXPIRE_IDS_MAX: i64 = 1_000;
const RECORD_CLUSTER: &str = "INSERT INTO \"store_meta\" (\"name\", \"value\") VALUES ('cluster_id', ?) \
                              ON CONFLICT (\"name\") DO NOTHING";
const CLUSTER: &str = "SELECT \"value\" FROM \"store_meta\" WHERE \"name\" = 'cluster_id'";

/// Returns the recorded cluster id.
pub(crate) async fn cluster_id(connection: &mut StoreConnection) -> Result<Option<String>, Error> {
    let rows = connection.run_static(CLUSTER).await?;
    rows.first().map(|row| row.text(0).map(ToOwned::to_owned)).transpose()
}

/// How much was written since the last checkpoint.
#[derive(Debug, Default)]
pub(crate) struct WriteVolume {
    /// The estimated number of bytes written.
    pub(crate) bytes: AtomicU64,
    /// Notified after each commit.
    pub(crate) more: Notify,
}

/// The writer's connection and its cached copy of the database's metadata.
#[derive(Debug)]
pub(crate) struct Writer {
    pub(crate) connection: StoreConnection,
    pub(crate) epoch: u64,
    pub(crate) fences: Fences,
    pub(crate) ring: Arc<Ring>,
    /// The upper bounds that are stored in `spill_slot`. During a commit, the ring's bounds can be higher.
    pub(crate) slots: [i64; SPILL_TABLES],
    pub(crate) statements: Statements,
    pub(crate) health: Arc<Health>,
    pub(crate) written: Arc<WriteVolume>,
}

impl Writer {
    /// Runs requests until the store is closed or all senders are dropped.
    pub(crate) async fn run(mut self, mut jobs: mpsc::Receiver<WriteRequest>) -> StoreConnection {
        let mut shrinker = shrink::Shrinker::new();
        while let Some(job) = shrinker.until_job(&mut self, &mut jobs).await {
            match job {
                WriteRequest::Claim(claims, reply) => {
                    let done = self.claim(&claims).await;
                    self.respond(reply, done);
                }
                WriteRequest::Commit(batch, reply) => {
                    let started = Tick::now();
                    let items = batch.len();
                    let done = self.commit(batch).await;
                    metrics::histogram!(crate::metric_names::COMMIT_SECONDS)
                        .record(Tick::now().micros_since(started) as f64 / 1e6);
                    metrics::counter!(crate::metric_names::COMMIT_ITEMS_TOTAL)
                        .increment(items as u64);
                    if let Err(Error::Unavailable(_)) = &done {
                        // The log may be filling the disk, so trigger a checkpoint.
                        self.count(START_BYTES);
                    }
                    self.respond(reply, done);
                    self.written.more.notify_one();
                }
                WriteRequest::RaiseLowWater(claims, to, reply) => {
                    self.ring.adapt_width(to);
                    let changes = self.fences.raise(&claims, to);
                    let done = self.write_fences(changes).await;
                    self.respond(reply, done);
                }
                WriteRequest::Expire(reply) => {
                    let done = self.expire().await;
                    self.respond(reply, done);
                    self.written.more.notify_one();
                }
                WriteRequest::BindCluster(cluster, reply) => {
                    let done = self.bind_cluster(&cluster).await;
                    self.respond(reply, done);
                }
                WriteRequest::ForgetShards(system, actor_type, reply) => {
                    let done = self.forget_shards(&system, &actor_type).await;
                    self.respond(reply, done);
                }
                WriteRequest::InsertDeadLetters(dead_letters, reply) => {
                    let done = self.insert_dead_letters(&dead_letters).await;
                    self.respond(reply, done);
                }
                WriteRequest::DropDeadLetter(id, reply) => {
                    let done = self.drop_dead_letter(id).await;
                    self.respond(reply, done);
                }
                WriteRequest::FinishCheckpoint(reply) => {
                    let done = self.connection.run_static(PASSIVE_CHECKPOINT).await;
                    self.respond(reply, done.map(|_| ()));
                }
                WriteRequest::Close => break,
            }
        }
        self.connection
    }

    /// Sends a request's result. If the caller has stopped waiting, the result is dropped, but the work is not undone.
    fn respond<T>(&self, reply: Reply<T>, done: Result<T, Error>) {
        if let Err(error) = &done {
            self.health.record_error(error);
        }
        let _gone = reply.send(done);
    }

    async fn claim(&mut self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Error> {
        let (answers, changes) = self.fences.claim(claims);
        self.write_fences(changes).await?;
        Ok(answers)
    }

    async fn write_fences(&mut self, changes: Changes) -> Result<(), Error> {
        if changes.is_empty() {
            return Ok(());
        }
        self.begin().await?;
        let written =
            sqlite::fences::write(&mut self.connection, &mut self.statements, &changes).await;
        self.end(written).await?;
        self.fences.apply(changes);
        Ok(())
    }

    async fn forget_shards(&mut self, system: &str, actor_type: &str) -> Result<(), Error> {
        self.begin().await?;
        let forgotten = sqlite::fences::forget(&mut self.connection, system, actor_type).await;
        self.end(forgotten).await?;
        let is_other =
            |shard: &ShardId| *shard.system != *system || *shard.actor_type != *actor_type;
        self.fences.0.retain(|shard, _| is_other(shard));
        Ok(())
    }

    /// Empties one expired spill table, and deletes a bounded number of expired message ids. Returns true if more of
    /// either remains.
    async fn expire(&mut self) -> Result<bool, Error> {
        let low_water = self.fences.low_water();
        let (slot, more) = self.ring.expired(low_water);
        let before = low_water.plus(-DELIVERED_WINDOW_MS).0;
        let old = self.old_ids(before, EXPIRE_IDS_MAX).await?;
        if slot.is_none() && old == 0 {
            return Ok(false);
        }
        self.begin().await?;
        let dropped = self.delete_expired(slot, before).await;
        self.end(dropped).await?;
        if let Some(slot) = slot {
            self.slots[slot] = 0;
            self.ring.emptied(slot);
            metrics::counter!(crate::metric_names::SPILL_TABLES_EMPTIED_TOTAL).increment(1);
        }
        Ok(more || old == EXPIRE_IDS_MAX)
    }

    async fn delete_expired(&mut self, slot: Option<usize>, before: i64) -> Result<(), Error> {
        if let Some(slot) = slot {
            self.empty(slot).await?;
        }
        self.drop_old_ids(before, EXPIRE_IDS_MAX).await
    }

    async fn insert_dead_letters(&mut self, dead_letters: &[DeadLetterRow]) -> Result<(), Error> {
        self.begin().await?;
        let inserted = self.write_dead_letters(&dead_letters.iter().collect::<Vec<_>>()).await;
        self.end(inserted).await
    }

    async fn drop_dead_letter(&mut self, id: String) -> Result<bool, Error> {
        self.begin().await?;
        let dropped = self.delete_dead_letter(id).await;
        match dropped {
            Ok(was_there) => self.end(Ok(())).await.map(|()| was_there),
            Err(error) => self.end(Err(error)).await.map(|()| false),
        }
    }

    async fn empty(&mut self, slot: usize) -> Result<(), Error> {
        // Without a WHERE clause, SQLite frees the table's pages without visiting its rows.
        let text = format!("DELETE FROM \"{}\"", callboard_migrations::tables::spill_table(slot));
        self.connection.execute(text.into(), Parameters::default()).await?;
        commit::write_slots(&mut self.connection, &mut self.statements, &[(slot, 0)]).await
    }

    async fn bind_cluster(&mut self, cluster: &str) -> Result<(), Error> {
        self.begin().await?;
        let stored = self.record_cluster(cluster).await;
        let done = stored.and_then(|stored| match stored == cluster {
            true => Ok(()),
            false => Err(wrong_cluster("the data directory", &stored, cluster)),
        });
        self.end(done).await
    }

    async fn record_cluster(&mut self, cluster: &str) -> Result<String, Error> {
        let mut parameters = Parameters::with_capacity(1);
        parameters.string(cluster.to_owned());
        self.connection.execute(RECORD_CLUSTER.into(), parameters).await?;
        cluster_id(&mut self.connection).await.map(Option::unwrap_or_default)
    }

    /// Opens a transaction and checks that this process is still the writer.
    async fn begin(&mut self) -> Result<(), Error> {
        let opened = self.connection.run_static(BEGIN).await;
        let guarded = match &opened {
            Ok(rows) => rows.first().map_or(Ok(0), |row| row.number(0)),
            Err(_) => Ok(0),
        };
        match (opened, guarded) {
            (Ok(_), Ok(epoch)) => match self.check_writer_epoch(epoch) {
                Ok(()) => Ok(()),
                Err(lost) => self.end(Err(lost)).await,
            },
            (Err(error), _) | (Ok(_), Err(error)) => self.end(Err(error)).await,
        }
    }

    fn check_writer_epoch(&self, stored: i64) -> Result<(), Error> {
        if unsigned(stored) == self.epoch {
            return Ok(());
        }
        Err(Error::Fatal(format!(
            "another process opened the data directory (the database has writer epoch {stored}, but this process \
             has epoch {}). Either the directory's LOCK file was removed, or the file system does not support \
             locks",
            self.epoch
        )))
    }

    /// Commits if `done` is `Ok`, and rolls back otherwise. After an error, no part of the transaction remains.
    async fn end(&mut self, done: Result<(), Error>) -> Result<(), Error> {
        let error = match done {
            Ok(()) => match self.connection.run_static("COMMIT").await {
                Ok(_) => return Ok(()),
                Err(error) => error,
            },
            Err(error) => error,
        };
        self.roll_back().await;
        Err(error)
    }

    /// Rolls back the open transaction. Errors are ignored, because SQLite may have rolled it back already. If it is
    /// still open, the next BEGIN fails with a fatal error.
    async fn roll_back(&mut self) {
        if let Err(error) = self.connection.run_static("ROLLBACK").await {
            tracing::debug!(%error, "no transaction was left to roll back");
        }
    }

    /// Adds to the estimate of log growth that triggers checkpoints.
    fn count(&self, bytes: u64) {
        self.written.bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}
