//! Detects that the database was restored to an earlier point, or now belongs to another cluster.
//!
//! Each node has a *mark*: a counter in its own row of `store_meta`, which only that node advances. The node remembers the
//! last value that it committed. If the row holds less, the database has lost acknowledged commits. The store then refuses
//! every request until the node has discarded what it derived from them, and calls [`SqlStore::resume`].
//!
//! Each snapshot checks the mark too. On a shared database, so does each new connection, and each write other than a commit.
//! Commits are protected by their fence rows. A stepwise commit also checks the mark after a failure, and wherever stepwise
//! commits are the exception.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use async_recursion::async_recursion as boxed;
use callboard_statestore::{ClaimResult, Error, ShardClaim};
use callboard_types::{Millis, NodeId};
use tokio::sync::oneshot;

use crate::{
    SqlStore,
    reads::Reads,
    requests::{Reply, WriteRequest},
    select::Select,
};

/// The row that holds the cluster id.
pub(crate) const CLUSTER_ROW: &str = "cluster_id";
/// The row that holds the time at which a node last resumed after a restore.
pub(crate) const RESTORED_ROW: &str = "restored_at";

/// What the database records about its cluster and about one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MarkRecord {
    /// The cluster that the database belongs to, if any.
    pub cluster: Option<String>,
    /// The node's mark, or 0 if it has none.
    pub mark: u64,
    /// When a node last resumed after a restore, if one ever did.
    pub restored_at: Option<Millis>,
}

impl MarkRecord {
    /// Reads the cluster's rows of `store_meta`, and the mark in the row with this name.
    pub(crate) fn select(backend: sea_orm::DbBackend, row: &str) -> Select<(String, String)> {
        Reads(backend).meta(&[CLUSTER_ROW, RESTORED_ROW, row])
    }

    pub(crate) fn decode(rows: Vec<(String, String)>) -> Result<Self, Error> {
        let mut record = Self::default();
        for (name, value) in rows {
            let damaged = |_| Error::Rejected(format!("store_meta.{name} is not a number"));
            match name.as_str() {
                CLUSTER_ROW => record.cluster = Some(value),
                RESTORED_ROW => record.restored_at = Some(Millis(value.parse().map_err(damaged)?)),
                _ => record.mark = value.parse().map_err(damaged)?,
            }
        }
        Ok(record)
    }
}

/// A transaction on the rows of a [`MarkRecord`].
#[derive(Clone, Debug)]
pub(crate) enum MarkStep {
    /// Reads the mark of any node.
    Read(NodeId),
    /// Reads this node's mark, and notices if it has gone back.
    Check,
    /// Advances this node's mark, unless the database is not the expected one.
    Advance,
    /// Accepts a restored database, and records the time.
    Resume(Millis),
    /// Replaces the first cluster id with the second.
    ReplaceCluster(String, String),
}

/// The state of this node's mark, shared by the store's handles and tasks.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// This node and its cluster. Nothing is checked until they are set.
    owner: OnceLock<(NodeId, String)>,
    /// The highest mark that the database is known to have committed.
    known: AtomicU64,
    is_rolled_back: AtomicBool,
    /// True if a write has finished since the mark last advanced.
    has_written: AtomicBool,
    /// True if a write or a check has failed since the mark last advanced.
    is_in_doubt: AtomicBool,
}

impl Marks {
    pub(crate) fn is_tracking(&self) -> bool {
        self.owner.get().is_some()
    }

    /// Returns the known mark. Call it before the database is read, or a concurrent advance would look like a restore.
    pub(crate) fn known(&self) -> u64 {
        self.known.load(Ordering::Acquire)
    }

    /// Returns the name of this node's row.
    pub(crate) fn own_row(&self) -> String {
        row_of(self.owner.get().map_or(NodeId::ZERO, |(node, _)| *node))
    }

