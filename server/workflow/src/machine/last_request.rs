//! The request that reports the end of a function, or asks for a restart.

use callboard_proto::host::v1::{
    WorkflowFinish, WorkflowRequest, workflow_finish::Outcome, workflow_request::Request,
};

use super::{
    compensation::{self, Compensation},
    ending::End,
    history::History,
    host::HostLink,
    lifecycle,
    pacing::Pacing,
};
use crate::{
    context::Context,
    journal::Kind,
    pending::{Pending, Stop},
    state::RunState,
    value::{Failure, Value},
};

/// It waits until the replay is complete.
#[derive(Debug)]
pub(super) struct LastRequest(pub(super) WorkflowRequest);

impl LastRequest {
    /// Returns true while the losers of races may still clean up with shielded operations. Stopped calls and children do
    /// not count, because they can take any time to end.
    pub(super) fn awaits_losers(
        cx: &mut Context<'_>,
        state: &RunState,
        (history, host, pacing): (&History, &mut HostLink, &Pacing),
    ) -> bool {
        if state.error.is_some() {
            return false;
        }
        let is_awaited = |it: &Pending| match it.kind {
            Kind::Step => true,
            Kind::Call => it.stop.is_none(),
            _ => false,
        };
        state.waiting.iter().any(|it| is_awaited(it) && history.is_loser(&it.name))
            || history.peek().is_some_and(|(_, next)| history.is_loser(&next.name))
            || pacing.follows_loser() && !host.await_reaction(cx)
    }

    /// Lets the host end its turn, or begins the compensation. For a restart, returns the end of the execution instead.
    pub(super) fn apply(
        self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        (history, host, compensation): (&History, &mut HostLink, &mut Compensation),
    ) -> Option<End> {
        let WorkflowRequest { index, request, .. } = self.0;
        let has_ended = matches!(request, Some(Request::Finish(_)));
        let failure = match request {
            Some(Request::Finish(WorkflowFinish {
                outcome: Some(Outcome::Failure(error)),
                stack_trace,
                error_class,
            })) => Some(Failure::from(error).with_trace(stack_trace).with_class(error_class)),
            _ if state.error.is_some() => None,
            Some(Request::Restart(input)) => {
                lifecycle::check_awaited(cx, state, &[Kind::Step]);
                state.waiting.stop(cx, Stop::Abandoned, |it| it.kind != Kind::Child);
                return Some(End::restart(Value(input)));
            }
            _ => {
                host.respond(cx, index, None);
                return None;
            }
        };
        compensation::begin(cx, state, history, failure);
        compensation.wait(index, has_ended);
        None
    }
}
