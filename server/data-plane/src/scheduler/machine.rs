//! Decides which occurrences are fired, retried, completed and forgotten. A pure state machine with no clock and no
//! I/O.
//!
//! An *occurrence* is one due time of a schedule. A *pass* is a scan of all due occurrences in the node's replica of
//! the schedules, in order of due time. Between passes, only newly due occurrences are read.
//!
//! An occurrence stays due in the replica until the cluster has committed its result. To avoid firing it twice, the
//! machine remembers each fired occurrence until a pass no longer finds it.

use std::collections::HashMap;

use callboard_types::{
    ActorId, CallError, DueCursor, Millis, Occurrence, OccurrenceResult, Tick,
    host_settings::RetryPolicy,
    planted::{self, Bug},
};

use crate::deliveries::result::UNKNOWN_TARGET_TIMEOUT_MS;

/// The maximum number of calls in flight. Further occurrences stay due until there is capacity.
pub(super) const FIRINGS_MAX: usize = 16_384;
/// The maximum number of uncommitted results. At this limit, no further occurrence is fired.
pub(super) const RESULTS_MAX: usize = 16_384;
/// The initial and maximum delay before an occurrence is retried, in milliseconds.
const PAUSE_MS: (u64, u64) = (20, 5_000);
/// The delay before an occurrence with an unknown type or system is checked again, in milliseconds.
const UNKNOWN_PAUSE_MS: u64 = 1_000;
/// How long this node's replica may take to reflect a committed result, in milliseconds. An occurrence that is still
/// due after this time is treated as a new one.
const LAG_MAX_MS: u64 = 10_000;
/// The age in milliseconds above which an occurrence is *restamped*. Normally every node uses the due time as the
/// call's creation time. A restamped call uses the current time, because the target would reject it as too old
/// otherwise.
const RESTAMP_AGE_MS: i64 = callboard_types::limits::OUTCOME_WINDOW_MS / 2;
/// The age above which a confirmation reports that the occurrence may have been restamped. It is lower than
/// [`RESTAMP_AGE_MS`] to allow for clock differences between nodes.
const RESTAMPED_AGE_MS: i64 = callboard_types::limits::OUTCOME_WINDOW_MS / 4;

/// Identifies a firing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct FiringId {
    schedule: u64,
    generation: u64,
    number: u64,
}

impl From<&Occurrence> for FiringId {
    fn from(one: &Occurrence) -> Self {
        Self { schedule: one.at.schedule, generation: one.generation, number: one.number }
    }
}

impl From<&OccurrenceResult> for FiringId {
    fn from(end: &OccurrenceResult) -> Self {
        Self { schedule: end.schedule, generation: end.generation, number: end.number }
    }
}

/// The progress of a firing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The call is in flight.
    InFlight,
    /// The call failed temporarily and waits until this time. The next scan then fires the occurrence again if it is
    /// still due.
    Pausing(Tick),
    /// The firing has completed, but its result is not committed yet.
    Ended,
    /// The result was committed at this tick. This node's replica may still show the occurrence as due.
    Committed(Tick),
}

#[derive(Debug)]
struct Firing {
    stage: Stage,
    due: Millis,
    attempts: u32,
    /// The number of times that the action has failed.
    failures: u32,
    /// When an attempt first failed because the action was unknown.
    unknown_since: Option<Tick>,
    /// True if the last attempt found no host.
    lacks_host: bool,
    fired_at: Millis,
    /// The target and the request id, for the confirmation.
    target: ActorId,
    request_id: String,
    /// True if attempts may have carried different creation times.
    restamped: bool,
    /// The last pass that returned the occurrence.
    seen: u64,
}

/// This node's responsibility for an occurrence.
#[derive(Debug)]
pub(super) enum Assignment {
    /// This node fires the occurrence.
    Mine,
    /// Another node fires the occurrence, or no node can at the moment.
    NotMine,
    /// The type or system is not known on this node yet, so the occurrence is checked again later.
    Unknown,
    /// The occurrence can never be fired, and this node reports the error.
    Unfireable(CallError),
}

/// An occurrence to fire now.
#[derive(Debug)]
pub(super) struct Fire {
    /// The id to pass to [`Firings::on_result`].
    pub(super) ticket: u64,
    /// The occurrence.
    pub(super) occurrence: Occurrence,
    /// The creation time of the call.
    pub(super) created_at: Millis,
    /// The number of earlier failures of the action.
    pub(super) tries: u32,
}

