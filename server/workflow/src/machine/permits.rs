//! Keeps a run's permits from stalling that run or others.

use std::collections::BTreeSet;

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};
use callboard_types::limits;

use super::{history::History, host::HostLink, lifecycle::warn, operations::Outcome};
use crate::{
    context::Context,
    journal::Kind,
    message::{Message, Waiter},
    pending::{Pending, Phase},
    state::{Blocked, RunState},
};

/// How long a replay that holds a permit waits for another before its other branches continue, in milliseconds.
const HOLD_AND_WAIT_MS: i64 = 5_000;
/// How long after its grant the permit of a rate may still be used, in milliseconds.
const FRESH_MS: i64 = 2_000;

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

/// Handles the permit for which the operation at this position is queued.
pub(super) fn on_grant(cx: &mut Context<'_>, state: &mut RunState, at: usize) {
    let pending = &mut state.waiting.0[at];
    pending.permit_deadline = None;
    let may_become_stale = can_requeue(cx, pending) && !state.active;
    if cx.lacks_hosts && can_requeue(cx, pending) {
        // Such permits would pile up, and be used all at once.
        forfeit(cx, pending);
    } else if pending.kind == Kind::Limit && !may_become_stale {
        hand_to_function(cx, state, at);
    } else {
        pending.state = Phase::Ready;
        pending.due_at = None;
        pending.granted_at = cx.now.real();
        pending.delay.stall(cx.now.wall);
    }
}

/// Ends the `limit` at this position, which has its permit.
pub(super) fn hand_to_function(cx: &mut Context<'_>, state: &mut RunState, at: usize) {
    hand_to_run(state, at, state.waiting.0[at].name.clone());
    state.waiting.end(cx, at, Outcome::Empty);
}

/// Lets the run hold the permit of the operation at this position, under this name.
pub(super) fn hand_to_run(state: &mut RunState, at: usize, name: String) {
    let pending = &mut state.waiting.0[at];
    let ticket = std::mem::take(&mut pending.ticket);
    pending.limit = None;
    if let Some(actor) = pending.peer.take() {
        state.permit_tickets.insert(name, ticket.clone());
        state.permits.push(Waiter { actor, ticket });
    }
}

/// Returns the permits that a blocked run cannot use.
pub(super) fn decline_unused(cx: &mut Context<'_>, state: &mut RunState) {
    let is_unstarted = |it: &&mut Pending| it.kind != Kind::Child && it.state == Phase::Ready;
    for pending in state.waiting.0.iter_mut().filter(is_unstarted) {
        if let Some(limiter) = pending.peer.take() {
            cx.send(limiter, &Message::Decline(std::mem::take(&mut pending.ticket)));
        }
    }
}

/// Returns true if the operation has requested the permit of a rate, and an execution can request it again.
fn can_requeue(cx: &Context<'_>, pending: &Pending) -> bool {
    // A replay cannot request the permit of a limit again before it has passed that limit.
    let can_repeat = pending.kind != Kind::Limit || pending.ordered && !pending.in_replay;
    !cx.has_old_nodes && pending.has_rate() && can_repeat
}

/// Forfeits the permit of a rate that a stalled host has left unused, because such permits pile up too. An operation does
/// this only once for each attempt, so that it also starts on a host that is always slow.
pub(super) fn forfeit_if_stale(cx: &mut Context<'_>, pending: &mut Pending) {
    let is_stale = pending.granted_at > 0 && cx.now.real() - pending.granted_at > FRESH_MS;
    if pending.has_rate()
        && is_stale
        && pending.state == Phase::Ready
        && pending.peer.is_some()
        && !pending.has_requeued
    {
        pending.has_requeued = true;
        forfeit(cx, pending);
    }
}

/// Lets the next execution request another permit. Declining this one would empty the limit's whole queue.
fn forfeit(cx: &mut Context<'_>, pending: &mut Pending) {
    let ticket = std::mem::take(&mut pending.ticket);
    if let Some(limiter) = pending.peer.take() {
        cx.send(limiter, &Message::Release(ticket));
    }
    pending.state = Phase::Ready;
    pending.due_at = None;
    pending.delay.stall(cx.now.wall);
}

/// Returns the oldest limit for which the function waits, and behind which it may yet request stored operations.
pub(super) fn awaited_in_replay<'a>(state: &'a RunState, history: &History) -> Option<&'a Pending> {
    let mut limits = state.waiting.iter().filter(|it| it.kind == Kind::Limit);
    limits.find(|it| (it.in_replay || !it.ordered) && history.is_requested(&it.name))
}

/// The limits whose permits an earlier execution has released, and this one has not.
#[derive(Debug, Default)]
pub(super) struct ExpectedReleases(BTreeSet<String>);

impl ExpectedReleases {
    pub(super) fn on_request(
        &mut self,
        request: &WorkflowRequest,
        state: &RunState,
        history: &History,
    ) {
        let name = &request.name;
        // Format 1 has no names of permits.
        let has_names = state.permit_tickets.len() == state.permits.len();
        if matches!(request.request, Some(Request::Release(_))) {
            self.0.remove(name);
        } else if is_limit(request)
            && has_names
            && history.has_grant(name)
            && !state.permit_tickets.contains_key(name)
        {
            self.0.insert(name.clone());
        }
    }

    /// Warns if the function has passed the whole journal, and still counts on one of these permits.
    pub(super) fn check(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        host: &mut HostLink,
    ) {
        let Some(name) = self.0.first() else { return };
        if state.error.is_none() && history.is_consumed() && host.await_reaction(cx) {
            let text = format!(
                "the run has already released the permit of {name:?}, but its code now holds it for longer, so the limit \
                 can be exceeded. To acquire the permit again, give this `limit` a new name"
            );
            warn(cx, state, "PERMIT_RELEASED", text);
            self.0.clear();
        }
    }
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
