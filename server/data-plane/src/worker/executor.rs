//! Runs the state machines of a worker's activations and applies their effects.

use std::{cmp::Reverse, collections::BinaryHeap, sync::Arc};

use callboard_statestore::InboxInsert;
use callboard_types::{ActorId, CallError, Kind, Tick, shard::key_hash};

use super::{
    actor_type::ShardStatus, backlog::Backlog, context::Context, deliveries::DeliveryRunner,
    purged::PurgedActors, statistics::Statistics, table::Table, unhosted::UnhostedActors,
};
use crate::{
    activation::machine::{Activation, Effect, Env, TurnCall, WakeResult},
    budget::MemoryCategory,
    call::{Call, Link},
    catalog::TypeShard,
    deliveries::outcome_call,
    priority::Priority,
    store::{ReadJob, WriteJob},
    workers::{RoutedCall, Slot},
};

/// The list of busy slots is compacted when it is longer than `2 * activations + BUSY_SLACK`.
const BUSY_SLACK: usize = 1_024;

/// Owns the activations. Every change to an activation is a [`step`](Self::step).
///
/// A step's effects are applied before the step returns. The executor therefore also holds the components that receive
/// effects: the backlog, the deliveries and the statistics. These keep their state private and never step an
/// activation.
#[derive(Debug)]
pub(super) struct Executor {
    pub(super) cx: Context,
    pub(super) table: Table,
    pub(super) backlog: Backlog,
    pub(super) deliveries: DeliveryRunner,
    pub(super) stats: Statistics,
    pub(super) unhosted: UnhostedActors,
    pub(super) purged: PurgedActors,
    timers: BinaryHeap<Reverse<(Tick, Slot)>>,
    /// A buffer for effects, which is reused between steps to avoid an allocation.
    effects: Vec<Effect>,
    /// Activations that may have something to commit or dispatch at the end of the round.
    touched: Vec<Slot>,
    /// Activations that hold calls, and some that have since become idle.
    busy: Vec<Slot>,
    /// Types whose resident actors may need to be activated again.
    to_reactivate: Vec<u32>,
    calls_held: usize,
}

impl Executor {
    pub(super) fn new(cx: Context, deliveries: DeliveryRunner) -> Self {
        Self {
            cx,
            table: Table::default(),
            backlog: Backlog::default(),
            deliveries,
            stats: Statistics::default(),
            unhosted: UnhostedActors::default(),
            purged: PurgedActors::default(),
            timers: BinaryHeap::new(),
            effects: Vec::new(),
            touched: Vec::new(),
            busy: Vec::new(),
            to_reactivate: Vec::new(),
            calls_held: 0,
        }
    }

    /// Returns the number of calls in all activations.
    pub(super) fn calls_held(&self) -> usize {
        self.calls_held
    }

    pub(super) fn actor_id(&self, slot: Slot) -> Option<ActorId> {
        self.cx.shards.actor_id(self.table.get(slot)?)
    }

    // === steps ===

