//! Counts a worker's actors that run on a host or wait for one. It visits only actors that have calls.

use callboard_types::shard::key_hash;
use hashbrown::HashSet;

use super::{admission::Admission, executor::Executor};
use crate::demand::{Demand, RunningTurns};

/// Counts, for each type, this worker's actors that are running a turn or waiting for a host.
pub(super) fn count(executor: &mut Executor, admission: &Admission) -> Demand {
    let busy = executor.busy_slots();
    let Executor { cx, table, backlog, unhosted, .. } = &*executor;
    let mut demand = Demand::default();
    let now = cx.round.now;
    // A backlog can be very large, so its actors are counted without visiting them.
    for (type_id, actors) in backlog.actor_counts() {
        demand.of_type(type_id).waiting += actors as u64;
    }
    // An actor can have calls in several places, and must count once.
    let mut waiting: HashSet<_> = (admission.parked())
        .filter(|routed| routed.needs_host())
        .map(|routed| (routed.shard_key(), routed.key_hash))
        .chain(unhosted.actors())
        .filter(|(shard, _)| !cx.shards.has_host(shard.0))
        .collect();
    for entry in busy.into_iter().filter_map(|slot| table.get(slot)) {
        let shard = entry.shard_key();
        let hash = key_hash(&entry.key);
        let has_due_call = entry.activation.has_due_call(now);
        if let Some((session, _, turn)) = entry.activation.running() {
            let has_backlog = backlog.has_actor(shard, hash);
            let counts = demand.of_type(entry.type_id);
            counts.running += 1;
            counts.background += u64::from(!has_due_call && !has_backlog);
            counts.waiting = counts.waiting.saturating_sub(has_backlog.into());
            let longest_ms = now.millis_after(turn.since);
            demand.add_turns(session, RunningTurns { count: 1, longest_ms });
        } else if has_due_call
            && (entry.queued.contains(&true) || !cx.shards.has_host(entry.type_id))
        {
            // Other actors with due calls wait for the store, so more hosts would not help them.
            waiting.insert((shard, hash));
        }
    }
    for (shard, hash) in waiting {
        demand.of_type(shard.0).waiting += u64::from(!backlog.has_actor(shard, hash));
    }
    demand
}
