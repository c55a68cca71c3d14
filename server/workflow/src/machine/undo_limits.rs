//! Gives the undo of a step the limit of that step, because both use the same resource.

use std::collections::BTreeMap;

use callboard_proto::host::v1::{FlowLimit, WorkflowRequest, workflow_request::Request};
use callboard_types::limits;

use super::{lifecycle::warn, sending};
use crate::{context::Context, journal::UNDO_PREFIX, state::RunState};

/// The limits of the steps that have an undo, by step. They are not stored, because each replay requests those steps.
#[derive(Debug, Default)]
pub(super) struct UndoLimits {
    of_steps: BTreeMap<String, FlowLimit>,
    /// The limit of the compensation that the host was last told to run.
    current: Option<FlowLimit>,
}

impl UndoLimits {
    pub(super) fn on_undoing(&mut self, step: &str) {
        self.current = self.of_steps.get(step).cloned();
    }

    /// Remembers the limit of a step, or adds it to the request of its undo.
    pub(super) fn apply(
        &mut self,
        cx: &Context<'_>,
        state: &RunState,
        request: &mut WorkflowRequest,
    ) {
        let Some(Request::Step(step)) = &mut request.request else { return };
        if !request.name.starts_with(UNDO_PREFIX) {
            if let Some(limit) = step.limit.as_ref().filter(|_| request.has_undo) {
                self.of_steps.insert(request.name.clone(), limit.clone());
            }
        } else if let Some(limit) = &self.current
            && step.limit.is_none()
            && !step.started
            && !cx.has_old_nodes
        {
            let limiter = sending::limiter_of(cx, limit);
            let is_held =
                limit.concurrency > 0 && state.permits.iter().any(|it| it.actor == limiter);
            step.limit = (!is_held).then(|| limit.clone());
        }
    }
}

/// Queues the undo at this position for a permit. Returns false if it must run without one.
///
/// Compensations run in reverse order, so they take permits in another order than the function. The holder of this permit
/// may therefore wait for a permit of this run, or be its parent.
pub(super) fn request_permit(
    cx: &mut Context<'_>,
    state: &mut RunState,
    at: usize,
    limit: &FlowLimit,
) -> bool {
    let may_deadlock =
        limit.concurrency > 0 && !(state.permits.is_empty() && state.parents.is_empty());
    let undo = &mut state.waiting.0[at];
    if undo.permit_deadline.take_if(|deadline| *deadline <= cx.now.wall).is_some() {
        let text = format!(
            "the undo {:?} has run without a permit of the limit {:?}, which has rejected its request, or whose holders \
             may have been waiting for this run for {} s",
            undo.name,
            limit.key,
            limits::UNDO_PERMIT_WAIT_MAX_MS / 1_000
        );
        warn(cx, state, "PERMIT_MISSING", text);
        return false;
    }
    if may_deadlock {
        undo.permit_deadline.get_or_insert(cx.now.after(limits::UNDO_PERMIT_WAIT_MAX_MS));
    }
    sending::request_permit(cx, state, at, limit);
    true
}
