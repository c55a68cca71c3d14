//! Determines the status of a commit whose response was lost.
//!
//! The lookup locks the batch's fence rows exclusively, on a new connection. The old transaction holds those rows until
//! it commits or rolls back, so getting the lock proves that it has ended. If this node still owns the shards, no other
//! node has written their rows since. The rows then show whether the batch was applied, since it is applied entirely or
//! not at all.
//!
//! The result can be trusted only after the lookup's own transaction has committed, for three reasons:
//!
//! * A single-statement commit may not have reached the server yet. The lookup rewrites the fence rows, and once that is
//!   committed, the statement can no longer write anything (`fence_versions.rs`).
//! * After a restart, a server can show rows that its synchronous standby does not have yet. COMMIT waits for the
//!   standby.
//! * Clusters such as Galera detect a conflict between the lookup and the old transaction only at COMMIT.

use std::{cmp::Ordering, collections::BTreeSet, time::Duration};

use callboard_statestore::{ActorCommit, CommitBatch, CommitResult, Error};
use callboard_types::{ActorId, Revision, ShardId};
use tokio::time::{Instant, sleep};

use super::{commit::shards, dialect::Failure, fences::lock, lookup::Lookup, writer::Writer};
use crate::{columns, fences::shard_of, maintenance::Executor as _, reads::Reads, writes};

/// How long to keep trying to determine the status while the database accepts connections. After the timeout, the batch's
/// actors are reloaded from their rows, and an actor with snapshot durability loses its unsaved changes.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(600);
/// The initial and the maximum delay between lookup attempts.
const PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(200));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CommitStatus {
    Committed,
    RolledBack,
    /// The status cannot be determined, because another commit, normally a new owner's, may have written the rows.
    Unknowable,
}

/// Whether the results of a commit's fence and revision checks arrived before its response was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Checks {
    Known,
    /// The commit was a single statement, which may have failed a check.
    Assumed,
}

impl Writer {
    /// Succeeds if a batch was committed. No other request for its shards runs during the lookup.
    pub(super) async fn resolve_commit(
        &mut self,
        batch: &CommitBatch,
        results: &[CommitResult],
        checks: Checks,
        why: Failure,
    ) -> Result<(), Failure> {
        let mut until = Instant::now() + LOOKUP_TIMEOUT;
        let mut pause = PAUSE.0;
        let status = loop {
            let looked = match self.link.ready().await {
                Ok(_) => self.look_up_status(batch, results, checks).await,
                // Giving up during an outage would gain nothing, because the actors could not be reloaded either.
                Err(failure) => {
                    until = Instant::now() + LOOKUP_TIMEOUT;
                    Err(failure)
                }
            };
            match self.finish(looked).await {
                Ok(status) => break Ok(status),
                Err(Failure::Server(error @ (Error::Fatal(_) | Error::Refused(_)))) => {
                    break Err(error);
                }
                Err(failure) if Instant::now() >= until || self.health.is_closing() => {
                    break Err(Error::OutcomeUnknown(format!(
                        "{why}; looking up the commit's status also failed: {failure}"
                    )));
                }
                Err(failure) => *self.health.stall_cause() = Some(failure.to_string()),
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE.1);
        };
        // If another writer is still stalled, its next attempt sets the cause again.
        *self.health.stall_cause() = None;
        let status = status?;
        tracing::info!(%why, fate = ?status, "looked up the status of a commit whose response was lost");
        metrics::counter!(crate::metric_names::LOOKED_UP_TOTAL).increment(1);
        match status {
            CommitStatus::Committed => Ok(()),
            CommitStatus::RolledBack => Err(why.into_retryable()),
            CommitStatus::Unknowable => Err(Error::OutcomeUnknown(format!(
                "{why}; the commit's status cannot be looked up, because its \
                    shards have a new owner or another commit wrote its rows"
            ))
            .into()),
        }
    }

