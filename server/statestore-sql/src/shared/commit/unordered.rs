//! Rewrites a commit plan for a single statement, whose parts run in no particular order and do not see each other's writes.

use std::collections::HashSet;

use callboard_statestore::ActorCommit;
use callboard_types::{ActorId, limits::OUTCOME_WINDOW_MS};

use crate::{plan::CommitPlan, writes::ENTRIES_MAX};

/// How much longer than necessary a pack may be stored, because it shares a table with newer packs.
const EXPIRY_DELAY_MS_MAX: i64 = OUTCOME_WINDOW_MS;

/// Returns an equivalent plan whose writes can run in any order and that uses at most one spill table. Returns `None` for
/// the rare batches that need a stepwise transaction.
pub(super) fn rewrite(mut plan: CommitPlan<'_>) -> Option<CommitPlan<'_>> {
    let entries = plan.index.delete.len().max(plan.index.insert.len()).max(plan.log.append.len());
    if entries > ENTRIES_MAX
        || changes_own_rows(&plan)
        || plan.actors.iter().copied().any(may_replace_past_state)
    {
        return None;
    }
    for message in &plan.broadcasts.done {
        plan.broadcasts.cursors.remove(message);
    }
    skip_completed_calls(&mut plan);
    merge_spill_tables(&mut plan).then_some(plan)
}

/// Returns the primary key of an inbox or outbox row.
fn row_key(id: &ActorId, shard: u32, sequence: u64) -> (&str, &str, u32, u64) {
    (&id.system, &id.actor_type, shard, sequence)
}

/// Returns true if the plan inserts an outbox row or a broadcast message, and then updates or deletes it.
fn changes_own_rows(CommitPlan { outbox, outbox_done, broadcasts, .. }: &CommitPlan<'_>) -> bool {
    let delivered: HashSet<_> = outbox_done
        .iter()
        .map(|done| {
            (&*done.shard.system, &*done.shard.actor_type, done.shard.number, done.sequence)
        })
        .collect();
    let changed: HashSet<_> = broadcasts.cursors.keys().chain(&broadcasts.done).copied().collect();
    outbox
        .iter()
        .any(|(item, row)| delivered.contains(&row_key(&item.id, item.shard, row.sequence)))
        || broadcasts.records.iter().any(|&(shard, id, ..)| changed.contains(&(shard, id)))
}

/// Returns true if a commit may prune a stored past state, and then insert one with the same revision.
fn may_replace_past_state(item: &ActorCommit) -> bool {
    item.history_cutoff.is_some() && item.kept_history().any(|past| past.revision <= item.previous)
}

/// Removes both writes for each call that the plan accepts and also completes.
fn skip_completed_calls(plan: &mut CommitPlan<'_>) {
    if plan.inbox.is_empty() || plan.inbox_done.is_empty() {
        return;
    }
    let done = plan.inbox_done.iter();
    let mut completed: HashSet<_> =
        done.map(|&(item, sequence)| row_key(&item.id, item.shard, sequence)).collect();
    plan.inbox.retain(|&call| !completed.remove(&row_key(&call.id, call.shard, call.sequence)));
    plan.inbox_done
        .retain(|&(item, sequence)| completed.contains(&row_key(&item.id, item.shard, sequence)));
}

/// Moves all packs to the table of the newest pack, because every combination of tables would need its own prepared
/// statement. Readers search every table whose upper bound is high enough. Returns false if a pack is too old for that.
fn merge_spill_tables(plan: &mut CommitPlan<'_>) -> bool {
    let mut tables = Vec::from_iter(std::mem::take(&mut plan.spill));
    tables.sort_unstable_by_key(|(_, spill)| spill.end);
    let Some((slot, mut newest)) = tables.pop() else { return true };
    let delay = tables.first().map_or(0, |(_, oldest)| newest.end - oldest.end);
    newest.packs.extend(tables.into_iter().flat_map(|(_, spill)| spill.packs));
    plan.spill.insert(slot, newest);
    delay <= EXPIRY_DELAY_MS_MAX
}
