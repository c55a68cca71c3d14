//! Rate-limits log messages, so that a retry loop does not flood the log.

use callboard_types::Tick;

/// The minimum interval between two identical log messages, in milliseconds.
const REPEAT_INTERVAL_MILLIS: u64 = 60_000;

/// A rate limiter for one log statement. Stores the last message and the time at which it was logged.
#[derive(Debug, Default)]
pub(crate) struct RateLimitedLog(Option<(String, Tick)>);

// === impl RateLimitedLog ===

impl RateLimitedLog {
    /// Returns true if the message should be logged: it differs from the previous message, or a minute has passed.
    pub(crate) fn is_due(&mut self, what: &str, now: Tick) -> bool {
        let is_due = self.0.as_ref().is_none_or(|(last_message, at)| {
            last_message != what || now >= at.plus_millis(REPEAT_INTERVAL_MILLIS)
        });
        if is_due {
            self.0 = Some((what.to_owned(), now));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_message_is_logged_once_a_minute_and_a_new_one_at_once() {
        let mut limiter = RateLimitedLog::default();
        let mut logged = |what: &str, at: u64| limiter.is_due(what, Tick(0).plus_millis(at));
        assert!(logged("a", 0) && !logged("a", 59_999) && logged("a", 60_000));
        assert!(logged("b", 60_001) && !logged("b", 60_002));
    }
}
