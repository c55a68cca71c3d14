//! Writes a commit's outbox rows, history, dead letters and broadcast steps, inside its transaction. A batch without
//! such items runs no extra statements.

use callboard_statestore::{ActorCommit, BroadcastChange, DeadLetterRow, OutboxDone};
use callboard_types::{ActorId, ShardId};

use crate::{
    counter::signed,
    shared::{
        dialect::Failure,
        fences::names,
        partition_writer::PartitionWriter,
        rows::{Parameters, history, keys},
        sql::{self, Statement},
    },
    workflow::{HistoryChanges, Steps, outbox_rows, tombstones},
};

impl PartitionWriter {
    /// Writes the outbox rows, tombstones and past states of turns.
    pub(super) async fn write_workflow(&mut self, actors: &[&ActorCommit]) -> Result<(), Failure> {
        let rows = outbox_rows(actors);
        if !rows.is_empty() {
            let text = |of: fn(&ActorId) -> &str| -> Vec<&str> {
                rows.iter().map(|(item, _)| of(&item.id)).collect()
            };
            let parameters = Parameters::default()
                .and(text(|id| &id.system))
                .and(text(|id| &id.actor_type))
                .and(rows.iter().map(|(item, _)| i64::from(item.shard)).collect::<Vec<i64>>())
                .and(rows.iter().map(|(_, row)| signed(row.sequence)).collect::<Vec<i64>>())
                .and(rows.iter().map(|(_, row)| row.due_at.0).collect::<Vec<i64>>())
                .and(text(|id| &id.key))
                .and(rows.iter().map(|(_, row)| &*row.item).collect::<Vec<&[u8]>>());
            self.link.rows(Statement::InsertOutbox, parameters).await?;
        }
        let changed = tombstones(actors);
        if !changed.is_empty() {
            let ids: Vec<&ActorId> = changed.iter().map(|(id, _)| *id).collect();
            let deleted: Vec<i64> = changed.iter().map(|(_, is)| i64::from(*is)).collect();
            self.link.rows(Statement::Tombstones, keys(&ids).and(deleted)).await?;
        }
        self.write_history(&HistoryChanges::of(actors)).await
    }

    async fn write_history(&mut self, of: &HistoryChanges<'_>) -> Result<(), Failure> {
        if !of.prune_below.is_empty() {
            let (ids, below): (Vec<_>, Vec<_>) =
                of.prune_below.iter().map(|(id, below)| (*id, signed(below.0))).unzip();
            self.link.rows(Statement::PruneHistoryByRevision, keys(&ids).and(below)).await?;
        }
        if !of.prune_before.is_empty() {
            let (ids, before): (Vec<_>, Vec<_>) =
                of.prune_before.iter().map(|(id, before)| (*id, before.0)).unzip();
            self.link.rows(Statement::PruneHistoryByTime, keys(&ids).and(before)).await?;
        }
        if !of.keep.is_empty() {
            self.link.rows(Statement::InsertHistory, history(&of.keep)).await?;
        }
        Ok(())
    }

    /// Deletes the outbox rows that were delivered or have failed permanently.
    pub(super) async fn complete_deliveries(
        &mut self,
        ended: &[&OutboxDone],
    ) -> Result<(), Failure> {
        if ended.is_empty() {
            return Ok(());
        }
        let shards: Vec<&ShardId> = ended.iter().map(|done| &done.shard).collect();
        let sequences: Vec<i64> = ended.iter().map(|done| signed(done.sequence)).collect();
        self.link.rows(Statement::DeleteOutbox, names(&shards).and(sequences)).await.map(|_| ())
    }

    /// Inserts dead letters in the current transaction.
    pub(super) async fn write_dead_letters(
        &mut self,
        dead_letters: &[&DeadLetterRow],
    ) -> Result<(), Failure> {
        if dead_letters.is_empty() {
            return Ok(());
        }
        let text = |of: fn(&ActorId) -> &str| -> Vec<&str> {
            dead_letters.iter().map(|dead_letter| of(&dead_letter.source)).collect()
        };
        let parameters = Parameters::default()
            .and(dead_letters.iter().map(|dead_letter| &*dead_letter.id).collect::<Vec<&str>>())
            .and(text(|id| &id.system))
            .and(text(|id| &id.actor_type))
            .and(text(|id| &id.key))
            .and(dead_letters.iter().map(|dead_letter| dead_letter.died_at.0).collect::<Vec<i64>>())
            .and(
                dead_letters
                    .iter()
                    .map(|dead_letter| &*dead_letter.payload)
                    .collect::<Vec<&[u8]>>(),
            );
        self.link.rows(Statement::InsertDeadLetters, parameters).await.map(|_| ())
    }

    /// Applies broadcast steps.
    pub(super) async fn apply_broadcast_steps(
        &mut self,
        changes: &[&BroadcastChange],
    ) -> Result<(), Failure> {
        let Steps { records, cursors, done } = Steps::of(changes);
        if !records.is_empty() {
            let shards: Vec<&ShardId> = records.iter().map(|(shard, ..)| *shard).collect();
            let parameters = names(&shards)
                .and(records.iter().map(|(_, id, ..)| *id).collect::<Vec<&str>>())
                .and(records.iter().map(|(_, _, at, ..)| signed(*at)).collect::<Vec<i64>>())
                .and(records.iter().map(|(_, _, _, at, _)| at.0).collect::<Vec<i64>>())
                .and(records.iter().map(|(.., item)| &***item).collect::<Vec<&[u8]>>());
            self.link.rows(Statement::RecordBroadcast, parameters).await?;
        }
        if !cursors.is_empty() {
            let (shards, ids): (Vec<&ShardId>, Vec<&str>) = cursors.keys().copied().unzip();
            let cursors: Vec<&str> = cursors.values().copied().collect();
            self.link
                .rows(Statement::AdvanceBroadcast, names(&shards).and(ids).and(cursors))
                .await?;
        }
        if !done.is_empty() {
            let (shards, ids): (Vec<&ShardId>, Vec<&str>) = done.into_iter().unzip();
            self.link.rows(Statement::FinishBroadcast, names(&shards).and(ids)).await?;
        }
        Ok(())
    }

    /// Inserts dead letters in a transaction of their own.
    pub(crate) async fn insert_dead_letters(
        &mut self,
        dead_letters: &[DeadLetterRow],
    ) -> Result<(), Failure> {
        let inserted = async {
            self.link.begin().await?;
            self.write_dead_letters(&dead_letters.iter().collect::<Vec<_>>()).await
        };
        let inserted = inserted.await;
        self.finish(inserted).await
    }

    /// Removes a dead letter.
    pub(crate) async fn drop_dead_letter(&mut self, id: &str) -> Result<bool, Failure> {
        let dropped = async {
            self.link.begin().await?;
            let rows = self.link.rows(sql::LOCK_DEAD_LETTER, Parameters::default().and(id)).await?;
            self.link.rows(sql::DROP_DEAD_LETTER, Parameters::default().and(id)).await?;
            Ok(!rows.is_empty())
        };
        let dropped = dropped.await;
        self.finish(dropped).await
    }
}
