//! Applies the outcome of a step's attempt: either its operation ends, or the next attempt is scheduled.

use callboard_proto::{
    host::v1::{StepOperation, StepReport, step_report},
    types::v1 as pb,
};
use callboard_types::{ErrorKind, host_settings::RetryPolicy};

use super::{
    history::History,
    lifecycle::warn,
    operations::{Operations, Outcome},
    request::retry_policy,
};
use crate::{
    context::{Context, Count},
    pending::Pending,
    state::{Blocked, RunState},
    value::{Failure, Value},
};

/// The longest delay before a step whose host was lost is retried, in milliseconds.
const LOST_PAUSE_MAX_MS: u64 = 1_000;

/// Drops the error of a stopped attempt, because the stop has probably caused it.
pub(super) fn after_stop(report: StepReport) -> StepReport {
    match report.outcome {
        Some(step_report::Outcome::Error(_)) => StepReport::default(),
        _ => report,
    }
}

/// A body that its host has aborted may have returned before its work was done. Repeating it is cheap with a checkpoint,
/// and a compensation must be safe to repeat. Any other body may have ignored the abort, and completed its effect.
pub(super) fn after_abort(
    cx: &mut Context<'_>,
    state: &mut RunState,
    at: usize,
    report: StepReport,
) -> StepReport {
    if !report.after_abort {
        return report;
    }
    let pending = &state.waiting.0[at];
    if pending.stop.is_some() || !matches!(report.outcome, Some(step_report::Outcome::Value(_))) {
        return after_stop(report);
    }
    if pending.is_compensation() || pending.checkpoint.is_some() && !pending.single_attempt {
        return StepReport::default();
    }
    let text = format!(
        "the step {:?} has returned a result after a drain or a closed HTTP connection had aborted it, and the run uses that \
         result. If its code catches the abort, it must raise an error instead; otherwise, increase the timeout of the drain \
         or the connection",
        pending.name
    );
    warn(cx, state, "RESULT_AFTER_ABORT", text);
    report
}

/// The body of an attempt that has timed out may have caught its abort, and returned before its work was done.
pub(super) fn warn_of_overdue_result(
    cx: &mut Context<'_>,
    state: &mut RunState,
    at: usize,
    report: &StepReport,
) {
    let cause = "after its timeout had aborted it, and the run uses that result. If its code catches the abort, it must raise \
                 an error instead; otherwise, increase the timeout";
    warn_of_late_result(cx, state, (at, report), cause);
}

/// Only a node can abort an attempt, so it has kept running.
pub(super) fn warn_of_missed_timeout(
    cx: &mut Context<'_>,
    state: &mut RunState,
    at: usize,
    report: &StepReport,
) {
    let cause = "after its timeout, which no node could enforce during an interruption, and the run uses that result";
    warn_of_late_result(cx, state, (at, report), cause);
}

fn warn_of_late_result(
    cx: &mut Context<'_>,
    state: &mut RunState,
    (at, report): (usize, &StepReport),
    cause: &str,
) {
    let pending = &state.waiting.0[at];
    if pending.stop.is_none() && matches!(report.outcome, Some(step_report::Outcome::Value(_))) {
        let text = format!("the step {:?} has returned a result {cause}", pending.name);
        warn(cx, state, "RESULT_AFTER_TIMEOUT", text);
    }
}

pub(super) fn apply(
    cx: &mut Context<'_>,
    operations: &mut Operations,
    at: usize,
    report: StepReport,
    retry: Option<&pb::RetryPolicy>,
) {
    let pending = &operations.0[at];
    let policy = retry_policy(retry);
    let result = match report.outcome {
        Some(step_report::Outcome::Value(value)) => {
            let value = Value(value);
            value.check_size().map(|()| value)
        }
        Some(step_report::Outcome::InvalidResult(problem)) => Err(problem),
        Some(step_report::Outcome::Error(error)) => {
            let is_listed = retry.is_some_and(|it| it.reasons.contains(&error.reason));
            let asks = matches!(error.retry(), pb::Retry::Safe | pb::Retry::SameId);
            let is_final = error.from_actor && !(error.crashed || asks || is_listed);
            let wait_ms = error.retry_after_ms.into();
            let error =
                Failure::from(error).with_trace(report.stack_trace).with_class(report.error_class);
            if !is_final || pending.is_compensation() {
                return fail(cx, operations, at, error, (policy, wait_ms));
            }
            cx.changes.counts.push(Count::FailedAttempt);
            // An earlier attempt may have had an effect.
            let outcome = if pending.attempts > 1 { Outcome::Uncertain } else { Outcome::Rejected };
            return operations.end(cx, at, outcome(error));
        }
        None => {
            let text = format!(
                "step {:?} did not end within its timeout of {} ms; it may have taken effect",
                pending.name, pending.timeout_ms
            );
            return fail(
                cx,
                operations,
                at,
                Failure::new(ErrorKind::StepTimedOut, text),
                (policy, 0),
            );
        }
    };
    match result {
        _ if pending.is_compensation() => operations.end(cx, at, Outcome::Value(Value::default())),
        Ok(value) => operations.end(cx, at, Outcome::Value(value)),
        Err(problem) => {
            cx.changes.counts.push(Count::FailedAttempt);
            operations.reject_result(cx, at, problem);
        }
    }
}

