//! Rate-limits log messages, so that a retry loop does not flood the log.

use callboard_types::Tick;

/// The minimum interval between two identical log messages, in milliseconds.
const PAUSE_MILLIS: u64 = 60_000;

/// A rate limiter for one log statement. Stores the last message and the time at which it was logged.
#[derive(Debug, Default)]
pub(crate) struct Seldom(Option<(String, Tick)>);

// === impl RateLimitedLog ===

impl Seldom {
    /// Returns true if the message should be logged: it differs from the previous message, or a minute has passed.
    pub(crate) fn is_due(&mut self, what: &str, now: Tick) -> bool {
        let is_due = self
            .0
            .as_ref()
            .is_none_or(|(told, at)| told != what || now >= at.plus_millis(PAUSE_MILLIS));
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
    fn the_same_is_said_once_a_minute_and_another_thing_at_once() {
        let mut seldom = Seldom::default();
        let mut said = |what: &str, at: u64| seldom.is_due(what, Tick(0).plus_millis(at));
        assert!(said("a", 0) && !said("a", 59_999) && said("a", 60_000));
        assert!(said("b", 60_001) && !said("b", 60_002));
    }
}
