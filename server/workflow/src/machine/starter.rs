//! Starts the operations that are ready, with the settings from the execution's requests.

use std::collections::BTreeMap;

use callboard_proto::host::v1::{
    StepAttempt, StepOperation, StepUpdate, workflow_request::Request, workflow_response::Response,
};
use callboard_types::{CallError, limits};

use super::{
    attempts::Attempts,
    history::History,
    host::HostLink,
    lifecycle::warn,
    operations::Outcome,
    permits,
    reports::{self, fail_interrupted},
    sending,
    unclaimed::Unclaimed,
    undo_limits::UndoLimits,
    updates::store_checkpoint,
};
use crate::{
    context::Context,
    delay::Delay,
    journal::Kind,
    pending::{Disconnect, Pending, Phase},
    state::RunState,
    value::{Value, digest},
};

/// A request, with the error that the node has found in its call.
type Checked = (Request, Option<Box<CallError>>);

/// The requests of the operations in progress. The state does not store them, because each execution repeats them.
#[derive(Debug, Default)]
pub(super) struct Starter {
    requests: BTreeMap<String, Box<Checked>>,
    pub(super) attempts: Attempts,
    pub(super) unclaimed: Unclaimed,
    /// The limits of the current undo.
    pub(super) undo_limits: UndoLimits,
}

impl Starter {
    pub(super) fn add(
        &mut self,
        name: String,
        request: Request,
        rejection: Option<Box<CallError>>,
    ) {
        self.requests.insert(name, Box::new((request, rejection)));
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.requests.remove(name);
    }

    /// Returns true if this execution has sent the request that the update reports as unstarted.
    pub(super) fn has_request(&self, update: &StepUpdate) -> bool {
        let request = self.requests.get(&update.name).map(|it| &it.0);
        matches!(request, Some(Request::Step(step)) if step.nonce == update.unstarted)
    }

    /// Returns the position of an operation that [`start`](Self::start) would advance.
    pub(super) fn next(&self, state: &RunState) -> Option<usize> {
        let is_ready = |it: &Pending| {
            matches!(it.state, Phase::Ready | Phase::Interrupted)
                && it.invalid_result.is_none()
                && !state.stragglers.delays_attempt(&state.token, &it.name)
                && !awaits_stopped_step(state, it)
        };
        state.waiting.iter().position(|it| is_ready(it) && self.requests.contains_key(&it.name))
    }

    pub(super) fn start(
        &mut self,
        cx: &mut Context<'_>,
        (state, at): (&mut RunState, usize),
        history: &mut History,
        host: &mut HostLink,
    ) {
        let is_held = holds_clean_up(cx, state, at);
        let pending = &mut state.waiting.0[at];
        let Some((request, rejection)) = self.requests.get_mut(&pending.name).map(Box::as_mut)
        else {
            return;
        };
        permits::forfeit_if_stale(cx, pending);
        let may_need_permits = pending.is_compensation() && !cx.has_old_nodes;
        let due_at = match request {
            Request::Step(step)
                if !step.started
                    && (is_held
                        || state.stragglers.delays_attempt(&state.token, &pending.name)) =>
            {
                return cx.changes.must_save = true;
            }
            Request::Call(_) if is_held => return,
            Request::Step(step) if pending.state == Phase::Interrupted => {
                return fail_interrupted(cx, &mut state.waiting, at, step);
            }
            Request::Step(step) if let Some(error) = reports::exhausted(history, pending, step) => {
                return state.waiting.end(cx, at, Outcome::Uncertain(error));
            }
            Request::Step(StepOperation { limit: Some(limit), .. }) | Request::Permit(limit)
                if pending.peer.is_none() && !pending.is_compensation() =>
            {
                return sending::request_permit(cx, state, at, limit);
            }
            Request::Permit(_) => return permits::hand_to_function(cx, state, at),
            Request::Step(step) => {
                let may_wait = may_need_permits && !step.started;
                if may_wait && self.undo_limits.acquire(cx, (state, at), history) {
                    return;
                }
                count_attempt(cx, &mut state.waiting.0[at], step, host.number);
                cx.changes.must_save |= state.crashes > 0 || has_wait(state);
                if take_over(cx, (state, at), step, &mut self.unclaimed) {
                    return;
                }
                let pending = &state.waiting.0[at];
                let name = pending.name.clone();
                state.fresh_starts.add(&state.token, pending);
                self.attempts.start(pending, step.retry.clone(), cx.now.tick);
                if let Some(report) = step.report.take() {
                    self.attempts.report(cx, host, state, &name, report);
                } else if let Some(index) = history.take_waiter(&name) {
                    let idempotency_key = digest(&[&state.token, &name]);
                    let checkpoint = pending.checkpoint.clone().map(|it| it.0);
                    let attempt =
                        StepAttempt { number: pending.attempts, idempotency_key, checkpoint };
                    host.respond(cx, index, Some(Response::Attempt(attempt)));
                }
                return;
            }
            Request::Call(call) | Request::Tell(call) | Request::Child(call) => {
                let may_wait = may_need_permits && pending.kind == Kind::Call;
                if may_wait && self.undo_limits.acquire(cx, (state, at), history) {
                    return;
                }
                let call = (&*call, rejection.as_deref());
                return sending::send(cx, state, at, call, history);
            }
            Request::Patch(_) => {
                let is_new = history.is_past_earlier_executions()
                    && !history.patches.has_chosen_old(&pending.name);
                return state.waiting.end(cx, at, Outcome::Value(Value::json(&is_new)));
            }
            Request::Signal(wait)
                if cx.has_old_nodes
                    && let Some((value, by)) = history.signals.peek(&wait.signal) =>
            {
                return state.waiting.end(cx, at, Outcome::Signal(value, by, None));
            }
            Request::Signal(wait) => {
                pending.has_signal = history.signals.arrival(&wait.signal).is_some();
                wait.timeout_ms.map(|millis| after(cx, millis))
            }
            Request::Sleep(sleep) if sleep.until_ms == 0 => Some(after(cx, sleep.duration_ms)),
            Request::Sleep(sleep) => Some(sleep.until_ms.min(cx.now.after(u64::MAX))),
            _ => Some(cx.now.wall),
        };
        begin_wait(cx, state, at, due_at);
    }
}