/// Returns the reason to block the run, if the result of a step could not be stored.
pub(super) fn invalid_result(operations: &Operations) -> Option<Box<Blocked>> {
    let (name, problem) =
        operations.iter().find_map(|it| Some((&it.name, it.invalid_result.as_ref()?)))?;
    let text = format!(
        "the step {name:?} has run, but its result or error cannot be stored. Deploy corrected code, and then repeat the \
         step with `callboard workflows retry --force`, or cancel the run"
    );
    let mut blocked = Blocked::new(ErrorKind::InvalidStepResult.reason(), text);
    blocked.requested.clone_from(name);
    blocked.exception = Some(Failure::new(ErrorKind::InvalidStepResult, problem));
    Some(blocked)
}

/// Fails an attempt that an earlier execution did not report.
pub(super) fn fail_interrupted(
    cx: &mut Context<'_>,
    operations: &mut Operations,
    at: usize,
    step: &StepOperation,
) {
    let text = format!(
        "step {:?} was interrupted, because its host stopped or lost its connection; it may have taken effect. To let a \
         step finish during a shutdown, raise the host's drain timeout",
        operations.0[at].name
    );
    let policy = retry_policy(step.retry.as_ref());
    let policy = RetryPolicy { pause_ms: policy.pause_ms.min(LOST_PAUSE_MAX_MS), ..policy };
    fail(cx, operations, at, Failure::new(ErrorKind::TurnCrashedHost, text), (policy, 0));
}

/// Applies the retry policy to a failed attempt. `wait_ms` is the delay that the error requests.
fn fail(
    cx: &mut Context<'_>,
    operations: &mut Operations,
    at: usize,
    error: Failure,
    (mut policy, wait_ms): (RetryPolicy, u64),
) {
    let pending = &operations.0[at];
    if let Some(stop) = pending.stop {
        return operations.end(cx, at, Outcome::Uncertain(stop.error()));
    }
    cx.changes.counts.push(Count::FailedAttempt);
    if pending.is_compensation() {
        policy.attempts_max = u32::MAX;
    }
    match next_pause(pending, &policy) {
        Some(pause_ms) => operations.retry(cx, at, error, pause_ms.max(wait_ms)),
        None => operations.end(cx, at, Outcome::Uncertain(error)),
    }
}

fn next_pause(pending: &Pending, policy: &RetryPolicy) -> Option<u64> {
    let uncounted = if policy.attempts_max == 1 { 0 } else { pending.uncounted };
    policy.pause_after(pending.attempts.saturating_sub(uncounted))
}

/// Returns the error of a step that has waited for an attempt which the deployed code no longer allows.
pub(super) fn exhausted(
    history: &History,
    pending: &Pending,
    step: &StepOperation,
) -> Option<Failure> {
    let (reason, message) = pending.last_error.split_once(": ")?;
    let may_continue = step.started
        || pending.is_compensation()
        || next_pause(pending, &retry_policy(step.retry.as_ref())).is_some();
    if may_continue {
        return None;
    }
    // The journal has the whole error, with its class, only for the first attempts.
    let last =
        history.failed_attempts.get(&pending.name).filter(|it| it.attempts == pending.attempts);
    Some(last.and_then(|it| it.error.as_deref().cloned()).unwrap_or_else(|| {
        let text = format!("{message}. A deploy has since lowered the step's number of attempts");
        Failure { reason: reason.to_owned(), ..Failure::new(ErrorKind::OutcomeUnknown, text) }
    }))
}
