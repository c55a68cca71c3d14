//! Handles a function that needs a permit which its own run holds.

use callboard_proto::host::v1::{StepOperation, WorkflowRequest, workflow_request::Request};

use super::{
    history::History,
    operations::Outcome,
    permits,
    sending::{limiter_of, release_permit},
};
use crate::{
    context::Context,
    journal::Kind,
    pending::{Pending, Phase},
    state::{Blocked, RunState},
    value::Address,
};

/// Returns a limit that the code no longer requests, and that holds a permit of `limiter`.
fn unused_limit(state: &RunState, history: &History, limiter: &Address) -> Option<String> {
    let is_unused =
        |name: &str| history.get(name).is_some_and(|it| it.kind == Kind::Limit && !it.is_requested);
    let mut unused = state.permit_tickets.iter().filter(|(name, _)| is_unused(name));
    let matches =
        |ticket: &str| state.permits.iter().any(|it| it.ticket == ticket && it.actor == *limiter);
    unused.find(|(_, ticket)| matches(ticket)).map(|(name, _)| name.clone())
}

/// Returns the permits that have arrived for the losers of races after their decisions.
pub(super) fn release_late(cx: &mut Context<'_>, state: &mut RunState, history: &History) {
    let late = state.permit_tickets.keys().filter(|name| history.is_abandoned(name));
    for name in Vec::from_iter(late.cloned()) {
        release_permit(cx, state, history, &name);
    }
}

/// Returns the permits of the limits that a deploy has moved to this new step. Fails if the run holds another one.
pub(super) fn prepare_step(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    request: &WorkflowRequest,
) -> Result<(), Box<Blocked>> {
    let Some(Request::Step(StepOperation { limit: Some(limit), .. })) = &request.request else {
        return Ok(());
    };
    let limiter = limiter_of(cx, limit);
    while let Some(name) = unused_limit(state, history, &limiter) {
        release_permit(cx, state, history, &name);
    }
    // The loser of a race may release its permit only after the function has continued.
    let has_lost = |ticket: &String| {
        state.permit_tickets.iter().any(|(name, it)| it == ticket && history.is_loser(name))
    };
    let is_held = state.permits.iter().any(|it| it.actor == limiter && !has_lost(&it.ticket));
    if limit.concurrency == 0 || !is_held {
        return Ok(());
    }
    let text = format!(
        "the step {:?} could wait forever, because the run holds a permit of its limit {:?}; use another key",
        request.name, limit.key
    );
    Err(Blocked::new("INVALID_OPERATION", text))
}

/// Checks an idle function. Passes on the permit of a limit that a deploy has renamed, or has moved to a step that is
/// already queued. Returns true if there was one.
pub(super) fn reuse(cx: &mut Context<'_>, state: &mut RunState, history: &History) -> bool {
    let is_unused = |it: &Pending| {
        it.kind == Kind::Limit
            && it.state == Phase::Ready
            && it.peer.is_some()
            && !history.is_requested(&it.name)
    };
    if let Some(at) = state.waiting.0.iter().position(is_unused) {
        permits::hand_to_function(cx, state, at);
        return true;
    }
    let mut found = None;
    for (at, pending) in state.waiting.iter().enumerate() {
        if pending.state != Phase::Queued || !history.is_requested(&pending.name) {
            continue;
        }
        match pending.peer.as_ref().and_then(|it| unused_limit(state, history, it)) {
            Some(name) => found = found.or(Some((at, name))),
            // The code may request the unused limits behind this one.
            None if pending.kind == Kind::Limit => return false,
            None => {}
        }
    }
    let Some((at, old_name)) = found else { return false };
    let pending = &state.waiting.0[at];
    if pending.kind != Kind::Limit {
        release_permit(cx, state, history, &old_name);
    } else if let Some(ticket) = state.permit_tickets.remove(&old_name) {
        // Returning the permit would admit another run in the middle of this one's work.
        state.permit_tickets.insert(pending.name.clone(), ticket);
        state.waiting.end(cx, at, Outcome::Empty);
    }
    true
}

/// Returns the problem of a run that waits only for limits of which it holds every permit.
pub(super) fn deadlock(state: &RunState) -> Option<Box<Blocked>> {
    let is_stuck = |pending: &Pending| {
        let held = state.permits.iter().filter(|it| Some(&it.actor) == pending.peer.as_ref());
        let concurrency = pending.concurrency() as usize;
        pending.state == Phase::Queued && (1..=held.count()).contains(&concurrency)
    };
    let first = state.waiting.0.first().filter(|_| state.waiting.iter().all(is_stuck))?;
    let text = format!(
        "{:?} waits for a permit, but this run holds all permits of that limit. Use `release` first, or another key",
        first.name
    );
    Some(Blocked::new("INVALID_OPERATION", text))
}
