//! A run's operations in progress, and the transitions that need no host.

use std::collections::BTreeMap;

use callboard_types::{ErrorKind, host_settings::RetryPolicy, limits};
use serde::{Deserialize, Serialize};

use crate::{
    context::{Context, Count, Now},
    journal::{Entry, Event, Kind, MAY_HAVE_EFFECT},
    message::{Message, Outgoing, PermitRequest, Waiter},
    pending::{Disconnect, Pending, Phase, Stop},
    value::{Failure, Value, shortened},
};

/// The number of failed attempts of one operation that the journal records. A compensation is retried without a limit.
const ATTEMPTS_RECORDED_MAX: u32 = 10;
/// The maximum of [`Pending::uncounted`].
const UNCOUNTED_MAX: u32 = 100;
/// The maximum length of [`Pending::last_error`], in bytes.
const LAST_ERROR_BYTES_MAX: usize = 200;
/// How long an imported run waits for messages that the export may have missed, in milliseconds. Its children and limits
/// may be imported after it.
const IMPORT_WAIT_MS: u64 = 10 * 60 * 1_000;

/// The outcome of an operation.
#[derive(Debug)]
pub(crate) enum Outcome {
    Value(Value),
    /// A signal's value, the principal that sent it, and the value for [`Entry::before`] unless it uses format 1.
    Signal(Value, String, Option<u64>),
    /// The end of a sleep, a tell or a wait for a permit, or the timeout of a wait for a signal.
    Empty,
    /// The operation has had no effect.
    Rejected(Failure),
    /// The operation has failed, but may have had an effect.
    Uncertain(Failure),
}

/// The operations in progress, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operations(pub(crate) Vec<Pending>);

impl Operations {
    /// Iterates over the operations.
    pub fn iter(&self) -> impl Iterator<Item = &Pending> {
        self.0.iter()
    }