/// The result of an attempt.
#[derive(Debug)]
pub(super) enum AttemptResult {
    /// The occurrence has completed, with an error if it failed.
    Completed(Option<CallError>),
    /// The attempt failed temporarily and is retried.
    Again,
    /// The target's type has no host. The attempt is retried, at the latest when a host connects to this node.
    NoHost,
    /// The action is unknown. The attempt is retried for as long as a delivery would be.
    Unknown(Option<CallError>),
    /// The action failed and is retried according to its policy.
    Failed(RetryPolicy, Option<CallError>),
}

/// A firing whose result is committed, to be confirmed to its target.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CompletedFiring {
    pub(super) target: ActorId,
    pub(super) request_id: String,
    pub(super) restamped: bool,
}

/// The current time for one step of the state machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Now {
    pub(super) tick: Tick,
    pub(super) wall: Millis,
}

/// All firings of one node.
#[derive(Debug, Default)]
pub(super) struct Firings {
    known: HashMap<FiringId, Firing>,
    tickets: HashMap<u64, FiringId>,
    ticket: u64,
    results: Vec<OccurrenceResult>,
    /// The number of results that are being reported to the cluster.
    reporting: usize,
    /// The position of the scan over due occurrences.
    after: DueCursor,
    /// The number of the current pass.
    pass: u64,
    /// When the current pass started, or `None` if it has finished.
    passing: Option<Tick>,
    /// True if occurrences before the scan's position may have changed.
    stale: bool,
    /// The latest wall-clock time seen.
    wall: Millis,
    /// A lower bound on when the first retry delay ends.
    pause_ends: Option<Tick>,
    /// When occurrences with unknown types or systems are checked again.
    unknown_until: Option<Tick>,
}

impl Firings {
    /// Requests a new pass over all due occurrences, because earlier ones may have changed.
    pub(super) fn request_pass(&mut self) {
        self.stale = true;
    }

    /// Ends the retry delays of the firings that found no host. They are fired by their target's owner, which is the
    /// node that the host must connect to.
    pub(super) fn on_host_arrived(&mut self) {
        for firing in self.known.values_mut().filter(|firing| firing.lacks_host) {
            if let Stage::Pausing(until) = &mut firing.stage {
                *until = Tick::default();
                self.stale = true;
            }
        }
    }

    /// Returns true if a new pass is needed.
    pub(super) fn is_stale(&self) -> bool {
        self.stale
    }

    /// Starts a pass.
    pub(super) fn begin_pass(&mut self, now: Now) {
        self.stale = false;
        self.pass += 1;
        self.passing = Some(now.tick);
        self.unknown_until = None;
        self.after = DueCursor::default();
    }

    /// Returns the position of the next page and its maximum size.
    pub(super) fn next_page(&self, most: usize) -> (DueCursor, usize) {
        let ends = self.results.len() + self.reporting;
        let flying = FIRINGS_MAX.saturating_sub(self.tickets.len());
        let capacity = if ends >= RESULTS_MAX { 0 } else { flying };
        (self.after, capacity.min(most))
    }

    /// Returns true while a pass is unfinished because it is waiting for capacity.
    pub(super) fn is_pass_unfinished(&self) -> bool {
        self.passing.is_some()
    }

    /// Returns true if there are results to report to the cluster.
    pub(super) fn has_results(&self) -> bool {
        !self.results.is_empty()
    }

    /// Handles the next page of due occurrences and returns the ones to fire. `last` is true for the final page.
    pub(super) fn on_page(
        &mut self,
        now: Now,
        page: Vec<Occurrence>,
        last: bool,
        assignment: impl Fn(&Occurrence) -> Assignment,
    ) -> Vec<Fire> {
        if now.wall < self.wall {
            // The clock was set back, so occurrences that the scan has passed may not be due yet.
            self.stale = true;
        }
        self.wall = now.wall;
        let mut fires = Vec::new();
        for occurrence in page {
            self.after = self.after.max(occurrence.at);
            if occurrence.at.due > now.wall {
                continue;
            }
            let name = FiringId::from(&occurrence);
            if let Some(known) = self.known.get_mut(&name) {
                known.seen = self.pass;
                if !known.is_to_fire(now.tick) {
                    continue;
                }
            }
            match assignment(&occurrence) {
                Assignment::Mine => fires.push(self.fire(now, name, occurrence)),
                Assignment::NotMine => {}
                Assignment::Unknown => {
                    let retry_at = now.tick.plus_millis(UNKNOWN_PAUSE_MS);
                    self.unknown_until.get_or_insert(retry_at);
                }
                Assignment::Unfireable(error) => self.give_up(now, name, &occurrence, error),
            }
        }
        if last {
            self.end_pass(now);
        }
        fires
    }

