//! Reports a clean-up that does not run or that fails. A cancelled run has no error that would show it.

use std::collections::BTreeMap;

use callboard_proto::host::v1::{
    WorkflowRequest, workflow_finish::Outcome, workflow_request::Request,
};
use callboard_types::ErrorKind;

use super::{
    errors::has_effect,
    history::History,
    lifecycle::{warn, warn_with_parents},
    request::identify,
};
use crate::{context::Context, journal::Entry, state::RunState, value::Failure};

/// Its messages omit the text of an exception, because end users can read warnings.
const CLEAN_UP_FAILED: &str = "CLEAN_UP_FAILED";

#[derive(Debug, Default)]
struct StoppedScope {
    /// True once the function has received the error of the stop in this scope.
    has_error: bool,
    /// The number of branches that have received another outcome since the stop, and may not know of it.
    unaware: u32,
}

/// The stopped scopes by their prefix, which is empty for a cancelled run.
///
/// The node cannot see which branch makes a request. Each result that a stopped scope still receives therefore excuses one.
#[derive(Debug, Default)]
pub(super) struct LostCleanUps(BTreeMap<String, StoppedScope>);

impl LostCleanUps {
    pub(super) fn on_woken(&mut self, history: &History, outcome: &Entry) {
        let Some(prefix) = stopped_scope(history, &outcome.name, outcome.shielded) else { return };
        let scope = self.0.entry(prefix).or_default();
        let reason = outcome.error.as_ref().map(|it| it.reason.as_str());
        if outcome.abandoned || reason == Some(ErrorKind::RunCancelled.reason()) {
            scope.has_error = true;
        } else {
            scope.unaware += 1;
        }
    }

    pub(super) fn on_refused(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        request: &WorkflowRequest,
    ) {
        let name = &request.name;
        let Some(prefix) = stopped_scope(history, name, request.shielded) else { return };
        let Some(scope) = self.0.get_mut(&prefix) else { return };
        if scope.unaware > 0 {
            scope.unaware -= 1;
        } else if let Some((kind, _)) = identify(request)
            && kind.has_effect()
            && scope.has_error
        {
            let cause = if prefix.is_empty() {
                "the run was cancelled"
            } else {
                "its branch had lost a race"
            };
            let text = format!(
                "the {kind} {name:?} has not run, because {cause}. If it is a clean-up, request it with the shielded handle"
            );
            warn(cx, state, "STEP_NOT_AWAITED", text);
        }
    }
}

fn stopped_scope(history: &History, name: &str, is_shielded: bool) -> Option<String> {
    if is_shielded { None } else { history.decisions.stopped_scope(name, &history.order) }
}

/// Warns if the outcome is the error of a cancelled run's shielded operation.
pub(super) fn check_outcome(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    outcome: &Entry,
) {
    if let Some(error) = &outcome.error
        && outcome.shielded
        && !outcome.abandoned
        && has_effect(outcome)
        && history.decisions.has_delivered_cancellation()
    {
        let text = format!(
            "the clean-up {:?} has failed with {} after the run's cancellation. The timeline has its error",
            outcome.name, error.reason
        );
        warn_with_parents(cx, state, CLEAN_UP_FAILED, text);
    }
}

/// Warns if an exception has ended a cancelled function. Blocking the run would keep it from compensating.
pub(super) fn check_end(cx: &mut Context<'_>, state: &mut RunState, request: &WorkflowRequest) {
    let Some(Request::Finish(finish)) = &request.request else { return };
    if let Some(Outcome::Exception(exception)) = &finish.outcome
        && state.cancelled
        && let Some(error) = &mut state.error
    {
        let trace = format!("{}\n{}", exception.message, finish.stack_trace);
        **error = Failure::clone(error).with_trace(trace);
        let text = "the function has raised an exception after the run's cancellation, so the rest of its clean-up has not \
                    run. The stack trace of the run's error shows it";
        warn_with_parents(cx, state, CLEAN_UP_FAILED, text.into());
    }
}

/// Warns of a blocked run that a cancellation ends without calling its function.
pub(super) fn warn_of_blocked(cx: &mut Context<'_>, state: &mut RunState) {
    let text = "the run was cancelled while it was blocked, so no `finally` block or other clean-up of its function has run. \
                Check its effects. To let a run clean up, deploy a fix before you cancel it";
    warn_with_parents(cx, state, CLEAN_UP_FAILED, text.into());
}
