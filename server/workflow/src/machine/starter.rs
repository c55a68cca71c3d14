//! Starts the operations that are ready, with the settings from the execution's requests.

use std::collections::BTreeMap;

use callboard_proto::host::v1::{
    StepAttempt, StepOperation, workflow_request::Request, workflow_response::Response,
};
use callboard_types::CallError;

use super::{
    attempts::{Attempts, fail_interrupted},
    history::History,
    host::HostLink,
    operations::Outcome,
    sending,
};
use crate::{
    context::Context,
    journal::Kind,
    state::{Pending, Phase, RunState},
    value::{Value, digest},
};

/// A request, with the error that the node has found in its call.
type Checked = (Request, Option<Box<CallError>>);

/// The requests of the operations in progress. The state does not store them, because each execution repeats them.
#[derive(Debug, Default)]
pub(super) struct Starter {
    requests: BTreeMap<String, Box<Checked>>,
    pub(super) attempts: Attempts,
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

    /// Returns the position of an operation that [`start`](Self::start) would advance.
    pub(super) fn next(&self, state: &RunState, history: &History) -> Option<usize> {
        let has_signals = history.signals.count_and_bytes().0 > 0;
        let is_ready = |it: &Pending| match it.state {
            Phase::Ready | Phase::Interrupted => true,
            // The loser of a race may have returned its signal.
            _ => {
                has_signals && it.kind == Kind::Signal && history.signals.peek(&it.target).is_some()
            }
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
        let pending = &mut state.waiting.0[at];
        let Some((request, rejection)) = self.requests.get_mut(&pending.name).map(Box::as_mut)
        else {
            return;
        };
        let due_at = match request {
            Request::Step(step) if pending.state == Phase::Interrupted => {
                return fail_interrupted(cx, &mut state.waiting, at, step);
            }
            Request::Step(StepOperation { limit: Some(limit), .. }) | Request::Permit(limit)
                if pending.peer.is_none() =>
            {
                return sending::request_permit(cx, state, at, limit);
            }
            Request::Step(step) => {
                pending.state = Phase::Running;
                pending.attempts += 1;
                // After a crash, the node must know of these attempts: to compensate them, or to keep to a limit.
                pending.single_attempt = step.retry.as_ref().is_some_and(|it| it.attempts_max == 1);
                cx.changes.must_save |=
                    pending.undo || pending.single_attempt || pending.attempts > 1;
                let report = step.report.take();
                let name = pending.name.clone();
                self.attempts.start(&name, step.clone(), cx.now.tick);
                if let Some(report) = report {
                    self.attempts.report(cx, host, &mut state.waiting, &name, report);
                } else if let Some(index) = history.take_waiter(&name) {
                    let idempotency_key = digest(&[&state.token, &name]);
                    let attempt = StepAttempt { number: pending.attempts, idempotency_key };
                    host.respond(cx, index, Some(Response::Attempt(attempt)));
                }
                return;
            }
            Request::Call(call) | Request::Tell(call) | Request::Child(call) => {
                let call = (&*call, rejection.as_deref());
                return sending::send(cx, state, at, call, history);
            }
            Request::Patch(_) => {
                let is_new = Value::json(&history.is_replayed());
                return state.waiting.end(cx, at, Outcome::Value(is_new));
            }
            Request::Signal(wait) => match history.signals.peek(&wait.signal) {
                Some((value, by)) => return state.waiting.end(cx, at, Outcome::Signal(value, by)),
                None => wait.timeout_ms.map(|millis| after(cx, millis)),
            },
            Request::Sleep(sleep) if sleep.until_ms == 0 => Some(after(cx, sleep.duration_ms)),
            Request::Sleep(sleep) => Some(sleep.until_ms.min(cx.now.after(u64::MAX))),
            _ => Some(cx.now.wall),
        };
        if due_at.is_some_and(|due_at| due_at <= cx.now.wall) {
            return state.waiting.end(cx, at, Outcome::Empty);
        }
        pending.state = Phase::Waiting;
        pending.due_at = due_at;
        pending.group = state.entries;
        cx.changes.must_save = true;
    }
}

fn after(cx: &Context<'_>, millis: u64) -> i64 {
    if millis == 0 { cx.now.wall } else { cx.now.after(millis) }
}