    fn fire(&mut self, now: Now, name: FiringId, occurrence: Occurrence) -> Fire {
        self.ticket += 1;
        self.tickets.insert(self.ticket, name);
        let pass = self.pass;
        let firing = self.known.entry(name).or_insert_with(|| Firing::new(&occurrence, pass));
        firing.stage = Stage::InFlight;
        firing.attempts += 1;
        firing.fired_at = now.wall;
        if planted::is(Bug::FiringEndedEarly) {
            self.results.push(firing.end(name, None));
        }
        let age = now.wall.0.saturating_sub(occurrence.at.due.0);
        firing.restamped |= age > RESTAMPED_AGE_MS;
        let created_at = if age > RESTAMP_AGE_MS { now.wall } else { occurrence.at.due };
        Fire { ticket: self.ticket, occurrence, created_at, tries: firing.failures }
    }

    fn give_up(&mut self, now: Now, name: FiringId, occurrence: &Occurrence, error: CallError) {
        let pass = self.pass;
        let firing = self.known.entry(name).or_insert_with(|| Firing::new(occurrence, pass));
        firing.stage = Stage::Ended;
        firing.fired_at = now.wall;
        self.results.push(firing.end(name, Some(error)));
    }

    /// Finishes a scan of the due occurrences, and forgets the firings that are no longer due. Firings that are in
    /// flight or have an uncommitted result are always kept.
    fn end_pass(&mut self, now: Now) {
        let Some(began) = self.passing.take() else { return };
        let pass = self.pass;
        let mut pause_ends = None;
        self.known.retain(|_, firing| match firing.stage {
            Stage::InFlight | Stage::Ended => true,
            Stage::Pausing(until) if firing.seen == pass => {
                pause_ends = Some(pause_ends.map_or(until, |first: Tick| first.min(until)));
                true
            }
            Stage::Pausing(_) => false,
            // An occurrence that still appears as due this long after its commit is a new one with the same id.
            Stage::Committed(since) => {
                let lags = since.plus_millis(LAG_MAX_MS) > now.tick;
                lags && (firing.seen == pass || since >= began)
            }
        });
        self.pause_ends = pause_ends;
    }

    /// Handles the result of an attempt. `jitter` is an arbitrary number that spreads out retries.
    pub(super) fn on_result(&mut self, now: Now, ticket: u64, ending: AttemptResult, jitter: u64) {
        let Some(name) = self.tickets.remove(&ticket) else { return };
        let Some(firing) = self.known.get_mut(&name) else { return };
        firing.lacks_host = matches!(ending, AttemptResult::NoHost);
        let ending = match ending {
            AttemptResult::Failed(policy, error) => {
                firing.failures += 1;
                match policy.pause_after(firing.failures) {
                    Some(pause) => {
                        let until = now.tick.plus_millis(pause);
                        firing.stage = Stage::Pausing(until);
                        let first = self.pause_ends.map_or(until, |first| first.min(until));
                        self.pause_ends = Some(first);
                        return;
                    }
                    None => AttemptResult::Completed(error),
                }
            }
            AttemptResult::Unknown(error) => {
                let since = *firing.unknown_since.get_or_insert(now.tick);
                let within_timeout = now.tick < since.plus_millis(UNKNOWN_TARGET_TIMEOUT_MS);
                if within_timeout { AttemptResult::Again } else { AttemptResult::Completed(error) }
            }
            ending => ending,
        };
        match ending {
            AttemptResult::Failed(..) | AttemptResult::Unknown(_) => {}
            AttemptResult::Completed(error) => {
                firing.stage = Stage::Ended;
                self.results.push(firing.end(name, error));
            }
            AttemptResult::Again | AttemptResult::NoHost => {
                let doubled = PAUSE_MS.0 << firing.attempts.saturating_sub(1).min(10);
                let pause = doubled.min(PAUSE_MS.1);
                let pause = pause / 2 + jitter % (pause / 2 + 1);
                let until = now.tick.plus_millis(pause);
                firing.stage = Stage::Pausing(until);
                self.pause_ends = Some(self.pause_ends.map_or(until, |first| first.min(until)));
            }
        }
    }

