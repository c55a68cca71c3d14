//! A request is applied at most once, and an actor's list of adds only grows.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use crate::history::History;

/// Checks the invariant.
///
/// # Errors
/// Describes a request that was applied twice, or a commit that lost an earlier add.
pub(crate) fn check(history: &History) -> Result<(), Violation> {
    let mut before: BTreeMap<_, &[u32]> = BTreeMap::new();
    for commit in &history.commits {
        let unique: BTreeSet<u32> = commit.adds.iter().copied().collect();
        if unique.len() < commit.adds.len() {
            return Err(format!(
                "at {} µs {:?} committed {:?}, which contains an add twice",
                commit.at, commit.actor, commit.adds
            ));
        }
        let earlier = before.insert(commit.actor, &commit.adds).unwrap_or_default();
        if !commit.adds.starts_with(earlier) {
            return Err(format!(
                "at {} µs {:?} committed {:?}, which does not extend {earlier:?}",
                commit.at, commit.actor, commit.adds
            ));
        }
    }
    Ok(())
}
