//! Warns if an outage may have changed the order in which a function sees its events.
//!
//! An operation cannot begin in the past, so a function falls behind in an outage, and stays behind until it has to wait for
//! a signal or a fixed time. Each operation stores its [delay]. Without that delay, every event has a time at
//! which it was *due*. The run warns if the function receives an event ahead of an operation that may have been due earlier.

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};
use callboard_types::{limits, workflows::SIGNAL_PREFIX};

use super::{history::History, lifecycle::warn, request::describe};
use crate::{
    context::Context,
    delay,
    journal::{Entry, Kind, label},
    message::Message,
    pending::{Pending, Phase, Stop},
    state::RunState,
};

/// Events that are closer together would also compete without an outage.
const GAP_MS_MIN: i64 = 500;
/// Limits the work for each event.
const UNBEGUN_MAX: usize = 64;

/// An event, or an operation with the earliest time at which it can be due.
#[derive(Debug)]
struct Due {
    label: String,
    at: i64,
}

#[derive(Debug, Default)]
pub(super) struct Lag {
    /// When the function's latest event was due.
    present: i64,
    /// When the function was called, or received that event.
    pub(super) woken_at: i64,
    /// The latest signal or timer that the function has received in this execution.
    latest_event: Option<Due>,
    /// The names of the operations that were requested late, and have not begun. They wait for the missed events.
    unbegun: Vec<(String, Due)>,
}

impl Lag {
    pub(super) fn present(&self, history: &History) -> i64 {
        self.present.max(history.resumed_at)
    }

    /// Returns how far the function is behind at this time, or 0 in a replay.
    fn ms(&self, history: &History, time: i64) -> i64 {
        let lag_ms = delay::between(self.present(history), time);
        if history.is_past_earlier_executions() { lag_ms } else { 0 }
    }

    pub(super) fn on_request(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        request: &WorkflowRequest,
    ) {
        if matches!(request.request, Some(Request::Finish(_))) {
            self.on_finish(cx, state, history);
        }
        let present = self.present(history);
        let is_new = || history.get(&request.name).is_none() && history.idle_point.is_passed();
        if delay::between(present, cx.now.wall) == 0 || !is_new() {
            return;
        }
        let Some(duration_ms) = least_duration_ms(history, request) else { return };
        let (name, label) = describe(request);
        let due = Due { label, at: earliest_end(present, duration_ms) };
        if history.decisions.cancelling_since().is_some_and(|at| due.at < at) {
            report_overtaken(cx, state, "the cancellation", &due.label);
        } else if name.is_empty() {
            if history.signals.has_any_after(due.at) {
                report_overtaken(cx, state, "an unread signal", &due.label);
            }
        } else if self.unbegun.len() < UNBEGUN_MAX
            && history.refusal(&name, request.shielded).is_none()
        {
            self.unbegun.push((name, due));
        }
    }

    /// Checks the effects and the unbegun operations that the function is about to stop. Nobody knows when they were due.
    pub(super) fn on_stop(
        &self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        is_stopped: impl Fn(&String) -> bool,
    ) {
        let is_behind = self.ms(history, cx.now.wall) > 0;
        let open = state.waiting.iter().filter(|it| it.stop.is_none() && !it.shielded);
        let open = open.map(|it| (it.kind, &it.name, &it.target, it.delay.total_ms(cx.now.wall)));
        let ended = history.unfixed_outcomes().filter(|it| it.is_replaceable() && !it.shielded);
        let ended =
            ended.map(|it| (it.kind.unwrap_or_default(), &it.name, &it.target, it.delay_ms));
        let late = open.chain(ended).find(|(kind, name, _, delay_ms)| {
            kind.has_effect() && (is_behind || *delay_ms > 0) && is_stopped(name)
        });
        let late = late.map(|(kind, name, target, _)| label(kind, name, target));
        let unbegun =
            self.unbegun.iter().find(|it| is_stopped(&it.0) && history.get(&it.0).is_none());
        if let Some(loser) = late.or(unbegun.map(|it| it.1.label.clone())) {
            report_lost(cx, state, &loser);
        }
    }

    pub(super) fn on_begun(
        &self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        request: &WorkflowRequest,
        pending: &mut Pending,
    ) {
        let lag_ms = self.ms(history, cx.now.wall);
        pending.delay.start_ms = match &request.request {
            _ if pending.is_compensation() => 0,
            Some(Request::Step(step)) if step.started => self.ms(history, self.woken_at),
            Some(Request::Signal(wait)) if wait.timeout_ms.is_none() => 0,
            Some(Request::Sleep(sleep)) if sleep.until_ms != 0 => {
                cx.now.wall.saturating_sub(sleep.until_ms).clamp(0, lag_ms)
            }
            _ => lag_ms,
        };
        // The node cannot follow what the function does with a time, or another run with a signal.
        let action = match &request.request {
            _ if pending.delay.start_ms == 0 => return,
            Some(Request::Sleep(it)) if it.until_ms == 0 && it.duration_ms == 0 => "read a time",
            Some(Request::Call(it) | Request::Tell(it)) if it.action.starts_with(SIGNAL_PREFIX) => {
                "sent a signal"
            }
            _ => return,
        };
        report(cx, state, &format!("{:?} has {action} {} s late", pending.name, lag_ms / 1_000));
    }

