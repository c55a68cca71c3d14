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
    /// The time of the latest event that the function has received.
    present: i64,
    operations: Vec<LateOperation>,
}

impl Lag {
    pub(super) fn on_request(
        &mut self,
        cx: &Context<'_>,
        history: &History,
        request: &WorkflowRequest,
    ) {
        let present = self.present.max(history.resumed_at);
        let is_late = cx.now.wall.saturating_sub(present) >= LAG_MS_MIN
            && history.get(&request.name).is_none()
            && history.idle_point.is_passed();
        if is_late
            && self.operations.len() < OPERATIONS_MAX
            && let Some(duration) = least_duration_ms(request)
        {
            let (name, label) = describe(request);
            let due_at = present.saturating_add_unsigned(duration.max(GAP_MS_MIN));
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
        let at = history.get(&outcome.name).map_or(0, |it| it.occurred_at).max(deadline);
        self.present = self.present.max(at);
        let kind = outcome.kind.unwrap_or_default();
        let is_open = |name: &str| history.get(name).is_none_or(|it| it.ended.is_none());
        self.operations.retain(|it| it.name == outcome.name || is_open(&it.name));
        // Steps and calls end in any order anyway.
        if !matches!(kind, Kind::Signal | Kind::Sleep) || outcome.error.is_some() {
            return;
        }
        let overtaken = self.operations.iter().find(|it| it.due_at < at && at < it.requested_at);
        let Some(late) = overtaken else { return };
        let effect = match late.name == outcome.name {
            true => "has received a signal that would have missed its timeout".to_owned(),
            false => format!("{} has overtaken it", label(kind, &outcome.name, &outcome.target)),
        };
        let text = format!(
            "the function has missed events while it was not running, so {} was requested late, and {effect}. The run may \
             have taken another path than without that delay. If the order matters, handle the events in one branch, and use \
             a fixed time for a deadline",
            late.label
        );
        warn(cx, state, "EVENTS_MISSED", text);
    }
}

/// Returns `None` for an operation whose end does not depend on when it is requested.
fn least_duration_ms(request: &WorkflowRequest) -> Option<u64> {
    match request.request.as_ref()? {
        Request::Step(_) | Request::Call(_) | Request::Child(_) => Some(0),
        Request::Sleep(sleep) => {
            Some(sleep.duration_ms).filter(|it| *it > 0 && sleep.until_ms == 0)
        }
        Request::Signal(wait) => wait.timeout_ms,
        _ => None,
    }
}
