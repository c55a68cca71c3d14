//! Converts a commit plan to statements and their parameters.

use callboard_statestore::{DeadLetterRow, LogEntry, SpillPack};
use callboard_types::{ActorId, ShardId, shard::key_hash};

use super::{
    rows::{self, Parameters},
    sql::{Statement, queries::QueryStatement},
};
use crate::{
    counter::signed,
    plan::{
        BroadcastSteps, CommitPlan, HistoryChanges,
        index::{IndexChanges, IndexRow},
        log::{LogChanges, LogRange},
    },
    ring,
};

/// The maximum number of index entries or log entries in one statement, which must finish within the statement timeout.
pub(super) const ENTRIES_MAX: usize = 4_096;

/// A statement and its rows, of which there may be none.
pub(crate) type Write<'a> = (Statement, Parameters<'a>);

/// Returns the writes to all tables except the actors table and the spill tables, in the order in which they apply. They are
/// grouped by feature, and a feature that has rows always has the same statements, unless [`has_many_entries`] is true.
pub(crate) fn by_feature<'a>(plan: &CommitPlan<'a>) -> [Vec<Write<'a>>; 7] {
    [
        inbox(plan),
        outbox(plan),
        history(&plan.history),
        vec![(Statement::InsertDeadLetters, dead_letters(&plan.dead_letters))],
        broadcasts(&plan.broadcasts),
        index(&plan.index),
        log(&plan.log),
    ]
}

/// Returns true if a plan has too many index entries or log entries for one statement.
pub(super) fn has_many_entries(CommitPlan { index, log, .. }: &CommitPlan<'_>) -> bool {
    index.delete.len().max(index.insert.len()).max(log.append.len()) > ENTRIES_MAX
}

/// Splits entries into statements. Returns one statement even if there are no entries.
fn in_parts<'a, R>(
    statement: QueryStatement,
    rows: &[R],
    columns: fn(&[R]) -> Parameters<'a>,
) -> impl Iterator<Item = Write<'a>> {
    let parts = rows.chunks(ENTRIES_MAX).chain(rows.is_empty().then_some(rows));
    parts.map(move |part| (statement.into(), columns(part)))
}

fn index<'a>(IndexChanges { delete, insert }: &IndexChanges<'a>) -> Vec<Write<'a>> {
    if delete.is_empty() && insert.is_empty() {
        return Vec::new();
    }
    in_parts(QueryStatement::DeleteEntries, delete, index_entries)
        .chain(in_parts(QueryStatement::InsertEntries, insert, index_entries))
        .collect()
}

fn log<'a>(LogChanges { append, trim, deferred, .. }: &LogChanges<'a>) -> Vec<Write<'a>> {
    if append.is_empty() && trim.is_empty() && deferred.is_empty() {
        return Vec::new();
    }
    let mut writes = vec![
        (QueryStatement::TrimLog.into(), log_ranges(trim)),
        (QueryStatement::DeferTrims.into(), log_ranges(deferred)),
    ];
    writes.extend(in_parts(QueryStatement::AppendLog, append, log_entries));
    writes
}

/// Builds the columns: index id, value, key.
pub(super) fn index_entries<'a>(rows: &[IndexRow<'a>]) -> Parameters<'a> {
    Parameters::default()
        .column(rows, |(index, ..)| index)
        .column(rows, |(_, value, _)| value)
        .column(rows, |(.., key)| key)
}

fn log_entries<'a>(rows: &[(&'a ActorId, &'a LogEntry)]) -> Parameters<'a> {
    per_actor(rows, |entry| signed(entry.position))
        .column(rows, |(_, entry)| entry.at.0)
        .column(rows, |(_, entry)| signed(entry.data.len() as u64))
        .column(rows, |(_, entry)| &*entry.data)
}

/// Builds the columns: system, type, key, start, end.
pub(super) fn log_ranges<'a>(ranges: &[LogRange<'a>]) -> Parameters<'a> {
    let ids: Vec<&ActorId> = ranges.iter().map(|(id, ..)| *id).collect();
    rows::keys(&ids).column(ranges, |(_, start, _)| start).column(ranges, |(.., end)| end)
}

fn inbox<'a>(CommitPlan { inbox, inbox_done, .. }: &CommitPlan<'a>) -> Vec<Write<'a>> {
    let accepted = actor_shards(inbox, |item| (&item.id, item.shard))
        .column(inbox, |item| signed(item.sequence))
        .column(inbox, |item| &*item.id.key)
        .column(inbox, |item| &*item.call);
    let done = actor_shards(inbox_done, |(item, _)| (&item.id, item.shard))
        .column(inbox_done, |(_, sequence)| signed(sequence));
    vec![(Statement::InsertInbox, accepted), (Statement::DeleteInbox, done)]
}

