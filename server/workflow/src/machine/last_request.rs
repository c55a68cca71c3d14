//! The request that reports the end of a function, or asks for a restart.

use callboard_proto::host::v1::{
    WorkflowFinish, WorkflowRequest, workflow_finish::Outcome, workflow_request::Request,
};
use callboard_types::Tick;

use super::{
    compensation::{self, Compensation},
    decisions::Race,
    dropped_signals,
    ending::End,
    history::History,
    host::HostLink,
    left_branches::LeftBranches,
    lifecycle, lost_clean_ups,
    operations::Outcome as OperationOutcome,
    pacing::Pacing,
    request::identify,
};
use crate::{
    context::Context,
    journal::Kind,
    pending::{Pending, Phase, Stop},
    state::RunState,
    value::{Failure, Value},
};

/// How long the end of a function waits for the calls and children that have lost a race, in milliseconds.
const LOSER_WAIT_MS: u64 = 500;
/// The maximum of [`RunState::cancelled_restarts`]. A function that never waits must not restart forever.
const CANCELLED_RESTARTS_MAX: u32 = 100;

/// It waits until the replay is complete.
#[derive(Debug)]
pub(super) struct LastRequest {
    pub(super) request: WorkflowRequest,
    received_at: Tick,
    /// True if the function had not received a cancellation by then.
    precedes_cancellation: bool,
}

impl LastRequest {
    pub(super) fn new(request: WorkflowRequest, history: &History, now: Tick) -> Self {
        let precedes_cancellation = !history.decisions.has_delivered_cancellation();
        Self { request, received_at: now, precedes_cancellation }
    }

    /// Returns true if a restart takes effect. The function then receives a cancellation in its next journal.
    fn may_restart(&self, state: &RunState) -> bool {
        state.error.is_none()
            || self.precedes_cancellation
                && state.failed_from.is_none()
                && state.cancelled_restarts < CANCELLED_RESTARTS_MAX
    }

    /// Returns true while the request may wait for a loser. Nothing would wake a suspended run at the end of that time.
    pub(super) fn is_recent(&self, now: Tick) -> bool {
        now.millis_after(self.received_at) < LOSER_WAIT_MS
    }

    fn is_failure(&self, state: &RunState) -> bool {
        let Some(Request::Finish(finish)) = &self.request.request else {
            return state.error.is_some();
        };
        state.error.is_some() || matches!(finish.outcome, Some(Outcome::Failure(_)))
    }

    /// Ends a call or a child that keeps the loser of a race from its clean-up. Returns false if there is none.
    /// One with an `undo` stays, because a cancellation can still arrive, and would need its outcome.
    pub(super) fn end_overdue_loser(
        &self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
    ) -> bool {
        if self.is_recent(cx.now.tick) || self.is_failure(state) {
            return false;
        }
        let overdue = state.waiting.iter().position(|it| has_lost(it, history) && !it.undo);
        let Some(at) = overdue else { return false };
        lifecycle::note_unanswered(state);
        state.waiting.end(cx, at, OperationOutcome::Uncertain(Stop::Abandoned.error()));
        true
    }

    /// Returns true while lost or cancelled branches may still clean up with shielded operations. Their shielded signals,
    /// children and long sleeps do not count, because they could keep the run from ever ending.
    pub(super) fn awaits_clean_up(
        &self,
        cx: &mut Context<'_>,
        state: &RunState,
        (history, host, pacing): (&History, &mut HostLink, &Pacing),
    ) -> bool {
        if state.failed_from.is_some() {
            return false;
        }
        let is_stopped = |name: &str| state.cancelled || history.is_loser(name);
        let is_recent = self.is_recent(cx.now.tick);
        let is_awaited = |it: &Pending| match it.kind {
            Kind::Step => true,
            // The compensation of a cancelled run would wait for them anyway.
            Kind::Call | Kind::Child if it.stop.is_some() => state.cancelled || is_recent,
            Kind::Call | Kind::Limit => it.stop.is_none(),
            Kind::Sleep => is_short_clean_up(it, history),
            _ => false,
        };
        state.waiting.iter().any(|it| is_awaited(it) && is_stopped(&it.name))
            || history.peek().is_some_and(|(_, next)| is_stopped(&next.name))
            || (state.cancelled || pacing.follows_loser()) && host.may_react(cx)
    }