    /// Returns the name of the mark's row that a step reads.
    pub(crate) fn row_for(&self, step: &MarkStep) -> String {
        match step {
            MarkStep::Read(node) => row_of(*node),
            _ => self.own_row(),
        }
    }

    pub(crate) fn record_write(&self) {
        self.has_written.store(true, Ordering::Relaxed);
    }

    /// Records a failure that a replacement of the database would also cause.
    pub(crate) fn doubt(&self) {
        self.is_in_doubt.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(Ordering::Relaxed)
    }

    /// Fails from the detection of a restore until the node resumes.
    pub(crate) fn check_open(&self) -> Result<(), Error> {
        if !self.is_rolled_back.load(Ordering::Acquire) {
            return Ok(());
        }
        Err(Error::Unavailable(
            "the database was restored to an earlier point, and the node is discarding its newer data".into(),
        ))
    }

    /// Fails unless `record` is from this cluster's database and has at least the mark `known`.
    pub(crate) fn verify(&self, known: u64, record: &MarkRecord) -> Result<(), Error> {
        self.verify_cluster(record).inspect_err(|_| self.doubt())?;
        if record.mark < known {
            self.is_rolled_back.store(true, Ordering::Release);
        }
        self.check_open()
    }

    fn verify_cluster(&self, record: &MarkRecord) -> Result<(), Error> {
        let Some((_, ours)) = self.owner.get() else { return Ok(()) };
        let owner = match &record.cluster {
            Some(stored) if stored == ours => return Ok(()),
            Some(stored) => format!("cluster {stored}"),
            None => "no cluster".to_owned(),
        };
        Err(Error::Unavailable(format!(
            "the database belongs to {owner}, but this node belongs to cluster {ours}"
        )))
    }

    /// Applies a step to the record that its transaction has read. Returns the rows to write, as names and values.
    pub(crate) fn apply(
        &self,
        step: &MarkStep,
        known: u64,
        record: &mut MarkRecord,
    ) -> Vec<(String, String)> {
        match step {
            MarkStep::Check => {
                // The caller finds the result in the record and in `is_rolled_back`.
                let _verified = self.verify(known, record);
                Vec::new()
            }
            MarkStep::Advance if self.verify(known, record).is_ok() => {
                self.is_in_doubt.store(false, Ordering::Relaxed);
                record.mark += 1;
                vec![(self.own_row(), record.mark.to_string())]
            }
            MarkStep::Resume(at) if self.verify_cluster(record).is_ok() => {
                record.mark = record.mark.max(known) + 1;
                let at = record.restored_at.map_or(*at, |stored| stored.max(*at));
                record.restored_at = Some(at);
                vec![
                    (self.own_row(), record.mark.to_string()),
                    (RESTORED_ROW.to_owned(), at.0.to_string()),
                ]
            }
            MarkStep::ReplaceCluster(old, new) if record.cluster.as_ref() == Some(old) => {
                record.cluster = Some(new.clone());
                vec![(CLUSTER_ROW.to_owned(), new.clone())]
            }
            _ => Vec::new(),
        }
    }
}

fn row_of(node: NodeId) -> String {
    format!("mark_{node}")
}

impl SqlStore {
    /// Reads the database's cluster and the mark of any node.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    #[boxed]
    pub async fn read_mark(&self, node: NodeId) -> Result<MarkRecord, Error> {
        self.mark_step(MarkStep::Read(node)).await
    }

    /// Starts to check that the database belongs to `cluster`, and that it still has the node's mark. `known` is the
    /// last mark of the node's previous process, or 0. Afterwards, see [`is_rolled_back`](Self::is_rolled_back).
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    #[boxed]
    pub async fn track_marks(&self, cluster: &str, node: NodeId, known: u64) -> Result<(), Error> {
        let record = self.read_mark(node).await?;
        self.marks.owner.get_or_init(|| (node, cluster.to_owned()));
        self.marks.known.fetch_max(known.max(record.mark), Ordering::AcqRel);
        self.marks.is_rolled_back.store(record.mark < known, Ordering::Release);
        self.marks.record_write();
        Ok(())
    }

