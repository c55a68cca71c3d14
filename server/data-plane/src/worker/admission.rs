//! Decides whether an incoming call is rejected, redirected, parked or passed to its actor's mailbox.
//!
//! A *parked* call waits here, outside of any mailbox. This happens in three cases:
//!
//! - The call's shard is being claimed.
//! - Earlier calls to the actor are still being read from the store.
//! - The store is unusable. A database failover takes only seconds, so waiting is better than failing.
//!
//! A parked call does not run, so a caller that times out knows that nothing was applied.

mod checks;
mod parked;

use std::collections::{HashSet, VecDeque};

use callboard_statestore::InboxRow;
use callboard_types::{CallError, Durability, ErrorKind, limits, shard::key_hash};

use super::{
    TICK_MS,
    actor_type::{ClaimState, ShardStatus},
    claims, commits,
    context::Context,
    errors::{lease_lost, not_served, shutting_down},
    executor::Executor,
};
use crate::{
    activation::{
        inbox_record,
        machine::{Env, cancelled_by_caller},
        operate::AdminOperation,
    },
    budget::MemoryCategory,
    call::{Call, Reply, ReplyTo},
    catalog::TypeShard,
    deliveries::confirm::CONFIRM_ACTION,
    priority::Priority,
    workers::{RoutedCall, Slot},
};
use parked::ParkedCalls;

/// How long before its deadline a call fails during a store outage, in milliseconds. Failing early lets the caller
/// learn the cause before its own timer fires.
const NOTICE_MS: u64 = 2 * TICK_MS;

/// Owns the calls that have reached the worker but not yet their actors.
#[derive(Debug, Default)]
pub(super) struct Admission {
    parked: ParkedCalls,
    /// Whether some parked calls are waiting for the store to recover.
    in_outage: bool,
    /// Accepted calls and calls of local turns that arrived while the node had no lease.
    unleased: VecDeque<RoutedCall>,
    /// Streamed calls that were cancelled in this round, as (sink, stream id).
    cancelled: HashSet<(u64, u64)>,
    /// Whether some caller has disconnected or cancelled a call in this round.
    has_abandoned: bool,
    /// By how many calls the replay of a backlog has exceeded the worker's limit.
    replay_excess: usize,
}

impl Admission {
    /// Returns the number of calls that count towards the worker's limit: parked calls and calls in activations.
    pub(super) fn calls_held(&self, executor: &Executor) -> usize {
        self.parked.len() + executor.calls_held()
    }

    pub(super) fn has_parked(&self, shard: TypeShard) -> bool {
        self.parked.contains(shard)
    }

    pub(super) fn parked(&self) -> impl Iterator<Item = &RoutedCall> {
        self.parked.iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parked.len() == 0 && self.unleased.is_empty()
    }

    pub(super) fn on_calls(&mut self, executor: &mut Executor, calls: Vec<RoutedCall>) {
        let reuses_id = |routed: &RoutedCall| routed.call.reply_to.is_named_in(&self.cancelled);
        if !self.cancelled.is_empty() && calls.iter().any(reuses_id) {
            // Apply the cancellation first, or it would also hit the new call that reuses the stream id.
            self.drop_abandoned(executor);
        }
        calls.into_iter().for_each(|call| self.on_call(executor, call));
    }

