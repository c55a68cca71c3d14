//! The writer's transactions, and the metadata that it caches between them.

use std::sync::Arc;

use callboard_migrations::tables::{SPILL_TABLES, spill_table};
use callboard_statestore::{
    ClaimResult, CommitBatch, CommitResult, DeadLetterRow, Error, ShardClaim,
};
use callboard_types::{Millis, ShardId, limits::DELIVERED_WINDOW_MS};

use super::commit;
use crate::{
    columns::Columns,
    counter::signed,
    fences::{Changes, Fences},
    marks::{MarkRecord, MarkStep, Marks, name_and_value},
    plan::CommitPlan,
    requests::wrong_cluster,
    ring::Ring,
    sqlite::{
        connect,
        connection::StoreConnection,
        fences,
        sql::{Flow, Shape},
    },
};

/// The maximum number of message ids that one expiry request deletes. Commits wait while it runs.
const EXPIRE_IDS_MAX: u64 = 1_000;
const EPOCH: &str = "SELECT \"epoch\" FROM \"writer_epoch\" WHERE \"id\" = 1";
const SLOTS: &str = "SELECT \"slot\", \"holds_until\" FROM \"spill_slot\"";
const RECORD_CLUSTER: &str = "INSERT INTO \"store_meta\" (\"name\", \"value\") VALUES ('cluster_id', ?) \
                              ON CONFLICT (\"name\") DO NOTHING";
const CLUSTER: &str = "SELECT \"value\" FROM \"store_meta\" WHERE \"name\" = 'cluster_id'";
const MARK: &str = "SELECT \"name\", \"value\" FROM \"store_meta\" WHERE \"name\" IN ('cluster_id', 'restored_at', ?)";
const SET_META: &str = "INSERT INTO \"store_meta\" (\"name\", \"value\") VALUES (?, ?) \
                        ON CONFLICT (\"name\") DO UPDATE SET \"value\" = excluded.\"value\"";

/// Returns the recorded cluster id.
pub(crate) fn cluster_id(connection: &StoreConnection) -> Result<Option<String>, Error> {
    connection.prepare(CLUSTER)?.row((), |row| row.text(0).map(ToOwned::to_owned))
}

/// Reads the cluster's rows and the mark in the row with this name.
pub(crate) fn read_mark(connection: &StoreConnection, row: &str) -> Result<MarkRecord, Error> {
    let rows = connection.prepare(MARK)?.rows([row], |row| name_and_value(row))?;
    MarkRecord::decode(rows.into_iter().map(Ok))
}

/// The writer's connection and its cached copy of the database's metadata.
#[derive(Debug)]
pub(crate) struct Database {
    pub(super) connection: StoreConnection,
    epoch: u64,
    fences: Fences,
    ring: Arc<Ring>,
    /// The upper bounds that are stored in `spill_slot`. During a commit, the ring's bounds can be higher.
    slots: [i64; SPILL_TABLES],
}

impl Database {
    /// Becomes the database's only writer, reads the metadata, and gives `ring` the bounds of the spill tables.
    pub(crate) fn open(connection: StoreConnection, ring: Arc<Ring>) -> Result<Self, Error> {
        let epoch = connect::raise_epoch(&connection)?;
        let fences = fences::read(&connection)?;
        let mut slots = [0; SPILL_TABLES];
        let stored =
            connection.prepare(SLOTS)?.rows((), |row| Ok((row.position(0)?, row.number(1)?)))?;
        for (slot, end) in stored {
            let Some(place) = slots.get_mut(slot) else {
                return Err(Error::Fatal(format!(
                    "the spill_slot table refers to spill table {slot}, which does not exist"
                )));
            };
            *place = end;
            ring.extend(slot, end);
        }
        Ok(Self { connection, epoch, fences, ring, slots })
    }

    /// Runs `work` in a write transaction, after checking that this process is still the writer.
    pub(super) fn write<T>(
        &self,
        work: impl FnOnce(&StoreConnection) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.connection.transaction("BEGIN IMMEDIATE", || {
            let stored = self.connection.counter(EPOCH, ())?;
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
                connection.execute(Shape::Slot, (signed(slot as u64), end))?;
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
            self.write(|connection| fences::write(connection, &changes))?;
            self.fences.apply(changes);
        }
        Ok(())
    }

    pub(super) fn forget_shards(&mut self, system: &str, actor_type: &str) -> Result<(), Error> {
        self.write(|connection| fences::forget(connection, system, actor_type))?;
        let is_other =
            |shard: &ShardId| *shard.system != *system || *shard.actor_type != *actor_type;
        self.fences.0.retain(|shard, _| is_other(shard));
        Ok(())
    }

    /// Empties one expired spill table, and deletes a bounded number of expired message ids. Returns true if more of
    /// either remains.
    pub(super) fn expire(&mut self) -> Result<bool, Error> {
        let low_water = self.fences.low_water();
        let (slot, more) = self.ring.expired(low_water);
        let old_ids = (low_water.plus(-DELIVERED_WINDOW_MS).0, signed(EXPIRE_IDS_MAX));
        let old = self.connection.counter(Flow::CountExpiredIds, old_ids)?;
        if slot.is_none() && old == 0 {
            return Ok(false);
        }
        self.write(|connection| {
            if let Some(slot) = slot {
                // Without a WHERE clause, SQLite frees the table's pages without visiting its rows.
                connection.run_once(&format!("DELETE FROM \"{}\"", spill_table(slot)))?;
                connection.execute(Shape::Slot, (signed(slot as u64), 0))?;
            }
            connection.execute(Flow::ExpireBroadcastIds, old_ids)
        })?;
        if let Some(slot) = slot {
            self.slots[slot] = 0;
            self.ring.emptied(slot);
            metrics::counter!(crate::metric_names::SPILL_TABLES_EMPTIED_TOTAL).increment(1);
        }
        Ok(more || old == EXPIRE_IDS_MAX)
    }

    pub(super) fn insert_dead_letters(&self, dead_letters: &[DeadLetterRow]) -> Result<(), Error> {
        self.write(|connection| commit::write_dead_letters(connection, dead_letters.iter()))
    }

    pub(super) fn drop_dead_letter(&self, id: &str) -> Result<bool, Error> {
        self.write(|connection| Ok(connection.execute(Flow::DropDeadLetter, [id])? > 0))
    }

    pub(super) fn mark(&self, marks: &Marks, step: &MarkStep) -> Result<MarkRecord, Error> {
        self.write(|connection| {
            let mut record = read_mark(connection, &marks.row_for(step))?;
            for row in marks.apply(step, marks.known(), &mut record) {
                connection.execute(SET_META, row)?;
            }
            Ok(record)
        })
    }

    pub(super) fn bind_cluster(&self, cluster: &str) -> Result<(), Error> {
        self.write(|connection| {
            connection.execute(RECORD_CLUSTER, [cluster])?;
            match cluster_id(connection)?.unwrap_or_default() {
                stored if stored == cluster => Ok(()),
                stored => Err(wrong_cluster("the data directory", &stored, cluster)),
            }
        })
    }
}
