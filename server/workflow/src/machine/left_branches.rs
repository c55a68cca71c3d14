//! Stops the branches that still wait when their function returns, and warns if one of them wants to clean up.
//!
//! The clean-up does not run, because a handler for any error would then also act in each run that completes.

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};

use super::{history::History, host::HostLink, lifecycle::warn, request::identify};
use crate::{
    context::Context,
    journal::Kind,
    pending::{Pending, Stop},
    state::RunState,
};

/// The number of requests that are answered for each branch. A loop may ignore the errors.
const ANSWERS_PER_BRANCH: usize = 8;

/// The errors are not in the journal, so nothing that the branches do afterwards may change the run.
#[derive(Debug, Default)]
pub(super) struct LeftBranches {
    are_stopped: bool,
    answers_left: usize,
    /// The request that has reported the return, until it is answered.
    finish: Option<u32>,
}

impl LeftBranches {
    pub(super) fn are_stopped(&self) -> bool {
        self.are_stopped
    }

    /// Answers the request `finish`, at once or when the branches have reacted.
    pub(super) fn on_return(
        &mut self,
        cx: &mut Context<'_>,
        state: &RunState,
        (history, host): (&mut History, &mut HostLink),
        finish: u32,
    ) {
        // An unfinished step or child gives the run a warning anyway.
        let is_reported =
            |it: &Pending| matches!(it.kind, Kind::Step | Kind::Child) && it.stop.is_none();
        if cx.has_old_host || state.waiting.iter().any(is_reported) {
            return host.respond(cx, finish, None);
        }
        for pending in state.waiting.iter().filter(|it| it.stop.is_none() && !it.is_paused) {
            if let Some(index) = history.take_waiter(&pending.name) {
                host.refuse(cx, index, &pending.name, Stop::Abandoned);
                self.are_stopped = true;
                self.answers_left += ANSWERS_PER_BRANCH;
            }
        }
        match self.are_stopped {
            true => self.finish = Some(finish),
            false => host.respond(cx, finish, None),
        }
    }

    /// Returns true if the request comes from a stopped branch, and has been handled.
    pub(super) fn on_request(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        host: &mut HostLink,
        request: &WorkflowRequest,
    ) -> bool {
        if !self.are_stopped {
            return false;
        }
        let kind = identify(request).map(|(kind, _)| kind);
        if let Some(kind) = kind.filter(|it| it.has_effect()) {
            let text = format!(
                "the {kind} {:?} has not run, because the function returned while its branch was waiting. If it is a \
                 clean-up, stop that branch with the workflow's `race`, and request it with the shielded handle",
                request.name
            );
            warn(cx, state, "STEP_NOT_AWAITED", text);
        }
        if self.answers_left == 0 {
            return true;
        }
        self.answers_left -= 1;
        match &request.request {
            // The loser of a race that the branch is in ends like any other.
            Some(Request::RaceBranch(branch)) => host.answer_race(cx, request.index, branch),
            _ if kind.is_some() => host.refuse(cx, request.index, &request.name, Stop::Abandoned),
            _ => host.respond(cx, request.index, None),
        }
        true
    }

    /// Lets the host end its turn once the branches have reacted. Returns true until then.
    pub(super) fn are_reacting(&mut self, cx: &mut Context<'_>, host: &mut HostLink) -> bool {
        let Some(finish) = self.finish else { return false };
        // The host would start a clean-up without asking.
        host.set_eager(cx, false, false);
        if self.answers_left > 0 && host.may_react(cx) {
            host.repeat_quick_check(cx);
            return true;
        }
        self.finish = None;
        host.respond(cx, finish, None);
        false
    }
}
