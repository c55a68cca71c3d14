//! Time as plain numbers, so that it can be passed to pure state machines.
//!
//! [`Tick`] measures durations: it comes from the monotonic clock and is meaningless outside the process. [`Millis`] is
//! Unix time and can be stored. A machine's wall clock may be wrong, so the time that actors see, the firing of
//! schedules and the expiry of outcomes all use the [`ClusterClock`].

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde::{Deserialize, Serialize};

use crate::limits;

/// The tick at which the machine booted. The headroom keeps a tick from underflowing when a timeout or the test clock's
/// offset is subtracted from it.
const BOOT: Tick = Tick((3_600_000 + limits::TEST_CLOCK_OFFSET_MAX_MS) * 1_000);

/// A point on the machine's monotonic clock, in microseconds since an arbitrary origin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tick(pub u64);

impl Tick {
    /// A tick later than any real clock reading.
    pub const NEVER: Self = Self(u64::MAX);

    /// Reads the monotonic clock. State machines must not call this. The async code that drives them passes the time
    /// in.
    ///
    /// The clock is `CLOCK_BOOTTIME`, which keeps running while the machine is suspended. Otherwise a lease could
    /// appear valid after a pause that its holder did not notice.
    #[must_use]
    pub fn now() -> Self {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
        let micros = time.tv_sec.unsigned_abs() * 1_000_000 + time.tv_nsec.unsigned_abs() / 1_000;
        Self(BOOT.0 + micros)
    }

    /// Returns the tick as signed microseconds, for arithmetic with Unix time.
    #[must_use]
    pub fn micros(self) -> i64 {
        i64::try_from(self.0).unwrap_or(i64::MAX)
    }

    /// Returns this tick plus a number of milliseconds.
    #[must_use]
    pub fn plus_millis(self, millis: u64) -> Self {
        Self(self.0.saturating_add(millis.saturating_mul(1_000)))
    }

    /// Returns this tick minus a number of milliseconds. [`NEVER`](Self::NEVER) stays unchanged.
    #[must_use]
    pub fn minus_millis(self, millis: u64) -> Self {
        if self == Self::NEVER {
            self
        } else {
            Self(self.0.saturating_sub(millis.saturating_mul(1_000)))
        }
    }

    /// Returns the microseconds from `earlier` to this tick, or 0 if `earlier` is later.
    #[must_use]
    pub fn micros_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Returns the milliseconds from `now` until this tick, rounded up, or 0 if it has passed.
    #[must_use]
    pub fn millis_after(self, now: Self) -> u64 {
        self.0.saturating_sub(now.0).div_ceil(1_000)
    }

    /// Returns the time from `now` until this tick, for timers.
    #[must_use]
    pub fn duration_after(self, now: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(now.0))
    }
}

/// Unix time in milliseconds.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Millis(pub i64);

impl Millis {
    /// The last millisecond of the year 9999, which is the latest time that RFC 3339 can represent.
    pub const LAST: Self = Self(253_402_300_799_999);

    /// Reads this machine's wall clock, which may be wrong. Use the [`ClusterClock`] for times that other nodes act on.
    /// State machines must not call this. The async code that drives them passes the time in.
    #[must_use]
    pub fn now() -> Self {
        Self(wall_micros() / 1_000)
    }

    /// Returns the timestamp of a hyphenated version 7 UUID, or `None` for any other text.
    #[must_use]
    pub fn of_uuid_v7(text: &str) -> Option<Self> {
        let id = uuid::Uuid::try_parse(text).ok()?;
        // Check the form and the version explicitly. The parser also accepts 32 digits without hyphens, such as an MD5
        // digest, and it returns timestamps for other UUID versions too.
        let is_v7 = text.len() == uuid::fmt::Hyphenated::LENGTH
            && id.get_version() == Some(uuid::Version::SortRand)
            && id.get_variant() == uuid::Variant::RFC4122;
        let (seconds, nanos) = id.get_timestamp().filter(|_| is_v7)?.to_unix();
        i64::try_from(seconds * 1_000 + u64::from(nanos / 1_000_000)).ok().map(Self)
    }