fn outbox<'a>(CommitPlan { outbox, outbox_done, .. }: &CommitPlan<'a>) -> Vec<Write<'a>> {
    let sent = actor_shards(outbox, |(item, _)| (&item.id, item.shard))
        .column(outbox, |(_, row)| signed(row.sequence))
        .column(outbox, |(_, row)| row.due_at.0)
        .column(outbox, |(item, _)| &*item.id.key)
        .column(outbox, |(_, row)| &*row.item);
    let done =
        shards(outbox_done, |done| &done.shard).column(outbox_done, |done| signed(done.sequence));
    vec![(Statement::InsertOutbox, sent), (Statement::DeleteOutbox, done)]
}

fn history<'a>(changes: &HistoryChanges<'a>) -> Vec<Write<'a>> {
    vec![
        (
            Statement::PruneHistoryByRevision,
            per_actor(&changes.prune_below, |below| signed(below.0)),
        ),
        (Statement::PruneHistoryByTime, per_actor(&changes.prune_before, |before| before.0)),
        (Statement::InsertHistory, rows::history(&changes.keep)),
    ]
}

fn broadcasts<'a>(
    BroadcastSteps { records, cursors, done }: &BroadcastSteps<'a>,
) -> Vec<Write<'a>> {
    let recorded = shards(records, |(shard, ..)| shard)
        .column(records, |(_, id, ..)| id)
        .column(records, |(_, _, sequence, ..)| signed(sequence))
        .column(records, |(.., at, _)| at.0)
        .column(records, |(.., item)| &**item);
    let cursors: Vec<_> =
        cursors.iter().map(|(&(shard, id), &cursor)| (shard, id, cursor)).collect();
    let advanced = shards(&cursors, |(shard, ..)| shard)
        .column(&cursors, |(_, id, _)| id)
        .column(&cursors, |(.., cursor)| cursor);
    vec![
        (Statement::RecordBroadcast, recorded),
        (Statement::AdvanceBroadcast, advanced),
        (Statement::FinishBroadcast, shards(done, |(shard, _)| shard).column(done, |(_, id)| id)),
    ]
}

/// Builds the parameters of [`Statement::Tombstones`].
pub(super) fn tombstones<'a>(plan: &CommitPlan<'a>) -> Parameters<'a> {
    per_actor(&plan.tombstones, i64::from)
}

/// Builds the parameters of [`Statement::InsertDeadLetters`].
pub(super) fn dead_letters<'a>(rows: &[&'a DeadLetterRow]) -> Parameters<'a> {
    Parameters::default()
        .column(rows, |row| &*row.id)
        .column(rows, |row| &*row.source.system)
        .column(rows, |row| &*row.source.actor_type)
        .column(rows, |row| &*row.source.key)
        .column(rows, |row| row.died_at.0)
        .column(rows, |row| &*row.payload)
}

/// Builds the parameters of [`Statement::InsertPacks`].
pub(crate) fn packs<'a>(rows: &[(&'a ActorId, &'a SpillPack)]) -> Parameters<'a> {
    Parameters::default()
        .column(rows, |(id, _)| key_hash(&id.key).cast_signed())
        .column(rows, |(_, pack)| i64::from(ring::is_wide(pack.from, pack.until)))
        .column(rows, |(_, pack)| pack.until.0)
        .column(rows, |(_, pack)| pack.from.0)
        .column(rows, |(id, _)| &*id.system)
        .column(rows, |(id, _)| &*id.actor_type)
        .column(rows, |(id, _)| &*id.key)
        .column(rows, |(_, pack)| &*pack.data)
}

/// Builds the three columns that identify each row's shard.
pub(crate) fn shards<'a, R: Copy>(rows: &[R], of: impl Fn(R) -> &'a ShardId) -> Parameters<'a> {
    Parameters::default()
        .column(rows, |row| &*of(row).system)
        .column(rows, |row| &*of(row).actor_type)
        .column(rows, |row| i64::from(of(row).number))
}

/// Like [`shards`], for rows that have an actor and a shard number.
fn actor_shards<'a, R: Copy>(rows: &[R], of: impl Fn(R) -> (&'a ActorId, u32)) -> Parameters<'a> {
    Parameters::default()
        .column(rows, |row| &*of(row).0.system)
        .column(rows, |row| &*of(row).0.actor_type)
        .column(rows, |row| i64::from(of(row).1))
}

/// Builds the three columns that identify actors, and a column with one number per actor.
fn per_actor<'a, T: Copy>(values: &[(&'a ActorId, T)], number: fn(T) -> i64) -> Parameters<'a> {
    let ids: Vec<&ActorId> = values.iter().map(|(id, _)| *id).collect();
    rows::keys(&ids).column(values, |(_, value)| number(value))
}
