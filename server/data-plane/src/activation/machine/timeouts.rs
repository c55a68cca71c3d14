//! Handles call deadlines, turn timeouts, cancellation and the idle timeout.

use callboard_types::{CallError, Durability, ErrorKind, Tick};

use super::{Activation, Effect, Env, QueuedCall};
use crate::call::ReplyTo;

/// The worker's next step after a wake-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WakeResult {
    /// Keep the activation.
    Keep,
    /// Drop the activation, because its idle timeout has expired.
    Evict,
}

/// The delay before an idle actor that could not be evicted is checked again, in milliseconds.
const IDLE_RECHECK_MS: u64 = 1_000;

impl Activation {
    /// Handles a wake-up and requests the next one. Call it at or after the time of an [`Effect::Wake`].
    pub fn on_timer(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) -> WakeResult {
        if self.armed > env.now {
            // This wake-up is stale. The current one is still pending.
            return WakeResult::Keep;
        }
        self.armed = Tick::NEVER;
        self.sort_postponed(env.now);
        if let Some(cache) = self.outcome_cache.as_mut() {
            cache.prune(env.now);
            self.outcome_cache = self.outcome_cache.take().filter(|cache| !cache.is_empty());
        }
        self.renew_outcomes(env, fx);
        self.poll_execution(env, fx);
        self.expire_turn(env, fx);
        self.expire_calls(env, fx);
        self.fire_timers(env);
        let mut next = self.snapshot.next_wake_up(env.now).min(self.timers.next_firing());
        if self.init.is_pending()
            && let Some(retry_at) = self.init.delayed_until(env.now)
        {
            next = next.min(retry_at);
        }
        if self.is_busy() || self.is_loading() {
            next = next.min(self.next_deadline(env));
        } else {
            self.busy = None;
            self.outcomes.prune(env.low_water, env.wall);
            self.outcomes.shrink();
            let idle_at = self.last_used.plus_millis(env.definition.idle_timeout_ms);
            // An actor with cached outcomes stays in memory, because eviction would lose them.
            let is_needed = env.keep_in_memory
                || self.outcome_cache.is_some()
                || self.outcomes.awaits_confirmation(env.now);
            let idle = idle_at <= env.now && !is_needed && !self.is_dirty();
            // Confirmed markers are removed from the row at the end of this round, and the actor is evicted at the next
            // check.
            if idle && !self.outcomes.save_confirmed() {
                return WakeResult::Evict;
            }
            let check_at = env.now.plus_millis(IDLE_RECHECK_MS);
            next = next.min(if idle_at > env.now { idle_at } else { check_at });
        }
        if next != Tick::NEVER {
            self.arm(next, fx);
        }
        WakeResult::Keep
    }

    /// Returns when the actor was last called, if it can be evicted before its idle timeout. Returns `None` if it has
    /// pending work or holds data that exists only in memory.
    #[must_use]
    pub fn idle_since(&self, env: Env<'_>) -> Option<Tick> {
        let is_stored = env.definition.durability != Durability::Volatile;
        let is_needed = env.keep_in_memory
            || self.timers.are_running()
            || self.outcome_cache.is_some()
            || self.outcomes.awaits_confirmation(env.now);
        let idle = is_stored && !is_needed && !self.is_busy() && !self.is_loading();
        idle.then_some(self.last_used)
    }

    /// Returns true if an idle actor can be evicted immediately. Otherwise it has data to save first, which the next
    /// commit writes.
    pub fn prepare_eviction(&mut self) -> bool {
        let saves = self.outcomes.save_confirmed() || self.outcomes.is_save_due();
        !saves && !self.is_dirty()
    }

    /// Returns when the running turn times out, or [`Tick::NEVER`] if no turn is running or the turn is blocked by its
    /// reader. A run enforces the timeouts of its execution itself.
    pub(super) fn turn_deadline(&self, env: Env<'_>) -> Tick {
        let busy =
            self.busy.as_ref().filter(|busy| !busy.is_blocked_by_reader() && !self.is_workflow());
        let head = busy.and_then(|busy| Some((busy.head_since, busy.run.front()?)));
        head.map_or(Tick::NEVER, |(since, head)| {
            since.plus_millis(env.turn_timeout_ms(&head.item.call.action))
        })
    }

    fn expire_turn(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        if self.turn_deadline(env) <= env.now
            && let Some(busy) = self.busy.as_ref()
            && let Some(head) = busy.run.front()
        {
            let session = busy.session;
            let action = head.item.call.action.clone();
            let attempt = head.item.tried();
            let limit_ms = env.turn_timeout_ms(&action);
            fx.push(Effect::TimedOut { action, attempt, limit_ms });
            self.on_run_lost(env, session, fx);
        }
    }

