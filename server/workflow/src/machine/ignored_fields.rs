//! Tells a renamed field of an input or a signal from one that the function has never read.
//!
//! A host sees only that a value has a field which its type ignores, and lacks another. Senders often do that on purpose.
//! The node therefore warns only if a replay reports a field that the first execution did not.

use super::{history::History, lifecycle::warn};
use crate::{context::Context, state::RunState, value::digest};

/// The reason of the host's notice.
pub(super) const FIELD_IGNORED: &str = "FIELD_IGNORED";
/// The maximum length of [`RunState::ignored_fields`]. A run that has reached it gets no such warning.
const IGNORED_FIELDS_MAX: usize = 32;

pub(super) fn on_notice(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    message: String,
) {
    let fingerprint = digest(&[&message]);
    let known = &mut state.ignored_fields;
    if known.contains(&fingerprint) || known.len() >= IGNORED_FIELDS_MAX {
        return;
    }
    if history.is_past_earlier_executions() {
        known.push(fingerprint);
        cx.changes.must_save = true;
    } else {
        warn(cx, state, "FIELD_NOT_RESTORED", message);
    }
}
