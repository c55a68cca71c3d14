//! Lets a function receive the events that it has missed, as if it had been running.
//!
//! The events are outcomes, signals, past deadlines and the run's cancellation. They reach the function one at a time,
//! oldest first. An *instant* operation takes no time, so it precedes the next event. Steps, calls and children wait for
//! the last one, or a branch would start a step in a race that it has long lost.

use std::collections::BTreeSet;

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};

use super::{history::History, pacing::is_stopped_wait, signals::Signals};
use crate::{
    context::Context,
    journal::{Entry, Event, Kind},
    pending::Pending,
    state::RunState,
};

/// The number of instant operations that may precede one event. A loop of them must not starve the other branches.
const INSTANT_OPERATIONS_MAX: u32 = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// No event has had to wait for another branch so far.
    #[default]
    Watching,
    /// The signals before this entry count as missed. A steady flow of later ones must not delay the function forever.
    Before(u64),
    /// The execution has begun an effect, with which later events compete.
    Live,
}

/// When an operation ends that does not have to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    AtOnce,
    /// A deadline that has passed, in Unix milliseconds.
    At(i64),
}

impl Due {
    fn of(cx: &Context<'_>, history: &History, request: &WorkflowRequest) -> Option<Self> {
        let is_instant = match request.request.as_ref()? {
            Request::Sleep(sleep) if sleep.until_ms != 0 => {
                return (sleep.until_ms <= cx.now.wall).then_some(Self::At(sleep.until_ms));
            }
            Request::Sleep(sleep) => sleep.duration_ms == 0,
            Request::Signal(wait) => {
                wait.timeout_ms == Some(0) && history.signals.arrival(&wait.signal).is_none()
            }
            Request::Tell(_) => true,
            Request::Patch(_) => history.is_past_earlier_executions(),
            _ => false,
        };
        is_instant.then_some(Self::AtOnce)
    }
}

/// The latest events that the function has received. Without an outage, no later signal would have arrived yet.
#[derive(Debug, Default)]
struct Present {
    /// The number of an outcome's entry, or of a signal's. It is absent if the present is unknown.
    entry: Option<u64>,
    /// The due time of a past deadline.
    deadline: i64,
}

impl Present {
    fn has_signal(&self, signals: &Signals, name: &str) -> bool {
        self.entry.is_none_or(|entry| signals.arrival(name).is_some_and(|it| it < entry))
            || signals.arrived_at(name).is_some_and(|at| at <= self.deadline)
    }
}

#[derive(Debug, Default)]
pub(super) struct CatchUp {
    present: Present,
    phase: Phase,
    /// The waits for signals that the function has requested since it received its last outcome.
    recent_waits: BTreeSet<String>,
    /// The time of that outcome.
    woken_at: i64,
    /// The number of instant operations since the last event.
    instant_operations: u32,
    /// The due operation that may begin, and the outcome before which it belongs, or 0.
    admitted: Option<(String, u64)>,
}

impl CatchUp {
    /// A retry or a fork requests old operations again, and the deadlines that race them may have passed since.
    pub(super) fn on_loaded(&mut self, history: &History) {
        if history.is_repaired {
            self.phase = Phase::Before(history.len());
        }
    }

