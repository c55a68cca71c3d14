//! Lets a resumed function receive the events that it has missed, as if it had been running.
//!
//! After an outage, one branch of a race would otherwise start a step although a deadline in another has long passed. A
//! branch that only reads the time between two signals would lose its place to that deadline.

use std::collections::BTreeSet;

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};

use super::{history::History, pacing::is_stopped_wait};
use crate::{
    context::Context,
    journal::{Entry, Event, Kind},
    state::RunState,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// No event has had to wait for another branch so far.
    #[default]
    Watching,
    /// The signals before this entry count as missed. A steady flow of later ones must not delay the function forever.
    Before(u64),
    Done,
}

#[derive(Debug, Default)]
pub(super) struct CatchUp {
    phase: Phase,
    /// The waits for signals that the function has requested since it received its last outcome.
    recent_waits: BTreeSet<String>,
    /// The time of that outcome.
    woken_at: i64,
    /// The elapsed sleep that may begin, and the outcome before which it belongs, or 0.
    admitted: Option<(String, u64)>,
}

/// Returns the due time of a sleep that ends at once, which is 0 for `now`.
fn elapsed(cx: &Context<'_>, request: &WorkflowRequest) -> Option<i64> {
    let Some(Request::Sleep(sleep)) = &request.request else { return None };
    let has_ended =
        if sleep.until_ms == 0 { sleep.duration_ms == 0 } else { sleep.until_ms <= cx.now.wall };
    has_ended.then_some(sleep.until_ms)
}

impl CatchUp {
    pub(super) fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Before(_))
    }

    /// Returns true if the operation must not begin yet.
    pub(super) fn holds(&self, cx: &Context<'_>, request: &WorkflowRequest, kind: Kind) -> bool {
        let is_admitted = self.admitted.as_ref().is_some_and(|it| it.0 == request.name);
        self.is_active() && (kind.has_effect() || elapsed(cx, request).is_some() && !is_admitted)
    }

    /// `requests` counts those that have not begun.
    pub(super) fn observe(&mut self, state: &RunState, history: &History, requests: usize) {
        if self.phase == Phase::Watching
            && history.waiters() + requests > 1
            && has_event(state, history, u64::MAX)
        {
            self.phase = Phase::Before(state.entries);
        }
    }

    pub(super) fn on_request(
        &mut self,
        cx: &Context<'_>,
        state: &RunState,
        history: &History,
        request: &WorkflowRequest,
    ) {
        if self.phase != Phase::Done && matches!(request.request, Some(Request::Signal(_))) {
            self.recent_waits.insert(request.name.clone());
        }
        self.observe(state, history, 1);
        // The wait with which this sleep races may follow. A fixed deadline also keeps its place after a slow step.
        let may_race = elapsed(cx, request).is_some_and(|until_ms| match self.phase {
            Phase::Watching => until_ms != 0 || !history.signals.is_empty(),
            Phase::Before(_) => false,
            Phase::Done => until_ms != 0,
        });
        if may_race {
            self.phase = Phase::Before(state.entries);
        }
    }

    pub(super) fn on_woken(&mut self, outcome_at: i64) {
        self.recent_waits.clear();
        self.woken_at = outcome_at;
    }

    /// Later events have not been missed, but compete with the effect.
    pub(super) fn on_begun(&mut self, kind: Kind) {
        if kind.has_effect() && !self.is_active() {
            self.end(true);
        }
    }

    pub(super) fn has_missed_event(&self, state: &RunState, history: &History) -> bool {
        matches!(self.phase, Phase::Before(entry) if has_event(state, history, entry))
    }

    pub(super) fn end(&mut self, is_final: bool) {
        self.phase = if is_final { Phase::Done } else { Phase::Watching };
    }

    /// Lets the earliest elapsed sleep begin, unless a missed event is older. Returns its name, and whether it comes first.
    pub(super) fn admit<'a>(
        &mut self,
        cx: &Context<'_>,
        state: &RunState,
        history: &History,
        requests: impl Iterator<Item = &'a WorkflowRequest>,
    ) -> Option<(String, bool)> {
        if history.peek().is_some_and(|(_, next)| is_stopped_wait(next)) {
            return None;
        }
        let (until_ms, name) =
            requests.filter_map(|it| Some((elapsed(cx, it)?, &it.name))).min()?;
        let mut waits = state.waiting.iter().filter(|it| it.has_signal);
        let mut is_first = history.order.is_open() && !cx.has_old_nodes;
        if until_ms == 0 {
            // A wait that began together with the sleep polls for its signal.
            is_first &=
                !waits.any(|it| self.recent_waits.contains(&it.name) && it.since >= self.woken_at);
        } else {
            let signals = waits.filter_map(|it| history.signals.arrived_at(&it.target));
            if signals.chain(history.peek().map(|(_, it)| it.at)).any(|at| at <= until_ms) {
                return None;
            }
        }
        // A replay must keep this place too, even if no outcome follows it yet.
        let before = if is_first { history.position() } else { 0 };
        self.admitted = Some((name.clone(), before));
        Some((name.clone(), is_first))
    }

    /// Gives the entry of the admitted sleep its place.
    pub(super) fn place(&mut self, entries: &mut [Entry]) {
        let Some((name, before)) = &self.admitted else { return };
        let is_own = |it: &&mut Entry| it.event == Event::Ended && it.name == *name && !it.refused;
        if let Some(entry) = entries.iter_mut().find(is_own) {
            entry.before = *before;
            self.admitted = None;
        }
    }
}

/// Returns true if the function can receive an outcome, or a signal that arrived before the entry `limit`.
fn has_event(state: &RunState, history: &History, limit: u64) -> bool {
    let mut waits = state.waiting.iter().filter(|it| it.has_signal);
    // An outcome that is missing, such as a permit after a retry, also holds back the signals.
    let may_receive =
        history.order.first_unreleased().is_none() || history.order.skippable().is_some();
    history.peek().is_some()
        || may_receive
            && waits.any(|it| {
                history.is_requested(&it.name)
                    && history.signals.arrival(&it.target).is_some_and(|entry| entry < limit)
            })
}
