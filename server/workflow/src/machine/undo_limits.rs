//! Gives the undo of a step the limit under which that step ran, because both use the same resource.

use std::collections::BTreeMap;

use callboard_proto::host::v1::{FlowLimit, WorkflowRequest, workflow_request::Request};
use callboard_types::limits;

use super::{history::History, lifecycle::warn, sending};
use crate::{context::Context, state::RunState};

/// The number of limits that are kept for one step.
const LIMITS_MAX: usize = 4;
/// How long an undo waits for a permit after an earlier one has waited in vain, in milliseconds.
const REPEATED_WAIT_MS: u64 = 5_000;

/// The limits of the steps that have an undo, by step. They are not stored, because each replay requests those steps.
#[derive(Debug, Default)]
pub(super) struct UndoLimits(BTreeMap<String, Vec<FlowLimit>>);

impl UndoLimits {
    pub(super) fn add<'a>(&mut self, step: &str, limits: impl Iterator<Item = &'a FlowLimit>) {
        let limits = Vec::from_iter(limits.take(LIMITS_MAX).cloned());
        if !limits.is_empty() {
            self.0.insert(step.to_owned(), limits);
        }
    }

    /// Adds a limit to the request of an undo. An attempt can hold one permit, so this is the narrowest that the run lacks.
    pub(super) fn apply(
        &self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        request: &mut WorkflowRequest,
    ) {
        let Some(undo) = history.undo.next().filter(|it| it.name == request.name) else { return };
        let Some(Request::Step(step)) = &mut request.request else { return };
        if step.limit.is_some() || step.started || cx.has_old_nodes {
            return;
        }
        let is_held = |limit: &FlowLimit| {
            let limiter = sending::limiter_of(cx, limit);
            limit.concurrency > 0 && state.permits.iter().any(|it| it.actor == limiter)
        };
        let lacking =
            Vec::from_iter(self.0.get(&undo.of).into_iter().flatten().filter(|it| !is_held(it)));
        let Some(&taken) = lacking.iter().min_by_key(|it| (it.concurrency == 0, it.concurrency))
        else {
            return;
        };
        step.limit = Some(taken.clone());
        release_later_permits(cx, state, history, &undo.of);
        if let Some(other) = lacking.iter().find(|it| it.concurrency == 1 && it.key != taken.key) {
            let text = format!(
                "the undo of {:?} holds the limit {:?}, but not {:?}, which the function held during that step. To protect \
                 an undo with several limits, do not release them",
                undo.of, taken.key, other.key
            );
            warn(cx, state, "PERMIT_MISSING", text);
        }
    }
}

/// Returns the permits that the run has acquired after this step. No remaining undo needs them, and waiting while it holds
/// them would reverse the function's order of locks.
fn release_later_permits(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    step: &str,
) {
    let ended = |name: &str| history.get(name).and_then(|it| it.ended);
    let Some(step_ended) = ended(step) else { return };
    let later = state.permit_tickets.keys().filter(|name| ended(name) > Some(step_ended));
    for name in Vec::from_iter(later.cloned()) {
        sending::release_permit(cx, state, history, &name);
    }
}

/// Queues the undo at this position for a permit. Returns false if it must run without one.
///
/// The wait for a concurrency is limited, because the holder may be waiting for this run, or for one of its permits.
pub(super) fn request_permit(
    cx: &mut Context<'_>,
    state: &mut RunState,
    at: usize,
    limit: &FlowLimit,
) -> bool {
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
    sending::request_permit(cx, state, at, limit);
    true
}
