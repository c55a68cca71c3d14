//! Warns of a child that waits for a limit of which its parent holds a permit. If parents hold all permits, none ends.

use super::lifecycle::warn;
use crate::{
    context::Context,
    message::{Message, QueuedChild},
    pending::Phase,
    state::RunState,
};

/// The reason of the warning, which ends when the run no longer waits for a child.
pub(super) const CHILD_NEEDS_PERMIT: &str = "CHILD_NEEDS_PERMIT";
/// How many generations of ancestors are told. Runs can be each other's parents.
const GENERATIONS_MAX: u32 = 8;
/// How many limits one suspension reports. The others follow when those have been granted.
const LIMITERS_MAX: usize = 16;

/// Tells the parents of a run that is being suspended, and has therefore found no free permit.
pub(super) fn report(cx: &mut Context<'_>, state: &RunState) {
    let queued = state.waiting.iter().filter(|it| it.state == Phase::Queued);
    let mut limiters = Vec::new();
    for limiter in queued.filter(|it| it.concurrency() > 0).filter_map(|it| it.peer.as_ref()) {
        if limiters.len() < LIMITERS_MAX && !limiters.contains(limiter) {
            limiters.push(limiter.clone());
        }
    }
    for limiter in limiters {
        tell_parents(cx, state, QueuedChild { run: cx.address(), limiter, generations: 0 });
    }
}

pub(super) fn on_report(cx: &mut Context<'_>, state: &mut RunState, child: QueuedChild) {
    if state.permits.iter().all(|it| it.actor != child.limiter) {
        return tell_parents(cx, state, child);
    }
    let text = format!(
        "the child {} waits for {}, of which this run holds a permit. If parents hold all permits, they wait forever. Use \
         `release` before you wait for the child, or another key",
        child.run, child.limiter
    );
    warn(cx, state, CHILD_NEEDS_PERMIT, text);
}

fn tell_parents(cx: &mut Context<'_>, state: &RunState, mut child: QueuedChild) {
    if child.generations >= GENERATIONS_MAX || state.status.is_finished() {
        return;
    }
    child.generations += 1;
    let message = Message::Queued(child);
    state.parents.iter().for_each(|parent| cx.notify(&parent.actor, &message));
}