    /// Returns this time plus a number of milliseconds, which may be negative.
    #[must_use]
    pub fn plus(self, millis: i64) -> Self {
        Self(self.0.saturating_add(millis))
    }

    /// Converts a real time to the time on a test clock that is `offset_ms` ahead.
    #[must_use]
    pub fn advanced(self, offset_ms: u64) -> Self {
        Self(self.0.saturating_add_unsigned(offset_ms))
    }

    /// Converts a time on a test clock that is `offset_ms` ahead to real time.
    #[must_use]
    pub fn real(self, offset_ms: u64) -> Self {
        Self(self.0.saturating_sub_unsigned(offset_ms))
    }
}

/// Reads this machine's wall clock, in microseconds since 1970.
#[must_use]
#[expect(clippy::disallowed_methods, reason = "this is the one place that reads the wall clock")]
pub fn wall_micros() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_micros()).unwrap_or(i64::MAX)
}

/// The threshold for moving the clock backwards, in milliseconds. After a smaller backward correction, the reported
/// time stands still until the corrected time catches up.
const STEP_BACK_MS: i64 = 1_000;

/// The cluster's time: the median of the voters' wall clocks, advanced by this machine's monotonic clock.
///
/// The leader computes the median and sends it with each confirmed lease renewal. One wrong clock, even the leader's,
/// therefore has no effect. Cheap to clone; reading takes no lock.
#[derive(Clone, Debug)]
pub struct ClusterClock(Source);

#[derive(Clone, Debug)]
enum Source {
    /// This machine's wall clock, for a standalone node. It holds the test clock's offset in milliseconds.
    Own(Arc<AtomicU64>),
    /// The offset that the leader's replies provide.
    Synced(Arc<Synced>),
}

/// The offset of the cluster's time from the monotonic clock, in microseconds.
#[derive(Debug)]
struct Synced {
    /// The lower bound of Unix time minus monotonic time.
    offset: AtomicI64,
    /// The uncertainty: the true offset may be larger by up to this amount.
    error: AtomicI64,
}

/// The offset before the first synchronization.
const UNSYNCED: i64 = i64::MIN;

impl ClusterClock {
    /// Returns the clock of a standalone node, which is its machine's wall clock.
    #[must_use]
    pub fn own() -> Self {
        Self(Source::Own(Arc::default()))
    }

    /// Returns a clock for a cluster node that has not received the time yet. It reads 0 until it is set, so that
    /// nothing is due or expired.
    #[must_use]
    pub fn unsynced() -> Self {
        Self(Source::Synced(Arc::new(Synced {
            offset: AtomicI64::new(UNSYNCED),
            error: AtomicI64::new(0),
        })))
    }

    /// Sets the clock: Unix time is `offset_us` ahead of the monotonic clock, plus at most `error_us`. Has no effect on
    /// a standalone node.
    pub fn set(&self, offset_us: i64, error_us: i64) {
        if let Source::Synced(synced) = &self.0 {
            synced.error.store(error_us.max(0), Ordering::Release);
            synced.offset.store(offset_us.max(UNSYNCED + 1), Ordering::Release);
        }
    }

