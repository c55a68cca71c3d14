//! A node's simulated clocks, which both differ from true time.

use callboard_types::{Millis, Tick};

/// A node's clocks. The monotonic clock has its own origin and rate, and the wall clock can also jump.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// The monotonic clock's value at true time zero.
    pub(crate) origin: u64,
    /// The clock's rate, where 10,000 is the rate of true time.
    pub(crate) rate: u64,
    /// The sum of the wall clock's jumps, in microseconds.
    pub(crate) stepped: i64,
}

/// The wall clock's value at true time zero, in Unix milliseconds.
const EPOCH_MS: i64 = 1_800_000_000_000;

impl Clock {
    /// Reads the monotonic clock.
    #[must_use]
    pub(crate) fn tick(&self, now: u64) -> Tick {
        Tick(self.origin + now * self.rate / 10_000)
    }

    /// Reads a clock that jumps with the wall clock. Only the `wall-clock-lease` bug measures leases with it.
    #[must_use]
    pub(crate) fn stepping_tick(&self, now: u64) -> Tick {
        Tick(self.tick(now).0.saturating_add_signed(self.stepped))
    }

    /// Reads the wall clock.
    #[must_use]
    pub(crate) fn wall(&self, now: u64) -> Millis {
        let micros = i64::try_from(now * self.rate / 10_000).expect("minutes") + self.stepped;
        Millis(EPOCH_MS + micros / 1_000)
    }
}
