//! Commits one transaction, with retries and recovery from unknown outcomes.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, atomic::Ordering},
};

use callboard_statestore::{ClaimResult, CommitBatch, CommitResult, Error, ShardClaim, StateStore};
use callboard_types::{Epoch, NodeId, ShardId, Tick};
use tokio::sync::watch;

use super::{
    Shared,
    causes::Causes,
    failures::{Failures, UNCONFIRMED},
    group::Group,
    machine_batching::PartitionSet,
    parts,
};
use crate::metrics;

/// A finished transaction and its results. The results are `None` if the store has failed permanently.
pub(super) type FinishedTransaction = (Group, Option<Vec<Option<CommitResult>>>);

/// The state shared by a writer's transactions.
pub(super) struct Committer {
    pub(super) store: Arc<dyn StateStore>,
    pub(super) node: NodeId,
    pub(super) shared: Arc<Shared>,
    pub(super) fatal: watch::Sender<Option<String>>,
}

impl Committer {
    pub(super) async fn commit(self: Arc<Self>, group: Group) -> FinishedTransaction {
        let started = Tick::now();
        let results = self.commit_until_known(group.partitions, &group.batch).await;
        let micros = Tick::now().micros_since(started);
        metrics::commit(micros, group.batch.actors.len());
        self.shared.record_duration(micros);
        (group, results)
    }

    /// Retries a batch until it has a result for each item. An item's result is `None` if it is unknown. Returns `None`
    /// if the store has failed permanently.
    async fn commit_until_known(
        &self,
        partitions: PartitionSet,
        batch: &CommitBatch,
    ) -> Option<Vec<Option<CommitResult>>> {
        let mut failures = Failures::none(&self.shared, partitions);
        loop {
            match failures.watch(&*self.store, self.store.commit(batch.clone())).await {
                Ok(results) => {
                    failures.finish();
                    report_lost_commits(batch, &results);
                    return Some(results.into_iter().map(Some).collect());
                }
                Err(Error::Unavailable(why)) => {
                    tracing::warn!(%why, failures = failures.count + 1, "failed to commit; retrying");
                    failures.record_and_back_off(&why).await;
                }
                Err(Error::OutcomeUnknown(why)) => {
                    tracing::warn!(%why, "the outcome of a commit is unknown; reloading its actors");
                    let lost = self.claim_again(batch, failures).await?;
                    return Some(unknown_results(batch, &lost));
                }
                Err(Error::Rejected(_)) => {
                    failures.finish();
                    return self.commit_in_parts(partitions, batch).await;
                }
                Err(error @ (Error::Fatal(_) | Error::Refused(_))) => {
                    self.give_up(&error);
                    return None;
                }
            }
        }
    }

    /// Bisects a rejected batch to find the items that the store rejects, and commits the others.
    async fn commit_in_parts(
        &self,
        partitions: PartitionSet,
        batch: &CommitBatch,
    ) -> Option<Vec<Option<CommitResult>>> {
        let Some(halves) = parts::halve(batch) else {
            return Some(vec![Some(CommitResult::Rejected); batch.len()]);
        };
        let mut results = vec![None; batch.len()];
        for part in halves {
            let part_results = Box::pin(self.commit_until_known(partitions, &part.batch)).await?;
            for (at, result) in part.indexes.into_iter().zip(part_results) {
                results[at] = result;
            }
        }
        Some(results)
    }

    /// Claims a batch's shards again after a commit with an unknown outcome. Once the claim returns, that transaction
    /// has either finished or can no longer commit. Only then is it safe to read the rows. Returns the shards that
    /// another epoch has taken over.
    async fn claim_again(
        &self,
        batch: &CommitBatch,
        mut failures: Failures<'_>,
    ) -> Option<HashMap<ShardId, Epoch>> {
        let shards: HashSet<_> = batch.fences().collect();
        let claims: Vec<ShardClaim> = shards
            .into_iter()
            .map(|(shard, epoch)| ShardClaim { shard, epoch, node: self.node })
            .collect();
        loop {
            match self.store.claim(&claims).await {
                Ok(answers) => {
                    failures.finish();
                    let lost = claims.into_iter().zip(answers).filter_map(|(claim, answer)| {
                        let ClaimResult::Lost { stored } = answer else { return None };
                        Some((claim.shard, stored))
                    });
                    return Some(lost.collect());
                }
                Err(error @ (Error::Fatal(_) | Error::Refused(_))) => {
                    self.give_up(&error);
                    return None;
                }
                Err(error) => {
                    tracing::warn!(%error, failures = failures.count + 1,
                        "failed to reclaim shards after a commit with an unknown outcome; retrying");
                    if let Error::Unavailable(why) = &error {
                        failures.add_cause(why);
                    }
                    failures.record_and_back_off(UNCONFIRMED).await;
                }
            }
        }
    }

    fn give_up(&self, error: &Error) {
        tracing::error!(%error, "the state store failed");
        self.shared.causes.store(Arc::new(Causes::of("the state store failed")));
        self.shared.down.store(u64::MAX, Ordering::Relaxed);
        self.fatal.send_replace(Some(error.to_string()));
    }
}

/// Logs each actor whose row is older than a revision that the database had committed. Revisions never decrease, even if
/// an actor is deleted, so the database has lost data.
fn report_lost_commits(batch: &CommitBatch, results: &[CommitResult]) {
    for (commit, result) in batch.actors.iter().zip(results) {
        if let CommitResult::RevisionMismatch { stored } = result
            && *stored < commit.previous
        {
            tracing::error!(actor = %commit.id, committed = commit.previous.0, stored = stored.0,
                "the database has lost committed revisions of an actor, which continues from the stored revision; \
                 check the database's log, and restore a backup");
        }
    }
}

/// Builds the per-item results of a batch whose outcome is unknown. An item gets `FenceLost` if its shard is in `lost`,
/// and is left to the next owner. Any other item gets `None`, and the worker can read the store to learn its result.
fn unknown_results(
    batch: &CommitBatch,
    lost: &HashMap<ShardId, Epoch>,
) -> Vec<Option<CommitResult>> {
    let owner = |shard: &ShardId| {
        let stored = *lost.get(shard)?;
        Some(CommitResult::FenceLost { stored })
    };
    batch.fences().map(|(shard, _)| owner(&shard)).collect()
}
