//! Writes a commit's outbox rows, history, dead letters and broadcast steps, inside its transaction. A batch without
//! such items runs no extra statements.

use callboard_statestore::{ActorCommit, BroadcastChange, DeadLetterRow, OutboxDone};
use callboard_types::{ActorId, ShardId};

use crate::{
    counter::signed,
    shared::{
        dialect::Failure,
        fences::names,
        lane::Lane,
        rows::{Parameters, keys, pasts},
        sql::{self, Statement},
    },
    workflow::{Pasts, Steps, sent, tombstones},
};

impl Lane {
    /// Writes the outbox rows, tombstones and past states of turns.
    pub(super) async fn write_flow(&mut self, actors: &[&ActorCommit]) -> Result<(), Failure> {
        let rows = sent(actors);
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
            self.link.rows(Statement::Send, parameters).await?;
        }
        let changed = tombstones(actors);
        if !changed.is_empty() {
            let ids: Vec<&ActorId> = changed.iter().map(|(id, _)| *id).collect();
            let deleted: Vec<i64> = changed.iter().map(|(_, is)| i64::from(*is)).collect();
            self.link.rows(Statement::Tombstones, keys(&ids).and(deleted)).await?;
        }
        self.write_pasts(&Pasts::of(actors)).await
    }

    async fn write_pasts(&mut self, of: &Pasts<'_>) -> Result<(), Failure> {
        if !of.forget_below.is_empty() {
            let (ids, below): (Vec<_>, Vec<_>) =
                of.forget_below.iter().map(|(id, below)| (*id, signed(below.0))).unzip();
            self.link.rows(Statement::ForgetBelow, keys(&ids).and(below)).await?;
        }
        if !of.forget_before.is_empty() {
            let (ids, before): (Vec<_>, Vec<_>) =
                of.forget_before.iter().map(|(id, before)| (*id, before.0)).unzip();
            self.link.rows(Statement::ForgetBefore, keys(&ids).and(before)).await?;
        }
        if !of.keep.is_empty() {
            self.link.rows(Statement::Keep, pasts(&of.keep)).await?;
        }
        Ok(())
    }

    /// Deletes the outbox rows that were delivered or have failed permanently.
    pub(super) async fn end_deliveries(&mut self, ended: &[&OutboxDone]) -> Result<(), Failure> {
        if ended.is_empty() {
            return Ok(());
        }
        let shards: Vec<&ShardId> = ended.iter().map(|done| &done.shard).collect();
        let sequences: Vec<i64> = ended.iter().map(|done| signed(done.sequence)).collect();
        self.link.rows(Statement::End, names(&shards).and(sequences)).await.map(|_| ())
    }

    /// Inserts dead letters in the current transaction.
    pub(super) async fn bury(&mut self, letters: &[&DeadLetterRow]) -> Result<(), Failure> {
        if letters.is_empty() {
            return Ok(());
        }
        let text = |of: fn(&ActorId) -> &str| -> Vec<&str> {
            letters.iter().map(|letter| of(&letter.source)).collect()
        };
        let parameters = Parameters::default()
            .and(letters.iter().map(|letter| &*letter.id).collect::<Vec<&str>>())
            .and(text(|id| &id.system))
            .and(text(|id| &id.actor_type))
            .and(text(|id| &id.key))
            .and(letters.iter().map(|letter| letter.died_at.0).collect::<Vec<i64>>())
            .and(letters.iter().map(|letter| &*letter.letter).collect::<Vec<&[u8]>>());
        self.link.rows(Statement::Bury, parameters).await.map(|_| ())
    }

    /// Applies broadcast steps.
    pub(super) async fn step(&mut self, changes: &[&BroadcastChange]) -> Result<(), Failure> {
        let Steps { records, cursors, done } = Steps::of(changes);
        if !records.is_empty() {
            let shards: Vec<&ShardId> = records.iter().map(|(shard, ..)| *shard).collect();
            let parameters = names(&shards)
                .and(records.iter().map(|(_, id, ..)| *id).collect::<Vec<&str>>())
                .and(records.iter().map(|(_, _, at, ..)| signed(*at)).collect::<Vec<i64>>())
                .and(records.iter().map(|(_, _, _, at, _)| at.0).collect::<Vec<i64>>())
                .and(records.iter().map(|(.., item)| &***item).collect::<Vec<&[u8]>>());
            self.link.rows(Statement::Record, parameters).await?;
        }
        if !cursors.is_empty() {
            let (shards, ids): (Vec<&ShardId>, Vec<&str>) = cursors.keys().copied().unzip();
            let cursors: Vec<&str> = cursors.values().copied().collect();
            self.link.rows(Statement::Advance, names(&shards).and(ids).and(cursors)).await?;
        }
        if !done.is_empty() {
            let (shards, ids): (Vec<&ShardId>, Vec<&str>) = done.into_iter().unzip();
            self.link.rows(Statement::Finish, names(&shards).and(ids)).await?;
        }
        Ok(())
    }

    /// Inserts dead letters in a transaction of their own.
    pub(crate) async fn bury_letters(&mut self, letters: &[DeadLetterRow]) -> Result<(), Failure> {
        let buried = async {
            self.link.begin().await?;
            self.bury(&letters.iter().collect::<Vec<_>>()).await
        };
        let buried = buried.await;
        self.finish(buried).await
    }

    /// Removes a dead letter.
    pub(crate) async fn drop_letter(&mut self, id: &str) -> Result<bool, Failure> {
        let dropped = async {
            self.link.begin().await?;
            let rows = self.link.rows(sql::LOCK_LETTER, Parameters::default().and(id)).await?;
            self.link.rows(sql::DROP_LETTER, Parameters::default().and(id)).await?;
            Ok(!rows.is_empty())
        };
        let dropped = dropped.await;
        self.finish(dropped).await
    }
}
