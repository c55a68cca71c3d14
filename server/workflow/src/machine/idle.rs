//! Decides about a function that waits only for the node: it is suspended if it matches the journal, and blocked otherwise.

use callboard_proto::host::v1::WorkflowRequest;

use super::{
    deferred::Deferred,
    ending::End,
    foreign,
    history::History,
    host::HostLink,
    lifecycle,
    matching::explain,
    own_permits, permits,
    request::{END_LABEL, code_changed, describe},
};
use crate::{
    context::Context,
    state::{Blocked, RunState},
};

/// How long an idle function may leave a stored operation unrequested, in milliseconds.
const STALL_MS: u64 = 500;
/// The same if the function has threads that its SDK cannot see.
const THREAD_STALL_MS: u64 = 15_000;
/// A node that always replays does so after one more outcome for each this many operations, which bounds the total cost.
const OPERATIONS_PER_UNREPLAYED: u32 = 50;

/// The first difference from the journal's order, after which the replay ignores that order.
#[derive(Debug, Default)]
pub(super) struct Divergence(Option<Box<Blocked>>);

impl Divergence {
    /// Describes the first stored operation that the code has not requested. `new` is what it has requested instead.
    pub(super) fn mismatch(
        &self,
        history: &History,
        new: Option<&WorkflowRequest>,
    ) -> Option<Box<Blocked>> {
        if history.is_replayed() {
            return None;
        }
        let recorded = history.first_unrequested()?;
        let first = self.0.clone().filter(|first| first.recorded == recorded.0);
        let requested = (new.map(describe).or_else(|| history.first_awaited()))
            .unwrap_or_else(|| (String::new(), END_LABEL.to_owned()));
        first.or_else(|| Some(explain(history, code_changed(recorded, requested))))
    }

    /// Tries to get the function past a problem. Returns the end of the execution if nothing is left to try.
    pub(super) fn on_stall(
        &mut self,
        cx: &mut Context<'_>,
        state: &RunState,
        problem: Box<Blocked>,
        (history, host, deferred): (&mut History, &mut HostLink, &mut Deferred),
    ) -> Option<End> {
        let has_threads = state.has_slow_threads || state.has_native_concurrency();
        if host.silent_ms(cx.now.tick) < if has_threads { THREAD_STALL_MS } else { STALL_MS } {
            return None;
        }
        // New code has added this limit to a part of the run that needs no permit any more.
        if let Some(limit) = deferred.remove(permits::is_limit) {
            host.wake(cx, limit.request.index, None);
            return None;
        }
        // The code may only have reordered its operations.
        if history.order.ignore() {
            self.0 = Some(problem);
            host.on_activity(cx.now.tick);
            return None;
        }
        Some(End::Blocked(problem))
    }

    /// Warns if the replay has succeeded, but in another order.
    pub(super) fn report(&mut self, cx: &mut Context<'_>, state: &mut RunState, history: &History) {
        if let Some(first) = self.0.take_if(|_| history.is_replayed()) {
            let text = format!(
                "a replay has requested {:?} later than the first execution did, so its branches may have run in another \
                 order. Unless a deploy has moved that operation, look for random values or unordered sets outside steps",
                first.recorded
            );
            lifecycle::warn(cx, state, "ORDER_CHANGED", text);
        }
    }
}

/// Replaces a suspension from which nothing would wake the run.
pub(super) fn unless_stalled(state: &RunState, end: End) -> End {
    if let Some(blocked) = own_permits::deadlock(state) {
        return End::Blocked(blocked);
    }
    if !state.waiting.0.is_empty() || state.next_due().is_some() {
        return end;
    }
    if permits::has_room(state) { foreign::stalled() } else { End::Blocked(permits::too_many()) }
}

/// Returns true if the run may be blocked in the same way again while its function waits, as by a timer in the host.
pub(super) fn may_block_again(state: &RunState) -> bool {
    let blocked = state.blocked.as_ref();
    blocked.is_some_and(|it| it.exception.is_some() || it.reason == foreign::FOREIGN_WAIT)
        || own_permits::deadlock(state).is_some()
}

/// Returns true if the node always replays, and enough operations have ended during the execution.
pub(super) fn is_replay_due(cx: &Context<'_>, state: &RunState, new_outcomes: u32) -> bool {
    cx.always_replays && new_outcomes > state.operations / OPERATIONS_PER_UNREPLAYED
}