    /// Admits a call to its actor's mailbox, unless it must be redirected, rejected, parked or answered immediately.
    pub(super) fn on_call(&mut self, executor: &mut Executor, mut routed: RoutedCall) {
        let shard = routed.shard_key();
        let status = executor.cx.shards.status(shard);
        if status == ShardStatus::NotOwned {
            return executor.cx.redirect(routed);
        }
        // A backlog that fills the worker must not cause interactive calls to be rejected.
        let exempt = match routed.call.priority() {
            Priority::Interactive => limits::WORKER_INTERACTIVE_RESERVE + self.replay_excess,
            Priority::Background => 0,
        };
        let calls_held = self.calls_held(executor).saturating_sub(exempt);
        if let Err(error) = checks::check(executor, calls_held, &routed) {
            // Return `NotOwner` and `LeaseLost` unchanged, even if the call may have run before. A forwarding node
            // needs these errors to retry at the new owner.
            let redirects = matches!(error.kind, ErrorKind::NotOwner | ErrorKind::LeaseLost);
            let error = if redirects { error } else { routed.call.refused_for(error) };
            return executor.cx.reject(routed.call.reply_to, error);
        }
        if !executor.cx.round.leased {
            return self.on_call_unleased(&mut executor.cx, routed);
        }
        // Parked calls go first, so that this call does not overtake them.
        self.end_outage(executor);
        if routed.actor_type.definition.durability == Durability::Durable
            && (self.in_outage || executor.cx.store_is_unusable())
        {
            return self.on_call_in_outage(&mut executor.cx, routed);
        }
        if status == ShardStatus::NeedsClaim {
            claims::claim_shard(&mut executor.cx, shard);
            return self.parked.push(routed);
        }
        if routed.call.action == CONFIRM_ACTION && executor.find(&routed).is_none() {
            // Do not load an actor just to remove a delivery marker. The marker expires by itself.
            return executor.cx.out.reply(routed.call.reply_to, Ok(Reply::default()));
        }
        if let Some(outcome) = checks::outcome_of_change(&executor.cx.shards, &routed) {
            return executor.cx.out.reply(routed.call.reply_to, outcome);
        }
        if executor.purged.outdates(shard.0, &routed.key, &routed.call) {
            if routed.call.is_awaited() {
                let text = "the call was discarded, because its actor was purged";
                let error = CallError::new(ErrorKind::UnknownActor, text);
                return executor.cx.out.reply(routed.call.reply_to, Err(error));
            }
            // The sender treats this as delivered, and deletes its row.
            return executor.cx.out.reply(routed.call.reply_to, Ok(Reply::default()));
        }
        if routed.call.delivery && !executor.cx.shards.has_host(shard.0) && routed.needs_host() {
            // The actor is about to reject this attempt, so it must not use up the system's quota.
            executor.unhosted.add(shard, routed.key_hash, executor.cx.round.now);
        } else if let Err(error) = checks::charge_quota(&routed, executor.cx.round.now) {
            return executor.cx.reject(routed.call.reply_to, error);
        }
        if executor.backlog.blocks(&routed) {
            return self.parked.push(routed);
        }
        let operation = AdminOperation::from_action(&routed.call.action);
        if operation == Some(AdminOperation::Purge) {
            let round = &executor.cx.round;
            executor.purged.add(shard.0, &routed.key, round.now, round.wall);
        }
        if operation == Some(AdminOperation::Deactivate) && executor.find(&routed).is_none() {
            return executor.cx.out.reply(routed.call.reply_to, Ok(Reply::default()));
        }
        if routed.actor_type.definition.is_workflow()
            && let Err(error) = checks::normalise_argument(&executor.cx.budget, &mut routed)
        {
            return executor.cx.reject(routed.call.reply_to, error);
        }
        let slot = executor.activate(shard, &routed.key, routed.key_hash, routed.call.priority());
        if let Some(routed) = try_other_instance(executor, slot, routed) {
            enqueue(executor, slot, routed.call);
        }
    }

    /// Admits the parked calls of a shard again, after its state has changed.
    pub(super) fn readmit(&mut self, executor: &mut Executor, shard: TypeShard) {
        for routed in self.parked.take_shard(shard) {
            self.on_call(executor, routed);
        }
    }

    /// Admits a page of a shard's backlog, and then the calls that were parked behind it.
    pub(super) fn on_backlog_page(
        &mut self,
        executor: &mut Executor,
        shard: TypeShard,
        rows: Vec<InboxRow>,
    ) {
        let count = rows.len();
        replay(executor, shard, rows);
        self.replay_excess = (self.replay_excess + count).min(self.excess(executor));
        self.readmit(executor, shard);
    }

    fn excess(&self, executor: &Executor) -> usize {
        self.calls_held(executor).saturating_sub(limits::WORKER_IN_FLIGHT_MAX)
    }

    pub(super) fn on_tick(&mut self, executor: &mut Executor) {
        self.replay_excess = self.replay_excess.min(self.excess(executor));
        self.end_outage(executor);
        self.expire_parked(&mut executor.cx);
        self.expire_unleased(&mut executor.cx);
    }

    fn expire_parked(&mut self, cx: &mut Context) {
        let limit = cx.round.now.plus_millis(if self.in_outage { NOTICE_MS } else { 0 });
        for routed in self.parked.take_if(|routed| routed.call.deadline <= limit) {
            let error = match self.in_outage || cx.store_is_unusable() {
                true => store_unavailable(cx),
                false => parked_too_long(cx, routed.shard_key()),
            };
            let error = routed.call.refused_for(error);
            cx.out.reply(routed.call.reply_to, Err(error));
        }
    }

