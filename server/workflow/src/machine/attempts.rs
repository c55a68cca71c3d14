//! The attempts of steps that a host is running: their timeouts, and the retry policy for their outcomes.

use std::collections::BTreeMap;

use callboard_proto::{
    host::v1::{StepOperation, StepReport, step_report, workflow_response::Response},
    types::v1::Retry,
};
use callboard_types::{ErrorKind, Tick, host_settings::RetryPolicy, limits};

use super::{
    host::HostLink,
    operations::{Operations, Outcome},
    request::retry_policy,
};
use crate::{
    context::{Context, Count},
    value::{Failure, Value},
};

/// How long a cancelled step has to end, in milliseconds. Its compensation should know its result.
const CANCEL_GRACE_MS: u32 = 5_000;
/// How long the node waits for a report after the grace period, in milliseconds.
const REPORT_WAIT_MS: u64 = 2_000;
/// An attempt that takes longer than this is saved, so that the run's state shows it. In milliseconds.
const SAVE_AFTER_MS: u64 = 500;
/// The longest delay before a step whose host was lost is retried, in milliseconds.
const LOST_PAUSE_MAX_MS: u64 = 1_000;

#[derive(Debug)]
struct Attempt {
    step: StepOperation,
    save_at: Tick,
    /// When the attempt times out, or, once it is stopped, when its report is overdue.
    deadline: Tick,
    /// Set once the attempt is stopped.
    grace_ms: Option<u32>,
    /// The index of the request that watches the attempt.
    watch: Option<u32>,
}

#[derive(Debug, Default)]
pub(super) struct Attempts(BTreeMap<String, Box<Attempt>>);

impl Attempts {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn start(&mut self, name: &str, step: StepOperation, now: Tick) {
        let deadline = now.plus_millis(timeout_ms(&step));
        let save_at = now.plus_millis(SAVE_AFTER_MS);
        let attempt = Attempt { step, save_at, deadline, grace_ms: None, watch: None };
        self.0.insert(name.to_owned(), Box::new(attempt));
    }

    pub(super) fn watch(
        &mut self,
        cx: &mut Context<'_>,
        host: &mut HostLink,
        name: &str,
        index: u32,
    ) {
        match self.0.get_mut(name) {
            Some(attempt) if attempt.grace_ms.is_none() => attempt.watch = Some(index),
            other => {
                let stop = other.and_then(|it| it.grace_ms).map(Response::StopWithinMs);
                host.respond(cx, index, stop);
            }
        }
    }

    pub(super) fn next_wake(&self) -> Tick {
        self.0.values().map(|it| it.deadline).min().unwrap_or(Tick::NEVER)
    }

    /// Stops the attempts that have timed out or whose operations were stopped. Returns false if the host has not reported
    /// such an attempt in time, so that the whole execution must end.
    pub(super) fn enforce(
        &mut self,
        cx: &mut Context<'_>,
        host: &mut HostLink,
        operations: &mut Operations,
    ) -> bool {
        for pending in operations.iter().filter(|it| it.stop.is_some()) {
            if let Some(attempt) = self.0.get_mut(&pending.name) {
                attempt.stop(cx, host, CANCEL_GRACE_MS);
            }
        }
        let mut overdue = Vec::new();
        for (name, attempt) in &mut self.0 {
            if attempt.save_at <= cx.now.tick {
                attempt.save_at = Tick::NEVER;
                cx.changes.must_save = true;
            }
            if attempt.deadline <= cx.now.tick {
                overdue.extend(attempt.grace_ms.map(|_| name.clone()));
                attempt.stop(cx, host, 0);
            }
        }
        for name in &overdue {
            self.report(cx, host, operations, name, StepReport::default());
        }
        overdue.is_empty()
    }

    /// Ends an attempt: either its operation ends, or the next attempt is scheduled.
    pub(super) fn report(
        &mut self,
        cx: &mut Context<'_>,
        host: &mut HostLink,
        operations: &mut Operations,
        name: &str,
        report: StepReport,
    ) {
        let Some((attempt, at)) = self.0.remove(name).zip(operations.position(name)) else {
            return;
        };
        if let Some(index) = attempt.watch {
            host.respond(cx, index, None);
        }
        let pending = &operations.0[at];
        let policy = retry_policy(attempt.step.retry.as_ref());
        let result = match report.outcome {
            Some(step_report::Outcome::Value(value)) => {
                let value = Value(value);
                value.check_size().map(|()| value)
            }
            Some(step_report::Outcome::InvalidResult(problem)) => Err(problem),
            Some(step_report::Outcome::Error(error)) if attempt.grace_ms.is_none() => {
                let is_listed =
                    attempt.step.retry.iter().any(|it| it.reasons.contains(&error.reason));
                let asks = matches!(error.retry(), Retry::Safe | Retry::SameId);
                let is_final = error.from_actor && !(error.crashed || asks || is_listed);
                let wait_ms = error.retry_after_ms.into();
                let error = Failure::from(error).with_trace(report.stack_trace);
                if !is_final || pending.is_compensation() {
                    return fail(cx, operations, at, error, (policy, wait_ms));
                }
                cx.changes.counts.push(Count::FailedAttempt);
                // An earlier attempt may have had an effect.
                let outcome =
                    if pending.attempts > 1 { Outcome::Uncertain } else { Outcome::Rejected };
                return operations.end(cx, at, outcome(error));
            }
            Some(step_report::Outcome::Error(_)) | None => {
                let text = format!(
                    "step {name:?} did not end within its timeout of {} ms; it may have taken effect",
                    timeout_ms(&attempt.step)
                );
                let error = Failure::new(ErrorKind::StepTimedOut, text);
                return fail(cx, operations, at, error, (policy, 0));
            }
        };
        let outcome = match result {
            _ if pending.is_compensation() => Outcome::Value(Value::default()),
            Ok(value) => Outcome::Value(value),
            Err(problem) => {
                cx.changes.counts.push(Count::FailedAttempt);
                let text = format!("the result of step {name:?} cannot be stored: {problem}");
                Outcome::Uncertain(Failure::new(ErrorKind::InvalidStepResult, text))
            }
        };
        operations.end(cx, at, outcome);
    }
}

impl Attempt {
    fn stop(&mut self, cx: &mut Context<'_>, host: &mut HostLink, grace_ms: u32) {
        if self.grace_ms.is_some() {
            return;
        }
        self.grace_ms = Some(grace_ms);
        self.deadline = cx.now.tick.plus_millis(u64::from(grace_ms) + REPORT_WAIT_MS);
        if let Some(index) = self.watch.take() {
            host.respond(cx, index, Some(Response::StopWithinMs(grace_ms)));
        }
    }
}

fn timeout_ms(step: &StepOperation) -> u64 {
    match step.timeout_ms {
        0 => limits::STEP_TIMEOUT_DEFAULT_MS,
        given => given.min(u32::MAX.into()),
    }
}

/// Fails an attempt that an earlier execution did not report.
pub(super) fn fail_interrupted(
    cx: &mut Context<'_>,
    operations: &mut Operations,
    at: usize,
    step: &StepOperation,
) {
    let text = format!(
        "step {:?} was interrupted, because its host or node stopped or its run moved; it may have taken effect",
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
    let uncounted = if policy.attempts_max == 1 { 0 } else { pending.uncounted };
    match policy.pause_after(pending.attempts.saturating_sub(uncounted)) {
        Some(pause_ms) => operations.retry(cx, at, error, pause_ms.max(wait_ms)),
        None => operations.end(cx, at, Outcome::Uncertain(error)),
    }
}
