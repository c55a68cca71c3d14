//! The errors that a function has seen, from which the node plans the retry of a failed run.

use serde::{Deserialize, Serialize};

use crate::{
    journal::{Entry, Kind, UNDO_PREFIX, branch_of, is_loser},
    state::Warning,
    value::is_default,
};

/// The maximum number of names in [`Repeats`].
const NAMES_MAX: usize = 20;

/// The operations that a retry or a fork performs again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Repeats {
    /// The names of the first operations.
    pub repeats: Vec<String>,
    /// The number of further ones.
    pub more_repeats: u32,
    /// True if other operations may run again too, because format 1 does not record them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub incomplete: bool,
    /// The warnings with which a fork begins.
    #[serde(default, skip_serializing_if = "is_default")]
    pub warnings: Vec<Warning>,
}

impl Repeats {
    pub(super) fn add(&mut self, name: &str) {
        match self.repeats.len() < NAMES_MAX {
            true => self.repeats.push(name.to_owned()),
            false => self.more_repeats += 1,
        }
    }

    pub(super) fn append(&mut self, other: &Self) {
        other.repeats.iter().for_each(|name| self.add(name));
        self.more_repeats += other.more_repeats;
    }
}

impl std::fmt::Display for Repeats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names = Vec::from_iter(self.repeats.iter().map(|name| format!("{name:?}")));
        match self.more_repeats {
            _ if self.incomplete => f.write_str(
                "the operations that have failed or were stopped, which release 0.2.0 did not record",
            ),
            _ if names.is_empty() => f.write_str("no operation"),
            0 => f.write_str(&names.join(", ")),
            more => write!(f, "{} and {more} more", names.join(", ")),
        }
    }
}

/// What the retry of a failed run would do. It is stored as JSON in the run's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Repair {
    /// The entry that records the function's failure.
    pub(super) failing_at: u64,
    /// The operations whose errors have led to the failure.
    pub(super) failed: Repeats,
    /// The operations that those errors or the failure have stopped.
    pub(super) stopped: Repeats,
    /// An operation that began after one of those errors. It may be a compensation that the function runs itself.
    pub(super) handler: Option<String>,
}

#[derive(Debug)]
struct Seen {
    entry: u64,
    name: String,
    at: i64,
    after_error: u64,
}

#[derive(Debug, Default)]
pub(super) struct Errors {
    seen: Vec<Seen>,
    /// The entry of the latest error that the function has received, or 0.
    pub(super) received: u64,
    /// The latest error after which the function has performed an operation with an effect, and that operation.
    continued: (u64, String),
    /// The entries and the names of the aborted operations that may have had an effect.
    aborted: Vec<(u64, String)>,
    /// The decided races, each with its winner.
    races: Vec<(String, String)>,
}

/// Returns true for the end of an operation that may have had an effect outside the run.
pub(super) fn has_effect(entry: &Entry) -> bool {
    entry.kind.is_some_and(Kind::has_effect)
        && !entry.refused
        && !entry.name.starts_with(UNDO_PREFIX)
}

impl Errors {
    /// Returns the entry of the latest error, or 0.
    pub(super) fn latest(&self) -> u64 {
        self.seen.last().map_or(0, |it| it.entry)
    }

    pub(super) fn on_released(&mut self, number: u64) {
        if self.seen.binary_search_by_key(&number, |it| it.entry).is_ok() {
            self.received = self.received.max(number);
        }
    }

    pub(super) fn on_ended(&mut self, number: u64, entry: &Entry) {
        // Format 1 has only the times.
        let earlier = &self.seen[..self.seen.partition_point(|it| it.at < entry.since)];
        let by_time = earlier.last().filter(|_| !entry.precedes_error).map_or(0, |it| it.entry);
        let after_error = entry.after_error.max(by_time);
        if has_effect(entry) && !entry.repeatable && after_error > self.continued.0 {
            self.continued = (after_error, entry.name.clone());
        }
        if entry.error.is_some() && !entry.abandoned && !entry.refused {
            self.seen.push(Seen {
                entry: number,
                name: entry.name.clone(),
                at: entry.at,
                after_error,
            });
        } else if entry.error.is_some() && has_effect(entry) {
            self.aborted.push((number, entry.name.clone()));
        } else if entry.kind == Some(Kind::Race) {
            self.races.push((entry.name.clone(), entry.target.clone()));
        }
    }

    /// Returns the first entry whose error a retry discards, if the function fails with the error of `operation`.
    ///
    /// The errors after which the function has done nothing count as causes too. If there is no cause at all, the function
    /// has probably replaced its last errors with its own.
    pub(super) fn plan_retry(&self, operation: Option<&String>, failing_at: u64) -> (u64, Repair) {
        let first_after = |entry: u64| self.seen.iter().map(|it| it.entry).find(|it| *it > entry);
        let named = self.seen.iter().rfind(|it| Some(&it.name) == operation).map(|it| it.entry);
        let cause = named.into_iter().chain(first_after(self.continued.0)).min();
        let from =
            cause.or_else(|| first_after(self.seen.last()?.after_error)).unwrap_or(failing_at);
        let handler = (self.continued.0 >= from).then(|| self.continued.1.clone());
        let mut repair = Repair { failing_at, handler, ..Repair::default() };
        self.seen.iter().filter(|it| it.entry >= from).for_each(|it| repair.failed.add(&it.name));
        let aborted =
            self.aborted.iter().filter(|it| it.0 >= from && !self.stays_loser(&it.1, from));
        aborted.for_each(|(_, name)| repair.stopped.add(name));
        (from, repair)
    }

    /// Returns true if the operation has lost a race that no error from the entry `from` on has decided.
    fn stays_loser(&self, name: &str, from: u64) -> bool {
        let discarded = &self.seen[self.seen.partition_point(|it| it.entry < from)..];
        let mut lost = self.races.iter().filter(|(race, winner)| is_loser(name, race, winner));
        lost.any(|(race, winner)| {
            discarded.iter().all(|it| branch_of(&it.name, race) != Some(winner))
        })
    }
}
