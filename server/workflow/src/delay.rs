//! How much later an operation ends than it would have without an outage.

use serde::{Deserialize, Serialize};

use crate::value::is_default;

/// A shorter delay only means that a host was slow, in milliseconds.
const DELAY_MS_MIN: i64 = 2_000;

/// Returns the milliseconds from one time to a later one, or 0 if they are too few to count as an outage.
pub(crate) fn between(from: i64, to: i64) -> i64 {
    Some(to.saturating_sub(from)).filter(|it| *it >= DELAY_MS_MIN).unwrap_or(0)
}

/// The delay of an operation in progress. It is stored as JSON, and fields may only be added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Delay {
    /// How late the operation began.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) start_ms: i64,
    /// The time that it has lost since then. A child reports this itself, and can also gain time.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) lost_ms: i64,
    /// Set while no host is known to work on the operation. A lost attempt counts from its start.
    #[serde(skip_serializing_if = "is_default")]
    stalled_since: Option<i64>,
}

impl Delay {
    pub(crate) fn total_ms(self, now: i64) -> i64 {
        let stalled_ms = self.stalled_since.map_or(0, |since| between(since, now));
        self.start_ms.saturating_add(self.lost_ms).saturating_add(stalled_ms)
    }

    pub(crate) fn stall(&mut self, since: i64) {
        self.stalled_since.get_or_insert(since);
    }

    /// Ends a stall, because a new attempt starts, or a frozen one continues.
    pub(crate) fn resume(&mut self, now: i64) {
        let stalled_ms = self.stalled_since.take().map_or(0, |since| between(since, now));
        self.lost_ms = self.lost_ms.saturating_add(stalled_ms);
    }

    /// Counts only the time since the attempt's end as a stall, because it has been running until then.
    pub(crate) fn on_ended(&mut self, time: i64) {
        self.stalled_since = Some(time);
    }

    /// Forgets a stall, because the attempt has been running all along.
    pub(crate) fn on_update(&mut self) {
        self.stalled_since = None;
    }
}
