//! Warns if a branch is stopped between a signal and the permit that it needs to act on it. That signal is not unread, so
//! nothing else shows that it has had no effect.

use super::{history::History, lifecycle::warn};
use crate::{
    context::Context,
    journal::label,
    pending::{Pending, Phase},
    state::RunState,
};

/// Limits the work for one stop.
const CHECKED_MAX: usize = 16;

/// Checks the operations that the function is about to stop.
pub(super) fn check(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    is_stopped: impl Fn(&Pending) -> bool,
) {
    let queued = state.waiting.iter().filter(|it| it.state == Phase::Queued && it.stop.is_none());
    let dropped = queued
        .filter(|it| is_stopped(it))
        .take(CHECKED_MAX)
        .find_map(|it| Some((preceding_signal(history, it)?, it)));
    let Some((signal, pending)) = dropped else { return };
    let text = format!(
        "the function has received the signal {signal:?}, and has then stopped {} before its permit came. Acquire the permit \
         before the wait for the signal, or let the branch finish its work",
        label(pending.kind, &pending.name, &pending.target)
    );
    warn(cx, state, "STEP_NOT_AWAITED", text);
}

/// The node does not know the branches, so it takes the latest outcome in the operation's own scope. An outer scope would
/// also have the signal that precedes a race between a permit and its timeout.
fn preceding_signal<'a>(history: &'a History, pending: &Pending) -> Option<&'a str> {
    let scope = pending.name.rfind('/').map_or("", |at| &pending.name[..=at]);
    let ended = history.in_scope(scope).filter(|(_, it)| it.ended.is_some());
    let earlier = ended.filter(|(_, it)| it.ended_at <= pending.since);
    let (name, latest) = earlier.max_by_key(|(_, it)| it.ended)?;
    latest.arrived_at.map(|_| name)
}