    /// Returns true if the clock has been set.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.micros_at(Tick(0)).is_some()
    }

    /// Returns the time at a recent tick in microseconds since 1970, or `None` if the clock is not set. The true time
    /// may be later, but never earlier.
    #[must_use]
    pub fn micros_at(&self, tick: Tick) -> Option<i64> {
        match &self.0 {
            Source::Own(_) => Some(wall_micros()),
            Source::Synced(synced) => {
                let offset = synced.offset.load(Ordering::Acquire);
                (offset != UNSYNCED).then(|| tick.micros().saturating_add(offset))
            }
        }
    }

    /// Returns the time at a recent tick, or 0 if the clock is not set.
    #[must_use]
    pub fn at(&self, tick: Tick) -> Millis {
        Millis(self.micros_at(tick).unwrap_or_default() / 1_000)
    }

    /// Returns the maximum number of microseconds by which this clock may lag the true time.
    #[must_use]
    pub fn error_us(&self) -> i64 {
        match &self.0 {
            Source::Own(_) => 0,
            Source::Synced(synced) => synced.error.load(Ordering::Acquire),
        }
    }

    /// Returns the upper bound of the true time at a recent tick, or 0 if the clock is not set. Delays start from this
    /// bound, so that they never end early on any node's clock. It includes the [offset](Self::offset_ms).
    #[must_use]
    pub fn latest_at(&self, tick: Tick) -> Millis {
        let latest = self.micros_at(tick).map(|time| time.saturating_add(self.error_us()));
        Millis(latest.map_or(0, |latest| latest.saturating_add(999) / 1_000))
            .advanced(self.offset_ms())
    }

    /// Returns the current time.
    #[must_use]
    pub fn now(&self) -> Millis {
        self.at(Tick::now())
    }

    /// Returns how far a test has advanced the clock, in milliseconds. It is 0 in production.
    ///
    /// Only due times and the timestamps that users compare with them include this offset. The age of requests and the
    /// expiry of credentials use real time, because the callers' clocks are not advanced.
    #[must_use]
    pub fn offset_ms(&self) -> u64 {
        match &self.0 {
            Source::Own(offset) => offset.load(Ordering::Acquire),
            Source::Synced(_) => 0,
        }
    }

    /// Increases the [offset](Self::offset_ms). Has no effect on a cluster node.
    pub fn advance(&self, millis: u64) {
        if let Source::Own(offset) = &self.0 {
            offset.fetch_add(millis, Ordering::AcqRel);
        }
    }

    /// Returns the current time plus the [offset](Self::offset_ms).
    #[must_use]
    pub fn advanced_now(&self) -> Millis {
        self.now().advanced(self.offset_ms())
    }

    /// Like [`at`](Self::at), but for repeated reads: a small backward correction never yields a time earlier than
    /// `before`.
    #[must_use]
    pub fn at_after(&self, tick: Tick, before: Millis) -> Millis {
        let time = self.at(tick);
        if time < before && before < time.plus(STEP_BACK_MS) { before } else { time }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clusters_time_runs_with_the_monotonic_clock_from_what_it_was_set_to() {
        let clock = ClusterClock::unsynced();
        assert!(!clock.is_set() && clock.now() == Millis(0));
        clock.set(-2_000_000, 0);
        assert!(clock.is_set());
        assert_eq!(clock.at(Tick(5_000_999)), Millis(3_000));
        assert_eq!(clock.at(Tick(5_001_000)), Millis(3_001));
    }

    #[test]
    fn a_delay_counts_from_the_latest_that_the_time_can_be() {
        let clock = ClusterClock::unsynced();
        assert_eq!(clock.latest_at(Tick(5_000_000)), Millis(0));
        clock.set(-2_000_000, 1_500);
        assert_eq!(clock.at(Tick(5_000_000)), Millis(3_000));
        assert_eq!(clock.latest_at(Tick(5_000_000)), Millis(3_002), "rounded up");
        clock.set(-2_000_000, 1_000);
        assert_eq!(clock.latest_at(Tick(5_000_000)), Millis(3_001));
    }

    #[test]
    fn a_standalone_node_uses_its_own_clock() {
        let clock = ClusterClock::own();
        clock.set(-1, 7);
        let own = Millis::now();
        assert_eq!(clock.error_us(), 0);
        assert!(clock.is_set() && clock.now() >= own && clock.now() < own.plus(60_000));
    }

    #[test]
    fn a_small_correction_pauses_the_clock_and_a_large_one_sets_it_back() {
        let clock = ClusterClock::unsynced();
        clock.set(0, 0);
        let before = clock.at(Tick(5_000_000));
        clock.set(-999_000, 0);
        assert_eq!(clock.at_after(Tick(5_000_000), before), Millis(5_000));
        assert_eq!(clock.at_after(Tick(6_500_000), before), Millis(5_501));
        clock.set(-1_000_000, 0);
        assert_eq!(clock.at_after(Tick(5_000_000), before), Millis(4_000));
    }
}
