//! Dispatches ready turns to host sessions, and queues the activations for which no session has credit.

mod frames;
mod host_choice;

use std::collections::{BTreeMap, VecDeque};

use callboard_statestore::StateBlob;
use callboard_types::{SessionId, limits};

use super::{commits, executor::Executor, shards::Shards, table::turn_id};
use crate::workers::Slot;
use host_choice::{Reservation, ReserveError, RunRequirements};

/// Assigns turns to hosts.
#[derive(Debug, Default)]
pub(super) struct Dispatcher {
    /// The queues of waiting activations, by type id. There may be very many types, so only types with waiting
    /// activations have an entry.
    queues: BTreeMap<u32, CreditQueue>,
    /// The number of turn ids generated so far, wrapping around.
    turn_count: u32,
}

/// The activations of one type that are waiting for a session's credit.
#[derive(Debug, Default)]
struct CreditQueue {
    slots: VecDeque<Slot>,
    /// Whether to try dispatching these activations again at the end of the round.
    retry: bool,
}

impl Dispatcher {
    /// Sends an activation's ready turns to a session, or queues the activation. Returns false if no activation of the type
    /// can be dispatched now.
    pub(super) fn dispatch(&mut self, executor: &mut Executor, slot: Slot) -> bool {
        if !executor.cx.round.leased || executor.cx.out.writer_is_full() {
            self.enqueue(executor, slot);
            return false;
        }
        let ready = executor.step_untouched(slot, |actor, env, fx| actor.turns_ready(env, fx));
        if executor.table.get(slot).is_some_and(|entry| entry.activation.wants_commit()) {
            // `turns_ready` has just run an admin operation, which needs no host. This round's commit step is already
            // over, so commit the change here.
            commits::commit(executor, slot);
        }
        let Some(ready) = ready.filter(|ready| *ready > 0) else { return true };
        let entry = executor.table.get(slot).expect("the activation has ready turns");
        let Some(actor_type) = executor.cx.shards.actor_type(entry.type_id) else { return true };
        if actor_type.shards[entry.shard as usize].moving {
            return true;
        }
        // Send fewer turns at once if the state is large, because the host returns the whole state with each result.
        let state = entry.activation.state().0;
        let state_bytes = state.map_or(0, |state| state.data.len());
        let by_size = (limits::PAYLOAD_BYTES_MAX / state_bytes.max(1)).max(1);
        let init = actor_type.runtime.definition.init_action();
        let wanted = RunRequirements {
            key: &entry.key,
            action: entry.activation.next_action().or(init).unwrap_or_default(),
            state_version: state_version(state),
            avoided: entry.activation.avoided_session(),
            turns: to_u32(ready.min(by_size)),
        };
        let is_overdue = || entry.activation.is_overdue(executor.cx.round.now);
        let Reservation { link, credits, only } =
            match host_choice::reserve(actor_type, wanted, is_overdue) {
                Ok(reserved) => reserved,
                Err(reason) => {
                    if reason == ReserveError::NoHost {
                        executor.step_untouched(slot, |actor, env, _| actor.on_unserved(env));
                    }
                    self.enqueue(executor, slot);
                    return reason != ReserveError::Full;
                }
            };
        let turns_max = only.map_or(credits as usize, |definition| {
            let host_has = |action: &str| definition.actions.contains_key(action);
            entry.activation.runnable_prefix_len(host_has).clamp(1, credits as usize)
        });
        let worker = executor.cx.shards.worker;
        let next_id = || {
            self.turn_count = self.turn_count.wrapping_add(1);
            turn_id(self.turn_count, slot, worker)
        };
        let taken = executor.step_untouched(slot, |activation, env, fx| {
            activation.take_run(env, link.id, turns_max, next_id, fx)
        });
        let taken = to_u32(taken.unwrap_or(0));
        link.release(credits - taken);
        if taken > 0 {
            let entry = executor.table.get(slot).expect("the activation has a run");
            frames::send_run(&mut executor.cx, &executor.stats, (slot, entry), &link);
        }
        true
    }

    fn enqueue(&mut self, executor: &mut Executor, slot: Slot) {
        if let Some(entry) = executor.table.get_mut(slot).filter(|entry| !entry.queued) {
            entry.queued = true;
            self.queues.entry(entry.type_id).or_default().slots.push_back(slot);
        }
    }

    /// Tries all queued activations again at the end of the round.
    pub(super) fn retry_all(&mut self) {
        self.queues.values_mut().for_each(|queue| queue.retry = true);
    }

    /// Tries the queued activations of a session's types again at the end of the round.
    pub(super) fn retry_types_of(&mut self, shards: &Shards, session: SessionId) {
        for (type_id, queue) in &mut self.queues {
            let actor_type = shards.actor_type(*type_id);
            queue.retry |= actor_type.is_some_and(|it| it.session(session).is_some());
        }
    }

    /// Dispatches queued activations for as long as their sessions have credit.
    pub(super) fn dispatch_queued(&mut self, executor: &mut Executor) {
        if self.queues.is_empty() {
            return;
        }
        let due = self.queues.iter_mut().filter_map(|(type_id, queue)| {
            std::mem::take(&mut queue.retry).then_some((*type_id, queue.slots.len()))
        });
        for (type_id, queued) in due.collect::<Vec<_>>() {
            for _ in 0..queued {
                let next = self.queues.get_mut(&type_id).and_then(|it| it.slots.pop_front());
                let Some(slot) = next else { break };
                if let Some(entry) = executor.table.get_mut(slot) {
                    entry.queued = false;
                }
                if !self.dispatch(executor, slot) {
                    break;
                }
            }
        }
        let shards = &executor.cx.shards;
        self.queues.retain(|id, queue| !queue.slots.is_empty() && shards.actor_type(*id).is_some());
    }
}

/// Reads the `version` parameter of a state's content type. Returns 0 if there is none.
fn state_version(state: Option<&StateBlob>) -> u32 {
    let parameters = state.and_then(|state| state.content_type.split_once(';'));
    let version = parameters
        .and_then(|(_, rest)| rest.split(';').find_map(|p| p.trim().strip_prefix("version=")));
    version.and_then(|version| version.parse().ok()).unwrap_or(0)
}

fn to_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
