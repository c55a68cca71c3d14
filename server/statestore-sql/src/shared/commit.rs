//! Commits a batch in one transaction.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use callboard_statestore::{
    ActorCommit, BroadcastChange, CommitBatch, CommitResult, Error, InboxInsert, OutboxDone,
    SpillPack,
};
use callboard_types::{ActorId, Revision, ShardId, shard::key_hash};

use super::{
    dialect::{CommitError, Failure},
    fences::lock,
    partition_writer::PartitionWriter,
    rows::{Parameters, keys},
    sql::Statement,
};
use crate::{
    columns::Columns,
    counter::{signed, unsigned},
    ring,
    workflow::dead_letters,
};

mod workflow;

/// The maximum number of attempts to write a batch. An attempt fails if a spill table is emptied after its upper bound
/// was raised, but before the batch writes to it.
const SPILL_ATTEMPTS: usize = 3;

/// Packs for one spill table, with their actors.
type Packs<'a> = Vec<(&'a ActorId, &'a SpillPack)>;

/// The result of running a batch's statements, before COMMIT.
enum Attempt {
    /// All items that passed their checks (possibly none) are written, and the transaction is still open.
    Written(Vec<CommitResult>),
    /// A spill table was emptied concurrently, so the batch must be retried.
    SpillTableEmptied,
}

impl PartitionWriter {
    /// Commits the items that pass the fence and revision checks. Returns a result for every item.
    pub(super) async fn commit(
        &mut self,
        batch: &CommitBatch,
    ) -> Result<Vec<CommitResult>, Failure> {
        for _ in 0..SPILL_ATTEMPTS {
            self.extend_spill_tables(batch).await?;
            let results = match self.attempt(batch).await {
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
                Err(CommitError::Unknown(why)) => self.resolve_commit(batch, results, why).await,
            };
        }
        Err(Error::Unavailable(
            "the commit repeatedly conflicted with the cleanup of expired call outcomes".into(),
        )
        .into())
    }

