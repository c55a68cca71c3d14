//! Decisions that are stored only once the function has continued without an exception.
//!
//! A bug in one branch ends that branch first, and can make the language cancel its siblings. Storing that as the winner of
//! a race, or as abandoned operations, would change the run's path even after the bug is fixed.

use std::collections::{BTreeMap, BTreeSet};

use callboard_proto::host::v1::WorkflowRequest;
use callboard_types::Tick;

use super::{
    dropped_signals, history::History, late_outcomes, lifecycle::warn, permits, request,
    sending::release_permit,
};
use crate::{
    context::Context,
    journal::{Entry, Event, Kind, branch_of, is_loser},
    pending::{Pending, Stop},
    state::RunState,
};

/// How long a decision waits for the function's next request, in milliseconds.
const WAIT_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Tentative {
    /// Each race with its winner, and the values for [`Entry::before`] and [`Entry::shielded`].
    races: Vec<(String, String, u64, bool)>,
    abandoned: Vec<String>,
    /// The entries of the operations that were abandoned before they began. A replay could begin them otherwise.
    unbegun: BTreeMap<String, Entry>,
    /// The limits whose permits the function has released, which a `finally` block also does after a bug.
    released: BTreeSet<String>,
    /// When the first of them was added.
    since: Option<Tick>,
}

impl Tentative {
    pub(super) fn is_empty(&self) -> bool {
        self.since.is_none()
    }

    pub(super) fn is_overdue(&self, now: Tick) -> bool {
        self.since.is_some_and(|since| since.plus_millis(WAIT_MS) <= now)
    }

    /// Returns true if the name is that of a decided race, or is in its scope.
    pub(super) fn covers(&self, name: &str) -> bool {
        self.races.iter().any(|(race, ..)| name == race || branch_of(name, race).is_some())
    }

    pub(super) fn has_lost(&self, name: &str) -> bool {
        self.races.iter().any(|(race, winner, ..)| is_loser(name, race, winner))
    }

    pub(super) fn add_winner(
        &mut self,
        race: WorkflowRequest,
        winner: String,
        before: u64,
        now: Tick,
    ) {
        self.races.push((race.name, winner, before, race.shielded));
        self.since.get_or_insert(now);
    }

    /// Returns true if one of the decisions stops the operation.
    pub(super) fn stops(&self, name: &String) -> bool {
        self.has_lost(name) || self.abandoned.contains(name)
    }

    pub(super) fn abandon(
        &mut self,
        name: &String,
        state: &RunState,
        history: &History,
        now: Tick,
    ) {
        // In a replay, the function may have received the outcome before.
        let is_late =
            || history.is_replayed() && history.unfixed_outcomes().any(|it| it.name == *name);
        if (state.waiting.position(name).is_some() || is_late()) && !self.abandoned.contains(name) {
            self.abandoned.push(name.clone());
            self.since.get_or_insert(now);
        }
    }

    /// A limit needs no entry, because any replay may acquire a permit and return it.
    pub(super) fn abandon_unbegun(&mut self, request: &WorkflowRequest, now: Tick) {
        if !permits::is_limit(request) {
            self.unbegun.insert(request.name.clone(), request::refusal(request, Stop::Abandoned));
            self.since.get_or_insert(now);
        }
    }

    pub(super) fn release(&mut self, name: &str, now: Tick) {
        self.released.insert(name.to_owned());
        self.since.get_or_insert(now);
    }

    /// Returns true if a branch or another run may be waiting for one of the decisions.
    pub(super) fn is_urgent(&self) -> bool {
        !self.abandoned.is_empty() || !self.released.is_empty()
    }

    /// Returns false until the races are stored, because the permits must wait for their losers.
    pub(super) fn has_releases(&self) -> bool {
        !self.released.is_empty() && self.races.is_empty()
    }

    /// Returns the released permits. A replay after a retry acquires permits again, and may need them back to continue.
    pub(super) fn confirm_releases(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
    ) {
        self.released.retain(|name| {
            release_permit(cx, state, history, name);
            // Its permit may still arrive before the operation is stopped.
            self.abandoned.contains(name) && state.waiting.position(name).is_some()
        });
    }

    fn check_signals(&self, cx: &mut Context<'_>, state: &mut RunState, history: &History) {
        let stopped = state.waiting.iter().filter(|it| !it.shielded && it.stop.is_none());
        let undelivered = history.unfixed_outcomes().filter(|it| !it.shielded);
        let operations = (stopped.map(|it| (it.kind, it.name.as_str())))
            .chain(undelivered.filter_map(|it| Some((it.kind?, it.name.as_str()))));
        let dropped = dropped_signals::of_losers(history, operations, |name| self.has_lost(name));
        dropped_signals::report(cx, state, dropped);
        let is_abandoned = |it: &Pending| self.abandoned.contains(&it.name) && !it.shielded;
        dropped_signals::check_stopped(cx, state, history, is_abandoned);
    }

    /// Stores the decisions, and stops the operations that they end. Returns the names of the new entries whose
    /// outcomes the function has already received.
    pub(super) fn confirm(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
    ) -> Vec<String> {
        self.check_signals(cx, state, history);
        for (race, winner, before, shielded) in &self.races {
            state.operations += 1;
            state.skippable.clear();
            let entry =
                Entry { kind: Some(Kind::Race), since: cx.now.wall, ..Entry::new(Event::Ended) };
            cx.record(Entry {
                name: race.clone(),
                target: winner.clone(),
                before: *before,
                shielded: *shielded,
                ..entry
            });
        }
        self.confirm_releases(cx, state, history);
        let Self { races, abandoned, mut unbegun, .. } = std::mem::take(self);
        // The function has received all the winners by now, so a replay must do that before it sees a stopped loser.
        for (race, winner, ..) in &races {
            state
                .waiting
                .stop(cx, Stop::Abandoned, |it| is_loser(&it.name, race, winner) && !it.shielded);
        }
        // An SDK may abandon the losers of a shielded race, which are meant to stop.
        let is_clean_up = |it: &&Pending| {
            it.shielded
                && abandoned.contains(&it.name)
                && !history.is_loser(&it.name)
                && races.iter().all(|(race, winner, ..)| !is_loser(&it.name, race, winner))
        };
        let clean_up = state.waiting.iter().find(is_clean_up).filter(|_| state.cancelled);
        if let Some(Pending { name, .. }) = clean_up {
            let text = format!(
                "after the run's cancellation, the function has cancelled the branch that waited for the shielded \
                 operation {name:?}. Let that branch end, move its clean-up into the function, or use `undo`"
            );
            warn(cx, state, "STEP_NOT_AWAITED", text);
        }
        state.waiting.stop(cx, Stop::Abandoned, |it| abandoned.contains(&it.name));
        late_outcomes::stop(cx, history, |it| {
            let has_lost = races.iter().any(|(race, winner, ..)| is_loser(&it.name, race, winner));
            has_lost && !it.shielded || abandoned.contains(&it.name)
        });
        unbegun.retain(|name, _| history.get(name).is_none() && !request::is_journal_full(state));
        let mut answered: Vec<String> = races.into_iter().map(|(race, ..)| race).collect();
        for (name, entry) in unbegun {
            cx.record(entry);
            answered.push(name);
        }
        answered
    }
}
