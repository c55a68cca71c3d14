//! Notices a replay that starts parallel operations in another order, as a loop over an unordered map does.
//!
//! The operations still match by name, but a list of their results has another order than in the first execution.

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};

use super::{history::History, lifecycle::warn};
use crate::{context::Context, state::RunState};

/// The latest step, call or child that the function has requested.
#[derive(Debug, Default)]
pub(super) struct RequestOrder(String);

impl RequestOrder {
    /// Returns the value for [`Entry::follows`](crate::Entry::follows), and checks the stored one.
    pub(super) fn on_request(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        request: &WorkflowRequest,
    ) -> String {
        let is_scheduled = match &request.request {
            // The SDKs of release 0.2.0 do not schedule their branches.
            Some(Request::Step(step)) => step.sends_updates,
            Some(Request::Call(_) | Request::Child(_)) => true,
            _ => false,
        };
        if !is_scheduled || cx.is_proxied || state.has_native_concurrency() {
            return String::new();
        }
        let name = &request.name;
        if let Some(known) = history.get(name)
            && history.is_missing(&known.follows)
        {
            let text = format!(
                "a replay has requested {name:?} before {:?}, unlike the first execution, so a list of their results may \
                 have another order. Unless a deploy has reordered them, sort the map or set over which the function loops",
                known.follows
            );
            warn(cx, state, "ORDER_CHANGED", text);
        }
        let previous = std::mem::replace(&mut self.0, name.clone());
        // Sequential code stores nothing.
        if history.is_delivered(&previous) { String::new() } else { previous }
    }
}
