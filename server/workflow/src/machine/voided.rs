//! Finds the entries of a journal that no longer count after a retry, a fork or a skipped signal.

use std::collections::BTreeSet;

use crate::journal::{Entry, Event, Kind};

/// Returns the numbers of those entries. Also marks the operations that the function need not request again, because it may
/// take another path.
pub(super) fn find(entries: &mut [Entry]) -> BTreeSet<u64> {
    let mut retried_from = u64::MAX;
    let mut skipped_from = u64::MAX;
    let mut has_lost_permits = false;
    let mut voided = BTreeSet::new();
    let mut limits = BTreeSet::new();
    let mut retried = Vec::new();
    for (at, entry) in entries.iter_mut().enumerate().rev() {
        let number = at as u64;
        // A retried run has released its permits, and a fork never had them.
        has_lost_permits |= matches!(entry.event, Event::Retried | Event::Forked);
        if entry.kind == Some(Kind::Limit) {
            // A request that had failed keeps its error, unless a node of release 0.2.0 has repeated it.
            let is_last = limits.insert(entry.name.clone());
            let stays = is_last && entry.ordered && entry.error.is_some();
            voided.extend((has_lost_permits && !stays).then_some(number));
        }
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
            retried.push((number, entry));
        }
    }
    let mut failures = Failures::default();
    for (number, entry) in retried.into_iter().rev() {
        voided.extend(failures.include(entry).then_some(number));
        entry.is_optional = true;
        entry.abandoned = false;
    }
    voided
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
    /// Returns true if the next entry is an error, a race that an error has decided, or a repeatable operation.
    fn include(&mut self, entry: &Entry) -> bool {
        match entry.event {
            Event::Retried => *self = Self::default(),
            Event::Cancelled | Event::Failing => self.is_closed = true,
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
