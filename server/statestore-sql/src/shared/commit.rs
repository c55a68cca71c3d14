//! Commits a batch in one transaction.
//!
//! If the database supports it, the transaction is a single statement that commits all items or none. Otherwise, or if
//! that statement does not apply, the transaction runs *stepwise*: statement by statement, with a result for each item.

use std::collections::{BTreeSet, HashMap};

use callboard_migrations::entities::spill_slot;
use callboard_statestore::{ActorCommit, CommitBatch, CommitResult, Error};
use callboard_types::{ActorId, Revision, ShardId};

use super::{
    commit_status::Checks,
    dialect::{CommitError, Failure},
    fences::lock,
    lookup::Lookup,
    writer::Writer,
};
use crate::{
    maintenance::{Executor as _, extend_slot},
    plan::{CommitPlan, log::position_in_use},
    rows::{Action, Rows},
    writes,
};

mod unordered;

/// The maximum number of attempts to write a batch. An attempt fails if a spill table is emptied after its upper bound
/// was raised, but before the batch writes to it.
const SPILL_ATTEMPTS: usize = 3;

/// The result of running a batch's statements, before COMMIT.
enum Attempt {
    /// All items that passed their checks (possibly none) are written, and the transaction is still open.
    Written(Vec<CommitResult>),
    /// A spill table was emptied concurrently, so the batch must be retried.
    SpillTableEmptied,
}

impl Writer {
    /// Commits the items that pass the fence and revision checks. Returns a result for every item.
    pub(super) async fn commit(
        &mut self,
        batch: &CommitBatch,
    ) -> Result<Vec<CommitResult>, Failure> {
        let all_committed = vec![CommitResult::Committed; batch.len()];
        if batch.is_empty() {
            return Ok(all_committed);
        }
        let committed = match self.commit_single_statement(batch, &all_committed).await {
            Ok(true) => Ok(all_committed),
            Ok(false) => self.commit_stepwise(batch, &all_committed).await,
            Err(failure) => Err(failure),
        };
        if committed.is_err() {
            // The retry must run stepwise. The single statement may be the cause, for example by taking too long. And a
            // stepwise attempt may have cached the fence versions of a database that then failed the check of the mark.
            self.link.server.fence_versions().forget(batch);
        }
        committed
    }

    /// Tries to commit all items in one round trip. Returns false if nothing was written and the batch must run stepwise.
    async fn commit_single_statement(
        &mut self,
        batch: &CommitBatch,
        all: &[CommitResult],
    ) -> Result<bool, Failure> {
        self.link.ready().await?;
        if !self.link.has_single_statement_commit() {
            return Ok(false);
        }
        let Some(fences) = self.link.server.fence_versions().of(batch) else { return Ok(false) };
        let Some(plan) = unordered::rewrite(CommitPlan::new(batch, all, &self.ring)) else {
            return Ok(false);
        };
        self.extend_spill_tables(&plan).await?;
        match self.link.commit_single_statement(&fences, &plan).await {
            Ok(is_committed) => Ok(is_committed),
            // The caller must learn of a busy or full database.
            Err(CommitError::RolledBack(
                failure @ (Failure::Conflict(_) | Failure::Server(Error::Unavailable(_))),
            )) => Err(failure),
            Err(CommitError::RolledBack(_)) => Ok(false),
            Err(CommitError::Unknown(why)) => {
                self.resolve_commit(batch, all, Checks::Assumed, why).await.map(|()| true)
            }
        }
    }

    async fn commit_stepwise(
        &mut self,
        batch: &CommitBatch,
        all: &[CommitResult],
    ) -> Result<Vec<CommitResult>, Failure> {
        for _ in 0..SPILL_ATTEMPTS {
            let plan = CommitPlan::new(batch, all, &self.ring);
            self.extend_spill_tables(&plan).await?;
            let results = match self.attempt(batch, plan).await {
                Ok(Attempt::Written(results)) => results,
                Ok(Attempt::SpillTableEmptied) => {
                    self.link.roll_back().await;
                    continue;
                }
                Err(failure) => {
                    self.link.roll_back().await;
                    return Err(failure);
                }
            };
            if !results.contains(&CommitResult::Committed) {
                self.link.roll_back().await;
                return Ok(results);
            }
            return match self.link.commit().await {
                Ok(()) => Ok(results),
                Err(CommitError::RolledBack(failure)) => Err(failure),
                Err(CommitError::Unknown(why)) => {
                    self.resolve_commit(batch, &results, Checks::Known, why).await.map(|()| results)
                }
            };
        }
        Err(Error::Unavailable(
            "the commit repeatedly conflicted with the cleanup of expired call outcomes".into(),
        )
        .into())
    }

