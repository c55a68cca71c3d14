//! The spec of a schedule: its target, argument and timing. Specs are encoded in commands and snapshots, so changing a
//! field needs a new command version.

use callboard_types::{Millis, json_hash};
use serde::{Deserialize, Serialize};

/// The call that a schedule makes and the times at which it makes it. The proposer validates the spec; the state
/// machine only stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spec {
    /// The target's system. An empty string means the schedule's own system.
    pub system: String,
    /// The target's type.
    pub actor_type: String,
    /// The target's key.
    pub key: String,
    /// The action that is called.
    pub action: String,
    /// The argument.
    pub argument: Argument,
    /// Metadata of the call, sorted by name.
    pub metadata: Vec<(String, String)>,
    /// The times at which the schedule fires.
    pub when: When,
    /// The maximum delay added to an occurrence, in milliseconds.
    pub jitter_ms: u32,
    /// The policy for an occurrence that becomes due while the previous one is still running.
    pub overlap: Overlap,
    /// How late an occurrence may fire before it counts as missed, in milliseconds, or [`UNTIL_NEXT`].
    pub window_ms: u64,
    /// The earliest time of an occurrence.
    pub starts_at: Option<Millis>,
    /// The latest time of an occurrence.
    pub ends_at: Option<Millis>,
    /// The number of firings after which the schedule ends.
    pub max_firings: Option<u64>,
}

/// The `window_ms` value that lets a late occurrence fire until the next one is due. For a one-shot schedule, the
/// window never ends.
pub const UNTIL_NEXT: u64 = 0;

/// The minimum window for [`UNTIL_NEXT`], in milliseconds. With an interval of a few seconds, several late occurrences
/// can therefore still fire.
const WINDOW_MIN_MS: u64 = 60_000;

/// The argument of a scheduled call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Argument {
    /// The media type; empty if there is no argument.
    pub content_type: String,
    /// The full name of the protobuf message type, if the argument is a protobuf message.
    pub type_url: String,
    /// The encoded argument.
    pub data: Vec<u8>,
}

/// The times of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// Once, at this time.
    At(Millis),
    /// Once, this many milliseconds after the schedule was created.
    After(u64),
    /// Repeatedly, at this interval in milliseconds.
    Every(u64),
    /// According to a cron expression in a time zone.
    Cron {
        /// The cron expression: five or six fields, or a nickname such as `@daily`.
        line: String,
        /// The name of the time zone.
        zone: String,
    },

    // The following variants need command version 8.
    /// Every `count` calendar months, on the day and at the time when the schedule was created or starts.
    Months {
        /// The interval, in months.
        count: u32,
        /// The name of the time zone in which the day and time are interpreted.
        zone: String,
    },
}

/// The policy for an occurrence that becomes due while the previous one is still running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Overlap {
    /// The occurrence is skipped and counts as missed.
    Skip,
    /// The occurrence waits. If several occurrences are waiting, only one of them fires.
    Queue,
    /// The occurrence is sent to its actor immediately.
    Allow,
}

/// The command version that adds calendar-month schedules and the [`UNTIL_NEXT`] window.
pub(crate) const CALENDAR_VERSION: u32 = 8;

impl Spec {
    /// Returns the command version that nodes must support to store and fire this spec.
    pub(super) fn needs_version(&self) -> u32 {
        let is_newer = matches!(self.when, When::Months { .. }) || self.window_ms == UNTIL_NEXT;
        if is_newer { CALENDAR_VERSION } else { 3 }
    }

    /// Returns the catch-up window: how late an occurrence may fire, in milliseconds. For [`UNTIL_NEXT`], returns the
    /// minimum window; the actual window may be longer.
    #[must_use]
    pub fn window(&self) -> i64 {
        i64::try_from(self.window_ms()).unwrap_or(i64::MAX)
    }

    /// Returns a copy with [`UNTIL_NEXT`] replaced by a fixed window, for versions before [`CALENDAR_VERSION`].
    pub(crate) fn with_fixed_window(&self) -> Self {
        Self { window_ms: self.window_ms(), ..self.clone() }
    }

    /// Copies the argument bytes from `other` if both arguments are equal as JSON, so that a retry with different
    /// whitespace counts as the same call.
    pub(crate) fn with_equal_argument_of(mut self, other: &Self) -> Self {
        let argument = &mut self.argument;
        let other_argument = &other.argument;
        if argument.content_type == other_argument.content_type
            && json_hash::same(&argument.content_type, &argument.data, &other_argument.data)
        {
            argument.data.clone_from(&other_argument.data);
        }
        self
    }

    fn window_ms(&self) -> u64 {
        if self.window_ms == UNTIL_NEXT { WINDOW_MIN_MS } else { self.window_ms }
    }

    /// Returns true if the schedule fires only once.
    #[must_use]
    pub fn is_one_shot(&self) -> bool {
        matches!(self.when, When::At(_) | When::After(_))
    }

    /// Returns true if both specs are equal except for `when`.
    #[must_use]
    pub fn is_same_call(&self, other: &Self) -> bool {
        let other = Self { when: self.when.clone(), ..other.clone() };
        *self == other
    }

    /// Returns the total size of the spec's strings and argument, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let metadata = self.metadata.iter().map(|(name, value)| name.len() + value.len());
        let argument = &self.argument;
        let argument = argument.content_type.len() + argument.type_url.len() + argument.data.len();
        let target = self.system.len() + self.actor_type.len() + self.key.len() + self.action.len();
        let line = match &self.when {
            When::Cron { line, zone } => line.len() + zone.len(),
            When::Months { zone, .. } => zone.len(),
            When::At(_) | When::After(_) | When::Every(_) => 0,
        };
        metadata.sum::<usize>() + argument + target + line
    }

    /// Encodes the spec. The state machine stores specs in this compact form because it may hold a million schedules.
    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("values in memory always encode")
    }

    pub(super) fn decode(bytes: &[u8]) -> Self {
        postcard::from_bytes(bytes).expect("the state machine encoded this spec")
    }
}
