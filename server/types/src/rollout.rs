//! Rollouts: the assignment of a type's actors to host versions.
//!
//! Actor keys are hashed into 100 buckets, and a version has one bucket per percent of its weight.
//!
//! Neither the encoding nor the behaviour of the mutating methods may change. The replicated state machine runs them,
//! and every node must get the same result.

use std::{cmp::Reverse, collections::BTreeMap};

use serde::{Deserialize, Serialize};

use crate::{
    actor_id::check_key,
    error::{CallError, ErrorKind},
    limits,
    shard::key_hash,
};

const BUCKETS: u8 = 100;

/// The weights and pins of a type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The buckets of each version, in the order of assignment. A version whose weight falls loses its newest buckets
    /// first.
    buckets: BTreeMap<String, Vec<u8>>,
    /// The pins and their versions: exact keys first, then prefixes from longest to shortest.
    pins: Vec<(Keys, String)>,
}

/// The actor keys that a pin applies to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    /// The exact key, or a key prefix.
    pub key: String,
    /// True if `key` is a prefix.
    pub prefix: bool,
}

/// The host version that should run an actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignment<'a> {
    /// This version, selected by a pin.
    Pinned(&'a str),
    /// This version, selected by the weights.
    Weighted(&'a str),
    /// Any version that has no weight.
    Rest,
}

impl Rollout {
    /// Returns true if there are no weights or pins, so that any host may run any actor.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.buckets.is_empty() && self.pins.is_empty()
    }

    /// Returns the weight of each version, in percent.
    pub fn weights(&self) -> impl Iterator<Item = (&str, u32)> {
        self.buckets.iter().map(|(version, held)| (version.as_str(), held.len() as u32))
    }

    /// Returns the pins with their versions, in the order in which they are checked.
    #[must_use]
    pub fn pins(&self) -> &[(Keys, String)] {
        &self.pins
    }

    /// Returns the assignment of the actor with this key.
    #[must_use]
    pub fn assignment(&self, key: &str) -> Assignment<'_> {
        let covers =
            |keys: &Keys| if keys.prefix { key.starts_with(&keys.key) } else { key == keys.key };
        if let Some((_, version)) = self.pins.iter().find(|(keys, _)| covers(keys)) {
            return Assignment::Pinned(version);
        }
        // Use the high bits: the low bits select the shard, and every shard should get its share of each version.
        let bucket = ((key_hash(key) >> 32) % u64::from(BUCKETS)) as u8;
        let holder = self.buckets.iter().find(|(_, held)| held.contains(&bucket));
        holder.map_or(Assignment::Rest, |(version, _)| Assignment::Weighted(version))
    }

    /// Returns true if a host of this version satisfies the assignment.
    #[must_use]
    pub fn fits(&self, assignment: Assignment<'_>, version: &str) -> bool {
        match assignment {
            Assignment::Pinned(wanted) | Assignment::Weighted(wanted) => wanted == version,
            Assignment::Rest => !self.buckets.contains_key(version),
        }
    }

    /// Returns the percentage of actors that the weights assign to this version, or to all versions without a weight.
    #[must_use]
    pub fn share(&self, version: &str) -> u32 {
        let rest = || u32::from(BUCKETS) - self.weights().map(|it| it.1).sum::<u32>();
        self.buckets.get(version).map_or_else(rest, |held| held.len() as u32)
    }

    /// Replaces the weights. Actors move away from a version only if its weight falls.
    ///
    /// # Errors
    /// `InvalidArgument` if the weights exceed 100 percent, there are too many versions, or a version is invalid.
    pub fn set_weights(&mut self, percents: &BTreeMap<String, u32>) -> Result<(), CallError> {
        if percents.len() > limits::ROLLOUT_VERSIONS_MAX {
            return Err(too_many("versions", limits::ROLLOUT_VERSIONS_MAX));
        }
        percents.keys().try_for_each(|version| check_version(version))?;
        let sum: u64 = percents.values().copied().map(u64::from).sum();
        if sum > u64::from(BUCKETS) {
            let text =
                format!("the weights add up to {sum} percent; the total must be at most 100");
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        self.buckets.retain(|version, _| percents.contains_key(version));
        let mut free: Vec<u8> = (0..BUCKETS).collect();
        for (version, percent) in percents {
            let assigned = self.buckets.entry(version.clone()).or_default();
            assigned.truncate(*percent as usize);
            free.retain(|bucket| !assigned.contains(bucket));
        }
        for (held, percent) in self.buckets.values_mut().zip(percents.values()) {
            let missing = *percent as usize - held.len();
            held.extend(free.drain(..missing));
        }
        Ok(())
    }

    /// Adds a pin, or changes its version.
    ///
    /// # Errors
    /// The key or version is invalid, or there are too many pins.
    pub fn pin(&mut self, keys: Keys, version: String) -> Result<(), CallError> {
        check_key(&keys.key)?;
        check_version(&version)?;
        if let Some((_, known)) = self.pins.iter_mut().find(|(known, _)| *known == keys) {
            *known = version;
            return Ok(());
        }
        if self.pins.len() >= limits::ROLLOUT_PINS_MAX {
            return Err(too_many("pins", limits::ROLLOUT_PINS_MAX));
        }
        self.pins.push((keys, version));
        self.pins.sort_by_key(|(keys, _)| (keys.prefix, Reverse(keys.key.len())));
        Ok(())
    }

    /// Removes a pin if it exists.
    pub fn unpin(&mut self, keys: &Keys) {
        self.pins.retain(|(known, _)| known != keys);
    }
}

