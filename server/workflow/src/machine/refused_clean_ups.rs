//! Reports a clean-up that does not run, because the function has not shielded it.
//!
//! The node cannot see which branch makes a request. Each result that a stopped scope still receives therefore excuses one.

use std::collections::BTreeMap;

use callboard_proto::host::v1::WorkflowRequest;
use callboard_types::ErrorKind;

use super::{history::History, lifecycle::warn, request::identify};
use crate::{context::Context, journal::Entry, state::RunState};

#[derive(Debug, Default)]
struct StoppedScope {
    /// True once the function has received the error of the stop in this scope.
    has_error: bool,
    /// The number of branches that have received another outcome since the stop, and may not know of it.
    unaware: u32,
}

/// The stopped scopes by their prefix, which is empty for a cancelled run.
#[derive(Debug, Default)]
pub(super) struct RefusedCleanUps(BTreeMap<String, StoppedScope>);

impl RefusedCleanUps {
    pub(super) fn on_woken(&mut self, history: &History, outcome: &Entry) {
        let prefix = history.decisions.stopped_scope(&outcome.name, &history.order);
        let Some(prefix) = prefix.filter(|_| !outcome.shielded) else { return };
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
        let prefix = history.decisions.stopped_scope(name, &history.order);
        let Some(prefix) = prefix.filter(|_| !request.shielded) else { return };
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
                "the {kind} {name:?} has not run, because {cause}. If it is a clean-up, request it with the shielded \
                 handle. Otherwise, do not catch the error of a stopped operation"
            );
            warn(cx, state, "STEP_NOT_AWAITED", text);
        }
    }
}
