//! Warns if an outage may have changed the order in which a function sees its events.
//!
//! A resumed function receives the signals and timers that it has missed at once. A step or a duration that it requests in
//! between cannot begin in the past, so those events overtake it.

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};

use super::{history::History, lifecycle::warn, request::describe};
use crate::{
    context::Context,
    journal::{Entry, Kind, label},
    state::RunState,
};

/// A function that reacts to an event within this time is only slow.
const LAG_MS_MIN: i64 = 2_000;
/// Events that are closer together would also compete without an outage.
const GAP_MS_MIN: u64 = 500;
/// Limits the work for each event.
const OPERATIONS_MAX: usize = 64;

/// An operation that the function has requested late.
#[derive(Debug)]
struct LateOperation {
    name: String,
    label: String,
    /// When it could have ended without the outage.
    due_at: i64,
    requested_at: i64,
}

#[derive(Debug, Default)]
pub(super) struct Lag {
    /// When the function would have received its latest event without an outage.
    present: i64,
    /// The end of the latest outage.
    missed_until: i64,
    operations: Vec<LateOperation>,
}

impl Lag {
    pub(super) fn present(&self, history: &History) -> i64 {
        self.present.max(history.resumed_at)
    }

    pub(super) fn on_request(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        request: &WorkflowRequest,
    ) {
        let present = self.present(history);
        let is_late = cx.now.wall.saturating_sub(present) >= LAG_MS_MIN
            && history.get(&request.name).is_none()
            && history.idle_point.is_passed();
        let Some(duration) = least_duration_ms(request).filter(|_| is_late) else { return };
        let (name, label) = describe(request);
        let due_at = present.saturating_add_unsigned(duration.max(GAP_MS_MIN));
        let is_sleep = matches!(request.request, Some(Request::Sleep(_)));
        let is_wait = is_sleep || matches!(request.request, Some(Request::Signal(_)));
        let cancelled_at = history.decisions.cancelling_since().filter(|_| !request.shielded);
        if is_sleep && duration == 0 {
            if history.signals.has_any_after(due_at) {
                report(cx, state, &format!("{name:?} has read a time after an unread signal's"));
            }
        } else if !is_wait && cancelled_at.is_some_and(|at| due_at < at) {
            report(cx, state, &format!("the cancellation has overtaken {label}"));
        } else if !name.is_empty()
            && self.operations.len() < OPERATIONS_MAX
            && history.refusal(&name, request.shielded).is_none()
        {
            self.operations.push(LateOperation { name, label, due_at, requested_at: cx.now.wall });
        }
    }

    /// `deadline` is the latest past deadline that has been let through. The journal lacks its time.
    pub(super) fn on_woken(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        (outcome, deadline): (&Entry, i64),
    ) {
        let at = self.time_without_outage(history, outcome).max(deadline);
        let is_latest = at > self.present(history);
        self.present = self.present.max(at);
        let kind = outcome.kind.unwrap_or_default();
        let is_open = |name: &str| history.get(name).is_none_or(|it| it.ended.is_none());
        let is_receiver = |name: &str| name == outcome.name && outcome.has_received_signal();
        self.operations.retain(|it| is_receiver(&it.name) || is_open(&it.name));
        // Steps and calls end in any order anyway.
        if !kind.is_wait() || outcome.error.is_some() {
            return;
        }
        let late = self.operations.iter().find(|it| it.due_at < at && at < it.requested_at);
        let was_missed = is_latest
            && outcome.has_received_signal()
            && outcome.at.saturating_sub(at) >= LAG_MS_MIN;
        let overtaken = match late {
            Some(late) if late.name == outcome.name => "its own timeout".to_owned(),
            Some(late) => late.label.clone(),
            None if was_missed && let Some(stalled) = find_stalled(state, at) => stalled,
            None => return,
        };
        let event = label(kind, &outcome.name, &outcome.target);
        report(cx, state, &format!("{event} has overtaken {overtaken}"));
    }

    /// An operation that began late keeps the function behind, unless it would have outlasted the outage.
    fn time_without_outage(&mut self, history: &History, outcome: &Entry) -> i64 {
        let at = history.get(&outcome.name).map_or(0, |it| it.occurred_at);
        let present = self.present(history);
        let lag = outcome.since.saturating_sub(present);
        if at == 0 || outcome.has_received_signal() || lag < LAG_MS_MIN {
            return at;
        }
        if present >= self.missed_until {
            self.missed_until = outcome.since;
        }
        Some(at.saturating_sub(lag)).filter(|it| *it < self.missed_until).unwrap_or(at)
    }
}

/// Returns the value for [`Entry::late_ms`] with which a restart keeps the function behind its unread signals.
pub(super) fn of_restart(cx: &Context<'_>, history: &History) -> i64 {
    let lag = cx.now.wall.saturating_sub(history.resumed_at);
    if lag >= LAG_MS_MIN && history.signals.has_any_after(history.resumed_at) { lag } else { 0 }
}

/// Returns the label of an operation that needs a host, and that began well before this time.
fn find_stalled(state: &RunState, time: i64) -> Option<String> {
    let mut effects = state.waiting.iter().filter(|it| matches!(it.kind, Kind::Step | Kind::Child));
    let stalled = effects.find(|it| it.since.saturating_add_unsigned(GAP_MS_MIN) < time)?;
    Some(label(stalled.kind, &stalled.name, &stalled.target))
}

fn report(cx: &mut Context<'_>, state: &mut RunState, effect: &str) {
    let text = format!(
        "the function has missed events while it was not running, and {effect}. The run may have taken another path than \
         without that delay. If the order matters, receive the events with `race` in one loop, and fix each deadline before \
         the first wait"
    );
    warn(cx, state, "EVENTS_MISSED", text);
}

/// Returns `None` for an operation whose outcome does not depend on when it is requested.
fn least_duration_ms(request: &WorkflowRequest) -> Option<u64> {
    match request.request.as_ref()? {
        Request::Step(_) | Request::Call(_) | Request::Child(_) | Request::Permit(_) => Some(0),
        Request::Finish(_) => Some(0),
        Request::Sleep(sleep) => (sleep.until_ms == 0).then_some(sleep.duration_ms),
        Request::Signal(wait) => wait.timeout_ms,
        _ => None,
    }
}
