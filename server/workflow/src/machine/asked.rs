//! A host's request, with what the node has found out about it.

use callboard_proto::host::v1::WorkflowRequest;
use callboard_types::CallError;

use super::{
    history::History,
    lifecycle::warn,
    request::{describe, identify},
};
use crate::{context::Context, journal::Kind, pending::Pending, state::RunState};

/// A host's request, with what the node has found out about it.
#[derive(Debug)]
pub struct Asked {
    pub(super) request: WorkflowRequest,
    pub(super) rejection: Option<Box<CallError>>,
    pub(super) json: Option<String>,
    pub(super) origin: Origin,
}

impl Asked {
    /// `rejection` is the error with which a requested call fails. `json` is the JSON form of a custom status that is a
    /// protobuf message.
    #[must_use]
    pub fn new(
        request: WorkflowRequest,
        rejection: Option<Box<CallError>>,
        json: Option<String>,
    ) -> Self {
        Self { request, rejection, json, origin: Origin::default() }
    }

    /// Returns the request.
    #[must_use]
    pub fn request(&self) -> &WorkflowRequest {
        &self.request
    }

    /// Warns of a new operation at a point where an earlier execution has waited without it. A deploy wakes no run.
    pub(super) fn warn_if_added(&self, cx: &mut Context<'_>, state: &mut RunState) {
        let Some((kind, _)) = identify(&self.request) else { return };
        let may_be_added =
            matches!(kind, Kind::Limit | Kind::Patch | Kind::Race) || state.error.is_some();
        if self.origin.precedes_idle_point && !may_be_added {
            let text = format!(
                "a deploy has added {} at a point that the run had passed, so it begins only when the run continues. \
                 Guard it with `patched`, or wake such runs after the deploy with `callboard workflows retry`",
                describe(&self.request).1
            );
            warn(cx, state, "OPERATION_ADDED", text);
        }
    }
}

impl From<WorkflowRequest> for Asked {
    fn from(request: WorkflowRequest) -> Self {
        Self::new(request, None, None)
    }
}

/// How far the function had got when it requested an operation. The operation can begin much later.
#[derive(Debug, Default)]
pub(super) struct Origin {
    /// See [`Entry::follows`](crate::Entry::follows).
    follows: String,
    /// The entry of the latest error that the function had received.
    after_error: u64,
    /// True if an earlier execution has got further.
    precedes_idle_point: bool,
}

impl Origin {
    pub(super) fn new(history: &History, follows: String) -> Self {
        Self {
            follows,
            after_error: history.errors.received,
            precedes_idle_point: !history.idle_point.is_passed(),
        }
    }

    /// Records the origin in an operation that begins now.
    pub(super) fn record(&self, history: &History, pending: &mut Pending) {
        pending.follows.clone_from(&self.follows);
        pending.after_error = self.after_error;
        pending.precedes_error =
            pending.kind.has_effect() && self.after_error < history.errors.latest();
    }
}
