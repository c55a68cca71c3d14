//! Completes turns: validates and settles their results, and replies to the waiters once the output gate opens.

use bytes::Bytes;
use callboard_statestore::StateBlob;
use callboard_types::{
    CallError, Durability, ErrorKind, Kind, Retry, limits,
    planted::{self, Bug},
};

use super::{
    Activation, Effect, Env, Phase, QueuedCall, SettledTurn, TurnCompletion, TurnOutputs, Work,
    accepted,
    call_records::record_of,
    fingerprints::stored_fingerprint,
    outputs::{SideEffectPlan, plan},
    reply_extras::attach,
    reply_to_all,
    sizes::check_sizes,
    turns::crashed_host,
};
use crate::{
    activation::{
        changes,
        delivery_markers::QueuePosition,
        named_timers::is_timer_call,
        outcome::{StoredOutcome, StoredResult},
    },
    call::{Link, Outcome, Payload, Reply, ReplyExtras, ReplyTo},
    deliveries::{Output, awaited, result::is_delivered},
    derived::RebuildStep,
};

/// The delay before a failed initialisation is retried automatically, in milliseconds.
const INIT_RETRY_MS: u64 = 1_000;

impl Activation {
    /// Validates a turn's result, applies its state and side effects, stores its outcome, and settles the turn.
    pub(super) fn end_turn(
        &mut self,
        env: Env<'_>,
        item: QueuedCall,
        end: TurnCompletion,
        fx: &mut Vec<Effect>,
    ) {
        if item.work == Work::Init {
            return self.end_init(env, item, end, fx);
        }
        let Some(outcome) = end.outcome else {
            return self.end_cancelled(env, item, fx);
        };
        if item
            .change_generation()
            .is_some_and(|generation| generation != env.derivations.generation)
        {
            // A rebuild began after the change was admitted, and will send the source's state again.
            self.settle(env, item, Ok(Reply::default()), (false, Vec::new()), fx);
            return self.abandon_run(fx);
        }
        let passes_on = matches!(&end.workflow, Some(Ok(flow)) if flow.next.is_some());
        let (outcome, extras) = match attach(env, &item.call, outcome, end.metadata, passes_on) {
            Ok(attached) => attached,
            Err(error) => return self.discard_turn(env, item, error, fx),
        };
        let Some((item, outcome)) = self.retry_or_complete(env, item, outcome, fx) else { return };
        let read_only = matches!(item.work, Work::Turn { read_only: true, .. });
        let changed = end.state.is_some() || end.tags.is_some() || end.workflow.is_some();
        // A timer's turn has no outcome to store, so it needs no commit unless it changed something.
        let advances_state = !read_only && (item.timer.is_none() || (outcome.is_ok() && changed));
        let size_check = check_sizes(&outcome, end.state.as_ref(), end.tags.as_ref());
        let flow = end.workflow.filter(|_| advances_state);
        let planned = match (size_check, flow, &outcome) {
            (Ok(()), Some(flow), Ok(reply)) => {
                flow.and_then(|flow| plan(env, &item.call, reply, *flow, &self.outcomes.timers))
            }
            (size_check, ..) => size_check.map(|()| SideEffectPlan::default()),
        };
        let planned = match planned {
            Ok(planned) => planned,
            Err(error) => return self.discard_turn(env, item, error, fx),
        };
        let durable = advances_state && env.definition.durability == Durability::Durable;
        if advances_state {
            if outcome.is_ok() {
                self.apply_state_change(env, end.state, end.tags, fx);
            }
            self.state.advance(env, outcome.is_ok());
        }
        let SideEffectPlan { outputs, timers, log, link, checkpoint, deactivate, delete } = planned;
        self.state.append_log(env, log);
        self.outcomes.timers.apply(timers, env.advanced_wall());
        if delete && self.run_generation().is_some() {
            self.state.delete_next();
        } else if delete {
            self.reset_to_deleted(env);
        }
        let planted_skip = planted::is(Bug::NoStoredOutcome)
            || (item.call.delivery && planted::is(Bug::DeliveryNotKept));
        if durable && item.timer.is_none() && !planted_skip {
            let link = link.as_deref().filter(|_| !planted::is(Bug::LinkNotStored));
            self.record_outcome(env, &item, &outcome, link, extras.clone());
        }
        let revision = self.state.revision();
        let outcome = outcome.map(|payload| match link {
            // The turn's reply becomes the next actor's argument. The caller receives that actor's reply.
            Some(_) => {
                Reply { payload: Payload::default(), revision, durable, next: link, extras: None }
            }
            None => Reply { payload, revision, durable, next: None, extras },
        });
        let saves_snapshot = checkpoint && env.definition.durability == Durability::Snapshot;
        self.settle(env, item, outcome, (durable || saves_snapshot, outputs), fx);
        if delete {
            // Abandon the later turns of the run, because they were computed on the deleted state.
            self.abandon_run(fx);
        }
        if deactivate {
            self.queue_deactivation(env);
        }
    }