    /// Finds out whether a batch was committed, by looking for one row that it wrote: an actor, an outbox or an inbox row.
    async fn look_up_status(
        &mut self,
        batch: &CommitBatch,
        results: &[CommitResult],
        checks: Checks,
    ) -> Result<CommitStatus, Failure> {
        self.link.begin().await?;
        let all = shards(batch);
        let shard_ids: BTreeSet<&ShardId> = all.iter().collect();
        let fences = lock(&mut self.link, Lookup::FencesExclusive, &shard_ids).await?;
        let (of_actors, of_inbox) = results.split_at(batch.actors.len());
        let written = |result: &CommitResult| *result == CommitResult::Committed;
        let mut actors: Vec<_> = batch.actors.iter().zip(of_actors).collect();
        actors.retain(|(_, result)| written(result));
        // The transaction is atomic, so it is enough to check one actor in a shard that this node still owns. Only an
        // actor that got a new revision will do. A commit that only deletes inbox rows leaves the revision unchanged.
        actors.retain(|(item, _)| item.record.revision > item.previous);
        let is_ours =
            |item: &ActorCommit| fences.holds(&shard_of(&item.id, item.shard), item.epoch);
        let witness = actors.iter().find(|(item, _)| is_ours(item)).or(actors.first());
        if let Some((item, _)) = witness {
            let ids: [&ActorId; 1] = [&item.id];
            let stored = self.revisions(&ids).await?.first().copied().unwrap_or(Revision::ZERO);
            return Ok(match stored.cmp(&item.record.revision) {
                // Revisions never decrease, even across owners, so a lower revision means that the write was not
                // applied.
                Ordering::Less => CommitStatus::RolledBack,
                // If the revision check failed, an earlier commit wrote this revision.
                Ordering::Equal if checks == Checks::Assumed && !self.has_record(item).await? => {
                    CommitStatus::Unknowable
                }
                Ordering::Equal if is_ours(item) => CommitStatus::Committed,
                _ => CommitStatus::Unknowable,
            });
        }
        // No actor got a new revision. Look for an outbox row instead, which such a commit may still have written.
        let reads = Reads(self.link.backend());
        let sender = batch
            .actors
            .iter()
            .zip(of_actors)
            .find(|(item, result)| written(result) && !item.outbox.is_empty() && is_ours(item));
        if let Some((item, _)) = sender {
            let first = &item.outbox[0];
            let select = reads.outbox_row(&shard_of(&item.id, item.shard), first.sequence);
            let stored = self.link.select(select).await?;
            let is_sent =
                stored.iter().any(|row| *row.key == *item.id.key && row.item == first.item);
            return Ok(if is_sent { CommitStatus::Committed } else { CommitStatus::RolledBack });
        }
        let call = batch.inbox.iter().zip(of_inbox).find(|(item, result)| {
            written(result) && fences.holds(&shard_of(&item.id, item.shard), item.epoch)
        });
        match call {
            Some((item, _)) => {
                let select = reads.inbox_row(&shard_of(&item.id, item.shard), item.sequence);
                let stored = self.link.select(select).await?;
                let is_accepted =
                    stored.iter().any(|row| row.id == item.id && row.call == item.call);
                Ok(if is_accepted { CommitStatus::Committed } else { CommitStatus::RolledBack })
            }
            // The batch changed no row that can be checked, so report a rollback, which makes the caller retry. That is
            // safe, because deleting inbox rows, completing deliveries and applying broadcast steps are idempotent. The
            // retry also detects whether this node has lost the shard.
            None if batch.inbox.is_empty() && only_clears(batch, of_actors) => {
                Ok(CommitStatus::RolledBack)
            }
            None => Ok(CommitStatus::Unknowable),
        }
    }

    /// Returns true if an actor's row has exactly the contents that this commit writes.
    async fn has_record(&mut self, item: &ActorCommit) -> Result<bool, Failure> {
        match self.link.look_up(Lookup::Load, &writes::actor_keys(&[&item.id])).await?.first() {
            Some((_, row)) => Ok(columns::actor(&**row)? == item.record),
            None => Ok(false),
        }
    }
}

/// Returns true if no written actor got a new revision, so that the batch only deletes completed inbox rows.
fn only_clears(batch: &CommitBatch, results: &[CommitResult]) -> bool {
    let mut written = batch.actors.iter().zip(results);
    written.all(|(item, result)| {
        *result != CommitResult::Committed || item.record.revision == item.previous
    })
}
