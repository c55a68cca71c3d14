//! Bounds the time for which the sleeps of clean-ups delay the end of a run. It counts only the time that they have slept,
//! so that an outage changes nothing.

use callboard_types::limits;

use crate::{
    journal::{Entry, Event, Kind},
    pending::Pending,
};

/// The shielded sleeps since the last cancellation or race. A race of a clean-up does not count as one.
#[derive(Debug, Default)]
pub(super) struct CleanUpSleeps {
    slept_ms: u64,
    /// When the last one ended. Parallel sleeps count once.
    until: i64,
}

impl CleanUpSleeps {
    pub(super) fn on_entry(&mut self, entry: &Entry) {
        match (entry.event, entry.kind, entry.shielded) {
            (Event::Cancelled, ..) | (Event::Ended, Some(Kind::Race), false) => self.slept_ms = 0,
            (Event::Ended, Some(Kind::Sleep), true) => {
                self.slept_ms = self.total_ms(entry.since, entry.occurred_at());
                self.until = self.until.max(entry.occurred_at());
            }
            _ => {}
        }
    }

    pub(super) fn has_room_for(&self, sleep: &Pending) -> bool {
        let due_at = sleep.due_at.unwrap_or(sleep.since);
        self.total_ms(sleep.since, due_at) <= limits::CLEAN_UP_SLEEP_MAX_MS
    }

    fn total_ms(&self, since: i64, end: i64) -> u64 {
        let added_ms = end.saturating_sub(since.max(self.until)).max(0).unsigned_abs();
        self.slept_ms.saturating_add(added_ms)
    }
}