    /// Writes everything inside a transaction and leaves it open. `plan` covers the whole batch.
    async fn attempt<'a>(
        &mut self,
        batch: &'a CommitBatch,
        mut plan: CommitPlan<'a>,
    ) -> Result<Attempt, Failure> {
        self.link.begin().await?;
        let mut results = self.check_fences(batch).await?;
        if results.iter().any(|result| *result != CommitResult::Committed) {
            plan = CommitPlan::new(batch, &results, &self.ring);
        }
        let mismatches = self.write_actors(&plan.actors).await?;
        if !mismatches.is_empty() {
            for (item, result) in batch.actors.iter().zip(&mut results) {
                if let Some(&stored) = mismatches.get(&item.id) {
                    *result = CommitResult::RevisionMismatch { stored };
                }
            }
            plan = CommitPlan::new(batch, &results, &self.ring);
        }
        self.link.write(&writes::tombstones(&plan)).await?;
        for write in writes::dependent_rows(&plan) {
            match self.link.write(&write).await {
                // A duplicate key is the only fatal error of a statement.
                Err(Failure::Server(Error::Fatal(_))) if write.action == Action::Append => {
                    return Err(position_in_use().into());
                }
                written => written?,
            }
        }
        if self.spill(&plan).await? {
            Ok(Attempt::Written(results))
        } else {
            Ok(Attempt::SpillTableEmptied)
        }
    }

    /// Locks the batch's fence rows. Returns `FenceLost` for the items whose epoch does not match, and `Committed` for
    /// the others.
    async fn check_fences(&mut self, batch: &CommitBatch) -> Result<Vec<CommitResult>, Failure> {
        let shards = shards(batch);
        let shards: BTreeSet<&ShardId> = shards.iter().collect();
        let fences = lock(&mut self.link, Lookup::FencesShared, &shards).await?;
        // A restore changes the versions of the fence rows, so the first commit after it is never a single statement.
        // Where every commit is stepwise, the check would slow all of them down, so it runs only after a sign of trouble.
        if self.link.has_single_statement_commit() || self.link.server.marks.is_in_doubt() {
            self.link.verify_mark().await?;
        }
        Ok(fences.check_batch(batch))
    }

    /// Writes the actor rows that have the expected revision. Returns the stored revisions of the others.
    async fn write_actors<'a>(
        &mut self,
        items: &[&'a ActorCommit],
    ) -> Result<HashMap<&'a ActorId, Revision>, Failure> {
        let written = self.link.write_actors(items).await?;
        let missed = items.iter().zip(written).filter(|(_, is_written)| !is_written);
        let ids: Vec<&ActorId> = missed.map(|(item, _)| &item.id).collect();
        let stored = self.revisions(&ids).await?;
        Ok(ids.into_iter().zip(stored).collect())
    }

    /// Returns the stored revisions of actors, or zero for an actor without a row.
    pub(super) async fn revisions(&mut self, ids: &[&ActorId]) -> Result<Vec<Revision>, Failure> {
        let mut stored = vec![Revision::ZERO; ids.len()];
        for (at, row) in self.link.look_up(Lookup::Revisions, &writes::actor_keys(ids)).await? {
            stored[at] = Revision(row.counter(1)?);
        }
        Ok(stored)
    }

    /// Inserts packs into their spill tables. Returns false if a table's upper bound is too low, because the table was
    /// emptied concurrently.
    async fn spill(&mut self, plan: &CommitPlan<'_>) -> Result<bool, Failure> {
        let tables = &plan.spill;
        if tables.is_empty() {
            return Ok(true);
        }
        let slots = Rows::of(spill_slot::Entity, &Vec::from_iter(tables.keys()))
            .equal(spill_slot::Column::Slot, |slot| *slot as u64)
            .rows;
        let mut slot_ends = HashMap::new();
        for (_, row) in self.link.look_up(Lookup::SlotsShared, &slots).await? {
            slot_ends.insert(row.position(1)?, row.number(2)?);
        }
        for (slot, spill) in tables {
            let stored = slot_ends.get(slot).copied().unwrap_or(0);
            self.slots[*slot] = stored;
            if stored < spill.end {
                return Ok(false);
            }
        }
        for (slot, spill) in tables {
            self.link.write(&writes::packs(*slot, &spill.packs)).await?;
        }
        Ok(true)
    }

    /// Raises the upper bounds of the spill tables that a batch will write to. Readers skip a table if the call that
    /// they are looking for is newer than its bound.
    ///
    /// This runs in a separate transaction before the batch, once per table and period. If the batch then fails, the
    /// bound is too high, which is harmless.
    async fn extend_spill_tables(&mut self, plan: &CommitPlan<'_>) -> Result<(), Failure> {
        for (slot, end) in plan.raised_bounds(&self.slots) {
            let extend = extend_slot(self.link.backend(), slot, end);
            let used = self.link.ready().await?;
            match self.link.query(&extend).await {
                Err(Failure::Lost(_)) if used => {
                    self.link.ready().await?;
                    self.link.query(&extend).await?;
                }
                done => drop(done?),
            }
            self.slots[slot] = end;
        }
        Ok(())
    }
}

/// Returns the shards that a batch writes to.
pub(super) fn shards(batch: &CommitBatch) -> BTreeSet<ShardId> {
    batch.fences().map(|(shard, _)| shard).collect()
}