    /// Returns true while a host runs a step that cannot be repeated, and that would end with its turn.
    #[must_use]
    pub fn runs_single_attempt(&self) -> bool {
        self.iter().any(|it| it.single_attempt && it.state == Phase::Running && it.execution == 0)
    }

    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.0.iter().position(|it| it.name == name)
    }

    pub(crate) fn next_due(&self, includes_deadlines: bool) -> Option<i64> {
        let due = |it: &Pending| it.due_at.or(deadline(it).filter(|_| includes_deadlines));
        self.iter().filter(|it| !it.has_signal).filter_map(due).min()
    }

    /// Ends an operation, and records its outcome.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>, at: usize, outcome: Outcome) {
        let mut pending = self.0.remove(at);
        let mut entry = pending.entry(Event::Ended);
        entry.delay_ms = pending.delay.total_ms(cx.now.wall);
        release_permit(cx, &mut pending);
        if pending.group > 0 && pending.stop.is_none() {
            self.overtake(&pending);
        }
        entry.is_uncertain = matches!(outcome, Outcome::Uncertain(_));
        entry.is_unrepeatable =
            entry.is_uncertain && (pending.single_attempt || pending.invalid_result.is_some());
        entry.undo &= !matches!(outcome, Outcome::Rejected(_));
        cx.record(match outcome {
            Outcome::Value(value) => Entry { value: Some(value), ..entry },
            Outcome::Signal(value, by, before) => Entry {
                value: Some(value),
                by,
                before: before.unwrap_or(0),
                ordered: before.is_some(),
                ..entry
            },
            Outcome::Empty => entry,
            Outcome::Rejected(mut error) | Outcome::Uncertain(mut error) => {
                error.metadata.insert("operation".into(), pending.name);
                Entry { checkpoint: pending.checkpoint.map(Box::new), ..entry }.with_error(error)
            }
        });
    }

    /// Marks the waits for signals that may have lost a race of the language against `ended`. Several waits for one signal
    /// are deliberate, as in a pool of workers.
    fn overtake(&mut self, ended: &Pending) {
        let mut only_waits = BTreeMap::new();
        // A call or a child adds an entry when it begins.
        let groups =
            ended.group..=ended.group + u64::from(matches!(ended.kind, Kind::Call | Kind::Child));
        for (at, wait) in self.0.iter().enumerate().filter(|(_, it)| it.kind == Kind::Signal) {
            let has_lost = groups.contains(&wait.group) && wait.target != ended.target;
            let entry = only_waits.entry(wait.target.clone());
            entry.and_modify(|only| *only = None).or_insert(has_lost.then_some(at));
        }
        for at in only_waits.into_values().flatten() {
            self.0[at].overtaken |= ended.kind.is_wait();
            self.0[at].outlasted = true;
        }
    }

    /// Schedules the next attempt of an operation.
    pub(crate) fn retry(&mut self, cx: &mut Context<'_>, at: usize, error: Failure, pause_ms: u64) {
        let pending = &mut self.0[at];
        release_permit(cx, pending);
        pending.state = Phase::Retrying;
        pending.ticket.clear();
        pending.due_at = Some(cx.now.after(pause_ms));
        pending.last_error =
            shortened(format!("{}: {}", error.reason, error.message), LAST_ERROR_BYTES_MAX);
        cx.changes.must_save = true;
        cx.changes.counts.extend(pending.is_failing().then_some(Count::RepeatedFailure));
        if pending.attempts <= ATTEMPTS_RECORDED_MAX {
            cx.record(pending.entry(Event::AttemptFailed).with_error(error));
        }
    }

    /// Stops the matching operations. Running steps, calls and children end later, because their effect must be known.
    pub(crate) fn stop(
        &mut self,
        cx: &mut Context<'_>,
        stop: Stop,
        matches: impl Fn(&Pending) -> bool,
    ) {
        for at in (0..self.0.len()).rev() {
            let pending = &mut self.0[at];
            if pending.stop.is_some() || pending.is_compensation() || !matches(pending) {
                continue;
            }
            pending.stop = Some(stop);
            cx.changes.must_save = true;
            match (pending.kind, pending.state) {
                (Kind::Child, Phase::Waiting) => cancel_child(cx, pending),
                (Kind::Call, Phase::Waiting) | (_, Phase::Running) => {}
                // The function must get past this limit, to reach the operations that it has to compensate.
                _ if pending.in_replay && stop == Stop::Cancelled => {
                    self.end(cx, at, Outcome::Empty);
                }
                _ => self.end_stopped(cx, at, stop),
            }
        }
    }

    /// Ends a stopped operation of which no attempt is running.
    pub(crate) fn end_stopped(&mut self, cx: &mut Context<'_>, at: usize, stop: Stop) {
        let outcome = if self.0[at].attempts > 0 { Outcome::Uncertain } else { Outcome::Rejected };
        self.end(cx, at, outcome(stop.error()));
    }

    /// Handles the end of an execution. Its attempts become detached, unless their host ends them with the turn.
    pub(crate) fn interrupt(
        &mut self,
        cx: &mut Context<'_>,
        execution: u32,
        disconnect: Option<Disconnect>,
    ) {
        for at in (0..self.0.len()).rev() {
            let pending = &mut self.0[at];
            pending.is_paused = false;
            // The called actor may have been on the same host.
            if pending.kind == Kind::Call && disconnect == Some(Disconnect::Crashed) {
                pending.delay.stall(pending.since);
            }
            if pending.state != Phase::Running {
                continue;
            }
            if pending.execution == 0 {
                self.lose_attempt(cx, at, disconnect == Some(Disconnect::Crashed));
            } else if pending.execution == execution {
                if disconnect.is_some() {
                    pending.stall(cx.now);
                }
                pending.disconnect = disconnect;
                pending.is_host_draining = cx.is_draining && !cx.is_leaving;
                cx.changes.must_save = true;
            }
        }
    }

    /// Notes that the running attempts may have been lost while the run had no owner.
    pub(crate) fn on_loaded(&mut self, now: Now) {
        self.0.iter_mut().filter(|it| it.state == Phase::Running).for_each(|it| it.stall(now));
    }

    /// Ends an attempt that has no outcome. It `counts` if the step may have caused that. A rolling restart must not use up
    /// the attempts of healthy steps.
    pub(crate) fn lose_attempt(&mut self, cx: &mut Context<'_>, at: usize, counts: bool) {
        let pending = &mut self.0[at];
        cx.changes.must_save = true;
        release_permit(cx, pending);
        pending.stall(cx.now);
        pending.state = Phase::Interrupted;
        pending.due_at = None;
        pending.uncounted = UNCOUNTED_MAX.min(pending.uncounted + u32::from(!counts));
        if let Some(stop) = pending.stop {
            self.end(cx, at, Outcome::Uncertain(stop.error()));
        }
    }

    /// Ends an attempt whose result cannot be stored. The step then waits for an operator.
    pub(crate) fn reject_result(&mut self, cx: &mut Context<'_>, at: usize, problem: String) {
        if cx.has_old_nodes {
            // An old node would repeat the step.
            let text =
                format!("the result of step {:?} cannot be stored: {problem}", self.0[at].name);
            return self.end(
                cx,
                at,
                Outcome::Uncertain(Failure::new(ErrorKind::InvalidStepResult, text)),
            );
        }
        self.0[at].invalid_result = Some(shortened(problem, 2 * LAST_ERROR_BYTES_MAX));
        self.lose_attempt(cx, at, true);
    }

    /// Forgets all operations, because the function has ended.
    pub(crate) fn clear(&mut self, cx: &mut Context<'_>, cancels_children: bool) {
        for mut pending in self.0.drain(..) {
            if pending.kind == Kind::Child && cancels_children {
                cancel_child(cx, &pending);
            }
            release_permit(cx, &mut pending);
        }
    }

    /// Ends the waits that were due by this time, earliest first. Returns true if there were any.
    pub(crate) fn on_due(&mut self, cx: &mut Context<'_>, time: i64) -> bool {
        let due_at = |it: &Pending| it.due_at.or(deadline(it));
        let mut has_changed = false;
        while let Some(due) = self.next_due(true).filter(|due| *due <= time)
            && let Some(at) = self.0.iter().position(|it| !it.has_signal && due_at(it) == Some(due))
        {
            has_changed = true;
            let pending = &mut self.0[at];
            if pending.state == Phase::Retrying {
                pending.state = Phase::Ready;
                pending.due_at = None;
                // After a timeout, the next attempt can wait for the previous one.
                if !pending.last_error.starts_with(ErrorKind::StepTimedOut.reason()) {
                    pending.delay.stall(due);
                }
            } else if pending.kind == Kind::Call && pending.state != Phase::Queued {
                let text = match pending.due_at {
                    Some(_) => "the run was exported during the call, which may have been applied",
                    None => "the call has had no outcome for 30 days; it may still be applied",
                };
                self.on_outcome(cx, at, Err(Failure::new(ErrorKind::OutcomeUnknown, text)));
            } else if pending.state == Phase::Queued && pending.due_at.is_none() {
                give_up_permit(cx, pending);
            } else if pending.peer.is_some() {
                pending.due_at = None;
                ask_peer(cx, pending);
            } else {
                self.end(cx, at, Outcome::Empty);
                let entry = cx.changes.entries.last_mut().expect("the wait has just ended");
                entry.late_ms = entry.at.saturating_sub(due);
            }
        }
        has_changed
    }

    /// Handles the outcome of a call or a child, or the error of a request for a permit. Returns false if nothing waits
    /// for it.
    pub(crate) fn on_reply(
        &mut self,
        cx: &mut Context<'_>,
        ticket: &str,
        reply: Result<Value, Failure>,
    ) -> bool {
        let waits = |it: &Pending| {
            it.ticket == ticket && matches!(it.state, Phase::Waiting | Phase::Queued)
        };
        let Some(at) = self.0.iter().position(waits) else { return false };
        self.on_outcome(cx, at, reply);
        true
    }

    fn on_outcome(&mut self, cx: &mut Context<'_>, at: usize, reply: Result<Value, Failure>) {
        let pending = &self.0[at];
        let may_have_effect = |error: &Failure| match pending.kind {
            Kind::Call => {
                let unknown = [ErrorKind::TurnCrashedHost, ErrorKind::OutcomeUnknown];
                error.crashed || unknown.iter().any(|kind| kind.reason() == error.reason)
            }
            Kind::Step => pending.attempts > 0,
            _ => false,
        };
        match reply {
            Ok(value) => self.end(cx, at, Outcome::Value(value)),
            Err(_) if pending.is_compensation() && pending.state == Phase::Queued => {
                give_up_permit(cx, &mut self.0[at]);
            }
            Err(error) if pending.is_compensation() => {
                let policy = RetryPolicy { attempts_max: u32::MAX, ..RetryPolicy::default() };
                let pause_ms = policy.pause_after(pending.attempts).unwrap_or(policy.pause_max_ms);
                self.retry(cx, at, error, pause_ms);
            }
            Err(mut error) if let (Kind::Child, Some(child)) = (pending.kind, &pending.peer) => {
                if error.reason == ErrorKind::RunCancelled.reason() {
                    error.message = format!("the child {child} has no result: {}", error.message);
                }
                let is_uncertain = error.metadata.remove(MAY_HAVE_EFFECT).is_some();
                let outcome = if is_uncertain { Outcome::Uncertain } else { Outcome::Rejected };
                self.end(cx, at, outcome(error));
            }
            Err(error) if may_have_effect(&error) => self.end(cx, at, Outcome::Uncertain(error)),
            Err(error) => self.end(cx, at, Outcome::Rejected(error)),
        }
    }

    /// Limits the waits for messages, because an export does not copy the messages that are in transit.
    pub(crate) fn on_imported(&mut self, cx: &mut Context<'_>) {
        for pending in self.0.iter_mut().filter(|it| awaits_message(it)) {
            pending.due_at = Some(cx.now.after(IMPORT_WAIT_MS));
            cx.changes.must_save = true;
        }
    }

    /// Asks the children and limits again, and gives up the calls that an import has lost.
    pub(crate) fn repeat_requests(&mut self, cx: &mut Context<'_>) {
        for pending in self.0.iter_mut().filter(|it| awaits_message(it)) {
            if pending.kind != Kind::Call
                || pending.state == Phase::Queued
                || pending.due_at.is_some()
            {
                pending.due_at = Some(cx.now.wall);
            }
        }
        self.on_due(cx, cx.now.wall);
    }
}

