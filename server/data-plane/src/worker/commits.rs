//! Moves the state of activations to and from the store: loads, commits, snapshots and their results.

use callboard_statestore::{ActorRecord, CommitResult, InboxInsert};
use callboard_types::{CallError, ErrorKind};

use super::{deliveries::dead_letter, executor::Executor, index_changes};
use crate::{
    budget::MemoryCategory,
    priority::Priority,
    store::WriteJob,
    workers::{LoadedRow, LookupResults, Slot, WriteKind},
};

/// Passes loaded rows to their activations.
pub(super) fn on_loaded(executor: &mut Executor, rows: Vec<LoadedRow>) {
    for (slot, row) in rows {
        if let Ok(record) = &row
            && let Some(error) = check_actor_quota(executor, slot, record.as_ref())
        {
            executor.fail(slot, &error);
            continue;
        }
        let loaded = executor.step(slot, |activation, env, fx| {
            row.and_then(|record| activation.on_loaded(env, record, fx))
        });
        if let Some(Err(error)) = loaded {
            // Fail the calls. Starting from an empty state instead would overwrite the unreadable row.
            let error = CallError::new(
                ErrorKind::Internal,
                format!("the actor's row cannot be read and is left unchanged: {error}"),
            );
            tracing::error!(actor = ?executor.actor_id(slot), %error, "unreadable actor row");
            executor.fail(slot, &error);
        }
    }
}

pub(super) fn on_looked_up(executor: &mut Executor, lookups: LookupResults) {
    let LookupResults { slot, reloads, results } = lookups;
    // A read from before a reload may lack outcomes that the activation no longer has in memory. The activation repeats
    // its lookups after it has loaded.
    if executor.table.get(slot).is_none_or(|entry| entry.reloads != reloads) {
        return;
    }
    for (id, found) in results {
        executor.step(slot, |actor, env, fx| actor.on_looked_up(env, &id, found, fx));
    }
}

/// Returns an error if the actor is new and its system has reached its quota of actors. Accepted calls run regardless.
fn check_actor_quota(
    executor: &Executor,
    slot: Slot,
    row: Option<&ActorRecord>,
) -> Option<CallError> {
    let entry = executor.table.get(slot)?;
    let is_new = row.is_none_or(|row| row.deleted) && entry.activation.has_only_rejectable_calls();
    let actor_type = executor.cx.shards.actor_type(entry.type_id).filter(|_| is_new)?;
    actor_type.runtime.usage().create_actor().err()
}

/// Submits the activation's settled turns as one commit, and its snapshot if one is due.
pub(super) fn commit(executor: &mut Executor, slot: Slot) {
    let Executor { cx, table, .. } = executor;
    let Some(entry) = table.get_mut(slot) else { return };
    let Some(actor_type) = cx.shards.actor_type(entry.type_id) else { return };
    let env = actor_type.env(cx, entry.shard, &entry.key);
    let id = || actor_type.runtime.view.actor_id(&entry.key);
    let before = actor_type.shards[entry.shard as usize].next_row;
    let mut next_row = before;
    let sequence = actor_type.shards[entry.shard as usize].next_sequence;
    let mut has_inbox_row = false;
    if let Some(mut unit) = entry.activation.take_commit(env, id, entry.shard, &mut next_row) {
        for dead in unit.dead_letters {
            cx.metrics.call_given_up();
            unit.commit.dead_letters.push(dead_letter(dead, cx.round.advanced_wall()));
        }
        for row in &mut unit.commit.outbox {
            row.item = cx.budget.hold(MemoryCategory::Commits, std::mem::take(&mut row.item));
        }
        let packs = unit.commit.calls.iter_mut().flat_map(|calls| &mut calls.entries);
        for entry in unit.commit.log.iter_mut().chain(packs) {
            entry.data = cx.budget.hold(MemoryCategory::Commits, std::mem::take(&mut entry.data));
        }
        let replaced = unit.replaced.as_deref();
        let wants_topics = cx.out.wants_topics();
        match index_changes::add(&actor_type.runtime, &mut unit.commit, replaced, wants_topics) {
            Ok(topics) => {
                let row = entry.activation.take_execution_row(sequence).map(|call| {
                    Box::new(InboxInsert {
                        id: id(),
                        shard: entry.shard,
                        epoch: env.epoch,
                        sequence,
                        call,
                    })
                });
                has_inbox_row = row.is_some();
                let job = WriteJob::turns(slot, unit.up_to, unit.commit);
                cx.out.write(job.with_topics(topics).with_inbox_row(row));
            }
            Err(error) => {
                let text = format!("the type's indexes cannot be updated: {}", error.message);
                return executor.fail(slot, &CallError::new(ErrorKind::Internal, text));
            }
        }
    }
    if (next_row != before || has_inbox_row)
        && let Some(state) = cx.shards.get_mut(entry.shard_key())
    {
        state.next_row = next_row;
        state.next_sequence += u64::from(has_inbox_row);
    }
    save_snapshot(executor, slot, false);
}

