//! Retries failed turns: turns that a host did not understand, that crashed, or whose action requested a retry.
//!
//! If a caller is waiting, it receives the error immediately. Other calls must not be lost, so they are retried. The
//! sender retries a call from an outbox, and this module retries an accepted asynchronous call. A call becomes a dead
//! letter when it has used up its attempts.

use std::collections::VecDeque;

use callboard_types::{
    CallError, ErrorKind, Retry, SessionId, Tick,
    error::{ActorFailure, MARK_POLICY, MARK_TRY_AGAIN},
    host_settings::RetryPolicy,
    limits,
};

use super::{Activation, Effect, Env, QueuedCall, TurnCompletion, Work};
use crate::{call::Payload, deliveries::result::is_rejected};

/// The result of a turn: a reply or an error.
type TurnOutcome = Result<Payload, CallError>;

impl Activation {
    /// Handles a retryable failure and returns `None`. Returns the call and its outcome if the outcome is final.
    pub(super) fn retry_or_complete(
        &mut self,
        env: Env<'_>,
        item: QueuedCall,
        outcome: TurnOutcome,
        fx: &mut Vec<Effect>,
    ) -> Option<(QueuedCall, TurnOutcome)> {
        let error = match outcome {
            Err(error) if item.timer.is_none() && !item.stopped => error,
            // Cancelling a change only ends this attempt.
            Err(error) if item.change_generation().is_some() => error,
            ended => {
                self.blocking_error = None;
                return Some((item, ended));
            }
        };
        if error.is_host_mismatch() {
            self.on_host_mismatch(env, item, error, fx);
            return None;
        }
        if item.change_generation().is_some() {
            // No error is stored, so that the source's next attempt runs the action again.
            self.blocking_error = Some(Box::new(error.clone()));
            self.settle(env, item, Err(error), (false, Vec::new()), fx);
            return None;
        }
        let action_settings = env.settings.actions.get(&item.call.action);
        let requests_retry =
            error.retry() == Retry::Safe || error.metadata.contains_key(MARK_TRY_AGAIN);
        let is_retryable_reason = action_settings
            .is_some_and(|action| action.reasons.iter().any(|r| r == error.reason()));
        if !(requests_retry || is_retryable_reason || error.is_crash()) {
            return Some((item, Err(error)));
        }
        self.blocking_error = Some(Box::new(error.clone()));
        let policy = action_settings.map(|action| action.retry).unwrap_or_default();
        if item.call.asynchronous {
            let pause = policy.pause_after(item.failures + 1);
            let Some(pause) = pause.filter(|_| !is_rejected(&error)) else {
                return Some((item, Err(error)));
            };
            self.postpone(env, item, pause.max(u64::from(error.retry_after_ms)), fx);
            return None;
        }
        if item.is_retried_by_sender() {
            let error = error.with(MARK_TRY_AGAIN, "").with(MARK_POLICY, policy);
            self.settle(env, item, Err(error), (false, Vec::new()), fx);
            return None;
        }
        if requests_retry {
            // The error is not stored, so that a retry runs the action again.
            self.settle(env, item, Err(error), (false, Vec::new()), fx);
            return None;
        }
        Some((item, Err(error)))
    }

    /// Handles a host whose version lacks the action or cannot decode its input. Another host may be able to run the
    /// turn.
    fn on_host_mismatch(
        &mut self,
        env: Env<'_>,
        mut item: QueuedCall,
        error: CallError,
        fx: &mut Vec<Effect>,
    ) {
        self.blocking_error = Some(Box::new(error.clone()));
        item.attempts = item.attempts.saturating_sub(1);
        if env.other_hosts && !item.rerouted {
            item.rerouted = true;
            self.avoided_session = self.busy_mut().session;
            self.abandon_run(fx);
            return self.busy_mut().mailbox.push_front(item);
        }
        item.rerouted = false;
        if !item.call.asynchronous {
            return self.settle(env, item, Err(error), (false, Vec::new()), fx);
        }
        // If no host can decode the state, wait indefinitely for a version that can.
        let waits = error.kind == ErrorKind::StateUnreadable;
        let pause = RetryPolicy::default().pause_after(item.failures + 1);
        match pause.or(waits.then_some(limits::RETRY_PAUSE_LONGEST_DEFAULT_MS)) {
            Some(pause) => self.postpone(env, item, pause, fx),
            None => self.discard_turn(env, item, error, fx),
        }
    }

