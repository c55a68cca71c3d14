//! Describes the rows that a commit plan writes, and the rows that the load of an actor reads, for all databases.

use callboard_migrations::{
    entities::{
        actors, broadcast, dead_letter, history, inbox, index_entry, log_entry, log_trim, outbox,
        shard_fence, spill,
    },
    spill_index, spill_table,
};
use callboard_statestore::{ActorCommit, DeadLetterRow, LogEntry, SpillPack, StateBlob};
use callboard_types::{ActorId, Millis, ShardId, shard::key_hash};

use crate::{
    counter::bits,
    fences::Fence,
    plan::{
        BroadcastSteps, CommitPlan, HistoryChanges,
        index::{IndexChanges, IndexRow},
        log::{LogChanges, LogRange},
    },
    ring,
    rows::{Action, Builder, Role, Rows, Write},
};

/// The maximum number of index entries or log entries in one statement, which must finish within the statement timeout.
pub(crate) const ENTRIES_MAX: usize = 4_096;

/// Returns the writes to all tables except the actors table and the spill tables, in the order in which they apply.
///
/// A feature that has rows always has the same writes, even empty ones, unless it has more than [`ENTRIES_MAX`] entries.
/// That keeps the number of PostgreSQL's single-statement commits low.
pub(crate) fn dependent_rows<'a>(plan: &CommitPlan<'a>) -> Vec<Write<'a>> {
    let features = [
        inbox(plan),
        outbox(plan),
        history(&plan.history),
        Vec::from_iter((!plan.dead_letters.is_empty()).then(|| dead_letters(&plan.dead_letters))),
        broadcasts(&plan.broadcasts),
        index(&plan.index),
        log(&plan.log),
    ];
    features.into_iter().flatten().collect()
}

type Actors<'r, 'a> = Builder<'r, 'a, actors::Entity, &'a ActorCommit>;

/// Starts the rows of actors with the columns that every commit changes. None of them is indexed.
fn actor_values<'r, 'a>(items: &'r [&'a ActorCommit]) -> Actors<'r, 'a> {
    use actors::Column::{
        ContentType, Outcomes, Revision, SpilledUntil, State, Tags, TypeUrl, UpdatedAt,
    };
    Rows::of(actors::Entity, items)
        .actor(|item| &item.id)
        .value(Revision, |item| item.record.revision.0)
        .value(UpdatedAt, |item| item.record.updated_at)
        .value(SpilledUntil, |item| item.record.spilled_until)
        .value(ContentType, |item| content_type(item.record.state.as_ref()))
        .value(TypeUrl, |item| type_url(item.record.state.as_ref()))
        .value(Tags, |item| &item.record.tags)
        .value(Outcomes, |item| &item.record.outcomes)
        .value(State, |item| item.record.state.as_ref().map(|state| &state.data))
}

/// Starts the rows of actors that may have no row yet.
pub(crate) fn new_actors<'r, 'a>(items: &'r [&'a ActorCommit]) -> Actors<'r, 'a> {
    actor_values(items).value(actors::Column::Shard, |item| item.shard)
}

/// Starts the rows of actors that are updated if they have the expected revision.
pub(crate) fn known_actors<'r, 'a>(items: &'r [&'a ActorCommit]) -> Actors<'r, 'a> {
    actor_values(items).with(actors::Column::Revision, Role::Check("="), |item| item.previous.0)
}

fn content_type(state: Option<&StateBlob>) -> Option<&str> {
    state.map(|state| &*state.content_type)
}

fn type_url(state: Option<&StateBlob>) -> &str {
    state.map_or("", |state| &state.type_url)
}

pub(crate) fn tombstones<'a>(plan: &CommitPlan<'a>) -> Write<'a> {
    Rows::of(actors::Entity, &plan.tombstones)
        .actor(|item| &item.id)
        .value(actors::Column::Deleted, deletion_marker)
        .write(Action::Tombstone)
}

/// Returns the value of the column `deleted`.
pub(crate) fn deletion_marker(ActorCommit { record, .. }: &ActorCommit) -> u64 {
    if record.deleted { record.revision.0.saturating_add(1) } else { 0 }
}

fn inbox<'a>(plan: &CommitPlan<'a>) -> Vec<Write<'a>> {
    use inbox::Column::{Call, Key, Sequence};
    if plan.inbox.is_empty() && plan.inbox_done.is_empty() {
        return Vec::new();
    }
    let accepted = Rows::of(inbox::Entity, &plan.inbox)
        .shard_of(|item| (&item.id, item.shard))
        .equal(Sequence, |item| item.sequence)
        .value(Key, |item| &*item.id.key)
        .value(Call, |item| &item.call);
    let completed = Rows::of(inbox::Entity, &plan.inbox_done)
        .shard_of(|(item, _)| (&item.id, item.shard))
        .equal(Sequence, |(_, sequence)| sequence);
    vec![accepted.write(Action::Insert), completed.write(Action::Delete)]
}