fn awaits_message(pending: &Pending) -> bool {
    matches!(
        (pending.kind, pending.state),
        (Kind::Call | Kind::Child, Phase::Waiting) | (_, Phase::Queued)
    )
}

/// Requests a permit or a child's outcome. A repeated request is harmless.
pub(super) fn ask_peer(cx: &mut Context<'_>, pending: &Pending) {
    let Some(peer) = pending.peer.clone() else { return };
    let waiter = Waiter { actor: cx.address(), ticket: pending.ticket.clone() };
    let request = match pending.limit {
        Some((concurrency, rate, period_ms)) => {
            Message::Acquire(PermitRequest { waiter, concurrency, rate, period_ms })
        }
        None if pending.kind == Kind::Child => Message::AwaitChild(waiter),
        None => return,
    };
    cx.changes.calls.push(Outgoing { ticket: Some(pending.ticket.clone()), ..request.to(peer) });
    if pending.kind == Kind::Child && pending.stop.is_some() {
        cancel_child(cx, pending);
    }
}

/// Returns when an undo stops waiting for its permit, or a call for its outcome, which a purge may have discarded.
fn deadline(pending: &Pending) -> Option<i64> {
    if pending.state == Phase::Queued {
        return pending.permit_deadline;
    }
    let waits = pending.kind == Kind::Call && pending.state == Phase::Waiting;
    (waits && !pending.is_compensation())
        .then(|| pending.since.saturating_add_unsigned(limits::RUN_CALL_WAIT_MAX_MS))
}

fn cancel_child(cx: &mut Context<'_>, pending: &Pending) {
    if let Some(child) = &pending.peer {
        cx.send(child.clone(), &Message::CancelChild(pending.ticket.clone()));
    }
}

/// Lets a queued undo run without its permit.
fn give_up_permit(cx: &mut Context<'_>, undo: &mut Pending) {
    release_permit(cx, undo);
    undo.state = Phase::Ready;
    undo.due_at = None;
    undo.permit_deadline = Some(0);
}

/// Returns an operation's permit. A request that is still queued stays at the limiter, and its permit is declined later.
fn release_permit(cx: &mut Context<'_>, pending: &mut Pending) {
    if pending.kind != Kind::Child
        && let Some(limiter) = pending.peer.take()
    {
        let ticket = std::mem::take(&mut pending.ticket);
        if pending.state != Phase::Queued {
            cx.send(limiter, &Message::Release(ticket));
        }
    }
}
