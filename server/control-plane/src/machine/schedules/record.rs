//! The state machine's record of one schedule. It is compact because there may be a million of them.

use std::sync::Arc;

use callboard_types::Millis;
use serde::{Deserialize, Serialize};

use super::spec::Spec;

/// The maximum number of manually triggered firings that may be waiting or running for one schedule.
pub const TRIGGERS_MAX: usize = 16;
/// The number of request ids that a schedule keeps to deduplicate manual triggers.
const RECENT_TRIGGERS_MAX: usize = 64;

/// The approximate size of [`Details`] excluding its lists and error message, in bytes.
const DETAILS_BYTES: usize = 160;
/// The size of one pending trigger, in bytes.
const TRIGGER_BYTES: usize = 24;

/// The current state of a schedule. It is shared through an `Arc`: see [`super::Schedules::get`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub(super) number: u64,
    pub(super) system: Arc<str>,
    pub(super) name: Arc<str>,
    /// The encoded [`Spec`].
    pub(super) spec: Arc<[u8]>,
    pub(super) generation: u64,
    /// The time at which this generation was created.
    pub(super) since: Millis,
    /// The highest occurrence number assigned so far.
    pub(super) last_number: u64,
    /// The next regular (not manually triggered) occurrence.
    pub(super) next: Option<PendingOccurrence>,
    /// True if the schedule is removed after it fires.
    pub(super) one_shot: bool,
    /// True if the schedule represents a delayed call, which is remembered for a while after its removal.
    pub(super) once: bool,
    /// Fields that most schedules do not need. They are boxed to keep the record small.
    pub(super) details: Option<Box<Details>>,
}

/// An occurrence that has not completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingOccurrence {
    /// The occurrence's number.
    pub number: u64,
    /// The scheduled time, before jitter.
    pub nominal: Millis,
    /// The delay added to `nominal`, in milliseconds.
    pub jitter_ms: u32,
}

/// The time of a schedule's next occurrence, as computed by the proposer of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextTime {
    /// The scheduled time, before jitter.
    pub nominal: Millis,
    /// The delay added to `nominal`, in milliseconds.
    pub jitter_ms: u32,
}

/// A manually triggered occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Trigger {
    pub(super) number: u64,
    pub(super) generation: u64,
    pub(super) due: Millis,
}

/// The fields that a schedule needs only after it has fired, missed an occurrence, or been updated, paused or
/// triggered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Details {
    pub(super) created_at: Option<Millis>,
    pub(super) paused_at: Option<Millis>,
    pub(super) fired: u64,
    pub(super) missed: u64,
    pub(super) failed: u64,
    pub(super) last_fired: Option<Millis>,
    pub(super) last_error: Arc<str>,
    pub(super) triggers: Vec<Trigger>,
    pub(super) triggered: Vec<u128>,
}

/// A schedule's firing statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The number of completed firings.
    pub fired: u64,
    /// The number of occurrences that did not fire.
    pub missed: u64,
    /// The number of firings that completed with an error.
    pub failed: u64,
}

/// One of a schedule's pending occurrences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    /// The time at which the occurrence is due.
    pub due: Millis,
    /// The occurrence's number.
    pub number: u64,
    /// The schedule generation that the occurrence belongs to.
    pub generation: u64,
    /// True if the occurrence was triggered manually.
    pub triggered: bool,
}

impl PendingOccurrence {
    /// Returns the due time, including jitter.
    #[must_use]
    pub fn due(&self) -> Millis {
        self.nominal.plus(self.jitter_ms.into())
    }
}

impl Schedule {
    /// Returns the schedule's number, which is never reused.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the schedule's system.
    #[must_use]
    pub fn system(&self) -> &Arc<str> {
        &self.system
    }

    /// Returns the schedule's name within its system.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Decodes and returns the schedule's spec.
    #[must_use]
    pub fn spec(&self) -> Spec {
        Spec::decode(&self.spec)
    }

    /// Returns the generation, which each update increments.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the time at which this generation was created.
    #[must_use]
    pub fn since(&self) -> Millis {
        self.since
    }

