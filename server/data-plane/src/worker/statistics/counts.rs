//! A worker's turn statistics by type and action, and its list of recent failures.

use std::collections::{HashMap, VecDeque};

use callboard_proto::control::v1::{ActionActivity, EndedTurn};
use callboard_types::limits;
use xxhash_rust::xxh3::Xxh3;

use crate::insight::{Histogram, OTHER, truncate};

/// The length to which a failure reason is truncated, because the reason becomes a metric label.
const REASON_BYTES_MAX: usize = 128;

/// The turn statistics of one actor type.
#[derive(Debug, Default)]
pub(super) struct Counts {
    indexes: hashbrown::HashMap<Box<str>, usize>,
    actions: Vec<ActionCounts>,
}

#[derive(Debug, Default)]
pub(super) struct ActionCounts {
    pub(super) wait: Histogram,
    pub(super) host: Histogram,
    pub(super) commit: Histogram,
    failures: HashMap<String, u64>,
}

impl Counts {
    /// Returns the statistics of an action, and creates them if necessary. `counted` is the number of actions that the
    /// worker tracks across all types. Actions beyond the limit share one entry.
    pub(super) fn for_action(&mut self, action: &str, counted: &mut usize) -> &mut ActionCounts {
        if let Some(place) = self.indexes.get(action) {
            return &mut self.actions[*place];
        }
        let name = if *counted < limits::ACTIONS_COUNTED_MAX { action } else { OTHER };
        let place = *self.indexes.entry(name.into()).or_insert(self.actions.len());
        if place == self.actions.len() {
            self.actions.push(ActionCounts::default());
            *counted += 1;
        }
        &mut self.actions[place]
    }

    pub(super) fn len(&self) -> usize {
        self.actions.len()
    }

    pub(super) fn to_proto(&self) -> Vec<ActionActivity> {
        let by_name = self.indexes.iter().map(|(name, place)| (name, &self.actions[*place]));
        let activities = by_name.map(|(name, counts)| ActionActivity {
            action: name.to_string(),
            wait: Some(counts.wait.to_proto()),
            host: Some(counts.host.to_proto()),
            commit: Some(counts.commit.to_proto()),
            failures: counts.failures.clone(),
        });
        activities.collect()
    }
}

impl ActionCounts {
    pub(super) fn record_failure(&mut self, reason: &str) {
        let reason = truncate(reason, REASON_BYTES_MAX);
        let has_room = self.failures.len() < limits::REASONS_COUNTED_MAX;
        let reason = if has_room || self.failures.contains_key(reason) { reason } else { OTHER };
        *self.failures.entry(reason.to_owned()).or_default() += 1;
    }
}

/// The most recent failures. Each has a hash of its system, type, action and reason, which identifies similar failures.
#[derive(Debug, Default)]
pub(super) struct Failures(VecDeque<(u64, Box<EndedTurn>)>);

impl Failures {
    pub(super) fn add(&mut self, turn: EndedTurn) {
        let mut hash = Xxh3::new();
        let of_actor = turn.actor.iter().flat_map(|actor| [&actor.system, &actor.r#type]);
        for text in of_actor.chain([&turn.action]).chain(turn.error.iter().map(|it| &it.reason)) {
            hash.update(text.as_bytes());
            hash.update(&[0]);
        }
        let kind = hash.digest();
        let mut alike = (0..self.0.len()).filter(|at| self.0[*at].0 == kind);
        let oldest = alike.next().filter(|_| alike.count() + 1 >= limits::FAILURES_ALIKE_MAX);
        if let Some(at) = oldest.or((self.0.len() >= limits::FAILURES_KEPT_MAX).then_some(0)) {
            self.0.remove(at);
        }
        self.0.push_back((kind, Box::new(turn)));
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &EndedTurn> {
        self.0.iter().map(|(_, turn)| &**turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_and_reasons_beyond_the_limits_are_counted_together() {
        let mut counts = Counts::default();
        let mut counted = 0;
        for number in 0..limits::ACTIONS_COUNTED_MAX + 7 {
            counts.for_action(&format!("action{number}"), &mut counted).host.record(1);
            counts.for_action("action0", &mut counted).record_failure(&format!("REASON_{number}"));
        }
        let all = counts.to_proto();
        let named = |name: &str| all.iter().find(|it| it.action == name).expect("it is counted");
        assert_eq!(all.len(), limits::ACTIONS_COUNTED_MAX + 1);
        assert_eq!(named(OTHER).host.as_ref().map(|host| host.count), Some(7));
        let reasons = &named("action0").failures;
        assert_eq!((reasons.len(), reasons.values().sum()), (17, 507_u64));
    }

    #[test]
    fn a_frequent_failure_does_not_push_out_a_rare_one() {
        let mut failures = Failures::default();
        let failure = |action: &str, attempt| EndedTurn {
            action: action.into(),
            attempt,
            ..EndedTurn::default()
        };
        failures.add(failure("rare", 0));
        (1..=1_000).for_each(|attempt| failures.add(failure("frequent", attempt)));
        let kept: Vec<u32> = failures.iter().map(|turn| turn.attempt).collect();
        assert_eq!(kept, [0, 996, 997, 998, 999, 1_000]);
        (0..1_000).for_each(|number| failures.add(failure(&number.to_string(), 0)));
        assert_eq!(failures.iter().count(), limits::FAILURES_KEPT_MAX);
    }
}