    /// Fails the waiters whose deadline has passed, with an error that says how far their call got.
    fn expire_calls(&mut self, env: Env<'_>, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.as_mut() else { return };
        let unserved =
            self.blocking_error.as_deref().filter(|error| error.kind == ErrorKind::NoHost);
        let not_run_error = match unserved {
            _ if self.built_in.is_some() => deadline("before the call was run"),
            _ if !env.hosted => no_host(env),
            Some(unserved) => unserved.clone(),
            None => deadline("before the call was run"),
        };
        let begun_error = deadline("after the call had started; it may still be applied");
        busy.mailbox.retain_mut(|item| {
            let error = if item.is_begun() { &begun_error } else { &not_run_error };
            expire_waiters(item, env.now, error, fx);
            item.is_wanted()
        });
        let session = busy.session;
        let running_error = deadline("while a host ran the call; it may still be applied");
        for running in &mut busy.run {
            let any_expired = expire_waiters(&mut running.item, env.now, &running_error, fx);
            if any_expired && !running.item.is_wanted() && !running.cancelled {
                running.cancelled = true;
                fx.push(Effect::CancelTurn { session, turn_id: running.turn_id });
            }
        }
        let chain_error = deadline(match self.built_in.workflow() {
            Some(_) => "before the run had finished; the run continues",
            None if self.built_in.stream().is_some() => "before the stream had new values",
            None => {
                "before the target of a pipe or forward had replied; the call may still be applied"
            }
        });
        let late = busy.waits.extract_if(.., |wait| wait.call.deadline <= env.now);
        fx.extend(late.map(|wait| Effect::Reply {
            to: wait.call.reply_to,
            outcome: Err(chain_error.clone()),
        }));
        let commit_error = deadline("before the result was durable; the call may still be applied");
        for settled in &mut busy.settled {
            expire_waiters(&mut settled.item, env.now, &commit_error, fx);
        }
    }

    /// Removes the callers that match `gone`, for example after a cancellation, a closed stream or a dropped unary
    /// call. Waiting calls that have no waiters left are dropped, and running ones are cancelled.
    pub fn on_callers_gone(&mut self, gone: impl Fn(&ReplyTo) -> bool, fx: &mut Vec<Effect>) {
        let Some(busy) = self.busy.as_mut() else {
            return;
        };
        // Returns true if the call was wanted before, and no longer is.
        let remove_callers = |item: &mut QueuedCall, fx: &mut Vec<Effect>| {
            let wanted_before = item.is_wanted();
            let mut removed = item.take_waiters(|(to, _)| gone(to));
            let waited = item.acceptance.extract_if(.., |(to, _)| gone(to));
            removed.extend(waited.map(|(to, _)| to));
            if gone(&item.call.reply_to) {
                removed.push(std::mem::replace(&mut item.call.reply_to, ReplyTo::Discard));
            }
            for to in removed {
                fx.push(Effect::Reply { to, outcome: Err(cancelled()) });
            }
            wanted_before && !item.is_wanted()
        };
        busy.mailbox.retain_mut(|item| !remove_callers(item, fx));
        busy.followers.reject_if(remove_callers, fx);
        let session = busy.session;
        for running in &mut busy.run {
            if remove_callers(&mut running.item, fx) && !running.cancelled {
                running.cancelled = true;
                fx.push(Effect::CancelTurn { session, turn_id: running.turn_id });
            }
        }
        for settled in &mut busy.settled {
            remove_callers(&mut settled.item, fx);
        }
        let removed = busy.waits.extract_if(.., |wait| gone(&wait.call.reply_to));
        fx.extend(
            removed.map(|wait| Effect::Reply { to: wait.call.reply_to, outcome: Err(cancelled()) }),
        );
    }

    fn next_deadline(&self, env: Env<'_>) -> Tick {
        let Some(busy) = self.busy.as_ref() else {
            return Tick::NEVER;
        };
        let items = (busy.settled.iter().map(|settled| &settled.item))
            .chain(busy.run.iter().map(|running| &running.item))
            .chain(busy.mailbox.iter());
        let waits = busy.waits.iter().map(|wait| wait.call.deadline);
        let next = items.map(QueuedCall::next_deadline).chain(waits).min();
        let paused = busy.paused_until(env.now).unwrap_or(Tick::NEVER);
        let called = busy.run.front().is_some_and(|head| !head.called.is_empty());
        let renew_at = if called { busy.renew_at } else { Tick::NEVER };
        next.unwrap_or(Tick::NEVER).min(self.turn_deadline(env)).min(paused).min(renew_at)
    }
}

/// Fails the waiters whose deadline has passed, and lets the call continue without them. Returns true if any outcome
/// waiter expired.
fn expire_waiters(
    item: &mut QueuedCall,
    now: Tick,
    error: &CallError,
    fx: &mut Vec<Effect>,
) -> bool {
    let mut late = item.take_waiters(|(_, at)| *at <= now);
    if item.call.deadline <= now {
        item.call.deadline = Tick::NEVER;
        late.push(std::mem::replace(&mut item.call.reply_to, ReplyTo::Discard));
    }
    let has_expired = !late.is_empty();
    for (to, _) in item.acceptance.extract_if(.., |(_, at)| *at <= now) {
        let error = deadline("before the call was accepted durably; it may still be run");
        fx.push(Effect::Reply { to, outcome: Err(error) });
    }
    for to in late.into_iter().filter(|to| !matches!(to, ReplyTo::Discard)) {
        fx.push(Effect::Reply { to, outcome: Err(error.clone()) });
    }
    has_expired
}

fn deadline(when: &str) -> CallError {
    CallError::new(
        ErrorKind::DeadlineExceeded,
        format!("the deadline passed {when}. A retry with the same request id is safe"),
    )
}

/// Returns the error for a caller that disconnected or cancelled its call.
pub(crate) fn cancelled() -> CallError {
    CallError::new(
        ErrorKind::Cancelled,
        "the caller cancelled the call; if it was already running, it may still be applied",
    )
}

fn no_host(env: Env<'_>) -> CallError {
    CallError::new(
        ErrorKind::NoHost,
        format!(
            "no host of type {} is connected, and none connected before the call's deadline; the call was \
                 not run. Start a host and retry",
            env.definition.name
        ),
    )
    .retry_after(1_000)
}
