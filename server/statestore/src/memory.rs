//! The reference implementation of [`StateStore`], using plain maps behind one lock.
//!
//! It is for tests only, because nothing survives the process. Handles are cheap clones that share the same data, so a
//! test can inspect a commit through a second handle, or pass the data to a restarted node.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use callboard_types::{ActorId, Millis, ShardId, limits};
use parking_lot::Mutex;

use crate::{
    ActorRecord, ActorSummary, BroadcastRow, ClaimResult, CommitBatch, CommitResult, DeadLetterRow,
    Error, HistoryAt, HistoryRow, InboxEntry, InboxRow, IndexBackfill, LogEntry, LogRead,
    OutboxRow, ShardClaim, Snapshot, SpillPack, StateStore,
};

mod snapshot;
mod tables;

use snapshot::MemorySnapshot;
use tables::Tables;

/// An in-memory store. Its data is dropped with the last handle.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore {
    tables: Arc<Mutex<Tables>>,
}

impl MemoryStore {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

#[async_trait]
impl StateStore for MemoryStore {
    async fn claim(&self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Error> {
        let mut tables = self.tables.lock();
        let raise = |claim: &ShardClaim| {
            let row = tables.fences.entry(claim.shard.clone()).or_default();
            let in_other_hands = row.epoch == claim.epoch && row.node != Some(claim.node);
            if row.epoch > claim.epoch || in_other_hands && row.node.is_some() {
                return ClaimResult::Lost { stored: row.epoch };
            }
            (row.epoch, row.node) = (claim.epoch, Some(claim.node));
            ClaimResult::Held { low_water: row.low_water }
        };
        Ok(claims.iter().map(raise).collect())
    }

    async fn commit(&self, batch: CommitBatch) -> Result<Vec<CommitResult>, Error> {
        let mut tables = self.tables.lock();
        tables.commit(batch)
    }

    async fn load(&self, ids: &[ActorId]) -> Result<Vec<Option<ActorRecord>>, Error> {
        let tables = self.tables.lock();
        Ok(ids.iter().map(|id| tables.actors.get(id).map(|row| row.record.clone())).collect())
    }

    async fn spilled(&self, queries: &[(ActorId, Millis)]) -> Result<Vec<Vec<Bytes>>, Error> {
        let tables = self.tables.lock();
        let matching = |(id, created): &(ActorId, Millis)| {
            let packs = tables.spilled.get(id).map_or(&[][..], Vec::as_slice);
            let holds =
                |pack: &&SpillPack| created.0 == 0 || (pack.from..=pack.until).contains(created);
            packs.iter().filter(holds).map(|pack| pack.data.clone()).collect()
        };
        Ok(queries.iter().map(matching).collect())
    }

    async fn inbox(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxRow>, Error> {
        let tables = self.tables.lock();
        let Some(first) = after.checked_add(1) else {
            return Ok(vec![]);
        };
        let range = (shard.clone(), first)..=(shard.clone(), u64::MAX);
        let row = |((_, sequence), (id, call)): (&(ShardId, u64), &(ActorId, Bytes))| InboxRow {
            id: id.clone(),
            sequence: *sequence,
            call: call.clone(),
        };
        Ok(tables.inbox.range(range).take(limit).map(row).collect())
    }

    async fn inbox_index(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxEntry>, Error> {
        let rows = self.inbox(shard, after, limit).await?;
        let entry = |row: InboxRow| InboxEntry {
            sequence: row.sequence,
            key: row.id.key.to_string(),
            bytes: row.call.len() as u64,
        };
        Ok(rows.into_iter().map(entry).collect())
    }

    async fn raise_low_water(&self, claims: &[ShardClaim], to: Millis) -> Result<(), Error> {
        let mut tables = self.tables.lock();
        for claim in claims {
            if let Some(row) = tables.fences.get_mut(&claim.shard)
                && row.epoch == claim.epoch
            {
                row.low_water = row.low_water.max(to);
            }
        }
        Ok(())
    }

    async fn expire(&self) -> Result<bool, Error> {
        let mut tables = self.tables.lock();
        Ok(tables.expire())
    }

    async fn list(
        &self,
        system: &str,
        actor_type: &str,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<ActorSummary>, Error> {
        let tables = self.tables.lock();
        let start = ActorId {
            system: system.into(),
            actor_type: actor_type.into(),
            key: prefix.max(after).into(),
        };
        let here = |id: &ActorId| *id.system == *system && *id.actor_type == *actor_type;
        let rows = tables
            .actors
            .range(start..)
            .take_while(|(id, _)| here(id))
            .skip_while(|(id, _)| *id.key <= *after)
            .take_while(|(id, _)| id.key.starts_with(prefix))
            .filter(|(_, row)| !row.record.deleted)
            .take(limit);
        Ok(rows.map(|(id, row)| row.summary(id)).collect())
    }

    async fn outbox(
        &self,
        shard: &ShardId,
        after: (Millis, u64),
        until: Millis,
        limit: usize,
    ) -> Result<Vec<OutboxRow>, Error> {
        let tables = self.tables.lock();
        let mut rows: Vec<&OutboxRow> = tables.outbox_of(shard).collect();
        rows.retain(|row| (row.due_at, row.sequence) > after && row.due_at <= until);
        rows.sort_by_key(|row| (row.due_at, row.sequence));
        Ok(page(rows.into_iter().cloned(), limit, |row| row.item.len()))
    }

    async fn outbox_of(
        &self,
        shard: &ShardId,
        key: &str,
        limit: usize,
    ) -> Result<(Vec<OutboxRow>, bool), Error> {
        let tables = self.tables.lock();
        let mut rows: Vec<&OutboxRow> =
            tables.outbox_of(shard).filter(|row| row.key == key).collect();
        rows.sort_by_key(|row| (row.due_at, row.sequence));
        let rows = page(rows.into_iter().cloned(), limit, |row| row.item.len());
        let is_full = crate::is_full_page(limit, rows.iter().map(|row| row.item.len()));
        Ok((rows, is_full))
    }

    async fn outbox_bounds(
        &self,
        shard: &ShardId,
        after: Millis,
    ) -> Result<(Option<Millis>, u64), Error> {
        let tables = self.tables.lock();
        let due = tables.outbox_of(shard).map(|row| row.due_at).filter(|due| *due > after).min();
        let last = tables.outbox_of(shard).map(|row| row.sequence).max();
        Ok((due, last.unwrap_or(0)))
    }

    async fn broadcasts(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<BroadcastRow>, Error> {
        let tables = self.tables.lock();
        let mut rows = tables.broadcasts_of(shard);
        rows.retain(|row| row.sequence > after);
        rows.sort_by_key(|row| row.sequence);
        Ok(page(rows.into_iter(), limit, |row| row.item.len()))
    }

    async fn keys(&self, shard: &ShardId, after: &str, limit: usize) -> Result<Vec<String>, Error> {
        let tables = self.tables.lock();
        let here = |id: &ActorId, number| {
            let names = (&id.system, &id.actor_type) == (&shard.system, &shard.actor_type);
            names && number == shard.number && *id.key > *after
        };
        let rows = tables.actors.iter().filter(|(id, row)| here(id, row.shard));
        let live = rows.filter(|(_, row)| !row.record.deleted);
        Ok(live.map(|(id, _)| id.key.to_string()).take(limit).collect())
    }

    async fn history(
        &self,
        id: &ActorId,
        at: HistoryAt,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, Error> {
        let tables = self.tables.lock();
        let newest_first = tables.history_of(id).rev();
        Ok(match at {
            HistoryAt::Below(below) => (newest_first.filter(|past| past.revision < below))
                .map(|past| HistoryRow { state: None, tags: Bytes::new(), ..tables::past(past) })
                .take(limit)
                .collect(),
            HistoryAt::Revision(revision) => (newest_first.filter(|p| p.revision == revision))
                .map(tables::past)
                .take(limit.min(1))
                .collect(),
            HistoryAt::Time(time) => (tables.history_of(id).filter(|past| past.at <= time))
                .max_by_key(|past| (past.at, past.revision))
                .map(tables::past)
                .into_iter()
                .take(limit)
                .collect(),
        })
    }

    async fn dead_letters(
        &self,
        system: &str,
        source_type: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<DeadLetterRow>, Error> {
        let tables = self.tables.lock();
        let is_match = |row: &&DeadLetterRow| {
            let of_type = source_type.is_empty() || *row.source.actor_type == *source_type;
            *row.source.system == *system && of_type && *row.id > *after
        };
        let dead_letters = tables.dead_letters.values().filter(is_match).cloned();
        Ok(page(dead_letters, limit, |row| row.payload.len()))
    }

    async fn dead_letter(&self, id: &str) -> Result<Option<DeadLetterRow>, Error> {
        Ok(self.tables.lock().dead_letters.get(id).cloned())
    }

    async fn forget_shards(&self, system: &str, actor_type: &str) -> Result<(), Error> {
        let is_other =
            |shard: &ShardId| *shard.system != *system || *shard.actor_type != *actor_type;
        self.tables.lock().fences.retain(|shard, _| is_other(shard));
        Ok(())
    }

    async fn insert_dead_letters(&self, dead_letters: Vec<DeadLetterRow>) -> Result<(), Error> {
        let mut tables = self.tables.lock();
        dead_letters.into_iter().for_each(|dead_letter| tables.insert_dead_letter(dead_letter));
        Ok(())
    }

    async fn drop_dead_letter(&self, id: &str) -> Result<bool, Error> {
        Ok(self.tables.lock().dead_letters.remove(id).is_some())
    }

    async fn snapshot(&self) -> Result<Box<dyn Snapshot>, Error> {
        let tables = self.tables.lock();
        Ok(Box::new(MemorySnapshot { actors: tables.actors.clone(), index: tables.index.clone() }))
    }

    async fn count_actors(&self, system: &str, actor_type: &str) -> Result<u64, Error> {
        let tables = self.tables.lock();
        let rows = tables.actors.iter().filter(|(id, _)| is_of_type(id, system, actor_type));
        Ok(rows.filter(|(_, row)| !row.record.deleted).count() as u64)
    }

    async fn backfill_index(&self, rows: Vec<IndexBackfill>) -> Result<(), Error> {
        let mut tables = self.tables.lock();
        for IndexBackfill { id, revision, entries, .. } in rows {
            let stored = tables.actors.get(&id).map(|row| &row.record);
            if stored.is_some_and(|record| record.revision == revision && !record.deleted) {
                tables
                    .index
                    .extend(entries.into_iter().map(|(index, value)| (index, value, id.clone())));
            }
        }
        Ok(())
    }

    async fn drop_index(&self, index: u64) -> Result<bool, Error> {
        self.tables.lock().index.retain(|(entry_index, ..)| *entry_index != index);
        Ok(false)
    }

    async fn read_log(&self, id: &ActorId, read: LogRead) -> Result<(Vec<LogEntry>, bool), Error> {
        let tables = self.tables.lock();
        let log = tables.logs.get(id).into_iter().flat_map(|log| log.range(read.after..));
        let entries = log.map(|(_, entry)| entry.clone()).filter(|entry| read.matches(entry));
        Ok(page_with_more(entries, read.newest_first, read.limit, |entry| entry.data.len()))
    }

    async fn expire_log(
        &self,
        system: &str,
        actor_type: &str,
        before: Millis,
    ) -> Result<bool, Error> {
        let mut tables = self.tables.lock();
        for (_, log) in tables.logs.iter_mut().filter(|(id, _)| is_of_type(id, system, actor_type))
        {
            log.retain(|_, entry| entry.at >= before);
        }
        Ok(false)
    }

    async fn delete_trimmed_logs(&self) -> Result<bool, Error> {
        // Commits delete all entries that they trim.
        Ok(false)
    }

    async fn log_bytes(&self, system: &str, actor_type: &str) -> Result<u64, Error> {
        let tables = self.tables.lock();
        let logs = tables.logs.iter().filter(|(id, _)| is_of_type(id, system, actor_type));
        Ok(logs.flat_map(|(_, log)| log.values()).map(|entry| entry.data.len() as u64).sum())
    }
}

/// Collects rows until the page reaches the row limit or the byte limit.
fn page<T>(rows: impl Iterator<Item = T>, limit: usize, size: impl Fn(&T) -> usize) -> Vec<T> {
    let mut before = 0;
    let fits = |row: &T| {
        let fits = before < limits::PAGE_BYTES;
        before += size(row);
        fits
    };
    rows.take(limit).take_while(fits).collect()
}

/// Collects a page from either end of the rows. Also returns whether more rows follow.
fn page_with_more<T>(
    rows: impl DoubleEndedIterator<Item = T> + Clone,
    descending: bool,
    limit: usize,
    size: impl Fn(&T) -> usize,
) -> (Vec<T>, bool) {
    let mut all_rows = rows.clone();
    let items = if descending { page(rows.rev(), limit, size) } else { page(rows, limit, size) };
    let has_more = all_rows.nth(items.len()).is_some();
    (items, has_more)
}

fn is_of_type(id: &ActorId, system: &str, actor_type: &str) -> bool {
    *id.system == *system && *id.actor_type == *actor_type
}
