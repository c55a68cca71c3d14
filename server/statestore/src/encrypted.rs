//! Encryption at rest, as a wrapper around any store.
//!
//! All user data is encrypted: states, tags, outcomes, accepted calls, side effects, messages, past states, logs and dead
//! letters. Names, actor keys, revisions, times and index values are stored as given, because stores search by them. Each
//! value is bound to its row and cannot be decrypted in another row. Values that were written before encryption was enabled
//! are returned unchanged.
//!
//! A value that cannot be decrypted is never treated as absent. The result depends on the read:
//!
//! - A read of one actor's rows is [rejected](Error::Rejected). So is a scan, whose query would have a wrong result.
//! - In a page with rows of many actors, a damaged row is returned still encrypted. It fails later when it is decoded,
//!   and does not block the other rows.
//! - If the node lacks the encryption key, the whole page is rejected. Its rows are intact and must not be discarded as
//!   damaged.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use callboard_types::{ActorId, Millis, ShardId};

use crate::{
    ActorRecord, ActorSummary, BroadcastRow, ClaimResult, CommitBatch, CommitResult, DeadLetterRow,
    Error, HistoryAt, HistoryRow, InboxEntry, InboxRow, IndexBackfill, LogEntry, LogRead,
    OutboxRow, ShardClaim, Snapshot, StateStore,
};

mod key_markers;
mod keys;
mod location;
mod page;
mod rows;
mod snapshot;
mod usage;
mod value;

pub use keys::Keys;
use page::Page;
use snapshot::DecryptingSnapshot;

/// A wrapper that encrypts values before they reach the inner store, provided that an encryption key is configured.
pub struct Encrypted {
    store: Arc<dyn StateStore>,
    keys: Arc<Keys>,
}

impl Encrypted {
    /// Checks that `keys` contains every key that the store was written with. Changes nothing.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] with the name of a key that is missing or wrong, or the store's error if reading
    /// fails.
    pub async fn check(store: &dyn StateStore, keys: &Keys) -> Result<(), Error> {
        key_markers::check(store, keys).await
    }

    /// Like [`check`](Self::check), for a store that is not open. `dead_letters` reads the dead letters of a system.
    ///
    /// # Errors
    /// The same as for [`check`](Self::check).
    pub fn check_with(
        keys: &Keys,
        dead_letters: impl FnOnce(&str) -> Result<Vec<DeadLetterRow>, Error>,
    ) -> Result<(), Error> {
        let mut markers = dead_letters(key_markers::SYSTEM)?.into_iter();
        markers.try_for_each(|marker| key_markers::verify_marker(keys, marker))
    }

    /// Opens a store with a node's keys. The first key encrypts new values. With no keys, values are written in
    /// plaintext, and a store that holds encrypted values is rejected.
    ///
    /// # Errors
    /// The same as for [`check`](Self::check), or the store's error if writing fails.
    pub async fn open(store: Arc<dyn StateStore>, keys: Keys) -> Result<Self, Error> {
        key_markers::check(&*store, &keys).await?;
        key_markers::record(&*store, &keys).await?;
        Ok(Self { store, keys: Arc::new(keys) })
    }
}

#[async_trait]
impl StateStore for Encrypted {
    fn write_partitions(&self) -> usize {
        self.store.write_partitions()
    }

    fn is_encrypted(&self) -> bool {
        self.keys.encryption_key().is_some()
    }

    fn stall_cause(&self) -> Option<String> {
        self.store.stall_cause()
    }