    /// Discards a turn whose result is invalid. None of its changes are applied.
    pub(super) fn discard_turn(
        &mut self,
        env: Env<'_>,
        mut item: QueuedCall,
        error: CallError,
        fx: &mut Vec<Effect>,
    ) {
        let is_permanent = error.retry() == Retry::Never;
        if !is_permanent && item.sequence.is_some() {
            // An accepted call must run, and a retry may succeed. The host did not fail, so the attempt does not count.
            item.attempts = item.attempts.saturating_sub(1);
            self.abandon_run(fx);
            return self.busy_mut().mailbox.push_front(item);
        }
        // A call that has an inbox or outbox row needs a stored outcome, or the row would be run forever.
        let durable = env.definition.durability == Durability::Durable;
        let read_only = matches!(item.work, Work::Turn { read_only: true, .. });
        let has_outbox_row =
            item.call.delivery && durable && !read_only && item.change_generation().is_none();
        let stores_outcome = is_permanent && (item.sequence.is_some() || has_outbox_row);
        if stores_outcome {
            self.state.advance(env, false);
            self.record_outcome(env, &item, &Err(error.clone()), None, None);
        }
        // Later turns of the run were computed on the discarded state.
        self.settle(env, item, Err(error), (stores_outcome, Vec::new()), fx);
        self.abandon_run(fx);
    }

    /// Records the outcome of a turn, and a delivery marker if the call is a delivery.
    pub(super) fn record_outcome(
        &mut self,
        env: Env<'_>,
        item: &QueuedCall,
        outcome: &Result<Payload, CallError>,
        link: Option<&Link>,
        extras: Option<Box<ReplyExtras>>,
    ) {
        let stored = stored_outcome(env, item, self.state.revision().0, outcome, link, extras);
        if item.call.delivery {
            // A dead letter keeps its marker, so a later confirmation must not cover it.
            let is_dead = outcome.as_ref().is_err_and(|error| !is_delivered(&Err(error.clone())));
            let position = QueuePosition::of(&item.call).filter(|_| !is_dead);
            self.outcomes.mark(&stored, position, env.now);
            self.outcomes.on_delivery(stored.created_at, env.wall);
            // Only an actor's outbox is known to make one attempt at a time.
            let is_from_outbox = item.call.lineage.is_some() && !item.call.asynchronous;
            if is_dead || !is_from_outbox || !item.joined.is_empty() {
                self.outcomes.on_repeated(&stored.request_id);
            }
        }
        self.outcomes.remove_expired(env.low_water);
        self.outcomes.record(stored);
        if is_timer_call(&item.call) {
            self.outcomes.timers.fired(&item.call.request_id);
        }
    }

    /// Handles a turn that was cancelled without any effect. An accepted call runs again. Any other call fails with a
    /// cancellation error.
    fn end_cancelled(&mut self, env: Env<'_>, item: QueuedCall, fx: &mut Vec<Effect>) {
        if item.next_reader(env).is_some() {
            // The stream's reader disconnected and has reconnected with the same request id.
            return self.busy_mut().mailbox.push_front(item);
        }
        if item.call.asynchronous {
            if item.attempts < limits::TURN_ATTEMPTS_MAX {
                let busy = self.busy.get_or_insert_with(Box::default);
                return busy.mailbox.push_front(item);
            }
            return self.end_turn(env, item, TurnCompletion::failed(crashed_host(env)), fx);
        }
        let error = CallError::new(
            ErrorKind::Cancelled,
            "the turn was cancelled before it had a result; nothing was applied",
        );
        self.settle(env, item, Err(error), (false, Vec::new()), fx);
    }

