//! Reports a clean-up that does not run or that fails. A cancelled run has no error that would show it.

use std::collections::BTreeSet;

use callboard_proto::host::v1::{
    WorkflowRequest, workflow_finish::Outcome, workflow_request::Request,
};
use callboard_types::ErrorKind;

use super::{
    errors::has_effect,
    history::History,
    lifecycle::{warn, warn_with_parents},
    request::{has_started, identify},
};
use crate::{
    context::Context,
    journal::{Entry, UNDO_PREFIX},
    state::RunState,
    value::Failure,
};

/// Its messages omit the text of an exception, because end users can read warnings.
const CLEAN_UP_FAILED: &str = "CLEAN_UP_FAILED";

/// The node cannot see which branch makes a request. A branch that receives a result after its stop does not know of that
/// stop, so the node wakes it alone, and excuses its requests.
#[derive(Debug, Default)]
pub(super) struct LostCleanUps {
    /// The prefixes of the scopes that have received the error of their stop. That of a cancelled run is empty.
    informed: BTreeSet<String>,
    /// True if the last outcome was such a result.
    has_woken_unaware: bool,
}

impl LostCleanUps {
    /// Returns true if the next outcome must wait until the function has reacted to the last one.
    pub(super) fn holds_next(&self, history: &History) -> bool {
        history.peek().is_some_and(|(_, next)| self.has_woken_unaware || is_unaware(history, next))
    }

    pub(super) fn on_woken(&mut self, history: &History, outcome: &Entry) {
        self.has_woken_unaware = is_unaware(history, outcome);
        if !self.has_woken_unaware {
            self.informed.extend(stopped_scope(history, &outcome.name, outcome.shielded));
        }
    }

    pub(super) fn on_request(
        &self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        request: &WorkflowRequest,
    ) {
        let name = &request.name;
        if self.informed.is_empty() || self.has_woken_unaware || history.get(name).is_some() {
            return;
        }
        let Some(prefix) = stopped_scope(history, name, request.shielded) else { return };
        let Some((kind, _)) = identify(request) else { return };
        let is_refused = !has_started(request) && !name.starts_with(UNDO_PREFIX);
        if is_refused && kind.has_effect() && self.informed.contains(&prefix) {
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

/// Returns true if the outcome wakes a stopped branch without the error of that stop.
fn is_unaware(history: &History, outcome: &Entry) -> bool {
    let reason = outcome.error.as_ref().map(|it| it.reason.as_str());
    !outcome.abandoned
        && reason != Some(ErrorKind::RunCancelled.reason())
        && stopped_scope(history, &outcome.name, outcome.shielded).is_some()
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