    async fn claim(&self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Error> {
        self.store.claim(claims).await
    }

    async fn commit(&self, mut batch: CommitBatch) -> Result<Vec<CommitResult>, Error> {
        self.keys.seal_batch(&mut batch)?;
        self.store.commit(batch).await
    }

    async fn load(&self, ids: &[ActorId]) -> Result<Vec<Option<ActorRecord>>, Error> {
        let mut records = self.store.load(ids).await?;
        for (id, record) in ids.iter().zip(&mut records) {
            record.as_mut().map_or(Ok(()), |record| self.keys.open_record(id, record))?;
        }
        Ok(records)
    }

    async fn spilled(&self, queries: &[(ActorId, Millis)]) -> Result<Vec<Vec<Bytes>>, Error> {
        let mut packs = self.store.spilled(queries).await?;
        for ((id, _), packs) in queries.iter().zip(&mut packs) {
            packs.iter_mut().try_for_each(|pack| self.keys.open_pack(id, pack))?;
        }
        Ok(packs)
    }

    async fn inbox(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxRow>, Error> {
        let mut rows = self.store.inbox(shard, after, limit).await?;
        rows.iter_mut().try_for_each(|row| self.keys.open_call(shard, row))?;
        Ok(rows)
    }

    async fn inbox_index(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxEntry>, Error> {
        let mut entries = self.store.inbox_index(shard, after, limit).await?;
        // Report plaintext sizes by subtracting the encryption overhead. The result is slightly too low for calls that
        // were stored before encryption was enabled.
        let extra = self.keys.encryption_key().map_or(0, |_| value::EXTRA_BYTES as u64);
        entries.iter_mut().for_each(|entry| entry.bytes = entry.bytes.saturating_sub(extra));
        Ok(entries)
    }

    async fn raise_low_water(&self, claims: &[ShardClaim], to: Millis) -> Result<(), Error> {
        self.store.raise_low_water(claims, to).await
    }

    async fn forget_shards(&self, system: &str, actor_type: &str) -> Result<(), Error> {
        self.store.forget_shards(system, actor_type).await
    }

    async fn expire(&self) -> Result<bool, Error> {
        self.store.expire().await
    }

    async fn list(
        &self,
        system: &str,
        actor_type: &str,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<ActorSummary>, Error> {
        self.store.list(system, actor_type, prefix, after, limit).await
    }

    async fn outbox(
        &self,
        shard: &ShardId,
        mut after: (Millis, u64),
        until: Millis,
        limit: usize,
    ) -> Result<Vec<OutboxRow>, Error> {
        let mut page = Page::new(limit, |row: &OutboxRow| row.item.len());
        loop {
            let rows = self.store.outbox(shard, after, until, page.remaining()).await?;
            let has_more = page.add(rows, |row| self.keys.open_item(shard, row))?;
            match page.rows.last() {
                Some(last) if has_more => after = (last.due_at, last.sequence),
                _ => return Ok(page.rows),
            }
        }
    }

    async fn outbox_of(
        &self,
        shard: &ShardId,
        key: &str,
        limit: usize,
    ) -> Result<(Vec<OutboxRow>, bool), Error> {
        let (mut rows, is_full) = self.store.outbox_of(shard, key, limit).await?;
        rows.iter_mut().try_for_each(|row| self.keys.open_item(shard, row))?;
        Ok((rows, is_full))
    }

    async fn outbox_bounds(
        &self,
        shard: &ShardId,
        after: Millis,
    ) -> Result<(Option<Millis>, u64), Error> {
        self.store.outbox_bounds(shard, after).await
    }

    async fn broadcasts(
        &self,
        shard: &ShardId,
        mut after: u64,
        limit: usize,
    ) -> Result<Vec<BroadcastRow>, Error> {
        let mut page = Page::new(limit, |row: &BroadcastRow| row.item.len());
        loop {
            let rows = self.store.broadcasts(shard, after, page.remaining()).await?;
            let has_more = page.add(rows, |row| self.keys.open_message(shard, row))?;
            match page.rows.last() {
                Some(last) if has_more => after = last.sequence,
                _ => return Ok(page.rows),
            }
        }
    }

    async fn keys(&self, shard: &ShardId, after: &str, limit: usize) -> Result<Vec<String>, Error> {
        self.store.keys(shard, after, limit).await
    }

    async fn history(
        &self,
        id: &ActorId,
        at: HistoryAt,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, Error> {
        let mut rows = self.store.history(id, at, limit).await?;
        rows.iter_mut().try_for_each(|row| self.keys.open_past(id, row))?;
        Ok(rows)
    }

    async fn dead_letters(
        &self,
        system: &str,
        source_type: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<DeadLetterRow>, Error> {
        let mut page = Page::new(limit, |row: &DeadLetterRow| row.payload.len());
        let mut after = after.to_owned();
        loop {
            let rows =
                self.store.dead_letters(system, source_type, &after, page.remaining()).await?;
            let has_more = page.add(rows, |row| self.keys.open_dead_letter(row))?;
            match page.rows.last() {
                Some(last) if has_more => after.clone_from(&last.id),
                _ => return Ok(page.rows),
            }
        }
    }

    async fn dead_letter(&self, id: &str) -> Result<Option<DeadLetterRow>, Error> {
        if key_markers::is_key_marker(id) {
            return Ok(None);
        }
        let mut row = self.store.dead_letter(id).await?;
        row.as_mut().map_or(Ok(()), |row| self.keys.open_dead_letter(row))?;
        Ok(row)
    }

    async fn insert_dead_letters(&self, mut dead_letters: Vec<DeadLetterRow>) -> Result<(), Error> {
        dead_letters
            .iter_mut()
            .try_for_each(|dead_letter| self.keys.seal_dead_letter(dead_letter))?;
        self.store.insert_dead_letters(dead_letters).await
    }

    async fn drop_dead_letter(&self, id: &str) -> Result<bool, Error> {
        if key_markers::is_key_marker(id) {
            return Ok(false);
        }
        self.store.drop_dead_letter(id).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Snapshot>, Error> {
        let snapshot = self.store.snapshot().await?;
        Ok(Box::new(DecryptingSnapshot { snapshot, keys: Arc::clone(&self.keys) }))
    }

    async fn count_actors(&self, system: &str, actor_type: &str) -> Result<u64, Error> {
        self.store.count_actors(system, actor_type).await
    }

    async fn backfill_index(&self, rows: Vec<IndexBackfill>) -> Result<(), Error> {
        self.store.backfill_index(rows).await
    }

    async fn drop_index(&self, index: u64) -> Result<bool, Error> {
        self.store.drop_index(index).await
    }

    async fn read_log(&self, id: &ActorId, read: LogRead) -> Result<(Vec<LogEntry>, bool), Error> {
        let (mut entries, more) = self.store.read_log(id, read).await?;
        entries.iter_mut().try_for_each(|entry| self.keys.open_log_entry(id, entry))?;
        Ok((entries, more))
    }

    async fn expire_log(
        &self,
        system: &str,
        actor_type: &str,
        before: Millis,
    ) -> Result<bool, Error> {
        self.store.expire_log(system, actor_type, before).await
    }

    async fn delete_trimmed_logs(&self) -> Result<bool, Error> {
        self.store.delete_trimmed_logs().await
    }

    async fn log_bytes(&self, system: &str, actor_type: &str) -> Result<u64, Error> {
        self.store.log_bytes(system, actor_type).await
    }
}
