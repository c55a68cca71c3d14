//! Reads outbox rows, history and dead letters.

use callboard_statestore::{DeadLetterRow, Error, HistoryAt, HistoryRow, OutboxRow, is_full_page};
use callboard_types::{ActorId, Millis, ShardId};
use rusqlite::Row;

use crate::{
    columns,
    counter::signed,
    requests::{DeadLetterQuery, OutboxQuery},
    sqlite::{connection::StoreConnection, sql::Flow},
};

pub(super) fn outbox(
    connection: &StoreConnection,
    query: &OutboxQuery,
) -> Result<Vec<OutboxRow>, Error> {
    let OutboxQuery { shard, after: (due_at, sequence), until, limit } = query;
    let system = &*shard.system;
    let actor_type = &*shard.actor_type;
    let decode = |row: &Row<'_>| columns::delivery(row);
    let mut found = vec![];
    if *due_at <= Millis(0) && *until >= Millis(0) {
        let values = (system, actor_type, shard.number, signed(*sequence), signed(*limit as u64));
        found = connection.prepare(Flow::Immediate)?.rows(values, decode)?;
    }
    if !is_full_page(*limit, found.iter().map(|row| row.item.len())) {
        let left = signed((*limit - found.len()) as u64);
        let values = (system, actor_type, shard.number, due_at.0, signed(*sequence), until.0, left);
        found.extend(connection.prepare(Flow::Delayed)?.rows(values, decode)?);
    }
    Ok(found)
}

pub(super) fn outbox_bounds(
    connection: &StoreConnection,
    shard: &ShardId,
    after: Millis,
) -> Result<(Option<Millis>, u64), Error> {
    let system = &*shard.system;
    let actor_type = &*shard.actor_type;
    let values = (system, actor_type, shard.number, after.0, system, actor_type, shard.number);
    let bounds =
        connection.prepare(Flow::OutboxBounds)?.row(values, |row| columns::outbox_bounds(row))?;
    Ok(bounds.unwrap_or_default())
}

pub(super) fn history(
    connection: &StoreConnection,
    id: &ActorId,
    at: HistoryAt,
    limit: usize,
) -> Result<Vec<HistoryRow>, Error> {
    let (flow, bound, most) = match at {
        HistoryAt::Below(revision) => (Flow::PastBelow, signed(revision.0), limit),
        HistoryAt::Revision(revision) => (Flow::PastRevision, signed(revision.0), 1),
        HistoryAt::Time(time) => (Flow::PastTime, time.0, 1),
    };
    let values = (&*id.system, &*id.actor_type, &*id.key, bound, signed(most.min(limit) as u64));
    connection.prepare(flow)?.rows(values, |row| match at {
        HistoryAt::Below(_) => columns::history_entry(row),
        HistoryAt::Revision(_) | HistoryAt::Time(_) => columns::past_state(row),
    })
}

pub(super) fn dead_letters(
    connection: &StoreConnection,
    query: &DeadLetterQuery,
) -> Result<Vec<DeadLetterRow>, Error> {
    let of_type = !query.source_type.is_empty();
    let limit = signed(query.limit as u64);
    let decode = |row: &Row<'_>| columns::dead_letter(row);
    let mut statement = connection.prepare(Flow::DeadLetters { of_type })?;
    if of_type {
        statement.rows((&*query.system, &*query.source_type, &query.after, limit), decode)
    } else {
        statement.rows((&*query.system, &query.after, limit), decode)
    }
}

pub(super) fn dead_letter(
    connection: &StoreConnection,
    id: &str,
) -> Result<Option<DeadLetterRow>, Error> {
    connection.prepare(Flow::DeadLetter)?.row([id], |row| columns::dead_letter(row))
}