    /// Tells the parents how late the function has ended.
    fn on_finish(&self, cx: &mut Context<'_>, state: &RunState, history: &History) {
        let lag_ms = self.ms(history, cx.now.wall);
        if (lag_ms > 0 || state.is_behind) && state.failed_from.is_none() {
            tell_parents(cx, state, lag_ms);
        }
    }

    pub(super) fn on_woken(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        outcome: &Entry,
    ) {
        self.woken_at = cx.now.wall;
        let Some(known) = history.get(&outcome.name) else { return };
        let is_own_doing = outcome.refused || outcome.abandoned && !known.kind.has_effect();
        if known.kind == Kind::Race || is_own_doing {
            return;
        }
        let occurred_at = known.arrived_at.unwrap_or(outcome.occurred_at());
        let is_cancelled = known.kind.is_wait() && outcome.error.is_some();
        let delay_ms =
            if known.arrived_at.is_some() || is_cancelled { 0 } else { outcome.delay_ms };
        let at = occurred_at.saturating_sub(delay_ms);
        let is_latest = at > self.present(history);
        self.present = self.present.max(at);
        self.unbegun.retain(|(name, _)| history.get(name).is_none());
        let is_first_time = outcome.at > history.acted_at
            && (history.idle_point.is_passed()
                || known.ended.is_some_and(|rank| history.idle_point.precedes(rank)));
        if !is_first_time {
            return;
        }
        let own = || label(known.kind, &outcome.name, &outcome.target);
        let earlier = |it: &&Due| delay_ms > 0 && at.saturating_add(GAP_MS_MIN) < it.at;
        if let Some(event) = self.latest_event.as_ref().filter(earlier) {
            return report_overtaken(cx, state, &event.label, &own());
        }
        let is_wait = known.kind.is_wait() && !is_cancelled;
        let was_missed = is_latest && delay::between(occurred_at, cx.now.wall) > 0;
        let event = Event { at, delay_ms, is_wait, was_missed };
        let mut unbegun = self.unbegun.iter().map(|it| &it.1).filter(|it| is_wait && it.at < at);
        let overtaken = unbegun.next().map(|it| it.label.clone());
        let overtaken = overtaken.or_else(|| event.find_overtaken(cx, state));
        if let Some(overtaken) = overtaken.or_else(|| event.find_overtaken_outcome(history)) {
            report_overtaken(cx, state, &own(), &overtaken);
        } else if is_wait && is_latest {
            self.latest_event = Some(Due { label: own(), at });
        }
    }
}

/// An event that reaches the function.
struct Event {
    /// When it was due.
    at: i64,
    delay_ms: i64,
    /// False for a step, a call or a child, which end in any order anyway.
    is_wait: bool,
    /// True if it occurred during an outage, which may also have stopped the hosts of calls, children and limits.
    was_missed: bool,
}

impl Event {
    fn find_overtaken(&self, cx: &Context<'_>, state: &RunState) -> Option<String> {
        let mut open = state.waiting.iter().filter(|it| it.stop.is_none() && !it.is_compensation());
        let overtaken = open.find(|it| self.overtakes(cx, it))?;
        Some(label(overtaken.kind, &overtaken.name, &overtaken.target))
    }

    /// Checks the operations that have ended while a slow host was still reacting to an earlier event.
    fn find_overtaken_outcome(&self, history: &History) -> Option<String> {
        if history.delay_ms_max - self.delay_ms < GAP_MS_MIN {
            return None;
        }
        let mut later = history.awaited_outcomes().skip(1).take(limits::RUN_PENDING_MAX);
        let overtaken = later.find(|it| {
            // A cancellation has ended such an operation, so the time of its entry is not a due time.
            let is_cancelled = it.error.is_some() && !it.kind.is_some_and(Kind::has_effect);
            it.is_replaceable()
                && !is_cancelled
                && (self.is_wait || it.kind.is_some_and(Kind::is_wait))
                && it.delay_ms - self.delay_ms >= GAP_MS_MIN
                && it.occurred_at().saturating_sub(it.delay_ms) < self.at
        })?;
        Some(label(overtaken.kind?, &overtaken.name, &overtaken.target))
    }