    /// Returns when the next retry delay ends. A pass then fires the waiting occurrence.
    pub(super) fn next_pause(&self) -> Tick {
        let unknown = self.unknown_until.unwrap_or(Tick::NEVER);
        self.pause_ends.unwrap_or(Tick::NEVER).min(unknown)
    }

    /// Returns true if a call is in flight or a result is not committed yet.
    pub(super) fn is_busy(&self) -> bool {
        !self.tickets.is_empty() || self.has_results() || self.reporting > 0
    }

    /// Returns the number of attempts so far.
    pub(super) fn attempts(&self) -> u64 {
        self.ticket
    }

    /// Returns the latest wall-clock time seen.
    pub(super) fn latest(&self) -> Millis {
        self.wall
    }

    /// Takes results to report to the cluster. Pass them back to [`on_committed`](Self::on_committed) or
    /// [`on_commit_failed`](Self::on_commit_failed).
    pub(super) fn take_results(&mut self, most: usize) -> Vec<OccurrenceResult> {
        let count = self.results.len().min(most);
        let ends: Vec<OccurrenceResult> = self.results.drain(..count).collect();
        self.reporting += ends.len();
        ends
    }

    /// Returns the due time and number of attempts of a result's occurrence.
    pub(super) fn due_of(&self, end: &OccurrenceResult) -> Option<(Millis, u32)> {
        self.known.get(&FiringId::from(end)).map(|firing| (firing.due, firing.attempts))
    }

    /// Requeues results that could not be committed.
    pub(super) fn on_commit_failed(&mut self, mut ends: Vec<OccurrenceResult>) {
        self.reporting -= ends.len();
        ends.append(&mut self.results);
        self.results = ends;
    }

    /// Records that results were committed. Returns the firings to confirm to their targets.
    pub(super) fn on_committed(
        &mut self,
        now: Now,
        ends: &[OccurrenceResult],
    ) -> Vec<CompletedFiring> {
        self.reporting -= ends.len();
        // Request another scan, which forgets these firings once the node's replica no longer lists them as due.
        self.stale = true;
        let mut completed = Vec::with_capacity(ends.len());
        for end in ends {
            let Some(firing) = self.known.get_mut(&FiringId::from(end)) else { continue };
            firing.stage = Stage::Committed(now.tick);
            if firing.attempts > 0 {
                completed.push(CompletedFiring {
                    target: firing.target.clone(),
                    request_id: std::mem::take(&mut firing.request_id),
                    restamped: firing.restamped,
                });
            }
        }
        completed
    }

    /// Returns how long the oldest firing without a committed result has been due, in milliseconds.
    pub(super) fn oldest_ms(&self, now: Now) -> i64 {
        let open =
            self.known.values().filter(|firing| !matches!(firing.stage, Stage::Committed(_)));
        open.map(|firing| now.wall.0.saturating_sub(firing.due.0)).max().unwrap_or(0)
    }
}

impl Firing {
    fn new(occurrence: &Occurrence, seen: u64) -> Self {
        Self {
            stage: Stage::InFlight,
            due: occurrence.at.due,
            attempts: 0,
            failures: 0,
            unknown_since: None,
            lacks_host: false,
            fired_at: Millis::default(),
            target: occurrence.target.clone(),
            request_id: occurrence.request_id(),
            restamped: false,
            seen,
        }
    }

    fn is_to_fire(&self, now: Tick) -> bool {
        matches!(self.stage, Stage::Pausing(until) if until <= now)
    }

    fn end(&self, name: FiringId, error: Option<CallError>) -> OccurrenceResult {
        let FiringId { schedule, generation, number } = name;
        OccurrenceResult { schedule, generation, number, fired_at: self.fired_at, error }
    }
}

#[cfg(test)]
mod tests;
