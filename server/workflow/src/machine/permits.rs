//! Keeps a run's permits from stalling that run or others.

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};
use callboard_types::limits;

use super::{history::History, lifecycle::warn};
use crate::{
    context::Context,
    journal::Kind,
    message::Message,
    pending::{Pending, Phase},
    state::{Blocked, RunState},
};

/// How long a replay that holds a permit waits for another before its other branches continue, in milliseconds.
const HOLD_AND_WAIT_MS: i64 = 5_000;

pub(super) fn is_limit(request: &WorkflowRequest) -> bool {
    matches!(request.request, Some(Request::Permit(_)))
}

/// Returns true if the run may request another permit.
pub(super) fn has_room(state: &RunState) -> bool {
    let requested = state.waiting.iter().filter(|it| it.kind == Kind::Limit).count();
    state.permits.len() + requested < limits::RUN_LINKS_MAX
}

pub(super) fn too_many() -> Box<Blocked> {
    let limit = limits::RUN_LINKS_MAX;
    let text =
        format!("a run can hold at most {limit} permits; release some, or put the limit on a step");
    Blocked::new("INVALID_OPERATION", text)
}

/// Returns the permits of the steps that a blocked run cannot start.
pub(super) fn decline_unused(cx: &mut Context<'_>, state: &mut RunState) {
    let is_unstarted = |it: &&mut Pending| it.kind == Kind::Step && it.state == Phase::Ready;
    for step in state.waiting.0.iter_mut().filter(is_unstarted) {
        if let Some(limiter) = step.peer.take() {
            cx.send(limiter, &Message::Decline(std::mem::take(&mut step.ticket)));
        }
    }
}

/// Returns the oldest limit for which the function waits, and behind which it may yet request stored operations.
pub(super) fn awaited_in_replay<'a>(state: &'a RunState, history: &History) -> Option<&'a Pending> {
    let is_requested = |it: &Pending| history.get(&it.name).is_some_and(|it| it.is_requested);
    let mut limits = state.waiting.iter().filter(|it| it.kind == Kind::Limit);
    limits.find(|it| (it.in_replay || !it.ordered) && is_requested(it))
}

/// Breaks the deadlock of a replay that waits for a permit, while a branch that holds one waits for the replay.
#[derive(Debug, Default)]
pub(super) struct HoldAndWait {
    is_broken: bool,
}

impl HoldAndWait {
    /// Returns true if new operations may begin although the replay is incomplete.
    pub(super) fn lets_branches_continue(&self, state: &RunState, history: &History) -> bool {
        self.is_broken && awaited_in_replay(state, history).is_some()
    }

    /// Checks an idle function. Returns true if it must stay on its host, because some of its branches will continue.
    pub(super) fn check(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &mut History,
    ) -> bool {
        let may_deadlock = !state.permits.is_empty() && history.waiters_peak() > 1;
        let Some(limit) = awaited_in_replay(state, history).filter(|_| may_deadlock) else {
            return false;
        };
        if !self.is_broken && cx.now.wall - limit.since < HOLD_AND_WAIT_MS {
            return true;
        }
        let text = format!(
            "a replay has waited for the permit of {:?} while it held another, so its other branches have continued first",
            limit.name
        );
        let has_reordered = history.order.ignore();
        if has_reordered || !history.is_replayed() {
            warn(cx, state, "ORDER_CHANGED", text);
        }
        !std::mem::replace(&mut self.is_broken, true) || has_reordered
    }
}