    pub(super) fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Before(_))
    }

    /// Returns true if the operation must not begin yet.
    pub(super) fn holds(
        &self,
        cx: &Context<'_>,
        history: &History,
        request: &WorkflowRequest,
    ) -> bool {
        if !self.is_active() || self.admitted.as_ref().is_some_and(|it| it.0 == request.name) {
            return false;
        }
        // An old node would not stop a wait that began after the cancellation.
        let is_unstoppable = cx.has_old_nodes && history.decisions.is_cancelling();
        let has_effect = matches!(
            request.request,
            Some(Request::Step(_) | Request::Call(_) | Request::Child(_))
        );
        has_effect || is_unstoppable || Due::of(cx, history, request).is_some()
    }

    /// `requests` counts those that have not begun.
    pub(super) fn observe(&mut self, state: &RunState, history: &History, requests: usize) {
        let has_rivals = self.phase == Phase::Watching
            && history.waiters() + requests > 1
            && has_event(state, history, u64::MAX);
        if has_rivals || history.decisions.is_cancelling() && !self.is_active() {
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
        if matches!(request.request, Some(Request::Signal(_))) {
            self.recent_waits.insert(request.name.clone());
        }
        self.observe(state, history, 1);
        // The wait with which this operation races may follow.
        let may_race = match Due::of(cx, history, request) {
            Some(Due::AtOnce) => !history.signals.is_empty() || history.peek().is_some(),
            Some(Due::At(_)) => true,
            None => false,
        };
        if may_race && !self.is_active() {
            self.phase = Phase::Before(state.entries);
        }
    }

    pub(super) fn on_woken(&mut self, history: &History, outcome: &Entry) {
        match history.get(&outcome.name).map_or(0, |it| it.occurred) {
            // The journal lacks the due time of a past deadline.
            0 if outcome.kind == Some(Kind::Sleep) && !history.is_replayed() => {
                self.present.entry = None;
            }
            0 => {}
            number => self.present.entry = self.present.entry.max(Some(number)),
        }
        self.recent_waits.clear();
        self.woken_at = outcome.at;
        if outcome.before == 0 || outcome.has_received_signal() {
            self.instant_operations = 0;
        }
    }

    pub(super) fn on_begun(&mut self, cx: &Context<'_>, history: &History, pending: &Pending) {
        match pending.kind {
            Kind::Step | Kind::Call | Kind::Child if !self.is_active() => self.phase = Phase::Live,
            // A patch is never held.
            Kind::Patch if history.is_past_earlier_executions() => {
                self.admitted = next_place(cx, history).map(|at| (pending.name.clone(), at));
            }
            _ => {}
        }
    }

    /// Ends the catch-up, unless an event is left that the function can receive. Returns true if it has ended.
    pub(super) fn try_end(&mut self, state: &RunState, history: &History) -> bool {
        let has_missed_event = history.decisions.is_cancelling()
            || matches!(self.phase, Phase::Before(entry) if has_event(state, history, entry));
        if !has_missed_event {
            self.phase = Phase::Watching;
        }
        !has_missed_event
    }

    /// Ends the catch-up of a function that has returned, unless its branches must still receive the cancellation.
    pub(super) fn try_end_after_return(&mut self, history: &History) -> bool {
        if !history.decisions.is_cancelling() {
            self.phase = Phase::Live;
        }
        !self.is_active()
    }

    /// Lets the earliest due operation begin, unless an event is older. Returns its name.
    pub(super) fn admit<'a>(
        &mut self,
        cx: &Context<'_>,
        state: &RunState,
        history: &History,
        requests: impl Iterator<Item = &'a WorkflowRequest>,
    ) -> Option<String> {
        if history.peek().is_some_and(|(_, next)| is_stopped_wait(next)) {
            return None;
        }
        // No effect begins after a cancellation, even if the function has not received it yet.
        let is_refused = |it: &WorkflowRequest| {
            history.decisions.is_cancelling()
                && !it.shielded
                && matches!(it.request, Some(Request::Tell(_)))
        };
        let candidates = requests.filter(|it| !is_refused(it));
        let candidates = candidates.filter_map(|it| Some((Due::of(cx, history, it)?, &it.name)));
        let (due, name) = candidates.min_by_key(|it| it.0)?;
        let mut waits = state.waiting.iter().filter(|it| it.has_signal);
        match due {
            Due::AtOnce => {
                // A wait that began together with the operation polls for a signal that had arrived by then.
                let is_polled = waits.any(|it| {
                    self.recent_waits.contains(&it.name)
                        && it.since >= self.woken_at
                        && self.present.has_signal(&history.signals, &it.target)
                });
                if is_polled || self.instant_operations >= INSTANT_OPERATIONS_MAX {
                    return None;
                }
                self.instant_operations += 1;
            }
            Due::At(deadline) => {
                let signals = waits.filter_map(|it| history.signals.arrived_at(&it.target));
                let outcome = history.peek().map(|(_, it)| it.occurred_at());
                let mut events = signals.chain(outcome).chain(history.decisions.cancelling_since());
                if events.any(|at| at <= deadline) {
                    return None;
                }
                self.present.deadline = self.present.deadline.max(deadline);
            }
        }
        // A replay must keep this place too, even if no outcome follows it yet.
        let is_placed = history.order.is_open() && !cx.has_old_nodes;
        self.admitted = Some((name.clone(), if is_placed { history.position() } else { 0 }));
        Some(name.clone())
    }

    /// Gives the entry of the admitted operation its place.
    pub(super) fn place(&mut self, entries: &mut [Entry]) {
        let Some((name, before)) = &self.admitted else { return };
        let is_own = |it: &&mut Entry| it.event == Event::Ended && it.name == *name && !it.refused;
        if let Some(entry) = entries.iter_mut().find(is_own) {
            entry.before = *before;
            self.admitted = None;
        }
    }
}

/// Lets the new entries of stopped operations precede the events that the function has not received. They are its own doing.
pub(super) fn place_stops(cx: &mut Context<'_>, history: &History) {
    let Some(before) = next_place(cx, history) else { return };
    let stops = cx.changes.entries.iter_mut().filter(|it| it.event == Event::Ended && it.abandoned);
    stops.for_each(|entry| entry.before = before);
}

/// Returns the value for [`Entry::before`] that lets a new outcome precede the events which the function has not received.
fn next_place(cx: &Context<'_>, history: &History) -> Option<u64> {
    let before = history.position();
    let has_events = history.order.first_unreleased().is_some() || !history.signals.is_empty();
    (has_events && history.order.may_precede(before) && !cx.has_old_nodes).then_some(before)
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
