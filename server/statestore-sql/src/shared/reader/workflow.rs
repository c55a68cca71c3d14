//! Reads outbox rows, broadcasts, shard keys, history and dead letters.

use callboard_statestore::{BroadcastRow, DeadLetterRow, HistoryAt, HistoryRow, OutboxRow};
use callboard_types::{ActorId, Millis, ShardId, limits};

use super::Reader;
use crate::{
    columns::{self, Columns},
    counter::signed,
    requests::{DeadLetterQuery, OutboxQuery},
    shared::{
        dialect::Failure,
        rows::Parameters,
        sql::{self, Statement},
    },
};

impl Reader {
    pub(super) async fn outbox(&mut self, asked: &OutboxQuery) -> Result<Vec<OutboxRow>, Failure> {
        let parameters = of_shard(&asked.shard)
            .and(asked.after.0.0)
            .and(signed(asked.after.1))
            .and(asked.until.0)
            .and(signed(asked.limit as u64))
            .and(signed(limits::PAGE_BYTES as u64));
        let rows = self.link.rows(Statement::Deliveries, parameters).await?;
        rows.iter().map(|row| Ok(columns::delivery(row)?)).collect()
    }

    pub(super) async fn outbox_of(
        &mut self,
        shard: &ShardId,
        key: &str,
        limit: usize,
    ) -> Result<Vec<OutboxRow>, Failure> {
        let parameters = of_shard(shard)
            .and(key)
            .and(signed(limit as u64))
            .and(signed(limits::PAGE_BYTES as u64));
        let rows = self.link.rows(Statement::DeliveriesOfActor, parameters).await?;
        rows.iter().map(|row| Ok(columns::delivery(row)?)).collect()
    }

    pub(super) async fn outbox_bounds(
        &mut self,
        shard: &ShardId,
        after: Millis,
    ) -> Result<(Option<Millis>, u64), Failure> {
        let rows = self.link.rows(sql::OUTBOX_BOUNDS, of_shard(shard).and(after.0)).await?;
        Ok(rows.first().map_or(Ok((None, 0)), columns::outbox_bounds)?)
    }

    pub(super) async fn broadcasts(
        &mut self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<BroadcastRow>, Failure> {
        let parameters = of_shard(shard)
            .and(signed(after))
            .and(signed(limit as u64))
            .and(signed(limits::PAGE_BYTES as u64));
        let rows = self.link.rows(Statement::Broadcasts, parameters).await?;
        rows.iter().map(|row| Ok(columns::broadcast(row)?)).collect()
    }

    pub(super) async fn keys(
        &mut self,
        shard: &ShardId,
        after: &str,
        limit: usize,
    ) -> Result<Vec<String>, Failure> {
        let parameters = of_shard(shard).and(after).and(signed(limit as u64));
        let rows = self.link.rows(sql::KEYS, parameters).await?;
        rows.iter().map(|row| Ok(row.text(0)?.to_owned())).collect()
    }

    pub(super) async fn history(
        &mut self,
        id: &ActorId,
        at: HistoryAt,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, Failure> {
        let (text, bound, most) = match at {
            HistoryAt::Below(revision) => (sql::HISTORY_BELOW, signed(revision.0), limit),
            HistoryAt::Revision(revision) => (sql::HISTORY_AT_REVISION, signed(revision.0), 1),
            HistoryAt::Time(time) => (sql::HISTORY_AT_TIME, time.0, 1),
        };
        let parameters = Parameters::default()
            .and(&*id.system)
            .and(&*id.actor_type)
            .and(&*id.key)
            .and(bound)
            .and(signed(most.min(limit) as u64));
        let rows = self.link.rows(text, parameters).await?;
        let row = match at {
            HistoryAt::Below(_) => columns::history_entry,
            HistoryAt::Revision(_) | HistoryAt::Time(_) => columns::past_state,
        };
        rows.iter().map(|of| Ok(row(of)?)).collect()
    }

    pub(super) async fn dead_letters(
        &mut self,
        asked: &DeadLetterQuery,
    ) -> Result<Vec<DeadLetterRow>, Failure> {
        let parameters = Parameters::default()
            .and(&*asked.system)
            .and(&*asked.after)
            .and(signed(asked.limit as u64))
            .and(signed(limits::PAGE_BYTES as u64));
        let rows = match &*asked.source_type {
            "" => self.link.rows(Statement::DeadLetters, parameters).await?,
            of_type => {
                self.link.rows(Statement::DeadLettersOfType, parameters.and(of_type)).await?
            }
        };
        rows.iter().map(|row| Ok(columns::dead_letter(row)?)).collect()
    }

    pub(super) async fn dead_letter(&mut self, id: &str) -> Result<Option<DeadLetterRow>, Failure> {
        let rows = self.link.rows(sql::DEAD_LETTER, Parameters::default().and(id)).await?;
        Ok(rows.first().map(columns::dead_letter).transpose()?)
    }
}

/// Builds the three parameters that identify a shard.
fn of_shard(shard: &ShardId) -> Parameters<'_> {
    Parameters::default().and(&*shard.system).and(&*shard.actor_type).and(i64::from(shard.number))
}
