//! Helps tests wrap a store, in order to delay some of its methods or make them fail.

/// Implements [`StateStore`](crate::StateStore) for a wrapper type: `delegate_state_store!(Type, field, { methods })`.
///
/// Read and maintenance methods are delegated to `field`. `methods` must define `claim` and `commit`, and may define
/// `write_partitions` and `stall_cause`.
#[macro_export]
macro_rules! delegate_state_store {
    ($wrapper:ty, $inner:ident, { $($own:tt)* }) => {
        #[$crate::delegate::async_trait]
        impl $crate::StateStore for $wrapper {
            $($own)*

            async fn load(
                &self,
                ids: &[$crate::delegate::ActorId],
            ) -> Result<Vec<Option<$crate::ActorRecord>>, $crate::Error> {
                self.$inner.load(ids).await
            }

            async fn spilled(
                &self,
                queries: &[($crate::delegate::ActorId, $crate::delegate::Millis)],
            ) -> Result<Vec<Vec<$crate::delegate::Bytes>>, $crate::Error> {
                self.$inner.spilled(queries).await
            }

            async fn inbox(
                &self,
                shard: &$crate::delegate::ShardId,
                after: u64,
                limit: usize,
            ) -> Result<Vec<$crate::InboxRow>, $crate::Error> {
                self.$inner.inbox(shard, after, limit).await
            }

            async fn inbox_index(
                &self,
                shard: &$crate::delegate::ShardId,
                after: u64,
                limit: usize,
            ) -> Result<Vec<$crate::InboxEntry>, $crate::Error> {
                self.$inner.inbox_index(shard, after, limit).await
            }

            async fn raise_low_water(
                &self,
                claims: &[$crate::ShardClaim],
                to: $crate::delegate::Millis,
            ) -> Result<(), $crate::Error> {
                self.$inner.raise_low_water(claims, to).await
            }

            async fn expire(&self) -> Result<bool, $crate::Error> {
                self.$inner.expire().await
            }

            async fn list(
                &self,
                system: &str,
                actor_type: &str,
                prefix: &str,
                after: &str,
                limit: usize,
            ) -> Result<Vec<$crate::ActorSummary>, $crate::Error> {
                self.$inner.list(system, actor_type, prefix, after, limit).await
            }

            async fn outbox(
                &self,
                shard: &$crate::delegate::ShardId,
                after: ($crate::delegate::Millis, u64),
                until: $crate::delegate::Millis,
                limit: usize,
            ) -> Result<Vec<$crate::OutboxRow>, $crate::Error> {
                self.$inner.outbox(shard, after, until, limit).await
            }

            async fn outbox_of(
                &self,
                shard: &$crate::delegate::ShardId,
                key: &str,
                limit: usize,
            ) -> Result<(Vec<$crate::OutboxRow>, bool), $crate::Error> {
                self.$inner.outbox_of(shard, key, limit).await
            }

            async fn outbox_bounds(
                &self,
                shard: &$crate::delegate::ShardId,
                after: $crate::delegate::Millis,
            ) -> Result<(Option<$crate::delegate::Millis>, u64), $crate::Error> {
                self.$inner.outbox_bounds(shard, after).await
            }

            async fn broadcasts(
                &self,
                shard: &$crate::delegate::ShardId,
                after: u64,
                limit: usize,
            ) -> Result<Vec<$crate::BroadcastRow>, $crate::Error> {
                self.$inner.broadcasts(shard, after, limit).await
            }

            async fn keys(
                &self,
                shard: &$crate::delegate::ShardId,
                after: &str,
                limit: usize,
            ) -> Result<Vec<String>, $crate::Error> {
                self.$inner.keys(shard, after, limit).await
            }

            async fn history(
                &self,
                id: &$crate::delegate::ActorId,
                at: $crate::HistoryAt,
                limit: usize,
            ) -> Result<Vec<$crate::HistoryRow>, $crate::Error> {
                self.$inner.history(id, at, limit).await
            }

            async fn dead_letters(
                &self,
                system: &str,
                source_type: &str,
                after: &str,
                limit: usize,
            ) -> Result<Vec<$crate::DeadLetterRow>, $crate::Error> {
                self.$inner.dead_letters(system, source_type, after, limit).await
            }

            async fn dead_letter(
                &self,
                id: &str,
            ) -> Result<Option<$crate::DeadLetterRow>, $crate::Error> {
                self.$inner.dead_letter(id).await
            }

            async fn forget_shards(
                &self,
                system: &str,
                actor_type: &str,
            ) -> Result<(), $crate::Error> {
                self.$inner.forget_shards(system, actor_type).await
            }

            async fn insert_dead_letters(&self, dead_letters: Vec<$crate::DeadLetterRow>) -> Result<(), $crate::Error> {
                self.$inner.insert_dead_letters(dead_letters).await
            }

            async fn drop_dead_letter(&self, id: &str) -> Result<bool, $crate::Error> {
                self.$inner.drop_dead_letter(id).await
            }

            fn is_encrypted(&self) -> bool {
                self.$inner.is_encrypted()
            }

            async fn snapshot(&self) -> Result<Box<dyn $crate::Snapshot>, $crate::Error> {
                self.$inner.snapshot().await
            }

            async fn count_actors(
                &self,
                system: &str,
                actor_type: &str,
            ) -> Result<u64, $crate::Error> {
                self.$inner.count_actors(system, actor_type).await
            }

            async fn backfill_index(
                &self,
                rows: Vec<$crate::IndexBackfill>,
            ) -> Result<(), $crate::Error> {
                self.$inner.backfill_index(rows).await
            }

            async fn drop_index(&self, index: u64) -> Result<bool, $crate::Error> {
                self.$inner.drop_index(index).await
            }

            async fn read_log(
                &self,
                id: &$crate::delegate::ActorId,
                read: $crate::LogRead,
            ) -> Result<(Vec<$crate::LogEntry>, bool), $crate::Error> {
                self.$inner.read_log(id, read).await
            }

            async fn expire_log(
                &self,
                system: &str,
                actor_type: &str,
                before: $crate::delegate::Millis,
            ) -> Result<bool, $crate::Error> {
                self.$inner.expire_log(system, actor_type, before).await
            }

            async fn delete_trimmed_logs(&self) -> Result<bool, $crate::Error> {
                self.$inner.delete_trimmed_logs().await
            }

            async fn log_bytes(
                &self,
                system: &str,
                actor_type: &str,
            ) -> Result<u64, $crate::Error> {
                self.$inner.log_bytes(system, actor_type).await
            }
        }
    };
}

#[doc(hidden)]
pub use {
    async_trait::async_trait,
    bytes::Bytes,
    callboard_types::{ActorId, Millis, ShardId},
};
