//! Decides when a resource that is not ready is reconciled again, unless a watch reports a change earlier.

use std::time::Duration;

use crate::{clock::Time, problem::Problem};

pub(crate) const DELAY_MIN: Duration = Duration::from_secs(1);
/// The longest delay after an error.
const ERROR_DELAY_MAX: Duration = Duration::from_secs(60);
/// The longest delay during a change. It is also how late the end of a grace period can be noticed.
const PROGRESS_DELAY_MAX: Duration = Duration::from_secs(10);

/// The generation and the problem that a resource has, and since when.
#[derive(Default)]
pub(crate) struct Backoff(Option<(i64, Problem, Time)>);

impl Backoff {
    /// Returns the delay before the next attempt, or `None` after a success.
    ///
    /// The delay equals the age of the problem. It therefore doubles with each retry, and a burst of watch events does
    /// not lengthen it. Another problem or a new spec starts from the shortest delay.
    pub(crate) fn next(
        &mut self,
        generation: i64,
        problem: Option<&Problem>,
        now: Time,
    ) -> Option<Duration> {
        let last = self.0.take();
        let problem = problem?;
        // The wording of an error can vary between attempts. A new message about progress means a new step.
        let last = last.filter(|(last_generation, last, _)| {
            *last_generation == generation
                && last.reason == problem.reason
                && (!problem.is_progress || last == problem)
        });
        let since = last.map_or(now, |(.., since)| since);
        self.0 = Some((generation, problem.clone(), since));
        let limit = if problem.is_progress { PROGRESS_DELAY_MAX } else { ERROR_DELAY_MAX };
        Some(now.saturating_sub(since).clamp(DELAY_MIN, limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_its_limit_and_a_success_resets_it() {
        let mut backoff = Backoff::default();
        let mut now = Time::ZERO;
        let error = Problem::new("Timeout", "");
        for seconds in [1, 1, 2, 4, 8, 16, 32, 60, 60] {
            let delay = backoff.next(1, Some(&error), now).unwrap();
            assert_eq!(delay.as_secs(), seconds);
            now += delay;
        }
        assert_eq!(backoff.next(1, None, now), None);
        assert_eq!(backoff.next(1, Some(&error), now), Some(DELAY_MIN));
        assert_eq!(backoff.next(2, Some(&error), now * 2), Some(DELAY_MIN), "the spec is new");
    }
}