fn begin_wait(cx: &mut Context<'_>, state: &mut RunState, at: usize, due_at: Option<i64>) {
    let pending = &mut state.waiting.0[at];
    if !pending.has_signal && due_at.is_some_and(|due_at| due_at <= cx.now.wall) {
        return state.waiting.end(cx, at, Outcome::Empty);
    }
    pending.state = Phase::Waiting;
    pending.due_at = due_at;
    if !pending.has_signal {
        pending.group = state.entries;
        cx.changes.must_save = true;
    }
}

/// Returns true for a clean-up that would overtake a stopped step. Cancelling a branch wakes it before its step has ended.
fn awaits_stopped_step(state: &RunState, pending: &Pending) -> bool {
    let is_stopping = |it: &Pending| it.state == Phase::Running && it.stop.is_some();
    is_clean_up(pending)
        && (state.waiting.iter().any(is_stopping) || state.stragglers.delays_clean_up())
}

fn is_clean_up(pending: &Pending) -> bool {
    pending.shielded && matches!(pending.kind, Kind::Step | Kind::Call)
}

/// Returns true if the operation at this position must wait for a stopped step. Warns if it has waited in vain.
fn holds_clean_up(cx: &mut Context<'_>, state: &mut RunState, at: usize) -> bool {
    let pending = &state.waiting.0[at];
    if awaits_stopped_step(state, pending) {
        return true;
    }
    if is_clean_up(pending)
        && !pending.is_compensation()
        && let Some(step) = state.stragglers.overlapped_by_clean_up()
    {
        let text = format!(
            "the clean-up {:?} has begun while the step {step:?} was still ignoring its abort, so the step can take effect \
             after it. Let the step end when it is aborted, or use `undo`",
            pending.name
        );
        warn(cx, state, "STEP_NOT_AWAITED", text);
    }
    false
}

/// Returns true if an operation can end without a host. A new owner must then know of the running steps, or that operation
/// would overtake a step that has ended earlier.
fn has_wait(state: &RunState) -> bool {
    let is_wait =
        |it: &Pending| matches!(it.state, Phase::Queued | Phase::Retrying | Phase::Waiting);
    state.waiting.iter().any(is_wait)
}

fn count_attempt(
    cx: &mut Context<'_>,
    pending: &mut Pending,
    step: &StepOperation,
    execution: u32,
) {
    let attempts_max = step.retry.as_ref().map_or(0, |it| it.attempts_max);
    pending.state = Phase::Running;
    pending.attempts += 1;
    pending.granted_at = 0;
    pending.has_requeued = false;
    pending.delay.resume(cx.now.wall);
    pending.single_attempt = attempts_max == 1;
    pending.execution = if step.sends_updates { execution } else { 0 };
    pending.is_remote = step.is_remote && step.sends_updates;
    pending.nonce.clone_from(&step.nonce);
    pending.disconnect = None;
    pending.is_host_draining = false;
    pending.timeout_ms = match step.timeout_ms {
        0 => limits::STEP_TIMEOUT_DEFAULT_MS,
        given => given.min(u32::MAX.into()),
    };
    pending.timeout_at = cx.now.real().saturating_add_unsigned(pending.timeout_ms);
    // After a crash, the node must know of these attempts: to compensate them, or to keep to a limit.
    let has_limit = attempts_max > 0 || step.timeout_ms > 0 || pending.peer.is_some();
    cx.changes.must_save |= pending.undo || has_limit || pending.attempts > 1;
}

/// Makes the new attempt stand for one that an earlier execution has started, or may have started. Returns false if there is
/// no such attempt.
fn take_over(
    cx: &mut Context<'_>,
    (state, at): (&mut RunState, usize),
    step: &StepOperation,
    unclaimed: &mut Unclaimed,
) -> bool {
    let pending = &mut state.waiting.0[at];
    if unclaimed.is_empty() || pending.attempts > 1 {
        return false;
    }
    let eager_execution = unclaimed.eager_execution.take().filter(|_| step.may_be_eager);
    match (unclaimed.take(&pending.name), eager_execution) {
        _ if step.started => return false,
        (Some(mut update), _) => {
            pending.nonce.clear();
            pending.execution = update.execution;
            // The attempt has not begun late, but its report may have waited for a node.
            if update.report.is_none() {
                pending.delay = Delay::default();
            }
            // A refused checkpoint leaves a warning.
            let _ = store_checkpoint(cx, state, at, &mut update);
            if let Some(report) = update.report {
                let report = reports::after_abort(cx, state, at, report);
                reports::apply(cx, &mut state.waiting, at, report, step.retry.as_ref());
            }
        }
        (None, Some(execution)) => {
            pending.nonce.clear();
            pending.execution = execution;
            pending.disconnect = Some(Disconnect::Crashed);
        }
        (None, None) => return false,
    }
    cx.changes.must_save = true;
    true
}

fn after(cx: &Context<'_>, millis: u64) -> i64 {
    if millis == 0 { cx.now.wall } else { cx.now.after(millis) }
}
