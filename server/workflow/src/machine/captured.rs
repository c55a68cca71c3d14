//! Notices a replay in which the code of a step captures other values, as in a loop over an unordered set.
//!
//! This only warns, because programs for release 0.2.0 may capture a time or a random id.

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};

use super::lifecycle::warn;
use crate::{context::Context, state::RunState, value::digest};

/// The length of each half of a fingerprint.
const HALF_BYTES: usize = 8;

/// Returns an empty text if the request has no captured values. Two fingerprints are comparable if their first halves are
/// equal. A fork changes that half, because the values may depend on the id of the run.
pub(super) fn fingerprint(state: &RunState, request: &WorkflowRequest) -> String {
    let Some(Request::Step(step)) = &request.request else { return String::new() };
    let Some((shape, values)) = step.captured.split_once(':') else { return String::new() };
    let halves = [digest(&[shape, &state.token]), digest(&[values, &state.token])];
    halves.iter().flat_map(|it| it.chars().take(HALF_BYTES)).collect()
}

pub(super) fn check(
    cx: &mut Context<'_>,
    state: &mut RunState,
    request: &WorkflowRequest,
    stored: &str,
) {
    if stored.is_empty() {
        return;
    }
    let current = fingerprint(state, request);
    if current != stored && current.get(..HALF_BYTES) == stored.get(..HALF_BYTES) {
        let text = format!(
            "in a replay, the code of the step {:?} has captured other values than in the first execution. Unless a deploy \
             has changed them, look for random values, the clock or unordered sets outside steps, and for variables that a \
             step changes",
            request.name
        );
        warn(cx, state, "ARGUMENTS_CHANGED", text);
    }
}
