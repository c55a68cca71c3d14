//! Writes the rows of a commit plan, in the caller's transaction.

use std::collections::BTreeMap;

use callboard_statestore::{ActorCommit, DeadLetterRow, Error, StateBlob};
use callboard_types::{ActorId, Revision, shard::key_hash};

use crate::{
    counter::signed,
    plan::{BroadcastSteps, CommitPlan, HistoryChanges},
    ring,
    sqlite::{
        connection::StoreConnection,
        sql::{Flow, Shape},
    },
};

/// Writes the actor rows that have the expected revision. Returns the other actors with their stored revisions.
pub(super) fn write_actors<'a>(
    connection: &StoreConnection,
    actors: &[&'a ActorCommit],
) -> Result<BTreeMap<&'a ActorId, Revision>, Error> {
    let mut mismatches = BTreeMap::new();
    for (shape, is_new) in [(Shape::UpdateActor, false), (Shape::InsertActor, true)] {
        let mut items =
            actors.iter().filter(|item| (item.previous == Revision::ZERO) == is_new).peekable();
        if items.peek().is_none() {
            continue;
        }
        let mut statement = connection.prepare(shape)?;
        for ActorCommit { id, shard, previous, record, .. } in items.copied() {
            let (content_type, type_url, state) = state_columns(record.state.as_ref());
            let written = statement.execute((
                signed(record.revision.0),
                record.updated_at.0,
                record.spilled_until.0,
                content_type,
                type_url,
                &*record.tags,
                &*record.outcomes,
                state,
                &*id.system,
                &*id.actor_type,
                &*id.key,
                if is_new { i64::from(*shard) } else { signed(previous.0) },
            ))?;
            if written == 0 {
                let key = (&*id.system, &*id.actor_type, &*id.key);
                mismatches.insert(id, Revision(connection.counter(Shape::Revision, key)?));
            }
        }
    }
    Ok(mismatches)
}

/// Writes everything in the plan except the actor rows.
pub(super) fn write_other_rows(
    connection: &StoreConnection,
    plan: &CommitPlan<'_>,
) -> Result<(), Error> {
    let tombstones = plan
        .tombstones
        .iter()
        .map(|(id, deleted)| (*deleted, &*id.system, &*id.actor_type, &*id.key));
    connection.execute_each(Flow::Tombstone, tombstones)?;
    write_inbox(connection, plan)?;
    write_outbox(connection, plan)?;
    write_history(connection, &plan.history)?;
    write_dead_letters(connection, plan.dead_letters.iter().copied())?;
    write_broadcasts(connection, &plan.broadcasts)?;
    super::index::write(connection, &plan.index)?;
    super::log::write(connection, &plan.log)?;
    for (&slot, spill) in &plan.spill {
        let packs = spill.packs.iter().map(|(id, pack)| {
            let hash = key_hash(&id.key).cast_signed();
            let wide = ring::is_wide(pack.from, pack.until);
            let until = pack.until.0;
            let from = pack.from.0;
            (hash, wide, until, from, &*id.system, &*id.actor_type, &*id.key, &*pack.data)
        });
        connection.execute_each(Shape::InsertPack { slot }, packs)?;
    }
    Ok(())
}

fn write_inbox(connection: &StoreConnection, plan: &CommitPlan<'_>) -> Result<(), Error> {
    let accepted = plan.inbox.iter().map(|row| {
        let id = &row.id;
        (&*id.system, &*id.actor_type, row.shard, signed(row.sequence), &*id.key, &*row.call)
    });
    connection.execute_each(Shape::InsertInbox, accepted)?;
    let completed = plan.inbox_done.iter().map(|(item, sequence)| {
        (&*item.id.system, &*item.id.actor_type, item.shard, signed(*sequence))
    });
    connection.execute_each(Shape::DeleteInbox, completed)
}

fn write_outbox(connection: &StoreConnection, plan: &CommitPlan<'_>) -> Result<(), Error> {
    let sent = plan.outbox.iter().map(|(item, row)| {
        let id = &item.id;
        let sequence = signed(row.sequence);
        (&*id.system, &*id.actor_type, item.shard, sequence, row.due_at.0, &*id.key, &*row.item)
    });
    connection.execute_each(Flow::InsertOutbox, sent)?;
    let completed = plan.outbox_done.iter().map(|done| {
        (&*done.shard.system, &*done.shard.actor_type, done.shard.number, signed(done.sequence))
    });
    connection.execute_each(Flow::DeleteOutbox, completed)
}

fn write_history(connection: &StoreConnection, history: &HistoryChanges<'_>) -> Result<(), Error> {
    let below = history
        .prune_below
        .iter()
        .map(|(id, below)| (&*id.system, &*id.actor_type, &*id.key, signed(below.0)));
    connection.execute_each(Flow::PruneHistoryByRevision, below)?;
    let before = history
        .prune_before
        .iter()
        .map(|(id, before)| (&*id.system, &*id.actor_type, &*id.key, before.0));
    connection.execute_each(Flow::PruneHistoryByTime, before)?;
    let kept = history.keep.iter().map(|(id, past)| {
        let (content_type, type_url, state) = state_columns(past.state.as_ref());
        let revision = signed(past.revision.0);
        let at = past.at.0;
        let tags = &*past.tags;
        (&*id.system, &*id.actor_type, &*id.key, revision, at, content_type, type_url, tags, state)
    });
    connection.execute_each(Flow::InsertHistory, kept)
}

pub(super) fn write_dead_letters<'a>(
    connection: &StoreConnection,
    dead_letters: impl ExactSizeIterator<Item = &'a DeadLetterRow>,
) -> Result<(), Error> {
    let rows = dead_letters.map(|DeadLetterRow { id, source, died_at, payload }| {
        (id, &*source.system, &*source.actor_type, &*source.key, died_at.0, &**payload)
    });
    connection.execute_each(Flow::InsertDeadLetter, rows)
}

fn write_broadcasts(connection: &StoreConnection, steps: &BroadcastSteps<'_>) -> Result<(), Error> {
    let records = steps.records.iter().map(|&(shard, id, sequence, at, item)| {
        (&*shard.system, &*shard.actor_type, shard.number, id, signed(sequence), at.0, &**item)
    });
    connection.execute_each(Flow::RecordBroadcast, records)?;
    let cursors = steps.cursors.iter().map(|(&(shard, id), &cursor)| {
        (cursor, &*shard.system, &*shard.actor_type, shard.number, id)
    });
    connection.execute_each(Flow::AdvanceBroadcast, cursors)?;
    let done = steps
        .done
        .iter()
        .map(|&(shard, id)| (&*shard.system, &*shard.actor_type, shard.number, id));
    connection.execute_each(Flow::FinishBroadcast, done.clone())?;
    connection.execute_each(Flow::DeleteBroadcast, done)
}

/// Returns the content type, type URL and data of a state.
fn state_columns(state: Option<&StateBlob>) -> (Option<&str>, &str, Option<&[u8]>) {
    match state {
        Some(state) => (Some(&state.content_type), &state.type_url, Some(&state.data)),
        None => (None, "", None),
    }
}
