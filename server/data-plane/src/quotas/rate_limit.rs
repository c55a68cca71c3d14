//! A rate limiter that allows bursts of one second: a token bucket stored as a single timestamp.
//!
//! Each call advances the timestamp by the interval that the rate allows per call. A call is admitted if the timestamp
//! stays close enough to the current time. After an idle second, a full second's worth of calls is admitted at once.

/// One second in nanoseconds, which is how far new calls may advance the timestamp beyond the current time.
pub(super) const SECOND: u64 = 1_000_000_000;
/// The furthest that [`RateLimit::charge`] may move the timestamp into the future.
const FILLED_MAX: u64 = 10 * SECOND;

/// The interval per call in nanoseconds, or 0 if there is no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RateLimit(u64);

impl RateLimit {
    /// Returns this node's share of a cluster-wide rate. The node always gets at least `per_second / nodes`. If the
    /// rate on the other nodes is known and `per_second - others` is higher, it gets that instead.
    pub(super) fn of(per_second: Option<u64>, others: Option<u64>, nodes: u64) -> Self {
        let Some(limit) = per_second else { return Self(0) };
        let equal = nodes * SECOND / limit.max(1);
        let left = others.map_or(0, |others| limit.saturating_sub(others));
        Self(SECOND.checked_div(left).map_or(equal, |all| all.min(equal)))
    }

    /// Advances the timestamp by one call, to at most `ahead` beyond `now`.
    ///
    /// # Errors
    /// Returns how long the call must wait to be admitted, in nanoseconds.
    pub(super) fn take(self, filled: u64, now: u64, ahead: u64) -> Result<u64, u64> {
        let next = filled.max(now) + self.0;
        // A single call is always admitted, however low the rate is.
        let limit_at = now + ahead.max(self.0);
        if next <= limit_at { Ok(next) } else { Err(next - limit_at) }
    }

    /// Advances the timestamp for a call that cannot be rejected.
    pub(super) fn charge(self, filled: u64, now: u64) -> u64 {
        (filled.max(now) + self.0).min((now + FILLED_MAX).max(filled))
    }

    /// Returns the retry time for the next rejected caller, no earlier than `from`. Each caller gets a slightly later
    /// time than the previous one, so that the retries do not arrive together. The extra delay is capped at one second,
    /// because some of the earlier callers will never retry.
    pub(super) fn next_retry(self, turn: u64, from: u64) -> u64 {
        (turn.max(from) + self.0).min(from + SECOND)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many calls are admitted if one arrives every `gap` nanoseconds for `seconds`.
    fn count_admitted(pace: RateLimit, ahead: u64, gap: u64, seconds: u64) -> u64 {
        let mut filled = 0;
        let mut count = 0;
        for now in (100 * SECOND..(100 + seconds) * SECOND).step_by(gap as usize) {
            if let Ok(next) = pace.take(filled, now, ahead) {
                (filled, count) = (next, count + 1);
            }
        }
        count
    }

    #[test]
    fn a_flood_gets_its_limit_and_one_burst_and_less_is_never_refused() {
        let pace = RateLimit::of(Some(100), None, 1);
        assert_eq!(count_admitted(pace, SECOND, SECOND / 10_000, 5), 100 + 5 * 100 - 1);
        assert_eq!(count_admitted(pace, SECOND, SECOND / 100, 5), 500);
        assert_eq!(
            count_admitted(RateLimit::of(None, None, 1), SECOND, SECOND / 1_000, 1),
            1_000,
            "no limit"
        );
        assert_eq!(
            count_admitted(RateLimit::of(Some(1), None, 3), SECOND, SECOND / 100, 7),
            3,
            "one in three seconds"
        );
    }

    #[test]
    fn a_node_gets_what_the_others_leave_and_an_equal_part_in_any_case() {
        let limit_beside = |others| RateLimit::of(Some(100), others, 4);
        assert_eq!(limit_beside(Some(0)), RateLimit::of(Some(100), None, 1));
        assert_eq!(limit_beside(Some(40)), RateLimit::of(Some(60), None, 1));
        for others in [Some(75), Some(90), Some(500), None] {
            assert_eq!(limit_beside(others), RateLimit::of(Some(25), None, 1), "{others:?}");
        }
    }

    #[test]
    fn caller_that_waits_for_the_retry_delay_is_admitted() {
        let pace = RateLimit::of(Some(7), None, 1);
        let now = 50 * SECOND;
        let mut filled = 0;
        while let Ok(next) = pace.take(filled, now, SECOND) {
            filled = next;
        }
        let wait = pace.take(filled, now, SECOND).expect_err("it is full");
        pace.take(filled, now + wait - 1, SECOND).expect_err("not yet");
        pace.take(filled, now + wait, SECOND).expect("now");
        assert!(pace.take(filled, now, 2 * SECOND).is_ok(), "accepted work has priority");
    }

    #[test]
    fn retry_times_are_staggered_within_a_second() {
        let pace = RateLimit::of(Some(10), None, 1);
        let now = 50 * SECOND;
        let mut turns = vec![0];
        for _ in 0..12 {
            turns.push(pace.next_retry(turns[turns.len() - 1], now));
        }
        let tenth = SECOND / 10;
        assert_eq!(turns[1..4], [now + tenth, now + 2 * tenth, now + 3 * tenth]);
        assert_eq!(turns[11..], [now + SECOND; 2]);
    }

    #[test]
    fn unconditional_charges_are_capped_at_ten_seconds_of_the_rate() {
        let pace = RateLimit::of(Some(1), None, 1);
        let now = 50 * SECOND;
        let filled = (0..100).fold(0, |filled, _| pace.charge(filled, now));
        assert_eq!(filled, now + FILLED_MAX);
    }
}