    /// Advances this node's mark, and returns what the database then records. Writes nothing if the database belongs to
    /// another cluster or [was restored](Self::is_rolled_back).
    ///
    /// # Errors
    /// Fails if the store cannot be written.
    #[boxed]
    pub async fn advance_mark(&self) -> Result<MarkRecord, Error> {
        self.marks.has_written.store(false, Ordering::Relaxed);
        let advanced = self.mark_step(MarkStep::Advance).await;
        let record = advanced.inspect_err(|_| self.marks.record_write())?;
        if self.marks.verify_cluster(&record).is_ok() {
            self.marks.known.fetch_max(record.mark, Ordering::AcqRel);
        }
        Ok(record)
    }

    /// Like [`advance_mark`](Self::advance_mark), but writes nothing.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    #[boxed]
    pub async fn check_mark(&self) -> Result<MarkRecord, Error> {
        self.mark_step(MarkStep::Check).await
    }

    /// Returns the highest mark of this node that the database has committed.
    #[must_use]
    pub fn mark(&self) -> u64 {
        self.marks.known()
    }

    /// Returns true if the store was written since the mark last advanced.
    #[must_use]
    pub fn has_unmarked_writes(&self) -> bool {
        self.marks.has_written.load(Ordering::Relaxed)
    }

    /// Returns true if the database has lost a mark of this node. Until [`resume`](Self::resume), every method of
    /// `StateStore` then fails with [`Error::Unavailable`].
    #[must_use]
    pub fn is_rolled_back(&self) -> bool {
        self.marks.check_open().is_err()
    }

    /// Claims shards although the database [was restored](Self::is_rolled_back), so that waiting commits will fail.
    ///
    /// # Errors
    /// Fails if the store cannot be written.
    #[boxed]
    pub async fn fence(&self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Error> {
        self.monitor(|reply| WriteRequest::Claim(claims.to_vec(), reply)).await
    }

    /// Accepts a restored database, and records the time `at` in it.
    ///
    /// # Errors
    /// Fails if the store cannot be written, or belongs to another cluster.
    #[boxed]
    pub async fn resume(&self, at: Millis) -> Result<MarkRecord, Error> {
        let record = self.mark_step(MarkStep::Resume(at)).await?;
        self.marks.verify_cluster(&record)?;
        self.marks.known.fetch_max(record.mark, Ordering::AcqRel);
        self.marks.is_rolled_back.store(false, Ordering::Release);
        Ok(record)
    }

    /// Gives the database of cluster `old` to cluster `new`. Nodes of the old cluster can then claim no shard.
    ///
    /// # Errors
    /// Fails if the store cannot be written, or belongs to a third cluster.
    #[boxed]
    pub async fn replace_cluster(&self, old: &str, new: &str) -> Result<(), Error> {
        let step = MarkStep::ReplaceCluster(old.to_owned(), new.to_owned());
        if self.mark_step(step).await?.cluster.as_deref() == Some(new) {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "the database no longer belongs to cluster {old}; another recovery may be running"
        )))
    }

    async fn mark_step(&self, step: MarkStep) -> Result<MarkRecord, Error> {
        self.monitor(|reply| WriteRequest::Mark(step, reply)).await
    }

    /// Sends a request that neither waits for the commits to a shared database, nor is refused after a restore.
    pub(crate) async fn monitor<T>(
        &self,
        job: impl FnOnce(Reply<T>) -> WriteRequest,
    ) -> Result<T, Error> {
        self.health.check()?;
        let (reply, answer) = oneshot::channel();
        let sent = self.monitor.send(job(reply)).await;
        sent.map_err(|_| self.health.stopped_error())?;
        answer.await.map_err(|_| self.health.stopped_error())?
    }
}
