//! The conversation with an execution's host: sends responses, and finds out when the function only waits for the node.
//!
//! Silence does not prove that a function is idle, because a parallel branch may be about to make a request. Suspending
//! it then would stall that branch. The host must therefore confirm an idle check.

use callboard_proto::host::v1::{
    WorkflowEmpty, WorkflowIdleCheck, WorkflowResponse, node_frame::Frame,
    workflow_response::Response,
};
use callboard_types::Tick;

use crate::{
    context::Context,
    journal::{Entry, Kind},
    state::Stop,
};

/// The silence after which an idle check is sent, in milliseconds. Most calls to actors end sooner.
const CHECK_AFTER_MS: u64 = 10;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Check {
    #[default]
    NotSent,
    Sent,
    Confirmed,
}

#[derive(Debug, Default)]
pub(super) struct HostLink {
    /// The execution's turn, once it has been dispatched.
    pub(super) turn_id: Option<u64>,
    /// The time of the last request or response.
    active_at: Tick,
    check: Check,
    checks: u32,
}

impl HostLink {
    pub(super) fn on_activity(&mut self, now: Tick) {
        self.active_at = now;
        self.check = Check::NotSent;
    }

    pub(super) fn on_idle(&mut self, number: u32) {
        if self.check == Check::Sent && number == self.checks {
            self.check = Check::Confirmed;
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.check == Check::Confirmed
    }

    pub(super) fn silent_ms(&self, now: Tick) -> u64 {
        now.millis_after(self.active_at)
    }

    pub(super) fn check_at(&self) -> Tick {
        match self.check {
            Check::NotSent => self.active_at.plus_millis(CHECK_AFTER_MS),
            Check::Sent | Check::Confirmed => Tick::NEVER,
        }
    }

    pub(super) fn check_if_due(&mut self, cx: &mut Context<'_>) {
        if let Some(turn_id) = self.turn_id.filter(|_| self.check_at() <= cx.now.tick) {
            self.check = Check::Sent;
            self.checks = self.checks.wrapping_add(1);
            let check = WorkflowIdleCheck { turn_id, number: self.checks };
            cx.changes.frames.push(Frame::IdleCheck(check));
        }
    }

    pub(super) fn respond(&mut self, cx: &mut Context<'_>, index: u32, response: Option<Response>) {
        self.send(cx, WorkflowResponse { index, response, ..WorkflowResponse::default() });
    }

    /// Responds with the outcome of an operation.
    pub(super) fn respond_with(&mut self, cx: &mut Context<'_>, index: u32, entry: Entry) {
        let response = match (entry.kind.unwrap_or_default(), entry.error, entry.value) {
            (_, Some(error), _) => Some(Response::Error(error.to_proto())),
            _ if entry.abandoned => Some(Response::Error(Stop::Abandoned.error().to_proto())),
            (Kind::Race, ..) => Some(Response::Winner(entry.target)),
            (Kind::Patch, _, Some(value)) => Some(Response::Patched(value.0.data == "true")),
            (_, _, Some(value)) => Some(Response::Value(value.0)),
            (Kind::Signal, ..) => Some(Response::TimedOut(WorkflowEmpty {})),
            _ => None,
        };
        let outcome = WorkflowResponse { index, response, ..Default::default() };
        self.send(cx, WorkflowResponse { ended_at_ms: entry.at, sender: entry.by, ..outcome });
    }

    fn send(&mut self, cx: &mut Context<'_>, response: WorkflowResponse) {
        self.on_activity(cx.now.tick);
        let turn_id = self.turn_id.unwrap_or_default();
        cx.changes.frames.push(Frame::WorkflowResponse(WorkflowResponse { turn_id, ..response }));
    }
}