    /// Returns the time of the latest update or firing.
    #[must_use]
    pub fn last_activity(&self) -> Millis {
        let fired = self.details.as_ref().and_then(|details| details.last_fired);
        fired.unwrap_or_default().max(self.since)
    }

    /// Returns the time at which the schedule was created.
    #[must_use]
    pub fn created_at(&self) -> Millis {
        self.details.as_ref().and_then(|details| details.created_at).unwrap_or(self.since)
    }

    /// Returns the next regular occurrence, or `None` if the schedule has ended.
    #[must_use]
    pub fn next(&self) -> Option<PendingOccurrence> {
        self.next
    }

    /// Returns the time at which the schedule was paused, or `None` if it is not paused.
    #[must_use]
    pub fn paused_at(&self) -> Option<Millis> {
        self.details.as_ref().and_then(|details| details.paused_at)
    }

    /// Returns true if the schedule represents a delayed call.
    #[must_use]
    pub fn is_delayed_call(&self) -> bool {
        self.once
    }

    /// Returns the schedule's firing statistics.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.details.as_ref().map_or_else(Counters::default, |details| Counters {
            fired: details.fired,
            missed: details.missed,
            failed: details.failed,
        })
    }

    /// Returns the time of the latest firing and its error message, which is empty if it succeeded.
    #[must_use]
    pub fn last_firing(&self) -> (Option<Millis>, Arc<str>) {
        let details = self.details.as_ref();
        details.map_or_else(
            || (None, "".into()),
            |details| (details.last_fired, Arc::clone(&details.last_error)),
        )
    }

    /// Returns the occurrences that may fire once they are due. While the schedule is paused, a regular occurrence is
    /// included only if it was due when the pause began.
    pub fn pending(&self) -> impl Iterator<Item = Due> {
        let paused_at = self.paused_at();
        let scheduled = self.next.filter(|next| paused_at.is_none_or(|since| next.due() <= since));
        let scheduled = scheduled.map(|next| Due {
            due: next.due(),
            number: next.number,
            generation: self.generation,
            triggered: false,
        });
        let triggers = self.details.iter().flat_map(|details| &details.triggers);
        scheduled.into_iter().chain(triggers.map(|trigger| Due {
            due: trigger.due,
            number: trigger.number,
            generation: trigger.generation,
            triggered: true,
        }))
    }

    /// Returns true if the occurrence has not completed.
    #[must_use]
    pub fn has_pending(&self, generation: u64, number: u64) -> bool {
        let is_next = self.next.is_some_and(|next| next.number == number);
        is_next && self.generation == generation || self.trigger(generation, number).is_some()
    }

    pub(super) fn trigger(&self, generation: u64, number: u64) -> Option<usize> {
        let mut triggers = self.details.as_ref()?.triggers.iter();
        triggers.position(|one| one.number == number && one.generation == generation)
    }

    pub(super) fn details(&mut self) -> &mut Details {
        self.details.get_or_insert_default()
    }

    /// Sets the next regular occurrence and assigns it a new number.
    pub(super) fn set_next(&mut self, next: Option<NextTime>) {
        self.next = next.map(|next| {
            self.last_number += 1;
            let NextTime { nominal, jitter_ms } = next;
            PendingOccurrence { number: self.last_number, nominal, jitter_ms }
        });
    }

    /// Records a trigger's request id. Returns false if the id is already recorded.
    pub(super) fn remember_trigger(&mut self, request: u128) -> bool {
        let recent = &mut self.details().triggered;
        if recent.contains(&request) {
            return false;
        }
        if recent.len() >= RECENT_TRIGGERS_MAX {
            recent.remove(0);
        }
        recent.push(request);
        true
    }
}

impl Details {
    /// Estimates the memory use in bytes. It uses constants instead of the sizes of structs, because the result must be
    /// the same on every node.
    pub(super) fn bytes(&self) -> usize {
        DETAILS_BYTES
            + self.last_error.len()
            + self.triggers.len() * TRIGGER_BYTES
            + self.triggered.len() * size_of::<u128>()
    }
}
