//! The notices that become warnings only if a replay sends one that the first execution did not.
//!
//! A host sees that a type ignores a field of an input, or that no handler has matched an error's class. It cannot see
//! whether that is intended, or whether a deploy has renamed the field or the class.

use super::{
    history::History,
    lifecycle::{warn, warn_with_parents},
};
use crate::{context::Context, state::RunState, value::digest};

/// The maximum length of [`RunState::expected_notices`]. A run that has reached it gets no such warning.
const EXPECTED_MAX: usize = 256;
const FINGERPRINT_BYTES: usize = 8;

/// Returns the reason of the warning that a conditional notice can cause, or `None` for any other notice.
pub(super) fn warning_for(reason: &str) -> Option<&'static str> {
    match reason {
        "FIELD_IGNORED" => Some("FIELD_NOT_RESTORED"),
        "ERROR_UNMATCHED" => Some("ERROR_NOT_RESTORED"),
        _ => None,
    }
}

pub(super) fn apply(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    (warning, message): (&str, String),
) {
    // A parent in another program may send further fields on purpose.
    let has_other_version =
        ![0, cx.build].contains(&state.parent_build) && cx.builds.contains(&state.parent_build);
    // Only the input has been read so far.
    if state.operations == 0 && has_other_version {
        return warn_with_parents(cx, state, warning, message);
    }
    let mut fingerprint = digest(&[&message]);
    fingerprint.truncate(FINGERPRINT_BYTES);
    let expected = &mut state.expected_notices;
    if expected.contains(&fingerprint) || expected.len() >= EXPECTED_MAX {
        return;
    }
    if history.is_past_earlier_executions() {
        expected.push(fingerprint);
        cx.changes.must_save = true;
    } else {
        warn(cx, state, warning, message);
    }
}
