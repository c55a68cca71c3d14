//! The answers that a run's calls of `patched` have received.

use std::collections::{BTreeMap, BTreeSet};

use super::order::Rank;
use crate::{journal::Entry, value::Value};

#[derive(Debug, Default)]
pub(super) struct Patches {
    /// Unlike other operations, a patch may be requested again.
    answers: BTreeMap<String, bool>,
    /// The names of the patches that have chosen the new code.
    new: BTreeMap<Rank, String>,
    /// Those that the replay has passed, and that the code has not requested since.
    passed: BTreeSet<String>,
}

impl Patches {
    pub(super) fn on_ended(&mut self, entry: &Entry, rank: Rank) {
        let is_new = entry.value == Some(Value::json(&true));
        self.answers.insert(entry.name.clone(), is_new);
        if is_new && !entry.is_optional {
            self.new.insert(rank, entry.name.clone());
        }
    }

    pub(super) fn on_requested(&mut self, name: &str) {
        self.passed.remove(name);
    }

    pub(super) fn on_passed(&mut self, rank: Rank) {
        self.passed.extend(self.new.remove(&rank));
    }

    pub(super) fn has_old_answer(&self) -> bool {
        self.answers.values().any(|is_new| !is_new)
    }

    pub(super) fn answer(&self, name: &str) -> Option<bool> {
        self.answers.get(name).copied()
    }

    /// Returns a patch that has chosen the new code, and that the code has left out.
    pub(super) fn first_ignored(&self) -> Option<&String> {
        self.passed.first()
    }
}