    /// Applies the result of the init turn, or fails the waiting calls if init failed.
    fn end_init(
        &mut self,
        env: Env<'_>,
        item: QueuedCall,
        end: TurnCompletion,
        fx: &mut Vec<Effect>,
    ) {
        let outcome = end.outcome.unwrap_or_else(|| {
            Err(CallError::new(ErrorKind::Cancelled, "the initialisation was cancelled"))
        });
        let size_check = check_sizes(&outcome, end.state.as_ref(), end.tags.as_ref());
        let planned = outcome.and_then(|reply| match end.workflow {
            Some(flow) => {
                flow.and_then(|flow| plan(env, &item.call, &reply, *flow, &self.outcomes.timers))
            }
            None => Ok(SideEffectPlan::default()),
        });
        match size_check.and(planned) {
            Ok(planned) => {
                self.init.on_success();
                self.apply_state_change(env, end.state, end.tags, fx);
                self.state.advance(env, true);
                self.state.append_log(env, planned.log);
                self.outcomes.timers.apply(planned.timers, env.advanced_wall());
                let durable = env.definition.durability == Durability::Durable;
                let outputs = (durable, planned.outputs);
                self.settle(env, item, Ok(accepted(durable)), outputs, fx);
            }
            Err(error) => self.init_failed(env, &error, fx),
        }
    }

    /// Fails the waiting calls because the actor's initialisation failed. Accepted calls stay in the mailbox and are
    /// retried.
    fn init_failed(&mut self, env: Env<'_>, error: &CallError, fx: &mut Vec<Effect>) {
        let init_error = CallError::new(
            ErrorKind::InitFailed,
            format!(
                "the actor's init failed ({}: {}); the call was not run. The next call runs init again",
                error.reason(),
                error.message
            ),
        );
        self.init.on_failure();
        let busy = self.busy.get_or_insert_with(Box::default);
        let (kept, failed): (Vec<_>, Vec<_>) =
            std::mem::take(&mut busy.mailbox).into_iter().partition(|item| item.sequence.is_some());
        let needs_retry = env.keep_in_memory || !kept.is_empty();
        busy.mailbox.extend(kept);
        for mut item in failed {
            item.call.begun = item.is_begun();
            let init_error = item.call.refused_for(init_error.clone());
            reply_to_all(item, Err(init_error), fx);
        }
        if needs_retry {
            let retry_at = env.now.plus_millis(INIT_RETRY_MS);
            self.init.delay_until(retry_at);
            self.arm(retry_at, fx);
        }
    }

    fn run_generation(&self) -> Option<u64> {
        self.busy.as_ref()?.run_generation
    }

    /// Applies a turn's new state and tags. During a projection's rebuild, they may belong to the next generation.
    fn apply_state_change(
        &mut self,
        env: Env<'_>,
        state: Option<StateBlob>,
        tags: Option<Bytes>,
        fx: &mut Vec<Effect>,
    ) {
        if env.definition.kind == Kind::Pooled {
            // Pool instances are interchangeable, so they keep no state.
            return;
        }
        if let Some(generation) = self.run_generation() {
            self.state.update_next(generation, state, tags);
            // The switch scans only the actors that were stored when it began, so later turns must switch the actor.
            if generation == env.derivations.generation
                && env.derivations.rebuild != Some(RebuildStep::Filling)
            {
                self.state.switch_to(env, generation);
                self.busy_mut().run_generation = None;
            }
            return;
        }
        let changed = state.is_some() || tags.is_some();
        self.state.update(env, state, tags);
        let snapshot = env.definition.durability == Durability::Snapshot;
        if snapshot && changed && !self.snapshot.is_scheduled() {
            let save_at = env.now.plus_millis(env.definition.snapshot_interval_ms);
            self.snapshot.schedule(save_at);
            self.arm(save_at, fx);
        }
    }

    /// Queues a completed turn at the output gate, or replies immediately if it needs no commit and no earlier turn is
    /// waiting.
    pub(super) fn settle(
        &mut self,
        env: Env<'_>,
        mut item: QueuedCall,
        mut outcome: Outcome,
        (undurable, mut outputs): (bool, Vec<Output>),
        fx: &mut Vec<Effect>,
    ) {
        if undurable {
            self.state.send_changes(env, &item.call.action, &mut outputs);
            if let Some(settings) = env.derivations.call_history
                && let Some(record) = record_of(env, settings, (&item, &outcome), &self.state)
            {
                self.state.calls_mut().add(record);
            }
            if item.call.is_awaited() && env.definition.durability == Durability::Durable {
                outputs.extend(awaited::reply_of_target(&item.call, &outcome));
            }
        } else if item.change_generation().is_some() {
            outcome = outcome.map_err(changes::failed);
        }
        let busy = self.busy.get_or_insert_with(Box::default);
        if item.call.delivery && (is_delivered(&outcome) || planted::is(Bug::FollowerOvertakes)) {
            busy.release_follower(item.id_hash, env.now);
        }
        if !undurable && (busy.settled.is_empty() || planted::is(Bug::ReadUncommitted)) {
            if !outputs.is_empty() {
                let deliver = TurnOutputs { first_sequence: None, outputs };
                fx.push(Effect::Deliver(Box::new(deliver)));
            }
            return self.finish(env, item, outcome, fx);
        }
        if planted::is(Bug::ReplyBeforeCommit) {
            let to = std::mem::replace(&mut item.call.reply_to, ReplyTo::Discard);
            fx.push(Effect::Reply { to, outcome: outcome.clone() });
        }
        self.settled_count += 1;
        let number = self.settled_count;
        let first_sequence = 0;
        busy.settled.push_back(SettledTurn {
            number,
            item,
            outcome,
            undurable,
            outputs,
            first_sequence,
            at: env.now,
        });
    }