    /// Writes everything inside a transaction and leaves it open.
    async fn attempt(&mut self, batch: &CommitBatch) -> Result<Attempt, Failure> {
        self.link.begin().await?;
        let mut results = self.check_fences(batch).await?;
        self.write_actors(batch, &mut results).await?;
        let included = IncludedItems::of(batch, &results);
        self.insert_inbox(&included.inbox).await?;
        self.delete_completed_calls(&included.actors).await?;
        self.write_workflow(&included.actors).await?;
        self.complete_deliveries(&included.outbox_done).await?;
        self.write_dead_letters(&dead_letters(&included.actors, &included.outbox_done)).await?;
        self.apply_broadcast_steps(&included.broadcasts).await?;
        if self.spill(&included.actors).await? {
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
        let fences = lock(&mut self.link, Statement::FencesShared, &shards).await?;
        Ok(fences.check_batch(batch))
    }

    /// Writes the actor rows that have the expected revision. Sets the results of the others to `RevisionMismatch`.
    async fn write_actors(
        &mut self,
        batch: &CommitBatch,
        results: &mut [CommitResult],
    ) -> Result<(), Failure> {
        let mut items: Vec<(usize, &ActorCommit)> = batch.actors.iter().enumerate().collect();
        items.retain(|(at, _)| results[*at] == CommitResult::Committed);
        items.sort_unstable_by(|(_, a), (_, b)| a.id.cmp(&b.id));
        let rows: Vec<&ActorCommit> = items.iter().map(|(_, item)| *item).collect();
        let written = self.link.write_actors(&rows).await?;
        let missed = items.into_iter().zip(written).filter(|(_, is_written)| !is_written);
        let missed: Vec<_> = missed.map(|(item, _)| item).collect();
        if missed.is_empty() {
            return Ok(());
        }
        let ids: Vec<&ActorId> = missed.iter().map(|(_, item)| &item.id).collect();
        let stored = self.revisions(&ids).await?;
        for ((at, _), stored) in missed.iter().zip(stored) {
            results[*at] = CommitResult::RevisionMismatch { stored };
        }
        Ok(())
    }

    /// Returns the stored revisions of actors, or zero for an actor without a row.
    pub(super) async fn revisions(&mut self, ids: &[&ActorId]) -> Result<Vec<Revision>, Failure> {
        let mut stored = vec![Revision::ZERO; ids.len()];
        for row in self.link.rows(Statement::Revisions, keys(ids)).await? {
            if let Some(place) = stored.get_mut(row.position(0)?.wrapping_sub(1)) {
                *place = Revision(unsigned(row.number(1)?));
            }
        }
        Ok(stored)
    }

    async fn insert_inbox(&mut self, items: &[&InboxInsert]) -> Result<(), Failure> {
        if items.is_empty() {
            return Ok(());
        }
        let parameters = Parameters::default()
            .and(items.iter().map(|item| &*item.id.system).collect::<Vec<&str>>())
            .and(items.iter().map(|item| &*item.id.actor_type).collect::<Vec<&str>>())
            .and(items.iter().map(|item| i64::from(item.shard)).collect::<Vec<i64>>())
            .and(items.iter().map(|item| signed(item.sequence)).collect::<Vec<i64>>())
            .and(items.iter().map(|item| &*item.id.key).collect::<Vec<&str>>())
            .and(items.iter().map(|item| &*item.call).collect::<Vec<&[u8]>>());
        self.link.rows(Statement::InsertInbox, parameters).await.map(|_| ())
    }

    async fn delete_completed_calls(&mut self, items: &[&ActorCommit]) -> Result<(), Failure> {
        let (mut systems, mut types) = (vec![], vec![]);
        let (mut shards, mut sequences) = (vec![], vec![]);
        for item in items {
            for sequence in &item.inbox_done {
                systems.push(&*item.id.system);
                types.push(&*item.id.actor_type);
                shards.push(i64::from(item.shard));
                sequences.push(signed(*sequence));
            }
        }
        if sequences.is_empty() {
            return Ok(());
        }
        let parameters = Parameters::default().and(systems).and(types).and(shards).and(sequences);
        self.link.rows(Statement::DeleteInbox, parameters).await.map(|_| ())
    }

    /// Inserts packs into their spill tables. Returns false if a table's upper bound is too low, because the table was
    /// emptied concurrently.
    async fn spill(&mut self, items: &[&ActorCommit]) -> Result<bool, Failure> {
        let mut tables: BTreeMap<usize, (i64, Packs<'_>)> = BTreeMap::new();
        for item in items {
            for pack in &item.spill {
                let (slot, end) = self.ring.place(pack.until);
                let (latest, packs) = tables.entry(slot).or_default();
                *latest = end.max(*latest);
                packs.push((&item.id, pack));
            }
        }
        if tables.is_empty() {
            return Ok(true);
        }
        let slots: Vec<i64> = tables.keys().map(|slot| signed(*slot as u64)).collect();
        let mut held = HashMap::new();
        let parameters = Parameters::default().and(slots);
        for row in self.link.rows(Statement::SlotsShared, parameters).await? {
            held.insert(row.position(0)?, row.number(1)?);
        }
        for (slot, (end, _)) in &tables {
            let stored = held.get(slot).copied().unwrap_or(0);
            self.slots[*slot] = stored;
            if stored < *end {
                return Ok(false);
            }
        }
        for (slot, (_, packs)) in &tables {
            self.spill_into(*slot, packs).await?;
        }
        Ok(true)
    }

    async fn spill_into(
        &mut self,
        slot: usize,
        packs: &[(&ActorId, &SpillPack)],
    ) -> Result<(), Failure> {
        let number =
            |of: fn(&SpillPack) -> i64| packs.iter().map(|(_, pack)| of(pack)).collect::<Vec<_>>();
        let hash = |id: &ActorId| key_hash(&id.key).cast_signed();
        let parameters = Parameters::default()
            .and(packs.iter().map(|(id, _)| hash(id)).collect::<Vec<i64>>())
            .and(number(|pack| i64::from(ring::is_wide(pack.from, pack.until))))
            .and(number(|pack| pack.until.0))
            .and(number(|pack| pack.from.0))
            .and(packs.iter().map(|(id, _)| &*id.system).collect::<Vec<&str>>())
            .and(packs.iter().map(|(id, _)| &*id.actor_type).collect::<Vec<&str>>())
            .and(packs.iter().map(|(id, _)| &*id.key).collect::<Vec<&str>>())
            .and(packs.iter().map(|(_, pack)| &*pack.data).collect::<Vec<&[u8]>>());
        self.link.rows(Statement::InsertPacks(slot), parameters).await.map(|_| ())
    }

    /// Raises the upper bounds of the spill tables that a batch will write to. Readers skip a table if the call that
    /// they are looking for is newer than its bound.
    ///
    /// This runs in a separate transaction before the batch, once per table and period. If the batch then fails, the
    /// bound is too high, which is harmless.
    async fn extend_spill_tables(&mut self, batch: &CommitBatch) -> Result<(), Failure> {
        let mut ends: BTreeMap<usize, i64> = BTreeMap::new();
        for pack in batch.actors.iter().flat_map(|item| &item.spill) {
            let (slot, end) = self.ring.place(pack.until);
            if end > self.slots[slot] {
                let latest = ends.entry(slot).or_default();
                *latest = end.max(*latest);
            }
        }
        if ends.is_empty() {
            return Ok(());
        }
        let slots: Vec<i64> = ends.keys().map(|slot| signed(*slot as u64)).collect();
        let until: Vec<i64> = ends.values().copied().collect();
        let parameters = || Parameters::default().and(slots.clone()).and(until.clone());
        let used = self.link.ready().await?;
        match self.link.rows(Statement::SlotsExtend, parameters()).await {
            Err(Failure::Lost(_)) if used => {
                self.link.ready().await?;
                self.link.rows(Statement::SlotsExtend, parameters()).await?;
            }
            done => drop(done?),
        }
        for (slot, end) in ends {
            self.slots[slot] = end;
        }
        Ok(())
    }
}

/// The items that are to be written.
struct IncludedItems<'a> {
    actors: Vec<&'a ActorCommit>,
    inbox: Vec<&'a InboxInsert>,
    outbox_done: Vec<&'a OutboxDone>,
    broadcasts: Vec<&'a BroadcastChange>,
}

impl<'a> IncludedItems<'a> {
    fn of(batch: &'a CommitBatch, results: &[CommitResult]) -> Self {
        let mut committed = results.iter().map(|result| *result == CommitResult::Committed);
        let mut next = || committed.next().unwrap_or(false);
        // This order must match the order of the results.
        let actors = batch.actors.iter().filter(|_| next()).collect();
        let inbox = batch.inbox.iter().filter(|_| next()).collect();
        let outbox_done = batch.outbox_done.iter().filter(|_| next()).collect();
        let broadcasts = batch.broadcasts.iter().filter(|_| next()).collect();
        Self { actors, inbox, outbox_done, broadcasts }
    }
}

/// Returns the shards that a batch writes to.
pub(super) fn shards(batch: &CommitBatch) -> BTreeSet<ShardId> {
    batch.fences().map(|(shard, _)| shard).collect()
}