    fn overtakes(&self, cx: &Context<'_>, pending: &Pending) -> bool {
        let is_later = pending.delay.total_ms(cx.now.wall) - self.delay_ms >= GAP_MS_MIN;
        if pending.kind.is_wait() {
            return is_later && !pending.has_signal && timeout_at(pending) < self.at;
        }
        let is_remote = matches!(pending.state, Phase::Waiting | Phase::Queued);
        self.is_wait
            && (is_later || self.was_missed && is_remote)
            && earliest_end(pending.since - pending.delay.start_ms, 0) < self.at
    }
}

/// Checks the operations that a cancellation is about to stop.
pub(super) fn on_cancel(cx: &mut Context<'_>, state: &mut RunState) {
    let event = Event { at: cx.now.wall, delay_ms: 0, is_wait: true, was_missed: false };
    if let Some(overtaken) = event.find_overtaken(cx, state) {
        report_overtaken(cx, state, "the cancellation", &overtaken);
    }
}

/// Checks the wait at this position, which is about to receive its signal.
pub(super) fn on_signal(cx: &mut Context<'_>, state: &mut RunState, history: &History, at: usize) {
    let wait = &state.waiting.0[at];
    let is_too_late = |arrived_at| timeout_at(wait) < arrived_at;
    if wait.delay.start_ms > 0 && history.signals.arrived_at(&wait.target).is_some_and(is_too_late)
    {
        let event = label(wait.kind, &wait.name, &wait.target);
        report_overtaken(cx, state, &event, "its own timeout");
    }
}

/// Lets the parents know while the run is behind, because they may stop waiting for it before it ends.
pub(super) fn update_parents(cx: &mut Context<'_>, state: &mut RunState) {
    if state.parents.is_empty() || state.waiting.0.is_empty() {
        return;
    }
    let operations = state.waiting.iter().filter(|it| !it.is_compensation());
    let delay_ms = operations.map(|it| it.delay.total_ms(cx.now.wall)).max().unwrap_or(0);
    if std::mem::replace(&mut state.is_behind, delay_ms > 0) != state.is_behind {
        tell_parents(cx, state, delay_ms);
    }
}

fn tell_parents(cx: &mut Context<'_>, state: &RunState, delay_ms: i64) {
    for parent in &state.parents {
        cx.notify(&parent.actor, &Message::Delayed(parent.ticket.clone(), delay_ms));
    }
}

pub(super) fn on_delayed_child(
    cx: &mut Context<'_>,
    state: &mut RunState,
    ticket: &str,
    delay_ms: i64,
) {
    let Some(child) = state.waiting.0.iter_mut().find(|it| it.ticket == ticket) else { return };
    // The child has inherited the delay of its start.
    child.delay.lost_ms = delay_ms.saturating_sub(child.delay.start_ms);
    cx.changes.must_save = true;
    if child.stop == Some(Stop::Abandoned) && delay_ms > 0 {
        let child = label(child.kind, &child.name, &child.target);
        report_lost(cx, state, &child);
    }
}

/// Returns when a wait's timer is due.
fn timeout_at(wait: &Pending) -> i64 {
    let duration_ms = wait.due_at.map_or(i64::MAX, |at| at.saturating_sub(wait.since));
    earliest_end(wait.since - wait.delay.start_ms, duration_ms)
}

fn earliest_end(start: i64, duration_ms: i64) -> i64 {
    start.saturating_add(if duration_ms > 0 { duration_ms } else { GAP_MS_MIN })
}

/// Returns `None` for an operation whose outcome does not depend on when it is requested.
fn least_duration_ms(history: &History, request: &WorkflowRequest) -> Option<i64> {
    let duration_ms = match request.request.as_ref()? {
        Request::Step(step) if step.started => return None,
        Request::Step(_) | Request::Call(_) | Request::Tell(_) | Request::Child(_) => 0,
        Request::Permit(_) | Request::Finish(_) => 0,
        Request::Sleep(sleep) if sleep.until_ms == 0 && sleep.duration_ms > 0 => sleep.duration_ms,
        Request::Signal(wait) if history.signals.arrival(&wait.signal).is_none() => {
            wait.timeout_ms.filter(|it| *it > 0)?
        }
        _ => return None,
    };
    Some(i64::try_from(duration_ms).unwrap_or(i64::MAX))
}

fn report_overtaken(cx: &mut Context<'_>, state: &mut RunState, event: &str, operation: &str) {
    report(cx, state, &format!("{event} has overtaken {operation}"));
}

fn report_lost(cx: &mut Context<'_>, state: &mut RunState, operation: &str) {
    report(cx, state, &format!("{operation} has lost a race"));
}

fn report(cx: &mut Context<'_>, state: &mut RunState, effect: &str) {
    let text = format!(
        "an outage or an overload has delayed the run, and {effect}. Without that delay, the result might have been \
         different, so check the run's timeline"
    );
    warn(cx, state, "EVENTS_MISSED", text);
}