    /// Replies to all waiters of a completed call. Caches the outcome of a delivery if no commit stores it.
    pub(super) fn finish(
        &mut self,
        env: Env<'_>,
        item: QueuedCall,
        outcome: Outcome,
        fx: &mut Vec<Effect>,
    ) {
        let ended = match &outcome {
            Ok(reply) => !reply.durable,
            // After any other error, the delivery is retried.
            Err(error) => error.retry() == Retry::Never && !error.is_host_mismatch(),
        };
        if item.call.delivery && ended && item.call.action != callboard_workflow::MESSAGE_ACTION {
            self.cache_outcome(env, &item.call, &outcome, fx);
        }
        let is_final = outcome.as_ref().err().is_none_or(|error| error.retry() == Retry::Never);
        if is_final && (!item.call.delivery || is_delivered(&outcome)) {
            self.completed.add(item.id_hash);
        }
        if let Some(busy) = self.busy.as_mut() {
            busy.ended_at = env.now;
        }
        reply_to_all(item, outcome, fx);
    }

    /// Executes the calls at the front of the mailbox that need no host. These are default reads, which return the
    /// current state, and admin operations, which do not need an initialised actor either.
    pub(super) fn settle_in_memory(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        if self.is_workflow() {
            return self.settle_workflow(env, fx);
        }
        if self.built_in.stream().is_some() {
            return self.settle_stream(env, fx);
        }
        self.sort_postponed(env.now);
        self.cancel_if_reader_gone(env, fx);
        while self.phase == Phase::Active
            && let Some(busy) = self.busy.as_mut().filter(|busy| busy.run.is_empty())
            && let Some(work) = busy.mailbox.front().map(|item| item.work)
        {
            match work {
                _ if self.drop_purged(env, fx) || self.drop_broadcast(env, fx) => continue,
                Work::Read if !self.init.is_pending() => {}
                Work::Admin(operation) if self.run_admin_operation(env, operation, fx) => continue,
                Work::Turn { .. } if self.drop_replaced_timer(env, fx) => continue,
                Work::Turn { .. } if self.choose_reader(env, fx) => continue,
                _ => return,
            }
            let Some(busy) = self.busy.as_mut() else { return };
            let item = busy.mailbox.pop_front().expect("the mailbox is not empty");
            let state = self.state.blob().filter(|_| !item.call.activates_only);
            let payload = state.map_or_else(Payload::default, payload_of);
            let reply = Reply { payload, revision: self.state.revision(), ..Reply::default() };
            self.last_used = env.now;
            self.settle(env, item, Ok(reply), (false, Vec::new()), fx);
        }
    }
}

pub(super) fn payload_of(state: &StateBlob) -> Payload {
    Payload {
        content_type: state.content_type.clone(),
        type_url: state.type_url.clone(),
        data: state.data.clone(),
    }
}

fn stored_outcome(
    env: Env<'_>,
    item: &QueuedCall,
    revision: u64,
    outcome: &Result<Payload, CallError>,
    link: Option<&Link>,
    extras: Option<Box<ReplyExtras>>,
) -> StoredOutcome {
    let created_at = item.call.created_at;
    let end = match outcome {
        Ok(_) if let Some(Link { actor, request_id }) = link => {
            let text = |part: &str| part.to_owned();
            let name = (text(&actor.system), text(&actor.actor_type), text(&actor.key));
            StoredResult::Chained(Box::new(name), request_id.clone())
        }
        Ok(payload) => StoredResult::Reply(
            payload.content_type.clone(),
            payload.type_url.clone(),
            // Copy the reply, because a slice would keep the host's whole frame in memory.
            Bytes::copy_from_slice(&payload.data),
        ),
        Err(error) => StoredResult::Error(Box::new(error.clone())),
    };
    StoredOutcome {
        request_id: item.call.request_id.clone(),
        fingerprint: stored_fingerprint(env, item),
        created_at: if created_at.0 == 0 { env.wall } else { created_at },
        revision,
        end,
        extras,
    }
}