fn outbox<'a>(plan: &CommitPlan<'a>) -> Vec<Write<'a>> {
    use outbox::Column::{DueAt, Item, Key, Sequence};
    if plan.outbox.is_empty() && plan.outbox_done.is_empty() {
        return Vec::new();
    }
    let sent = Rows::of(outbox::Entity, &plan.outbox)
        .shard_of(|(item, _)| (&item.id, item.shard))
        .equal(Sequence, |(_, row)| row.sequence)
        .value(DueAt, |(_, row)| row.due_at)
        .value(Key, |(item, _)| &*item.id.key)
        .value(Item, |(_, row)| &row.item);
    let delivered = Rows::of(outbox::Entity, &plan.outbox_done)
        .shard(|done| &done.shard)
        .equal(Sequence, |done| done.sequence);
    vec![sent.write(Action::Insert), delivered.write(Action::Delete)]
}

fn history<'a>(changes: &HistoryChanges<'a>) -> Vec<Write<'a>> {
    use history::Column::{ContentType, Revision, SettledAt, State, Tags, TypeUrl};
    let HistoryChanges { prune_below, prune_before, keep } = changes;
    if prune_below.is_empty() && prune_before.is_empty() && keep.is_empty() {
        return Vec::new();
    }
    let below = Rows::of(history::Entity, prune_below).actor(|(id, _)| id).with(
        Revision,
        Role::Find("<"),
        |(_, below)| below.0,
    );
    let mut before = Rows::of(history::Entity, prune_before).actor(|(id, _)| id).with(
        SettledAt,
        Role::Find("<"),
        |(_, before)| before,
    );
    before.rows.index = "history_time";
    let inserted = Rows::of(history::Entity, keep)
        .actor(|(id, _)| id)
        .equal(Revision, |(_, past)| past.revision.0)
        .value(SettledAt, |(_, past)| past.at)
        .value(ContentType, |(_, past)| content_type(past.state.as_ref()))
        .value(TypeUrl, |(_, past)| type_url(past.state.as_ref()))
        .value(Tags, |(_, past)| &past.tags)
        .value(State, |(_, past)| past.state.as_ref().map(|state| &state.data));
    vec![
        below.write(Action::Delete),
        before.write(Action::Delete),
        inserted.write(Action::InsertMissing),
    ]
}

pub(crate) fn dead_letters<'a>(rows: &[&'a DeadLetterRow]) -> Write<'a> {
    use dead_letter::Column::{DiedAt, Id, Letter};
    Rows::of(dead_letter::Entity, rows)
        .equal(Id, |row| &*row.id)
        .actor(|row| &row.source)
        .value(DiedAt, |row| row.died_at)
        .value(Letter, |row| &row.payload)
        .write(Action::InsertMissing)
}

fn broadcasts<'a>(
    BroadcastSteps { records, cursors, done }: &BroadcastSteps<'a>,
) -> Vec<Write<'a>> {
    use broadcast::Column::{CameAt, Cursor, Id, Item, Sequence};
    if records.is_empty() && cursors.is_empty() && done.is_empty() {
        return Vec::new();
    }
    let recorded = Rows::of(broadcast::Entity, records)
        .shard(|(shard, ..)| shard)
        .equal(Id, |(_, id, ..)| id)
        .value(Sequence, |(_, _, sequence, ..)| sequence)
        .value(CameAt, |(.., at, _)| at)
        .value(Cursor, |_| "")
        .value(Item, |(.., item)| item);
    let cursors = Vec::from_iter(cursors.iter().map(|(&(shard, id), &cursor)| (shard, id, cursor)));
    let advanced = Rows::of(broadcast::Entity, &cursors)
        .shard(|(shard, ..)| shard)
        .equal(Id, |(_, id, _)| id)
        .value(Cursor, |(.., cursor)| cursor);
    let finished_rows =
        || Rows::of(broadcast::Entity, done).shard(|(shard, _)| shard).equal(Id, |(_, id)| id);
    vec![
        recorded.write(Action::RecordBroadcasts),
        advanced.write(Action::Update),
        finished_rows().write(Action::FinishBroadcasts),
        finished_rows().write(Action::Delete),
    ]
}

/// Splits entries into statements. Returns one part even if there are no entries.
fn parts<R>(rows: &[R]) -> impl Iterator<Item = &[R]> {
    rows.chunks(ENTRIES_MAX).chain(rows.is_empty().then_some(rows))
}

fn index<'a>(IndexChanges { delete, insert }: &IndexChanges<'a>) -> Vec<Write<'a>> {
    if delete.is_empty() && insert.is_empty() {
        return Vec::new();
    }
    let deletes = parts(delete).map(|part| index_entries(Action::Delete, part));
    deletes.chain(parts(insert).map(|part| index_entries(Action::InsertMissing, part))).collect()
}

