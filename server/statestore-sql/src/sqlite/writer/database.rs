//! The writer's transactions, and the metadata that it caches between them.

use std::sync::Arc;

use callboard_migrations::{SPILL_TABLES, entities::writer_epoch, spill_table};
use callboard_statestore::{ClaimResult, CommitBatch, CommitResult, Error, ShardClaim};
use callboard_types::{Millis, ShardId};
use sea_orm::DbBackend;

use super::commit;
use crate::{
    fences::{Changes, Fences},
    maintenance::{self, Executor as _, Task},
    marks::{MarkRecord, MarkStep, Marks},
    plan::CommitPlan,
    reads::Reads,
    requests::wrong_cluster,
    ring::Ring,
    rows::Action,
    select::from,
    sqlite::{
        connect,
        connection::StoreConnection,
        executor::{self, now},
    },
    writes,
};

/// The writer's connection and its cached copy of the database's metadata.
#[derive(Debug)]
pub(crate) struct Database {
    pub(super) connection: StoreConnection,
    epoch: u64,
    /// The query for the stored writer epoch, which each transaction runs.
    read_epoch: String,
    fences: Fences,
    ring: Arc<Ring>,
    /// The upper bounds that are stored in `spill_slot`. During a commit, the ring's bounds can be higher.
    slots: [i64; SPILL_TABLES],
}

impl Database {
    /// Becomes the database's only writer, reads the metadata, and gives `ring` the bounds of the spill tables.
    pub(crate) fn open(connection: StoreConnection, ring: Arc<Ring>) -> Result<Self, Error> {
        let epoch = connect::raise_epoch(&connection)?;
        let read_epoch = DbBackend::Sqlite
            .build(from(writer_epoch::Entity).column(writer_epoch::Column::Epoch))
            .sql;
        let reads = Reads(DbBackend::Sqlite);
        let fences = Fences(now((&connection).select(reads.fences()))?.into_iter().collect());
        let mut slots = [0; SPILL_TABLES];
        for (slot, end) in now((&connection).select(reads.slots()))? {
            let Some(place) = slots.get_mut(slot) else {
                return Err(Error::Fatal(format!(
                    "the spill_slot table refers to spill table {slot}, which does not exist"
                )));
            };
            *place = end;
            ring.extend(slot, end);
        }
        Ok(Self { connection, epoch, read_epoch, fences, ring, slots })
    }

    /// Runs `work` in a write transaction, after checking that this process is still the writer.
    pub(super) fn write<T>(
        &self,
        work: impl FnOnce(&StoreConnection) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.connection.transaction("BEGIN IMMEDIATE", || {
            let stored = self.connection.counter(&self.read_epoch, ())?;
            if stored != self.epoch {
                return Err(Error::Fatal(format!(
                    "another process opened the data directory (the database has writer epoch {stored}, but this \
                     process has epoch {}). Either the database was replaced, the directory's LOCK file was \
                     removed, or the file system does not support locks",
                    self.epoch
                )));
            }
            work(&self.connection)
        })
    }

    /// Commits the items that pass the fence and revision checks. Returns a result for every item.
    pub(super) fn commit(&mut self, batch: &CommitBatch) -> Result<Vec<CommitResult>, Error> {
        let mut results = self.fences.check_batch(batch);
        if !results.contains(&CommitResult::Committed) {
            return Ok(results);
        }
        let raised = self.write(|connection| {
            let mut plan = CommitPlan::new(batch, &results, &self.ring);
            let mismatches = commit::write_actors(connection, &plan.actors)?;
            if !mismatches.is_empty() {
                for (item, result) in batch.actors.iter().zip(&mut results) {
                    if let Some(&stored) = mismatches.get(&item.id) {
                        *result = CommitResult::RevisionMismatch { stored };
                    }
                }
                // Nothing was written for those actors, so the transaction can continue without their other rows.
                plan = CommitPlan::new(batch, &results, &self.ring);
            }
            commit::write_other_rows(connection, &plan)?;
            let raised = plan.raised_bounds(&self.slots);
            for &(slot, end) in &raised {
                // Raises the bound before the commit, so that readers never miss a committed pack.
                self.ring.extend(slot, end);
                executor::query(
                    connection,
                    &maintenance::extend_slot(DbBackend::Sqlite, slot, end),
                )?;
            }
            Ok(raised)
        })?;
        for (slot, end) in raised {
            self.slots[slot] = end;
        }
        Ok(results)
    }

    pub(super) fn claim(&mut self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Error> {
        let (results, changes) = self.fences.claim(claims);
        self.write_fences(changes)?;
        Ok(results)
    }

    pub(super) fn raise_low_water(
        &mut self,
        claims: &[ShardClaim],
        to: Millis,
    ) -> Result<(), Error> {
        self.ring.adapt_width(to);
        self.write_fences(self.fences.raise(claims, to))
    }

    fn write_fences(&mut self, changes: Changes) -> Result<(), Error> {
        if !changes.is_empty() {
            let rows = Vec::from_iter(&changes);
            self.write(|connection| {
                executor::write(connection, &writes::fences(Action::InsertMissing, &rows))?;
                executor::write(connection, &writes::fences(Action::Update, &rows))
            })?;
            self.fences.apply(changes);
        }
        Ok(())
    }

    pub(super) fn maintain(&mut self, task: &Task) -> Result<bool, Error> {
        let result = self.write(|mut connection| now(task.run(&mut connection)))?;
        if let Task::ForgetShards(system, actor_type) = task {
            let is_other =
                |shard: &ShardId| *shard.system != **system || *shard.actor_type != **actor_type;
            self.fences.0.retain(|shard, _| is_other(shard));
        }
        Ok(result)
    }

    /// Empties one expired spill table, and deletes a bounded number of expired message ids. Returns true if more of
    /// either remains.
    pub(super) fn expire(&mut self) -> Result<bool, Error> {
        let low_water = self.fences.low_water();
        let (slot, more_tables) = self.ring.expired(low_water);
        let more_ids = self.write(|mut connection| {
            if let Some(slot) = slot {
                // Without a WHERE clause, SQLite frees the table's pages without visiting its rows.
                connection.run_once(&format!("DELETE FROM {}", spill_table(slot)))?;
                now(maintenance::clear_slot(&mut connection, slot))?;
            }
            now(maintenance::expire_broadcast_ids(&mut connection, low_water))
        })?;
        if let Some(slot) = slot {
            self.slots[slot] = 0;
            self.ring.emptied(slot);
        }
        Ok(more_tables || more_ids)
    }

    pub(super) fn mark(&self, marks: &Marks, step: &MarkStep) -> Result<MarkRecord, Error> {
        self.write(|mut connection| {
            now(maintenance::mark(&mut connection, marks, step, marks.known()))
        })
    }

    pub(super) fn bind_cluster(&self, cluster: &str) -> Result<(), Error> {
        match self
            .write(|mut connection| now(maintenance::record_cluster(&mut connection, cluster)))?
        {
            stored if stored == cluster => Ok(()),
            stored => Err(wrong_cluster("the data directory", &stored, cluster)),
        }
    }
}