    /// Rejects the calls that are parked behind a backlog while the node drains. Their callers can retry elsewhere.
    pub(super) fn reject_parked_for_drain(&mut self, cx: &mut Context) {
        let rejected = self.parked.take_if(|routed| {
            // Keep the calls whose callers cannot retry. A calling turn, for example, would store the rejection as its
            // own outcome.
            let can_retry = !matches!(
                routed.call.reply_to,
                ReplyTo::Turn { .. } | ReplyTo::Discard | ReplyTo::Scan(_)
            );
            can_retry && is_claimed(cx, routed.shard_key())
        });
        for routed in rejected {
            let error = routed.call.refused_for(shutting_down());
            cx.reject(routed.call.reply_to, error);
        }
    }

    // === store outages ===

    fn on_call_in_outage(&mut self, cx: &mut Context, routed: RoutedCall) {
        // Park only the calls that have a waiting caller. Deliveries and broadcast scans are rejected, because their
        // senders retry them from stored rows.
        let has_caller = matches!(
            routed.call.reply_to,
            ReplyTo::Unary(_) | ReplyTo::Stream { .. } | ReplyTo::Turn { .. }
        );
        let has_time = routed.call.deadline > cx.round.now.plus_millis(NOTICE_MS);
        if has_caller && has_time && !routed.call.delivery && !cx.round.draining {
            self.parked.push(routed);
            self.in_outage = true;
        } else {
            let error = routed.call.refused_for(store_unavailable(cx));
            cx.reject(routed.call.reply_to, error);
        }
    }

    /// Readmits the parked calls if the store has recovered.
    fn end_outage(&mut self, executor: &mut Executor) {
        if self.in_outage && !executor.cx.store_is_unusable() {
            self.in_outage = false;
            for shard in self.parked.shards() {
                self.readmit(executor, shard);
            }
        }
    }

    // === a lapsed lease ===

    /// Handles a call that arrives while the node has no lease.
    ///
    /// Most calls are rejected, so that the caller can try another node. Two kinds wait for the lease instead. An
    /// accepted call has no caller that could retry it. A call from a local turn waits because the turn would store the
    /// rejection as its own outcome.
    fn on_call_unleased(&mut self, cx: &mut Context, routed: RoutedCall) {
        match &routed.call.reply_to {
            ReplyTo::Turn { .. } | ReplyTo::Discard => self.unleased.push_back(routed),
            to if to.is_peer() => {
                let error = not_served(&routed.call);
                cx.reject(routed.call.reply_to, error);
            }
            _ => cx.reject(routed.call.reply_to, lease_lost()),
        }
    }

    pub(super) fn on_lease_regained(&mut self, cx: &mut Context) {
        cx.out.local_calls.append(&mut self.unleased);
    }

    /// Rejects waiting calls whose deadline has passed. The others are routed again, since their shard may have moved.
    fn expire_unleased(&mut self, cx: &mut Context) {
        for routed in std::mem::take(&mut self.unleased) {
            if routed.call.deadline <= cx.round.now {
                cx.reject(routed.call.reply_to, lease_lost());
            } else {
                cx.out.local_calls.push_back(routed);
            }
        }
    }

    #[cfg(test)]
    pub(super) fn unleased_len(&self) -> usize {
        self.unleased.len()
    }

    // === cancellation ===

    /// Notes that some callers have disconnected or have cancelled these streamed calls.
    pub(super) fn on_abandoned(&mut self, cancelled: HashSet<(u64, u64)>) {
        self.cancelled.extend(cancelled);
        self.has_abandoned = true;
    }

    /// Drops the calls for which no caller is waiting.
    pub(super) fn drop_abandoned(&mut self, executor: &mut Executor) {
        if !std::mem::take(&mut self.has_abandoned) {
            return;
        }
        let cancelled = std::mem::take(&mut self.cancelled);
        let is_abandoned = |to: &ReplyTo| to.is_gone(&cancelled);
        let parked = self.parked.take_if(|routed| is_abandoned(&routed.call.reply_to));
        let (unleased, kept) = std::mem::take(&mut self.unleased)
            .into_iter()
            .partition::<Vec<_>, _>(|routed| is_abandoned(&routed.call.reply_to));
        self.unleased = kept.into();
        for routed in parked.into_iter().chain(unleased) {
            executor.cx.reject(routed.call.reply_to, cancelled_by_caller());
        }
        for slot in executor.busy_slots() {
            executor.step(slot, |activation, _, fx| activation.on_callers_gone(is_abandoned, fx));
        }
        executor.cx.out.forward_cancellations(cancelled);
    }
}