fn check_version(version: &str) -> Result<(), CallError> {
    let bytes_max = limits::NAME_BYTES_MAX;
    if (1..=bytes_max).contains(&version.len()) && !version.chars().any(char::is_control) {
        return Ok(());
    }
    let text = format!("a host version must have 1 to {bytes_max} bytes and no control characters");
    Err(CallError::new(ErrorKind::InvalidArgument, text))
}

fn too_many(what: &str, most: usize) -> CallError {
    let text = format!("a rollout can have at most {most} {what}; remove some first");
    CallError::new(ErrorKind::InvalidArgument, text).with("limit", most)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn set(rollout: &mut Rollout, weights: &[(&str, u32)]) -> Result<(), CallError> {
        rollout.set_weights(&weights.iter().map(|(name, n)| ((*name).to_owned(), *n)).collect())
    }

    #[test]
    fn actors_leave_a_version_only_when_its_weight_falls() {
        let mut rollout = Rollout::default();
        let mut on_v2 = |weights: &[(&str, u32)]| -> BTreeSet<u32> {
            set(&mut rollout, weights).expect("set");
            (0..2_000).filter(|n| rollout.fits(rollout.assignment(&n.to_string()), "v2")).collect()
        };
        let tenth = on_v2(&[("v2", 10)]);
        assert!((150..250).contains(&tenth.len()), "{}", tenth.len());
        let half = on_v2(&[("v1", 50), ("v2", 50)]);
        assert!(half.is_superset(&tenth) && (900..1_100).contains(&half.len()));
        assert_eq!(on_v2(&[("a", 20), ("v1", 30), ("v2", 50)]), half);
        assert_eq!(on_v2(&[("v2", 100)]).len(), 2_000);
        assert_eq!(on_v2(&[("v1", 90), ("v2", 10)]), tenth);
        assert!(on_v2(&[("v2", 0)]).is_empty());
    }

    #[test]
    fn the_most_specific_pin_takes_precedence() {
        let mut rollout = Rollout::default();
        for (key, prefix, version) in [("a", true, "1"), ("ab", true, "2"), ("ab", false, "3")] {
            rollout.pin(Keys { key: key.into(), prefix }, version.into()).expect("pinned");
        }
        let found = ["ax", "abx", "ab"].map(|key| rollout.assignment(key));
        assert_eq!(found, ["1", "2", "3"].map(Assignment::Pinned));
        assert_eq!(rollout.assignment("b"), Assignment::Rest);
    }

    #[test]
    fn changes_beyond_the_limits_are_rejected() {
        let mut rollout = Rollout::default();
        for wrong in [&[("a", 60), ("b", 41)][..], &[("a", u32::MAX), ("b", 1)], &[("", 1)]] {
            set(&mut rollout, wrong).expect_err("refused");
        }
        assert!(rollout.is_empty());
        let pins = (0..=limits::ROLLOUT_PINS_MAX)
            .map(|n| rollout.pin(Keys { key: n.to_string(), prefix: false }, "v".into()));
        assert_eq!(pins.filter(Result::is_err).count(), 1);
    }
}
