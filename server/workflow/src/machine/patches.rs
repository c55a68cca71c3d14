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
    /// For each name without its scopes, the first patch that has chosen the old code, and the first for the new code.
    firsts: BTreeMap<String, [Option<String>; 2]>,
}

impl Patches {
    pub(super) fn on_ended(&mut self, entry: &Entry, rank: Rank) {
        let is_new = entry.value == Some(Value::json(&true));
        self.answers.insert(entry.name.clone(), is_new);
        let firsts = self.firsts.entry(unscoped(&entry.name).to_owned()).or_default();
        firsts[usize::from(is_new)].get_or_insert_with(|| entry.name.clone());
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

    /// Returns true if a patch of this name has chosen the old code in any scope. A loop must not change its code halfway.
    pub(super) fn has_chosen_old(&self, name: &str) -> bool {
        self.firsts.get(unscoped(name)).is_some_and(|[old, _]| old.is_some())
    }

    /// Returns two patches of one name that have chosen the old and the new code.
    pub(super) fn first_split(&self) -> Option<(&String, &String)> {
        self.firsts.values().find_map(|[old, new]| old.as_ref().zip(new.as_ref()))
    }

    /// Returns a patch that has chosen the new code, and that the code has left out.
    pub(super) fn first_ignored(&self) -> Option<&String> {
        self.passed.first()
    }
}

fn unscoped(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}