/// Moves a call to another instance of its pool if this instance's mailbox is full. Returns the call if it was not
/// moved. A forwarded call is never moved here, because the forwarding node chooses its instance.
fn try_other_instance(
    executor: &mut Executor,
    slot: Slot,
    mut routed: RoutedCall,
) -> Option<RoutedCall> {
    let limit = routed.actor_type.definition.mailbox_limit as usize;
    let is_full = || executor.table.get(slot).is_some_and(|it| it.activation.depth() >= limit);
    let may_move = routed.call.pool_permit.is_some() && !routed.call.reply_to.is_peer();
    if !may_move || !is_full() || !routed.move_to_other_instance(executor.cx.shards.node) {
        return Some(routed);
    }
    executor.cx.send(routed);
    None
}

/// Passes a call to its actor's mailbox.
fn enqueue(executor: &mut Executor, slot: Slot, mut call: Call) {
    executor.stats.sample(&mut call);
    let sequence = if call.asynchronous { commits::next_sequence(executor, slot) } else { 0 };
    let entry = executor.table.get(slot);
    let backlog_len = entry.map_or(0, |it| executor.backlog.of_actor(it.shard_key(), &it.key));
    let use_backlog = backlog_len > 0 || executor.cx.budget.is_at(limits::MEMORY_STORES_PERCENT);
    let depth_before = entry.map_or(0, |it| it.activation.depth());
    // The execution of a workflow is background work, and no call waits behind it.
    let is_workflow = entry.is_some_and(|it| it.activation.is_workflow());
    let is_interactive = call.priority() == Priority::Interactive && !is_workflow;
    // Count only clients' calls as interactive arrivals, because a backlog also causes internal and nested calls.
    executor.cx.arrivals.interactive |=
        is_interactive && call.lineage.is_none() && !call.action.starts_with('$');
    executor.cx.arrivals.one_way += usize::from(call.asynchronous && !call.delivery);
    executor.step(slot, |activation, env, fx| {
        activation.on_call(Env { backlog_len, use_backlog, ..env }, call, sequence, false, fx)
    });
    if let Some(entry) = executor.table.get_mut(slot) {
        let depth_after = entry.activation.depth();
        let urgent = if is_interactive && depth_after > depth_before {
            depth_after
        } else {
            depth_before.min(entry.urgent_calls as usize)
        };
        entry.urgent_calls = u32::try_from(urgent).unwrap_or(u32::MAX);
    }
}

/// Puts accepted calls from the store back into their actors' mailboxes. The admission checks are skipped, because the
/// calls passed them when they were accepted.
fn replay(executor: &mut Executor, shard: TypeShard, rows: Vec<InboxRow>) {
    for row in rows {
        match inbox_record::decode(&row.call) {
            Ok(mut call) => {
                call.argument.data =
                    executor.cx.budget.hold(MemoryCategory::Calls, call.argument.data);
                let slot = executor.activate(
                    shard,
                    &row.id.key,
                    key_hash(&row.id.key),
                    Priority::Background,
                );
                executor.step(slot, |activation, env, fx| {
                    activation.on_call(env, call, row.sequence, true, fx)
                });
            }
            Err(error) => {
                tracing::error!(actor = %row.id, row.sequence, %error,
                    "failed to decode an accepted call; leaving its row in the inbox");
            }
        }
    }
}

fn is_claimed(cx: &Context, shard: TypeShard) -> bool {
    cx.shards.get(shard).is_some_and(|state| state.claim == ClaimState::Held)
}

fn store_unavailable(cx: &Context) -> CallError {
    let cause = match cx.out.store_is_down() {
        true => cx.out.store_failure(),
        false => cx.directory.store_failure().unwrap_or_else(|| "it does not respond".to_owned()),
    };
    let text = format!(
        "the state store cannot be written at the moment ({cause}); the call was not run. Retry it with the same request id"
    );
    CallError::new(ErrorKind::StoreUnavailable, text)
}

/// Explains why a parked call did not run before its deadline.
fn parked_too_long(cx: &Context, shard: TypeShard) -> CallError {
    let (kind, cause) = if !is_claimed(cx, shard) {
        (ErrorKind::DeadlineExceeded, "before the node had claimed the actor's shard")
    } else if cx.shards.has_host(shard.0) {
        (ErrorKind::DeadlineExceeded, "while earlier calls to the actor waited for free memory")
    } else {
        (ErrorKind::NoHost, "while earlier calls to the actor waited for a host to connect")
    };
    CallError::new(kind, format!("the deadline passed {cause}; the call was not run. Retry it"))
}