    /// Runs one step of an activation, applies its effects, and marks it for commit and dispatch at the end of the round.
    pub(super) fn step<R>(
        &mut self,
        slot: Slot,
        step: impl FnOnce(&mut Activation, Env<'_>, &mut Vec<Effect>) -> R,
    ) -> Option<R> {
        self.touch(slot);
        self.step_untouched(slot, step)
    }

    /// Like [`step`](Self::step), for steps that leave nothing to commit or dispatch.
    pub(super) fn step_untouched<R>(
        &mut self,
        slot: Slot,
        step: impl FnOnce(&mut Activation, Env<'_>, &mut Vec<Effect>) -> R,
    ) -> Option<R> {
        let entry = self.table.get_mut(slot)?;
        let env = self.cx.shards.actor_type(entry.type_id)?.env(&self.cx, entry.shard, &entry.key);
        let outbox_full = self.deliveries.is_full();
        let quiet = env.quiet || self.cx.round.is_paused();
        let env = Env { outbox_full, quiet, ..env };
        let calls_before = entry.activation.call_count();
        let mut effects = std::mem::take(&mut self.effects);
        let result = step(&mut entry.activation, env, &mut effects);
        self.calls_held =
            (self.calls_held + entry.activation.call_count()).saturating_sub(calls_before);
        if !entry.listed && entry.activation.is_busy() {
            entry.listed = true;
            self.busy.push(slot);
        }
        let shard = entry.shard_key();
        for effect in effects.drain(..) {
            self.apply(slot, shard, effect);
        }
        self.effects = effects;
        Some(result)
    }

    /// Marks an activation for commit and dispatch at the end of the round.
    pub(super) fn touch(&mut self, slot: Slot) {
        if let Some(entry) = self.table.get_mut(slot).filter(|entry| !entry.touched) {
            entry.touched = true;
            self.touched.push(slot);
        }
    }

    /// Calls `finish` for each marked activation. Returns false if there was none.
    pub(super) fn finish_touched(&mut self, mut finish: impl FnMut(&mut Self, Slot)) -> bool {
        if self.touched.is_empty() {
            return false;
        }
        let mut touched = std::mem::take(&mut self.touched);
        for slot in touched.drain(..) {
            if let Some(entry) = self.table.get_mut(slot) {
                entry.touched = false;
            }
            finish(self, slot);
        }
        if self.touched.is_empty() {
            // Keeps the capacity for the next round.
            self.touched = touched;
        }
        true
    }

    fn apply(&mut self, slot: Slot, shard: TypeShard, effect: Effect) {
        match effect {
            Effect::Reply { to, outcome } => {
                self.cx.metrics.answered(&outcome);
                self.cx.out.reply(to, outcome);
            }
            Effect::HandBack(call) => self.reroute(slot, *call),
            Effect::Deactivate => {
                self.evict(slot);
                if !self.to_reactivate.contains(&shard.0) {
                    self.to_reactivate.push(shard.0);
                }
            }
            Effect::Wake(at) => self.timers.push(Reverse((at, slot))),
            Effect::LookUp { request_id, created_at } => {
                let Some(entry) = self.table.get(slot) else { return };
                let Some(id) = self.cx.shards.actor_id(entry) else { return };
                let priority = entry.priority();
                let reloads = entry.reloads;
                let job = ReadJob::LookUp { slot, reloads, id, request_id, created_at, priority };
                self.cx.out.read(job);
            }
            Effect::Accept { sequence, call } => {
                let Some(id) = self.actor_id(slot) else { return };
                let epoch = self.cx.shards.epoch(shard);
                let call = self.cx.budget.hold(MemoryCategory::Commits, call);
                let row = InboxInsert { id, shard: shard.1, epoch, sequence, call };
                self.cx.out.write(WriteJob::accept(slot, row));
            }
            Effect::Backlog { sequence, id_hash, bytes } => {
                let Some(entry) = self.table.get(slot) else { return };
                self.backlog.add(entry, sequence, id_hash, bytes);
            }
            Effect::TimedOut { action, attempt, limit_ms } => {
                let actor = self.actor_id(slot).map(|id| id.to_string()).unwrap_or_default();
                tracing::warn!(
                    %actor, action, attempt, limit_ms,
                    "turn timed out; it is retried unless this was the last attempt"
                );
            }
            Effect::CancelTurn { session, turn_id } => self.cx.out.cancel_turn(session, turn_id),
            Effect::Frame { session, frame } => self.cx.out.frame_by_id(session, *frame),
            Effect::ReadLog(request) => {
                let Some(own) = self.actor_id(slot) else { return };
                let id = ActorId { key: request.key.as_str().into(), ..own };
                self.cx.out.read(ReadJob::Log(slot, id, request));
            }
            Effect::ExecutionEnded(ended) => {
                let Some(entry) = self.table.get(slot) else { return };
                self.stats.on_execution_ended(&self.cx, (slot, entry), &ended);
            }
            Effect::CountWorkflow(event) => {
                let Some(run) = self.actor_id(slot) else { return };
                crate::metrics::workflow_event(&run, event);
            }
            Effect::WarnWorkflow(warning) => {
                let Some(run) = self.actor_id(slot) else { return };
                crate::metrics::workflow_warning(&run, &warning);
            }
            Effect::Route(call) => self.cx.route(*call),
            Effect::Deliver(outputs) => {
                let Some(source) = self.actor_id(slot) else { return };
                self.deliveries.add(&mut self.cx, shard, &source, *outputs);
            }
            Effect::Withdraw { sequence, due_at, to } => {
                self.deliveries.cancel(&mut self.cx, shard, sequence, due_at, to);
            }
            Effect::CountOutbox(to) => {
                let Some(actor) = self.actor_id(slot) else { return };
                self.deliveries.count(&mut self.cx, shard, &actor, to);
            }
            Effect::DropTimer(timer) => {
                let Some(actor) = self.actor_id(slot) else { return };
                self.deliveries.drop_timer(&mut self.cx, shard, &actor, timer);
            }
            Effect::Follow { to, deadline, link } => {
                let Link { actor, request_id } = *link;
                let call = outcome_call(to, deadline, request_id);
                self.cx.route(TurnCall { target: actor, call });
            }
        }
    }

    /// Routes a call that an activation has given back, using the newest catalog.
    fn reroute(&mut self, slot: Slot, call: Call) {
        let Some(entry) = self.table.get(slot) else { return };
        let Some(actor_type) = self.cx.shards.actor_type(entry.type_id) else { return };
        let status = actor_type.status(entry.shard);
        let routed = entry.routed(Arc::clone(&actor_type.runtime), call);
        self.cx.metrics.handed_back();
        if status == ShardStatus::NotOwned {
            self.cx.redirect(routed);
        } else {
            self.cx.out.local_calls.push_back(routed);
        }
    }

    // === activation and eviction ===

    /// Returns the actor's activation, creating it if necessary.
    pub(super) fn activate(
        &mut self,
        shard: TypeShard,
        key: &str,
        key_hash: u64,
        priority: Priority,
    ) -> Slot {
        if let Some(slot) = self.table.find(shard.0, key, key_hash) {
            return slot;
        }
        let actor_type = self.cx.shards.actor_type(shard.0).expect("the type is in the catalog");
        let activation = Activation::new(actor_type.env(&self.cx, shard.1, key));
        let loading = activation.is_loading();
        let slot = self.table.insert(shard, key, key_hash, activation);
        actor_type.runtime.activated();
        self.cx.metrics.activated();
        if loading {
            self.load(slot, priority);
        }
        slot
    }

    /// Returns the activation that a call is addressed to, if it is in memory.
    pub(super) fn find(&self, routed: &RoutedCall) -> Option<Slot> {
        self.table.find(routed.actor_type.view.id, &routed.key, routed.key_hash)
    }

    /// Requests the actor's row from the store.
    pub(super) fn load(&mut self, slot: Slot, priority: Priority) {
        if let Some(id) = self.actor_id(slot) {
            self.cx.out.read(ReadJob::Load { slot, id, priority });
        }
    }

    /// Activates the actors of a type that stay in memory without being called, provided that a host can run them.
    pub(super) fn activate_residents(&mut self, type_id: u32) {
        let hosted = self.cx.shards.actor_type(type_id).filter(|it| !it.offers.is_empty());
        let Some(actor_type) = hosted else { return };
        let kind = actor_type.runtime.definition.kind;
        let name = Arc::clone(&actor_type.runtime.view.name);
        for number in (0..actor_type.resident_shards()).take(actor_type.shards.len()) {
            if self.cx.shards.serves((type_id, number)) {
                let key = match kind {
                    Kind::Pooled => number.to_string(),
                    Kind::Named | Kind::Unnamed => name.to_string(),
                };
                let slot =
                    self.activate((type_id, number), &key, key_hash(&key), Priority::Interactive);
                self.step(slot, |_, _, _| ());
            }
        }
    }

    /// Activates the resident actors that were deactivated in this round.
    pub(super) fn reactivate_residents(&mut self) {
        for type_id in std::mem::take(&mut self.to_reactivate) {
            self.activate_residents(type_id);
        }
    }

    pub(super) fn evict(&mut self, slot: Slot) {
        let Some(entry) = self.table.remove(slot) else { return };
        if let Some(actor_type) = self.cx.shards.actor_type(entry.type_id) {
            actor_type.runtime.deactivated();
        }
        self.cx.metrics.deactivated();
        self.stats.discard_uncommitted(slot);
    }

    /// Fails every call of an activation and evicts it.
    pub(super) fn fail(&mut self, slot: Slot, error: &CallError) {
        self.step(slot, |activation, _, fx| activation.fail_all(error, fx));
        self.evict(slot);
    }

    // === timers ===

    pub(super) fn next_timer(&self) -> Tick {
        self.timers.peek().map_or(Tick::NEVER, |Reverse((at, _))| *at)
    }

    /// Shortens the waiting times of all activations, because the test clock has skipped `millis`.
    #[cold]
    pub(super) fn skip_time(&mut self, millis: u64) {
        self.timers.clear();
        for slot in self.table.slots().collect::<Vec<_>>() {
            self.step_untouched(slot, |activation, env, fx| activation.skip_time(env, millis, fx));
        }
    }

    pub(super) fn run_timers(&mut self) {
        // Collect the due timers first, so that a timer which is set by one of these steps runs in a later round.
        let mut due = Vec::new();
        while let Some(Reverse((at, slot))) = self.timers.peek().copied()
            && at <= self.cx.round.now
        {
            self.timers.pop();
            due.push(slot);
        }
        for slot in due {
            let Some(entry) = self.table.get(slot) else { continue };
            self.stats.on_timer(&self.cx, slot, entry);
            let timer = self.step(slot, |activation, env, fx| activation.on_timer(env, fx));
            if timer == Some(WakeResult::Evict) {
                self.evict(slot);
            }
        }
    }

    #[cfg(test)]
    pub(super) fn timer_count(&self) -> usize {
        self.timers.len()
    }

    // === busy activations ===

    /// Returns the activations that hold calls.
    pub(super) fn busy_slots(&mut self) -> Vec<Slot> {
        self.compact_busy();
        self.busy.clone()
    }

    fn compact_busy(&mut self) {
        let table = &mut self.table;
        self.busy.retain(|slot| {
            let Some(entry) = table.get_mut(*slot) else { return false };
            entry.listed = entry.activation.is_busy();
            entry.listed
        });
    }

    pub(super) fn on_tick(&mut self) {
        self.unhosted.expire(self.cx.round.now);
        self.purged.expire(self.cx.round.now);
        self.stats.on_tick(&self.cx, self.busy.iter().filter_map(|slot| self.table.get(*slot)));
        if self.busy.len() > 2 * self.table.len() + BUSY_SLACK {
            self.compact_busy();
        }
    }
}