    /// Lets the host end its turn, or begins the compensation. For a restart, returns the end of the execution instead.
    pub(super) fn apply(
        self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        (history, host): (&mut History, &mut HostLink),
        (compensation, left): (&mut Compensation, &mut LeftBranches),
    ) -> Option<End> {
        lost_clean_ups::check_end(cx, state, &self.request);
        if !self.is_failure(state) {
            warn_of_unfinished_loser(cx, state, history);
            dropped_signals::check_stopped(cx, state, history, |it| it.state == Phase::Queued);
        }
        let may_restart = self.may_restart(state);
        let WorkflowRequest { index, request, .. } = self.request;
        let cut_short = state.waiting.iter().find(|it| is_clean_up(it, history));
        let cut_short = cut_short.map(|it| it.name.clone());
        if let Some(name) = cut_short {
            warn_of_clean_up(cx, state, &name);
        }
        let has_ended = matches!(request, Some(Request::Finish(_)));
        let failure = match request {
            Some(Request::Finish(WorkflowFinish {
                outcome: Some(Outcome::Failure(error)),
                stack_trace,
                error_class,
            })) => Some(Failure::from(error).with_trace(stack_trace).with_class(error_class)),
            Some(Request::Restart(input)) if may_restart => {
                lifecycle::check_awaited(cx, state, &[Kind::Step]);
                state.waiting.stop(cx, Stop::Abandoned, |it| it.kind != Kind::Child);
                return Some(End::restart(Value(input)));
            }
            _ if state.error.is_some() => None,
            _ => {
                dropped_signals::check_overtaken(cx, state, history);
                left.on_return(cx, state, (history, host), index);
                return None;
            }
        };
        compensation::begin(cx, state, history, failure);
        compensation.wait(index, has_ended);
        None
    }
}

/// Returns true for a shielded operation in progress, except for a wait that has competed in a race and lost. A cancellation
/// also decides a race that is not shielded, possibly after the clean-up of another branch has begun.
fn is_clean_up(pending: &Pending, history: &History) -> bool {
    let is_cancelled = history.decisions.has_delivered_cancellation();
    let has_competed = |race: &Race| {
        (1..=race.rank.entry()).contains(&pending.group) && (race.is_shielded || !is_cancelled)
    };
    let has_lost =
        pending.kind.is_wait() && history.decisions.lost_by(&pending.name).any(has_competed);
    pending.shielded && pending.stop.is_none() && !pending.is_compensation() && !has_lost
}

/// Returns true for a sleep of a clean-up that may delay the end of the run.
fn is_short_clean_up(sleep: &Pending, history: &History) -> bool {
    is_clean_up(sleep, history)
        && history.decisions.lost_by(&sleep.name).all(|it| !it.is_shielded)
        && history.clean_up_sleeps.has_room_for(sleep)
}

/// Returns true for a call or a child that a race has stopped.
fn has_lost(pending: &Pending, history: &History) -> bool {
    matches!(pending.kind, Kind::Call | Kind::Child)
        && pending.stop.is_some()
        && history.is_loser(&pending.name)
}

fn warn_of_unfinished_loser(cx: &mut Context<'_>, state: &mut RunState, history: &History) {
    let unfinished = state.waiting.iter().find(|it| has_lost(it, history));
    let Some(Pending { kind, name, .. }) = unfinished else { return };
    let text = format!(
        "the function has ended before the {kind} {name:?}, which has lost a race. It may still take effect, and neither \
         its `undo` nor the clean-up of its branch will run"
    );
    lifecycle::warn(cx, state, "STEP_NOT_AWAITED", text);
}

/// Warns if a refused operation was a clean-up, or the work for a signal.
pub(super) fn check_refused(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    request: &WorkflowRequest,
) {
    if request.shielded {
        return warn_of_clean_up(cx, state, &request.name);
    }
    let operation = identify(request).map(|(kind, _)| (kind, request.name.as_str()));
    let dropped =
        dropped_signals::of_losers(history, operation.into_iter(), |it| history.is_loser(it));
    dropped_signals::report(cx, state, dropped);
}

/// Warns that the end of the function has stopped or refused a shielded operation.
fn warn_of_clean_up(cx: &mut Context<'_>, state: &mut RunState, name: &str) {
    let text = format!(
        "the end of the function has stopped the shielded operation {name:?} of another branch. Wait for that branch, move \
         its clean-up into the function, or use `undo`"
    );
    lifecycle::warn(cx, state, "STEP_NOT_AWAITED", text);
}
