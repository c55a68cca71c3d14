//! Gives an undo the limits under which its operation ran, because both use the same resource.
//!
//! A released `limit` is acquired for the run, and stays until an undo no longer needs it. No other run can therefore enter
//! a critical section that is half undone. The limit of a step is acquired for each attempt.

use callboard_proto::host::v1::FlowLimit;
use callboard_types::limits;

use super::{
    history::History, lifecycle::warn, permits::hand_to_run, returned_permits::ReturnedPermit,
    sending,
};
use crate::{context::Context, journal::UNDO_PREFIX, state::RunState};

/// How long an undo waits for a permit after an earlier one has waited in vain, in milliseconds.
const REPEATED_WAIT_MS: u64 = 5_000;
/// How long it waits while the function holds a lock that it had acquired after the awaited one, in milliseconds.
const REVERSED_WAIT_MS: u64 = 5_000;

/// A `limit` of the function.
#[derive(Clone, Debug)]
pub(super) struct NamedLimit {
    pub(super) name: String,
    pub(super) limit: FlowLimit,
}

/// The limits of one operation. They are not stored, because each replay requests that operation.
#[derive(Debug, Default)]
pub(super) struct UndoLimits {
    /// The name of the operation.
    pub(super) of: String,
    /// The `limit`s that the function held, in the order in which they must be acquired.
    pub(super) held: Vec<NamedLimit>,
    pub(super) of_step: Option<FlowLimit>,
}

impl UndoLimits {
    /// Queues the undo at this position for the next permit that it lacks. Returns false if it must run now.
    pub(super) fn acquire(
        &self,
        cx: &mut Context<'_>,
        (state, at): (&mut RunState, usize),
        history: &History,
    ) -> bool {
        let undo = &state.waiting.0[at];
        if undo.peer.is_some() {
            if !undo.acquires_for_run {
                return false;
            }
            hand_to_run(state, at, permit_name(&undo.ticket));
        }
        let lacking = self.held.iter().position(|it| !is_held(cx, state, &it.limit));
        let (outer, inner) = self.held.split_at(lacking.unwrap_or(self.held.len()));
        release_acquired_again(cx, state, outer);
        let of_step = self.of_step.as_ref().filter(|it| !is_held(cx, state, it));
        let Some(limit) = inner.first().map(|it| &it.limit).or(of_step) else { return false };
        if !check_order(cx, (state, at), history, inner) && !begin_wait(cx, state, at, limit) {
            return false;
        }
        release_later_permits(cx, state, history, &self.of);
        state.waiting.0[at].acquires_for_run = lacking.is_some();
        state.undo_permits += 1;
        sending::request_permit(cx, state, at, limit);
        true
    }
}

fn is_held(cx: &Context<'_>, state: &RunState, limit: &FlowLimit) -> bool {
    let limiter = sending::limiter_of(cx, limit);
    limit.concurrency > 0 && state.permits.iter().any(|it| it.actor == limiter)
}

/// Returns the permits that earlier undos have acquired, except those of these limits.
fn release_acquired_again(cx: &mut Context<'_>, state: &mut RunState, kept: &[NamedLimit]) {
    let kept = Vec::from_iter(kept.iter().map(|it| sending::limiter_of(cx, &it.limit)));
    let tickets = &mut state.permit_tickets;
    let unneeded = state.permits.extract_if(.., |permit| {
        !kept.contains(&permit.actor) && tickets.remove(&permit_name(&permit.ticket)).is_some()
    });
    for permit in unneeded {
        let returned = ReturnedPermit::new(permit, &state.token, UNDO_PREFIX, 0..=cx.now.wall);
        state.returned_permits.add(cx, returned);
    }
}

/// Returns the name of a permit that an undo has acquired for the run. Under the name of its `limit`, each replay of the
/// function's `release` would return it.
fn permit_name(ticket: &str) -> String {
    format!("{UNDO_PREFIX}${ticket}")
}

/// Returns the permits that the run has acquired after this operation. No remaining undo needs them, and waiting while it
/// holds them would reverse the function's order of locks.
fn release_later_permits(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    operation: &str,
) {
    let ended = |name: &str| history.get(name).and_then(|it| it.ended);
    let Some(operation_ended) = ended(operation) else { return };
    let later = state.permit_tickets.keys().filter(|name| ended(name) > Some(operation_ended));
    for name in Vec::from_iter(later.cloned()) {
        sending::release_permit(cx, state, history, &name);
    }
}

/// Returns true, and sets a short deadline, if the undo waits for the first of these limits while the function holds a later
/// one. That is a deadlock with any run that takes them in the usual order, so the run releases them after the deadline.
fn check_order(
    cx: &mut Context<'_>,
    (state, at): (&mut RunState, usize),
    history: &History,
    limits: &[NamedLimit],
) -> bool {
    let Some(kept) = limits.iter().find(|it| state.permit_tickets.contains_key(&it.name)) else {
        return false;
    };
    let undo = &mut state.waiting.0[at];
    if undo.permit_deadline.take_if(|deadline| *deadline <= cx.now.wall).is_none() {
        undo.permit_deadline.get_or_insert(cx.now.after(REVERSED_WAIT_MS));
        return true;
    }
    let text = format!(
        "the undo {:?} has released {:?} to wait for {:?}, which another run may hold until then. Another run may therefore \
         have seen the effect before its undo. To prevent that, release limits in the reverse of their order",
        undo.name, kept.name, limits[0].name
    );
    warn(cx, state, "PERMIT_RELEASED", text);
    limits.iter().for_each(|it| sending::release_permit(cx, state, history, &it.name));
    false
}

/// Sets the deadline of the wait for a concurrency, whose holder may be waiting for this run or for one of its permits.
/// Returns false if that deadline has passed.
fn begin_wait(cx: &mut Context<'_>, state: &mut RunState, at: usize, limit: &FlowLimit) -> bool {
    let undo = &mut state.waiting.0[at];
    if undo.permit_deadline.take_if(|deadline| *deadline <= cx.now.wall).is_some() {
        let text = format!(
            "the undo {:?} has run without a permit, because the limit {:?} has granted none in time. Check its \
             effect, and look for a holder that waits for this run",
            undo.name, limit.key
        );
        warn(cx, state, "PERMIT_MISSING", text);
        state.has_missed_permit = true;
        return false;
    }
    if limit.concurrency > 0 {
        let wait_ms = if state.has_missed_permit {
            REPEATED_WAIT_MS
        } else {
            limits::CLEAN_UP_PERMIT_WAIT_MAX_MS
        };
        undo.permit_deadline.get_or_insert(cx.now.after(wait_ms));
    }
    true
}
