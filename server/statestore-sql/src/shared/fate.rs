//! Determines the status of a commit whose response was lost.
//!
//! The lookup locks the batch's fence rows exclusively, on a new connection. The old transaction holds those rows until
//! it commits or rolls back, so getting the lock proves that it has ended. If this node still owns the shards, no other
//! node has written their rows since. The rows then show whether the batch was applied, since it is applied entirely or
//! not at all.
//!
//! The result is valid only once the lookup itself has committed. After a restart, a server can show rows that its
//! synchronous standby does not have yet, and COMMIT waits for the standby. In a cluster that certifies transactions,
//! such as Galera, a conflict between the lookup and the old transaction is detected only at COMMIT.

use std::{cmp::Ordering, collections::BTreeSet, time::Duration};

use callboard_statestore::{ActorCommit, CommitBatch, Error, Verdict};
use callboard_types::{ActorId, Revision, ShardId};
use tokio::time::{Instant, sleep};

use super::{
    commit::shards,
    dialect::Failure,
    fences::lock,
    lane::Lane,
    rows::Parameters,
    sql::{self, Statement},
};
use crate::{columns::Columns, counter::signed, fences::shard_of};

/// How long to keep trying to determine the status, which is longer than any failover. After that, the batch's actors
/// are reloaded from their rows, and an actor with snapshot durability loses its unsaved changes.
const PATIENCE: Duration = Duration::from_secs(600);
/// The initial and the maximum delay between lookup attempts.
const PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(200));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Committed,
    RolledBack,
    /// The status cannot be determined, because the shards have a new owner that may have written the stored rows.
    Unknowable,
}

impl Lane {
    /// Determines whether a batch was committed. No other request runs on this writer in the meantime.
    pub(super) async fn fate(
        &mut self,
        batch: &CommitBatch,
        verdicts: Vec<Verdict>,
        why: Failure,
    ) -> Result<Vec<Verdict>, Failure> {
        let until = Instant::now() + PATIENCE;
        let mut pause = PAUSE.0;
        let status = loop {
            let looked = self.look(batch, &verdicts).await;
            match self.finish(looked).await {
                Ok(status) => break status,
                Err(Failure::Answered(error @ (Error::Fatal(_) | Error::Refused(_)))) => {
                    return Err(error.into());
                }
                Err(failure) if Instant::now() >= until || self.health.is_closing() => {
                    return Err(
                        Error::OutcomeUnknown(format!("{why}; looking up its status failed too: {failure}")).into()
                    );
                }
                Err(_) => sleep(pause).await,
            }
            pause = (pause * 2).min(PAUSE.1);
        };
        tracing::info!(%why, fate = ?status, "looked up the status of a commit whose response was lost");
        metrics::counter!(crate::measures::LOOKED_UP_TOTAL).increment(1);
        match status {
            Fate::Committed => Ok(verdicts),
            Fate::RolledBack => Err(why.repeatable()),
            Fate::Unknowable => {
                Err(Error::OutcomeUnknown(format!("{why}; its shards have moved to another owner"))
                    .into())
            }
        }
    }

    async fn look(&mut self, batch: &CommitBatch, verdicts: &[Verdict]) -> Result<Fate, Failure> {
        self.link.begin().await?;
        let all = shards(batch);
        let all: BTreeSet<&ShardId> = all.iter().collect();
        let fences = lock(&mut self.link, Statement::FencesExclusive, &all).await?;
        let (of_actors, of_inbox) = verdicts.split_at(batch.actors.len());
        let written = |verdict: &Verdict| *verdict == Verdict::Committed;
        let mut actors: Vec<_> = batch.actors.iter().zip(of_actors).collect();
        actors.retain(|(_, verdict)| written(verdict));
        // One changed row of a shard that this node still owns proves the status of the whole transaction. Rows with an
        // unchanged revision prove nothing; a commit that only deletes inbox rows leaves the revision as it was.
        actors.retain(|(item, _)| item.record.revision > item.previous);
        let is_ours =
            |item: &ActorCommit| fences.holds(&shard_of(&item.id, item.shard), item.epoch);
        let speaker = actors.iter().find(|(item, _)| is_ours(item)).or(actors.first());
        if let Some((item, _)) = speaker {
            let ids: [&ActorId; 1] = [&item.id];
            let stored = self.revisions(&ids).await?.first().copied().unwrap_or(Revision::ZERO);
            return Ok(match stored.cmp(&item.record.revision) {
                // Revisions never decrease, even across owners.
                Ordering::Less => Fate::RolledBack,
                Ordering::Equal if is_ours(item) => Fate::Committed,
                _ => Fate::Unknowable,
            });
        }
        // A turn that did not change the revision may still have written an outbox row.
        let sender =
            batch.actors.iter().zip(of_actors).find(|(item, verdict)| {
                written(verdict) && !item.outbox.is_empty() && is_ours(item)
            });
        if let Some((item, _)) = sender {
            let first = &item.outbox[0];
            let is_sent =
                self.holds(sql::SENT, &item.id, (item.shard, first.sequence), &first.item).await?;
            return Ok(if is_sent { Fate::Committed } else { Fate::RolledBack });
        }
        let call = batch.inbox.iter().zip(of_inbox).find(|(item, verdict)| {
            written(verdict) && fences.holds(&shard_of(&item.id, item.shard), item.epoch)
        });
        match call {
            Some((item, _)) => {
                let place = (item.shard, item.sequence);
                let is_accepted = self.holds(sql::ACCEPTED, &item.id, place, &item.call).await?;
                Ok(if is_accepted { Fate::Committed } else { Fate::RolledBack })
            }
            // The batch changed no row that can be checked. Deleting inbox rows, completing deliveries and applying
            // broadcast steps are all idempotent, so the batch can be retried. The retry also detects a lost shard.
            None if batch.inbox.is_empty() && only_clears(batch, of_actors) => Ok(Fate::RolledBack),
            None => Ok(Fate::Unknowable),
        }
    }

    /// Returns true if the inbox or outbox has a row at this shard and sequence number, with the given actor and
    /// content.
    async fn holds(
        &mut self,
        table: Statement,
        id: &ActorId,
        (shard, sequence): (u32, u64),
        content: &[u8],
    ) -> Result<bool, Failure> {
        let parameters = Parameters::default()
            .and(&*id.system)
            .and(&*id.actor_type)
            .and(i64::from(shard))
            .and(signed(sequence));
        match self.link.rows(table, parameters).await?.first() {
            Some(row) => Ok(row.text(0)? == &*id.key && row.bytes(1)? == content),
            None => Ok(false),
        }
    }
}

/// Returns true if no written actor got a new revision, so that the batch only deletes completed inbox rows.
fn only_clears(batch: &CommitBatch, verdicts: &[Verdict]) -> bool {
    let mut written = batch.actors.iter().zip(verdicts);
    written.all(|(item, verdict)| {
        *verdict != Verdict::Committed || item.record.revision == item.previous
    })
}
