//! Graceful shutdown of a worker: running turns finish, snapshots are saved, and waiting calls are left to the next owner.

use super::{admission::Admission, commits, errors::shutting_down, executor::Executor};
use crate::{call::ReplyTo, workers::Slot};

/// Advances the drain. Returns true when the worker has nothing left to do.
pub(super) fn advance(executor: &mut Executor, admission: &mut Admission) -> bool {
    admission.reject_parked_for_drain(&mut executor.cx);
    let mut busy =
        !executor.cx.out.is_idle() || !admission.is_empty() || executor.deliveries.is_busy();
    for slot in executor.table.slots().collect::<Vec<_>>() {
        release_waiting_calls(executor, slot);
        commits::save_snapshot(executor, slot, true);
        let entry = executor.table.get(slot).expect("draining evicts nothing");
        busy |= entry.activation.is_busy() || entry.activation.is_dirty();
    }
    !busy && executor.cx.out.local_calls.is_empty()
}

/// Releases calls that are waiting for a host to connect or for their next attempt, since that could outlast the shutdown.
/// Nothing is lost: accepted calls and deliveries have rows, and other callers can retry.
fn release_waiting_calls(executor: &mut Executor, slot: Slot) {
    let Some(entry) = executor.table.get(slot) else { return };
    let actor = &entry.activation;
    if !(actor.only_waits() || actor.is_built_in()) || actor.is_loading() {
        return;
    }
    let has_host = executor.cx.shards.has_host(entry.type_id);
    let before = executor.cx.out.local_calls.len();
    executor.step_untouched(slot, |activation, env, fx| {
        if !has_host || activation.turns_ready(env, fx) == 0 {
            activation.hand_back_waiting(env.now, fx);
        }
    });
    let out = &mut executor.cx.out;
    for routed in out.local_calls.split_off(before) {
        // Keep two kinds of call instead of rejecting them. A calling turn would store the rejection as its own
        // outcome. A call that has neither a caller nor a stored row would be lost.
        if matches!(routed.call.reply_to, ReplyTo::Turn { .. } | ReplyTo::Discard) {
            out.local_calls.push_back(routed);
        } else {
            let error = routed.call.refused_for(shutting_down());
            out.reply(routed.call.reply_to, Err(error));
        }
    }
}
