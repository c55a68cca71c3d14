//! Turns each method of `StateStore` into a request to the store's tasks.

use async_trait::async_trait;
use bytes::Bytes;
use callboard_statestore::{
    ActorRecord, ActorSummary, BroadcastRow, ClaimResult, CommitBatch, CommitResult, DeadLetterRow,
    Error, HistoryAt, HistoryRow, InboxEntry, InboxRow, IndexBackfill, LogEntry, LogRead,
    OutboxRow, ShardClaim, Snapshot, StateStore, is_full_page,
};
use callboard_types::{ActorId, Millis, ShardId};

use crate::{
    SqlStore,
    maintenance::Task,
    plan,
    queries::QueryRequest,
    requests::{ReadRequest, WriteRequest},
};

#[async_trait]
impl StateStore for SqlStore {
    fn write_partitions(&self) -> usize {
        self.write_partitions
    }

    fn stall_cause(&self) -> Option<String> {
        self.health.stall_cause().clone()
    }

    async fn claim(&self, claims: &[ShardClaim]) -> Result<Vec<ClaimResult>, Error> {
        self.write(|reply| WriteRequest::Claim(claims.to_vec(), reply)).await
    }

    async fn commit(&self, batch: CommitBatch) -> Result<Vec<CommitResult>, Error> {
        self.write(|reply| WriteRequest::Commit(batch, reply)).await
    }

    async fn load(&self, ids: &[ActorId]) -> Result<Vec<Option<ActorRecord>>, Error> {
        self.read(|reply| ReadRequest::Load(ids.to_vec(), reply)).await
    }

    async fn spilled(&self, queries: &[(ActorId, Millis)]) -> Result<Vec<Vec<Bytes>>, Error> {
        self.read(|reply| ReadRequest::Spilled(queries.to_vec(), reply)).await
    }

    async fn inbox(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxRow>, Error> {
        self.select(self.reads.inbox(shard, after, limit)).await
    }

    async fn inbox_index(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxEntry>, Error> {
        self.select(self.reads.inbox_index(shard, after, limit)).await
    }

    async fn raise_low_water(&self, claims: &[ShardClaim], to: Millis) -> Result<(), Error> {
        self.write(|reply| WriteRequest::RaiseLowWater(claims.to_vec(), to, reply)).await
    }

    async fn expire(&self) -> Result<bool, Error> {
        self.write(WriteRequest::Expire).await
    }

    async fn list(
        &self,
        system: &str,
        actor_type: &str,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<ActorSummary>, Error> {
        let mut actors =
            self.select(self.reads.actors((system, actor_type), prefix, after, limit)).await?;
        actors.retain(|actor| actor.id.key.starts_with(prefix));
        Ok(actors)
    }

    async fn outbox(
        &self,
        shard: &ShardId,
        after: (Millis, u64),
        until: Millis,
        limit: usize,
    ) -> Result<Vec<OutboxRow>, Error> {
        let mut rows = Vec::new();
        if self.reads.has_partial_indexes() && after.0 <= Millis(0) && until >= Millis(0) {
            rows = self.select(self.reads.immediate(shard, after.1, limit)).await?;
        }
        if !is_full_page(limit, rows.iter().map(|row| row.item.len())) {
            rows.extend(
                self.select(self.reads.due(shard, after, until, limit - rows.len())).await?,
            );
        }
        Ok(rows)
    }

    async fn outbox_of(
        &self,
        shard: &ShardId,
        key: &str,
        limit: usize,
    ) -> Result<(Vec<OutboxRow>, bool), Error> {
        let rows = self.select(self.reads.outbox_of(shard, key, limit)).await?;
        let is_full = is_full_page(limit, rows.iter().map(|row| row.item.len()));
        Ok((rows, is_full))
    }

    async fn outbox_bounds(
        &self,
        shard: &ShardId,
        after: Millis,
    ) -> Result<(Option<Millis>, u64), Error> {
        Ok(self.select(self.reads.outbox_bounds(shard, after)).await?.pop().unwrap_or_default())
    }

    async fn broadcasts(
        &self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<BroadcastRow>, Error> {
        self.select(self.reads.broadcasts(shard, after, limit)).await
    }

    async fn keys(&self, shard: &ShardId, after: &str, limit: usize) -> Result<Vec<String>, Error> {
        self.select(self.reads.keys(shard, after, limit)).await
    }

    async fn history(
        &self,
        id: &ActorId,
        at: HistoryAt,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, Error> {
        self.select(self.reads.history(id, at, limit)).await
    }

    async fn dead_letters(
        &self,
        system: &str,
        source_type: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<DeadLetterRow>, Error> {
        self.select(self.reads.dead_letters((system, source_type), after, limit)).await
    }

    async fn dead_letter(&self, id: &str) -> Result<Option<DeadLetterRow>, Error> {
        Ok(self.select(self.reads.dead_letter(id)).await?.pop())
    }

    async fn forget_shards(&self, system: &str, actor_type: &str) -> Result<(), Error> {
        self.maintain(Task::ForgetShards(system.to_owned(), actor_type.to_owned())).await.map(drop)
    }

    async fn insert_dead_letters(&self, dead_letters: Vec<DeadLetterRow>) -> Result<(), Error> {
        self.maintain(Task::InsertDeadLetters(dead_letters)).await.map(drop)
    }

    async fn drop_dead_letter(&self, id: &str) -> Result<bool, Error> {
        self.maintain(Task::DropDeadLetter(id.to_owned())).await
    }

    async fn snapshot(&self) -> Result<Box<dyn Snapshot>, Error> {
        Ok(Box::new(self.begin_read().await?))
    }

    async fn count_actors(&self, system: &str, actor_type: &str) -> Result<u64, Error> {
        self.total(self.reads.count_actors(system, actor_type)).await
    }

    async fn backfill_index(&self, rows: Vec<IndexBackfill>) -> Result<(), Error> {
        for part in plan::index::backfill_parts(rows) {
            self.write(|reply| WriteRequest::BackfillIndex(part, reply)).await?;
        }
        Ok(())
    }

    async fn drop_index(&self, index: u64) -> Result<bool, Error> {
        self.write(|reply| WriteRequest::DropIndex(index, reply)).await
    }

    async fn read_log(&self, id: &ActorId, read: LogRead) -> Result<(Vec<LogEntry>, bool), Error> {
        let transaction = self.begin_read().await?;
        transaction.read(|reply| QueryRequest::Log(id.clone(), read, reply)).await
    }

    async fn expire_log(
        &self,
        system: &str,
        actor_type: &str,
        before: Millis,
    ) -> Result<bool, Error> {
        self.maintain(Task::ExpireLog(system.to_owned(), actor_type.to_owned(), before)).await
    }

    async fn delete_trimmed_logs(&self) -> Result<bool, Error> {
        self.maintain(Task::ContinueTrims).await
    }

    async fn log_bytes(&self, system: &str, actor_type: &str) -> Result<u64, Error> {
        self.total(self.reads.log_bytes(system, actor_type)).await
    }
}
