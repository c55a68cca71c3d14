//! A time source for low-water marks, which can never be lowered. It follows the wall clock, but limits the effect of
//! forward jumps.

use callboard_types::{Millis, Tick};

/// How long the wall clock is distrusted after startup, in milliseconds. A machine can boot with a clock that is hours
/// ahead and is corrected only minutes later.
const TRUSTED_AFTER_MS: u64 = 10 * 60_000;

/// A clock that follows the wall clock at a limited speed. It reads 0 until the wall clock has been available
/// (non-zero) for [`TRUSTED_AFTER_MS`].
///
/// When the wall clock jumps forward, this clock catches up at no more than twice real time. If the wall clock is wrong
/// for a short period, a stored low-water mark therefore advances by at most twice that period.
#[derive(Debug)]
pub(super) struct SteadyClock {
    /// The monotonic time of the last update.
    updated_at: Tick,
    /// The monotonic time at which the wall clock first became available.
    since: Option<Tick>,
    time: Millis,
}

impl SteadyClock {
    pub(super) fn new(now: Tick) -> Self {
        Self { updated_at: now, since: None, time: Millis(0) }
    }

    /// Advances the clock and returns its time, which is never ahead of `wall`. Returns 0 until the wall clock is
    /// available and trusted.
    pub(super) fn follow(&mut self, now: Tick, wall: Millis) -> Millis {
        if wall == Millis(0) {
            return self.time;
        }
        let since = *self.since.get_or_insert(now);
        if now < since.plus_millis(TRUSTED_AFTER_MS) {
            return self.time;
        }
        let passed = now.micros_since(self.updated_at) / 1_000;
        // Carry the fraction of a millisecond over to the next update.
        self.updated_at = self.updated_at.plus_millis(passed);
        let passed = i64::try_from(passed).unwrap_or(i64::MAX);
        let begins = self.time == Millis(0);
        self.time = if begins { wall } else { wall.min(self.time.plus(passed.saturating_mul(2))) };
        self.time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Tick = Tick(TRUSTED_AFTER_MS * 1_000);
    const BEGIN: i64 = 1_790_000_000_000;
    const HOUR_MS: i64 = 3_600_000;

    fn follow(clock: &mut SteadyClock, passed_ms: u64, wall_ms: i64) -> i64 {
        clock.follow(START.plus_millis(passed_ms), Millis(BEGIN + wall_ms)).0 - BEGIN
    }

    /// Returns a clock that already trusts the wall clock.
    fn trusted() -> SteadyClock {
        SteadyClock { updated_at: START, since: Some(Tick(0)), time: Millis(BEGIN) }
    }

    #[test]
    fn a_wrong_wall_clock_at_boot_has_no_lasting_effect() {
        let mut clock = SteadyClock::new(START);
        assert_eq!(clock.follow(START, Millis(0)), Millis(0));
        for (minute, wrong) in [(0, HOUR_MS), (2, HOUR_MS), (4, 0), (9, 0)] {
            let at = START.plus_millis(minute * 60_000);
            assert_eq!(clock.follow(at, Millis(BEGIN + wrong)), Millis(0));
        }
        assert_eq!(follow(&mut clock, TRUSTED_AFTER_MS, 7), 7);
    }

    #[test]
    fn a_brief_forward_jump_has_no_lasting_effect() {
        let mut clock = trusted();
        assert_eq!(follow(&mut clock, 1_000, 1_000), 1_000);
        assert_eq!(follow(&mut clock, 2_000, HOUR_MS + 2_000), 3_000);
        assert_eq!(follow(&mut clock, 3_000, 3_000), 3_000);
        assert_eq!(follow(&mut clock, 4_000, 4_000), 4_000);
    }

    #[test]
    fn a_forward_jump_is_followed_gradually_and_a_backward_jump_at_once() {
        let mut clock = trusted();
        let mut time = 0;
        for minute in 0..=61_u32 {
            let passed_ms = minute * 60_000;
            time = follow(&mut clock, u64::from(passed_ms), HOUR_MS + i64::from(passed_ms));
            let is_caught_up = time == HOUR_MS + i64::from(passed_ms);
            assert_eq!(is_caught_up, minute >= 60, "minute {minute}");
        }
        assert_eq!(time, HOUR_MS + 61 * 60_000);
        assert_eq!(follow(&mut clock, 61 * 60_000, 7), 7);
    }
}
