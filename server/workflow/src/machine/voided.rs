//! Finds the entries of a journal that no longer count after a retry, a fork or a skipped signal.

use std::collections::{BTreeMap, BTreeSet};

use super::errors::has_effect;
use crate::journal::{Entry, Event, Kind, races_of};

/// Returns the numbers of those entries. Also marks the operations that the function need not request again, because it may
/// take another path.
pub(super) fn find(entries: &mut [Entry]) -> BTreeSet<u64> {
    if !entries.iter().any(|it| matches!(it.event, Event::Retried | Event::Skipped | Event::Forked))
    {
        return BTreeSet::new();
    }
    let mut retried_from = u64::MAX;
    let mut skipped_from = u64::MAX;
    let mut voided = BTreeSet::new();
    let times = Vec::from_iter(entries.iter().map(|it| it.at));
    let mut retried = Vec::new();
    for (at, entry) in entries.iter_mut().enumerate().rev() {
        let number = at as u64;
        entry.is_optional = number > skipped_from && entry.kind.is_some_and(Kind::is_wait);
        match entry.event {
            Event::Retried => retried_from = retried_from.min(entry.from),
            Event::Skipped => {
                skipped_from = skipped_from.min(entry.from);
                voided.insert(entry.from);
            }
            _ => {}
        }
        if number >= retried_from {
            let failed_at = usize::try_from(retried_from).map_or(0, |from| times[from]);
            // The function has requested such an operation before it saw the error, so it does that again.
            let is_required = has_effect(entry)
                && entry.error.is_none()
                && !entry.abandoned
                && entry.since < failed_at;
            entry.is_optional = !is_required;
            retried.push((number, entry));
        }
    }
    let mut failures = Failures::default();
    for (number, entry) in retried.into_iter().rev() {
        voided.extend(failures.include(entry).then_some(number));
        entry.abandoned = false;
    }
    add_lost_permits(entries, &mut voided);
    voided
}

/// Adds the limits whose permits the run must acquire again. A retried run has released them, and a fork never had them.
fn add_lost_permits(entries: &[Entry], voided: &mut BTreeSet<u64>) {
    let mut has_lost_permits = false;
    let mut limits = BTreeSet::new();
    let mut winners = BTreeMap::new();
    let stops = entries
        .iter()
        .zip(0..)
        .filter(|(it, at)| it.event == Event::Stopped && !voided.contains(at));
    let stopped = BTreeSet::from_iter(stops.map(|(it, _)| it.name.as_str()));
    for (at, entry) in entries.iter().enumerate().rev() {
        let number = at as u64;
        let name = entry.name.as_str();
        has_lost_permits |= matches!(entry.event, Event::Retried | Event::Forked);
        if has_lost_permits && entry.kind == Some(Kind::Race) && !voided.contains(&number) {
            winners.insert(name, entry.target.as_str());
        } else if entry.kind == Some(Kind::Limit) {
            let is_repeated = !limits.insert(name);
            let has_lost_race = races_of(name)
                .any(|(race, branch)| winners.get(race).is_some_and(|winner| branch != *winner));
            let needs_no_permit =
                has_lost_race || stopped.contains(name) || entry.ordered && entry.error.is_some();
            voided
                .extend((has_lost_permits && (is_repeated || !needs_no_permit)).then_some(number));
        }
    }
}

/// The errors that one retry discards.
#[derive(Default)]
struct Failures {
    /// The names of the operations that have failed.
    operations: BTreeSet<String>,
    /// True once the run has stopped all operations.
    is_closed: bool,
}

impl Failures {
    /// Returns true if the next entry is an error, a stop, a race that an error has decided, or a repeatable operation.
    fn include(&mut self, entry: &Entry) -> bool {
        match entry.event {
            Event::Retried => *self = Self::default(),
            Event::Cancelled | Event::Failing => self.is_closed = true,
            Event::Stopped => return true,
            Event::Ended if entry.kind == Some(Kind::Race) => {
                let winner = format!("{}/{}/", entry.name, entry.target);
                let first = self.operations.range(winner.clone()..).next();
                return self.is_closed || first.is_some_and(|name| name.starts_with(&winner));
            }
            Event::Ended if entry.error.is_some() && !entry.abandoned => {
                self.operations.insert(entry.name.clone());
            }
            _ => {}
        }
        entry.error.is_some() || entry.repeatable
    }
}