/// Submits the unsaved state of a snapshot actor, if its interval has passed or `immediately` is set.
pub(super) fn save_snapshot(executor: &mut Executor, slot: Slot, immediately: bool) {
    let Executor { cx, table, .. } = executor;
    let Some(entry) = table.get_mut(slot) else { return };
    let Some(actor_type) = cx.shards.actor_type(entry.type_id) else { return };
    let env = actor_type.env(cx, entry.shard, &entry.key);
    let id = || actor_type.runtime.view.actor_id(&entry.key);
    if let Some(commit) = entry.activation.take_snapshot(env, id, entry.shard, immediately) {
        cx.out.write(WriteJob::snapshot(slot, commit));
    }
}

/// Allocates the inbox sequence for an accepted call.
pub(super) fn next_sequence(executor: &mut Executor, slot: Slot) -> u64 {
    let shard = executor.table.get(slot).map(|entry| entry.shard_key());
    let Some(state) = shard.and_then(|shard| executor.cx.shards.get_mut(shard)) else { return 0 };
    state.next_sequence += 1;
    state.next_sequence - 1
}

/// Applies the result of an activation's write. `None` means that the result is unknown. After a lost fence, the caller
/// must also give up the shard.
pub(super) fn on_written(
    executor: &mut Executor,
    slot: Slot,
    written: WriteKind,
    result: Option<CommitResult>,
) {
    match result {
        Some(CommitResult::Committed) => {
            if let WriteKind::Turns(up_to) = written
                && let Some(entry) = executor.table.get(slot)
            {
                executor.stats.on_committed(executor.cx.round.now, slot, entry, up_to);
            }
            executor.step(slot, |activation, env, fx| match written {
                WriteKind::Turns(up_to) => activation.on_committed(env, up_to, fx),
                WriteKind::Accepted(sequence) => activation.on_accepted(sequence, fx),
                WriteKind::Snapshot => activation.on_snapshot_saved(env, fx),
                WriteKind::Delivered(_) | WriteKind::Broadcast(_) => {}
            });
        }
        Some(CommitResult::FenceLost { .. }) => executor.cx.out.write(WriteJob::restarted(slot)),
        Some(CommitResult::Rejected) => {
            executor.cx.out.write(WriteJob::restarted(slot));
            let text = "the store rejected the actor's commit; nothing was applied. The node's log has the cause";
            executor.fail(slot, &CallError::new(ErrorKind::Internal, text));
        }
        None if let WriteKind::Accepted(sequence) = written => {
            let next = next_sequence(executor, slot);
            executor.step(slot, |activation, _, fx| {
                activation.on_acceptance_unknown(sequence, next, fx);
            });
        }
        Some(CommitResult::RevisionMismatch { .. }) | None => {
            executor.cx.out.write(WriteJob::restarted(slot));
            reload(executor, slot);
        }
    }
}

/// Restarts an activation from its row, because its state differs from the store's or may differ.
fn reload(executor: &mut Executor, slot: Slot) {
    let Some(entry) = executor.table.get_mut(slot) else { return };
    executor.deliveries.reread(&mut executor.cx, entry.shard_key());
    if entry.activation.is_loading() {
        return;
    }
    entry.reloads = entry.reloads.wrapping_add(1);
    tracing::warn!(actor = ?executor.actor_id(slot), "commit discarded; reloading the actor");
    executor.stats.discard_uncommitted(slot);
    executor.step(slot, |activation, env, fx| activation.restart(env, fx));
    executor.load(slot, Priority::Interactive);
}
