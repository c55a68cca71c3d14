//! Classifies each request to a [`LiveStore`] as a read, a write that names its rows, or a clean-up.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use callboard_statestore::{
    ActorRecord, ActorSummary, BroadcastRow, ClaimResult, CommitBatch, CommitResult, DeadLetterRow,
    Error, HistoryAt, HistoryRow, InboxEntry, InboxRow, IndexBackfill, LogEntry, LogRead,
    OutboxRow, ShardClaim, Snapshot, StateStore,
};
use callboard_types::{ActorId, Millis, ShardId};

use super::LiveStore;
use crate::{SqlStore, transfer::RowSet};

#[async_trait]
impl StateStore for LiveStore {
    fn write_partitions(&self) -> usize {
        self.current.load().write_partitions()
    }

    fn stall_cause(&self) -> Option<String> {
        let of_backup = self.barrier.get().and_then(|barrier| barrier.failure());
        let of_backup = of_backup.map(|why| format!("backup.wait_for_upload is set, and {why}"));
        of_backup.or_else(|| self.current.load().stall_cause())
    }

    async fn claim(&self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Error> {
        let request = async |store: Arc<SqlStore>, claims: Vec<_>| store.claim(&claims).await;
        self.write(claims.to_vec(), |claims, _| RowSet::of_claims(claims), request).await
    }

    async fn commit(&self, batch: CommitBatch) -> Result<Vec<CommitResult>, Error> {
        self.write(batch, RowSet::of_commit, async |store, batch| store.commit(batch).await).await
    }

    async fn load(&self, ids: &[ActorId]) -> Result<Vec<Option<ActorRecord>>, Error> {
        self.read(|store| async move { store.load(ids).await }).await
    }

    async fn spilled(&self, queries: &[(ActorId, Millis)]) -> Result<Vec<Vec<Bytes>>, Error> {
        self.read(|store| async move { store.spilled(queries).await }).await
    }

    async fn inbox(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxRow>, Error> {
        self.read(|store| async move { store.inbox(shard, after, limit).await }).await
    }

    async fn inbox_index(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxEntry>, Error> {
        self.read(|store| async move { store.inbox_index(shard, after, limit).await }).await
    }

    async fn raise_low_water(&self, claims: &[ShardClaim], to: Millis) -> Result<(), Error> {
        // The mark only allows expiry. Raising it could also change which spill table a commit uses.
        let Some(store) = self.enter_to_clean_up().await else { return Ok(()) };
        store.raise_low_water(claims, to).await
    }

    async fn expire(&self) -> Result<bool, Error> {
        let Some(store) = self.enter_to_clean_up().await else { return Ok(false) };
        store.expire().await
    }

    async fn list(
        &self,
        system: &str,
        actor_type: &str,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<ActorSummary>, Error> {
        self.read(|store| async move { store.list(system, actor_type, prefix, after, limit).await })
            .await
    }

    async fn outbox(
        &self,
        shard: &ShardId,
        after: (Millis, u64),
        until: Millis,
        limit: usize,
    ) -> Result<Vec<OutboxRow>, Error> {
        self.read(|store| async move { store.outbox(shard, after, until, limit).await }).await
    }

    async fn outbox_of(
        &self,
        shard: &ShardId,
        key: &str,
        limit: usize,
    ) -> Result<(Vec<OutboxRow>, bool), Error> {
        self.read(|store| async move { store.outbox_of(shard, key, limit).await }).await
    }

    async fn outbox_bounds(
        &self,
        shard: &ShardId,
        after: Millis,
    ) -> Result<(Option<Millis>, u64), Error> {
        self.read(|store| async move { store.outbox_bounds(shard, after).await }).await
    }

    async fn broadcasts(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<BroadcastRow>, Error> {
        self.read(|store| async move { store.broadcasts(shard, after, limit).await }).await
    }

    async fn keys(&self, shard: &ShardId, after: &str, limit: usize) -> Result<Vec<String>, Error> {
        self.read(|store| async move { store.keys(shard, after, limit).await }).await
    }

    async fn history(
        &self,
        id: &ActorId,
        at: HistoryAt,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, Error> {
        self.read(|store| async move { store.history(id, at, limit).await }).await
    }

    async fn dead_letters(
        &self,
        system: &str,
        source_type: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<DeadLetterRow>, Error> {
        self.read(
            |store| async move { store.dead_letters(system, source_type, after, limit).await },
        )
        .await
    }

    async fn dead_letter(&self, id: &str) -> Result<Option<DeadLetterRow>, Error> {
        self.read(|store| async move { store.dead_letter(id).await }).await
    }

    async fn forget_shards(&self, system: &str, actor_type: &str) -> Result<(), Error> {
        let names = (system.to_owned(), actor_type.to_owned());
        let rows = |names: &(String, String), _: &_| RowSet::of_fences(&names.0, &names.1);
        self.write(names, rows, async |store, names| store.forget_shards(&names.0, &names.1).await)
            .await
    }

    async fn insert_dead_letters(&self, dead_letters: Vec<DeadLetterRow>) -> Result<(), Error> {
        let rows = |letters: &Vec<DeadLetterRow>, _: &_| {
            RowSet::of_dead_letters(&Vec::from_iter(letters.iter().map(|it| &*it.id)))
        };
        self.write(dead_letters, rows, async |store, letters| {
            store.insert_dead_letters(letters).await
        })
        .await
    }

    async fn drop_dead_letter(&self, id: &str) -> Result<bool, Error> {
        let request = async |store: Arc<SqlStore>, id: String| store.drop_dead_letter(&id).await;
        self.write(id.to_owned(), |id, _| RowSet::of_dead_letters(&[id]), request).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Snapshot>, Error> {
        self.read(|store| async move { store.snapshot().await }).await
    }

    async fn count_actors(&self, system: &str, actor_type: &str) -> Result<u64, Error> {
        self.read(|store| async move { store.count_actors(system, actor_type).await }).await
    }

    async fn backfill_index(&self, rows: Vec<IndexBackfill>) -> Result<(), Error> {
        let request = async |store: Arc<SqlStore>, rows| store.backfill_index(rows).await;
        self.write(rows, |rows, _| RowSet::of_backfill(rows), request).await
    }

    async fn drop_index(&self, index: u64) -> Result<bool, Error> {
        let Some(store) = self.enter_to_clean_up().await else {
            return Err(Error::Unavailable("an index is not deleted while the store moves".into()));
        };
        store.drop_index(index).await
    }

    async fn read_log(&self, id: &ActorId, read: LogRead) -> Result<(Vec<LogEntry>, bool), Error> {
        self.read(|store| async move { store.read_log(id, read).await }).await
    }

    async fn expire_log(
        &self,
        system: &str,
        actor_type: &str,
        before: Millis,
    ) -> Result<bool, Error> {
        let Some(store) = self.enter_to_clean_up().await else { return Ok(false) };
        store.expire_log(system, actor_type, before).await
    }

    async fn delete_trimmed_logs(&self) -> Result<bool, Error> {
        let Some(store) = self.enter_to_clean_up().await else { return Ok(false) };
        store.delete_trimmed_logs().await
    }

    async fn log_bytes(&self, system: &str, actor_type: &str) -> Result<u64, Error> {
        self.read(|store| async move { store.log_bytes(system, actor_type).await }).await
    }
}
