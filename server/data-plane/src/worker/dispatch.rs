//! Dispatches ready turns to host sessions, and queues the activations that must wait. Interactive calls go first.

mod frames;
mod host_choice;
mod pacing;
mod queues;

use std::sync::Arc;

use callboard_statestore::StateBlob;
use callboard_types::{SessionId, Tick, limits};

use super::{commits, executor::Executor, shards::Shards, table::turn_id};
use crate::{
    priority::{NodeArrivals, Priority},
    session::SessionLink,
    workers::Slot,
};
use host_choice::{Reservation, ReserveError, RunRequirements};
use pacing::Pacer;
use queues::DispatchQueues;

/// Assigns turns to hosts.
#[derive(Debug)]
pub(super) struct Dispatcher {
    interactive: DispatchQueues,
    background: DispatchQueues,
    pacer: Pacer,
    /// The number of turn ids generated so far, wrapping around.
    turn_count: u32,
}

impl Dispatcher {
    pub(super) fn new(arrivals: Arc<NodeArrivals>) -> Self {
        Self {
            interactive: DispatchQueues::default(),
            background: DispatchQueues::default(),
            pacer: Pacer::new(arrivals),
            turn_count: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.interactive.is_empty() && self.background.is_empty()
    }

    pub(super) fn next_wake(&self) -> Tick {
        if self.background.has_due() { self.pacer.next_wake() } else { Tick::NEVER }
    }

    /// Dispatches or queues the ready turns of an activation that has changed.
    pub(super) fn dispatch(&mut self, executor: &mut Executor, slot: Slot) {
        self.pacer.recount(&executor.table, slot, executor.cx.round.now);
        self.try_dispatch(executor, slot, !self.background.has_due() && self.pacer.has_capacity());
    }

    /// Sends an activation's ready turns to a session, or queues the activation. Returns false if no activation of this
    /// type and priority can be dispatched now.
    fn try_dispatch(
        &mut self,
        executor: &mut Executor,
        slot: Slot,
        allow_background: bool,
    ) -> bool {
        if !executor.cx.round.leased || executor.cx.out.writer_is_full() {
            self.enqueue(executor, slot, false);
            return false;
        }
        let ready = executor.step_untouched(slot, |actor, env, fx| actor.turns_ready(env, fx));
        if executor.table.get(slot).is_some_and(|entry| entry.activation.wants_commit()) {
            // `turns_ready` has just run an admin operation, which needs no host. This round's commit step is already
            // over, so commit the change here.
            commits::commit(executor, slot);
        }
        let Some(mut ready) = ready.filter(|ready| *ready > 0) else { return true };
        let entry = executor.table.get(slot).expect("the activation has ready turns");
        let Some(actor_type) = executor.cx.shards.actor_type(entry.type_id) else { return true };
        if actor_type.shards[entry.shard as usize].moving {
            return true;
        }
        let priority = entry.priority();
        if priority == Priority::Background && !actor_type.offers.is_empty() {
            if !allow_background {
                self.enqueue(executor, slot, true);
                return true;
            }
            ready = ready.min(self.pacer.run_turns_max());
        }
        // Send fewer turns at once if the state is large, because the host returns the whole state with each result.
        let state = entry.activation.state().0;
        let state_bytes = entry.activation.state_bytes();
        let turns_by_size = (limits::PAYLOAD_BYTES_MAX / state_bytes.max(1)).max(1);
        let init = actor_type.runtime.definition.init_action();
        let requirements = RunRequirements {
            key: &entry.key,
            action: entry.activation.next_action().or(init).unwrap_or_default(),
            state_version: state_version(state),
            avoided: entry.activation.avoided_session(),
            parent_build: entry.activation.parent_build(),
            turns: to_u32(ready.min(turns_by_size)),
            priority,
        };
        let is_overdue = || entry.activation.is_overdue(executor.cx.round.now);
        let Reservation { link, mut credits, only } =
            match host_choice::reserve(actor_type, requirements, is_overdue) {
                Ok(reserved) => reserved,
                Err(reason) => {
                    if reason == ReserveError::NoHost {
                        executor.step_untouched(slot, |actor, env, _| actor.on_unserved(env));
                    }
                    self.enqueue(executor, slot, false);
                    return reason != ReserveError::Full;
                }
            };
        let turns_max = only.map_or(credits as usize, |definition| {
            let host_has = |action: &str| definition.actions.contains_key(action);
            entry.activation.runnable_prefix_len(host_has).clamp(1, credits as usize)
        });
        let worker = executor.cx.shards.worker;
        // While hosts have different actions, each turn needs its own choice of host.
        let hosts_differ = actor_type.offers.iter().any(|offer| offer.differs);
        let run_max = if hosts_differ { 0 } else { turns_by_size.min(self.pacer.run_turns_max()) };
        let mut next_id = || {
            self.turn_count = self.turn_count.wrapping_add(1);
            turn_id(self.turn_count, slot, worker)
        };
        let taken = executor.step_untouched(slot, |activation, env, fx| {
            let turns = activation.take_run(env, link.id, turns_max, &mut next_id, fx);
            activation.start_execution(env, &link, fx);
            let wanted = activation.followers_ready().min(run_max.saturating_sub(turns));
            let spare = link.reserve_conditional(to_u32(wanted));
            credits += spare;
            if spare == 0 {
                turns
            } else {
                turns + activation.add_followers(env, spare as usize, next_id)
            }
        });
        let turns = to_u32(taken.unwrap_or(0));
        link.release(credits - turns);
        if turns > 0 {
            self.send_run(executor, slot, link, (priority, turns));
        }
        true
    }

    /// Sends the run that an activation has just taken, and counts it for its priority.
    fn send_run(
        &mut self,
        executor: &mut Executor,
        slot: Slot,
        link: Arc<SessionLink>,
        (priority, turns): (Priority, u32),
    ) {
        let entry = executor.table.get(slot).expect("the activation has a run");
        frames::send_run(&mut executor.cx, &executor.stats, (slot, entry), &link);
        if priority == Priority::Background {
            // Offset this run against the interactive runs that overtook background calls, on any session of the type.
            let _ = link.settle_overtakes()
                || sessions(&executor.cx.shards, entry.type_id).any(SessionLink::settle_overtakes);
            self.pacer.started(&executor.table, slot, link, turns, executor.cx.round.now);
        } else {
            self.pacer.forget(slot);
            if !self.background.is_empty() {
                link.add_overtake();
            }
        }
    }

    fn queues(&mut self, priority: Priority) -> &mut DispatchQueues {
        match priority {
            Priority::Interactive => &mut self.interactive,
            Priority::Background => &mut self.background,
        }
    }

    fn enqueue(&mut self, executor: &mut Executor, slot: Slot, is_due: bool) {
        let Some(entry) = executor.table.get_mut(slot) else { return };
        let priority = entry.priority();
        if !std::mem::replace(&mut entry.queued[priority as usize], true) {
            self.queues(priority).push(entry.type_id, slot, is_due);
        }
    }

    /// Tries all queued activations again at the end of the round.
    pub(super) fn retry_all(&mut self, shards: &Shards) {
        self.interactive.retry(|_| true);
        // A backlog without a host can be very long, and trying it would only delay other calls. The queue of a removed
        // type is emptied by trying it.
        self.background
            .retry(|type_id| shards.actor_type(type_id).is_none_or(|it| !it.offers.is_empty()));
    }

    /// Tries the queued activations of a session's types again at the end of the round.
    pub(super) fn retry_types_of(&mut self, shards: &Shards, session: SessionId) {
        let is_offered =
            |type_id| shards.actor_type(type_id).is_some_and(|it| it.session(session).is_some());
        self.interactive.retry(is_offered);
        self.background.retry(is_offered);
    }

    pub(super) fn on_tick(&mut self, executor: &Executor) {
        self.pacer.on_tick(&executor.table, executor.cx.round.now);
        // Sessions are shared, so another worker's turns may have returned credit. A pause may also have ended.
        self.retry_all(&executor.cx.shards);
    }

    /// Dispatches the queued interactive calls, which go before the calls of this round.
    pub(super) fn dispatch_interactive(&mut self, executor: &mut Executor) {
        self.pacer.refresh(&mut executor.cx, &executor.table);
        let is_owed = |shards: &Shards, type_id| {
            sessions(shards, type_id).any(SessionLink::owes_background_run)
        };
        while self.dispatch_next(executor, Priority::Background, is_owed) {}
        while self.dispatch_next(executor, Priority::Interactive, |_, _| true) {}
    }

    /// Dispatches queued background calls with the credit that is left. Returns true if it tried any.
    pub(super) fn dispatch_background(&mut self, executor: &mut Executor) -> bool {
        let mut has_dispatched = false;
        while self.dispatch_next(executor, Priority::Background, |_, _| true) {
            has_dispatched = true;
        }
        has_dispatched
    }

    /// Tries to dispatch one queued activation of a matching type. Returns false if there is none to try now.
    fn dispatch_next(
        &mut self,
        executor: &mut Executor,
        priority: Priority,
        matches: impl Fn(&Shards, u32) -> bool,
    ) -> bool {
        let is_background = priority == Priority::Background;
        if is_background && !self.pacer.has_capacity() {
            return false;
        }
        let next = self.queues(priority).pop(|type_id| matches(&executor.cx.shards, type_id));
        let Some((type_id, slot)) = next else { return false };
        if let Some(entry) = executor.table.get_mut(slot) {
            entry.queued[priority as usize] = false;
        }
        let is_blocked = !self.try_dispatch(executor, slot, is_background);
        self.queues(priority).tried(type_id, is_blocked);
        true
    }
}

/// Iterates over the sessions that offer a type.
fn sessions(shards: &Shards, type_id: u32) -> impl Iterator<Item = &SessionLink> {
    shards.actor_type(type_id).into_iter().flat_map(|it| &it.offers).map(|offer| &*offer.link)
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