pub(crate) fn index_entries<'a>(action: Action, rows: &[IndexRow<'a>]) -> Write<'a> {
    use index_entry::Column::{IndexId, Key, Value};
    Rows::of(index_entry::Entity, rows)
        .equal(IndexId, |(index, ..)| index)
        .equal(Value, |(_, value, _)| value)
        .equal(Key, |(.., key)| key)
        .write(action)
}

fn log<'a>(LogChanges { append, trim, deferred, .. }: &LogChanges<'a>) -> Vec<Write<'a>> {
    if append.is_empty() && trim.is_empty() && deferred.is_empty() {
        return Vec::new();
    }
    let deferred = Rows::of(log_trim::Entity, deferred)
        .actor(|(id, ..)| id)
        .value(log_trim::Column::StartPosition, |(_, start, _)| start)
        .equal(log_trim::Column::EndPosition, |(.., end)| end);
    let trims = [trim_log(trim), deferred.write(Action::InsertMissing)];
    trims.into_iter().chain(parts(append).map(append_log)).collect()
}

fn append_log<'a>(rows: &[(&'a ActorId, &'a LogEntry)]) -> Write<'a> {
    use log_entry::Column::{AppendedAt, Data, DataBytes, Position};
    Rows::of(log_entry::Entity, rows)
        .actor(|(id, _)| id)
        .equal(Position, |(_, entry)| entry.position)
        .value(AppendedAt, |(_, entry)| entry.at)
        .value(DataBytes, |(_, entry)| entry.data.len() as u64)
        .value(Data, |(_, entry)| &entry.data)
        .write(Action::Append)
}

/// Both bounds are inclusive, which makes a range of one entry a point lookup. A range scan in MariaDB also locks the next
/// row, and would wait for a commit that appends it.
pub(crate) fn trim_log<'a>(ranges: &[LogRange<'a>]) -> Write<'a> {
    Rows::of(log_entry::Entity, ranges)
        .actor(|(id, ..)| id)
        .with(log_entry::Column::Position, Role::Find(">="), |(_, start, _)| start)
        .with(log_entry::Column::Position, Role::Find("<="), |(.., end)| end - 1)
        .write(Action::Delete)
}

pub(crate) fn packs<'a>(slot: usize, packs: &[(&'a ActorId, &'a SpillPack)]) -> Write<'a> {
    use spill::Column::{Data, FromMs, KeyHash, UntilMs, Wide};
    let rows = Rows::of(spill::Entity, packs)
        .value(KeyHash, |(id, _)| bits(key_hash(&id.key)))
        .value(Wide, |(_, pack)| i64::from(ring::is_wide(pack.from, pack.until)))
        .value(UntilMs, |(_, pack)| pack.until)
        .value(FromMs, |(_, pack)| pack.from)
        .actor(|(id, _)| id)
        .value(Data, |(_, pack)| &pack.data);
    Write {
        action: Action::Insert,
        rows: Rows { table: spill_table(slot), index: spill_index(slot), ..rows.rows },
    }
}

/// Describes the search for the packs that may hold the outcomes of calls with these creation times. The first column is the
/// latest end of a narrow pack, which does not apply to wide packs (see `ring.rs`).
pub(crate) fn pack_search<'a>(slot: usize, calls: &[&'a (ActorId, Millis)]) -> Rows<'a> {
    use spill::Column::{FromMs, KeyHash, UntilMs};
    // A creation time of zero means "unknown", so all of the actor's packs must match.
    let if_known = |created: &Millis, bound: i64| if created.0 == 0 { i64::MAX } else { bound };
    let rows = Rows::of(spill::Entity, calls)
        .value(UntilMs, |(_, created)| if_known(created, ring::narrow_end(*created)))
        .equal(KeyHash, |(id, _)| bits(key_hash(&id.key)))
        .with(UntilMs, Role::Find(">="), |(_, created)| *created)
        .with(FromMs, Role::Find("<="), |(_, created)| if_known(created, created.0))
        .actor(|(id, _)| id);
    Rows { table: spill_table(slot), index: spill_index(slot), ..rows.rows }
}

/// Describes the lookup of actor rows.
pub(crate) fn actor_keys<'a>(ids: &[&'a ActorId]) -> Rows<'a> {
    Rows::of(actors::Entity, ids).actor(|id| id).rows
}

/// Describes fence rows. An update never lowers an epoch.
pub(crate) fn fences<'a>(action: Action, fences: &[(&'a ShardId, &Fence)]) -> Write<'a> {
    use shard_fence::Column::{Epoch, LowWater, Node};
    let rows = Rows::of(shard_fence::Entity, fences)
        .shard(|(shard, _)| shard)
        .value(Epoch, |(_, fence)| fence.epoch.0)
        .value(Node, |(_, fence)| bits(fence.node.0))
        .value(LowWater, |(_, fence)| fence.low_water);
    match action {
        Action::Update => rows.with(Epoch, Role::Check("<="), |(_, fence)| fence.epoch.0),
        _ => rows,
    }
    .write(action)
}