    /// Schedules a retry of an accepted call. The actor runs other calls until the retry is due.
    fn postpone(
        &mut self,
        env: Env<'_>,
        mut item: QueuedCall,
        pause_ms: u64,
        fx: &mut Vec<Effect>,
    ) {
        item.failures += 1;
        item.attempts = 0;
        item.not_before = env.now.plus_millis(pause_ms);
        item.due = item.not_before;
        self.arm(item.not_before, fx);
        let busy = self.busy_mut();
        busy.postponed = true;
        busy.mailbox.push_back(item);
    }

    /// Moves the calls that are still waiting for their retry delay to the back of the mailbox, and makes the others
    /// runnable.
    pub(super) fn sort_postponed(&mut self, now: Tick) {
        let Some(busy) = self.busy.as_mut().filter(|busy| busy.postponed) else { return };
        let waits = |item: &QueuedCall| item.not_before > now;
        let (late, mut due): (VecDeque<_>, VecDeque<_>) =
            std::mem::take(&mut busy.mailbox).into_iter().partition(waits);
        due.iter_mut().for_each(|item| item.not_before = Tick::default());
        busy.postponed = !late.is_empty();
        due.extend(late);
        busy.mailbox = due;
    }

    /// Returns the error that keeps the actor from making progress, if any.
    #[must_use]
    pub fn blocking_error(&self) -> Option<&CallError> {
        self.blocking_error.as_deref()
    }

    /// Records that no connected host has the next action.
    pub fn on_unserved(&mut self, env: Env<'_>) {
        if self.blocking_error.as_ref().is_some_and(|error| error.kind == ErrorKind::NoHost) {
            return;
        }
        let Some(action) = self.next_action() else { return };
        let text = format!(
            "no connected host of type {} has the action {action}, and no host with that action connected before the \
             call's deadline; the call was not run. Start such a host and retry",
            env.definition.name
        );
        let error = CallError::new(ErrorKind::NoHost, text).retry_after(1_000);
        self.blocking_error = Some(Box::new(error));
    }

    /// Returns true if the next call has waited so long that a host of any version may run it. This is the case once
    /// the call has waited for [`ROLLOUT_WAIT_MS`](limits::ROLLOUT_WAIT_MS), or for half of its timeout.
    #[must_use]
    pub fn is_overdue(&self, now: Tick) -> bool {
        let next = self.busy.as_ref().and_then(|busy| busy.mailbox.front());
        next.is_some_and(|item| {
            let left = item.call.deadline.millis_after(now);
            now.millis_after(item.arrived) >= left.min(limits::ROLLOUT_WAIT_MS)
        })
    }

    /// Returns the session whose host did not understand a call to this actor, or zero if there is none.
    #[must_use]
    pub fn avoided_session(&self) -> SessionId {
        self.avoided_session
    }

    // === cancellation by an operator ===

    /// Permanently cancels the call with this request id, or the running call if the id is empty. Returns false if
    /// there is no such call.
    pub fn stop_call(&mut self, env: Env<'_>, request_id: &str, fx: &mut Vec<Effect>) -> bool {
        let Some(busy) = self.busy.as_mut() else { return false };
        let is_target =
            |item: &QueuedCall| item.work != Work::Init && item.call.request_id == request_id;
        let session = busy.session;
        if let Some(head) = busy.run.front_mut().filter(|head| {
            head.item.work != Work::Init
                && !head.item.awaits_predecessor
                && (request_id.is_empty() || is_target(&head.item))
        }) {
            head.item.stopped = true;
            if !head.cancelled {
                head.cancelled = true;
                fx.push(Effect::CancelTurn { session, turn_id: head.turn_id });
            }
            return true;
        }
        if request_id.is_empty() {
            return false;
        }
        if busy.run.iter().any(|it| is_target(&it.item) && !it.item.awaits_predecessor) {
            self.abandon_run(fx);
        }
        let busy = self.busy_mut();
        let Some(at) = busy.mailbox.iter().position(is_target) else { return false };
        let mut item = busy.mailbox.remove(at).expect("the position is inside the mailbox");
        item.stopped = true;
        self.end_turn(env, item, TurnCompletion::failed(cancelled_by_operator()), fx);
        true
    }
}

/// Returns the error for a call that an operator cancelled. It is modelled as an action error, so that the call is not
/// retried.
pub(super) fn cancelled_by_operator() -> CallError {
    let text =
        "the call was cancelled by an operator; its changes to the actor's state were discarded";
    let mut error = CallError::new(ErrorKind::ActionError, text);
    let code = ErrorKind::Cancelled.code();
    let reason = ErrorKind::Cancelled.reason().to_owned();
    error.from_actor = Some(Box::new(ActorFailure { code, reason, details: Vec::new() }));
    error
}
