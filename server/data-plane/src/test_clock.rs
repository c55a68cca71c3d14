//! Advances the clock of a node for tests, from due time to due time.
//!
//! The clock is real time plus an offset. At each step, this module waits until the workers and the scheduler have no
//! unfinished work, and then increases the offset up to their next due time. The components read the offset themselves.

use std::{sync::Arc, time::Duration};

use async_recursion::async_recursion as boxed;
use callboard_types::{
    ClusterClock, Millis, Tick,
    limits::{
        TEST_CLOCK_ADVANCE_MAX_MS, TEST_CLOCK_OFFSET_MAX_MS, TEST_CLOCK_SETTLE_MAX_MS,
        TEST_CLOCK_STEPS_MAX,
    },
};
use tokio::sync::{Mutex, oneshot};

use crate::{
    activity::Activity,
    scheduler::ActivityQueries,
    workers::{Message, Workers},
};

/// The interval between queries while work is unfinished.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The last milliseconds before a due time, which pass in real time. Due times are rounded up. If the clock skipped the
/// rounding too, 24 delays of an hour would need an advance of slightly more than a day.
const ROUNDING_MS: u64 = 2;

/// The reason why the clock did not advance all the way. It stays at the time that it has reached.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The offset would exceed its limit.
    #[error(
        "the clock can be advanced by at most {TEST_CLOCK_OFFSET_MAX_MS} ms in total (TEST_CLOCK_OFFSET_MAX_MS); it \
         was not changed"
    )]
    TooFar,
    /// The work of one due time did not end. The text describes that work.
    #[error(
        "the pending work did not finish within {TEST_CLOCK_SETTLE_MAX_MS} ms (TEST_CLOCK_SETTLE_MAX_MS): {0}. Check \
         that the hosts are running, that no action is blocked, and that actors do not tell each other in a loop"
    )]
    Unsettled(String),
    /// The period has too many due times.
    #[error(
        "the period has more than {TEST_CLOCK_STEPS_MAX} due times (TEST_CLOCK_STEPS_MAX), probably because a timer, \
         schedule or retry repeats at a short interval. Advance the clock in smaller steps"
    )]
    TooManySteps,
    /// The advance took too much real time.
    #[error(
        "advancing the clock took longer than {TEST_CLOCK_ADVANCE_MAX_MS} ms (TEST_CLOCK_ADVANCE_MAX_MS). Advance it \
         in smaller steps"
    )]
    TimedOut,
    /// A component has stopped.
    #[error("the node is shutting down")]
    Stopped,
}

/// The test clock of a standalone node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TestClock {
    clock: ClusterClock,
    workers: Workers,
    scheduler: ActivityQueries,
    /// Makes concurrent advances run one after the other.
    advancing: Arc<Mutex<()>>,
}

impl TestClock {
    pub(crate) fn new(clock: &ClusterClock, workers: &Workers, scheduler: ActivityQueries) -> Self {
        Self {
            clock: clock.clone(),
            workers: workers.clone(),
            scheduler,
            advancing: Arc::default(),
        }
    }

    /// Returns the clock's time, and how many milliseconds it is ahead of real time.
    #[must_use]
    pub fn read(&self) -> (Millis, u64) {
        let offset_ms = self.clock.offset_ms();
        (self.clock.now().advanced(offset_ms), offset_ms)
    }

    /// Moves the clock forward, and waits for all work that becomes due and for its side effects.
    ///
    /// # Errors
    /// Fails if one of the `TEST_CLOCK_*` limits is exceeded, or if the node stops.
    #[boxed]
    pub async fn advance(&self, millis: u64) -> Result<(), Error> {
        let limit = Duration::from_millis(TEST_CLOCK_ADVANCE_MAX_MS);
        tokio::time::timeout(limit, self.run_steps(millis)).await.unwrap_or(Err(Error::TimedOut))
    }

    async fn run_steps(&self, mut left_ms: u64) -> Result<(), Error> {
        let _advancing = self.advancing.lock().await;
        if self.clock.offset_ms().saturating_add(left_ms) > TEST_CLOCK_OFFSET_MAX_MS {
            return Err(Error::TooFar);
        }
        let mut idle_ms = self.settle().await?;
        for _ in 0..TEST_CLOCK_STEPS_MAX {
            let step_ms = idle_ms.min(left_ms);
            self.clock.advance(step_ms);
            left_ms -= step_ms;
            idle_ms = self.settle().await?;
            if left_ms == 0 {
                return Ok(());
            }
        }
        Err(Error::TooManySteps)
    }

    /// Waits until no work is unfinished or due. Returns the number of milliseconds that the clock can then skip.
    async fn settle(&self) -> Result<u64, Error> {
        let deadline = Tick::now().plus_millis(TEST_CLOCK_SETTLE_MAX_MS);
        let mut obstacle = "new work keeps becoming due".to_owned();
        // The components report at different moments, so one query can miss work that moves between them. Two
        // consecutive queries must find them idle, with no progress in between.
        let mut idle_progress = None;
        while Tick::now() < deadline {
            let Activity { unfinished, next_due, progress } = self.query().await?;
            let idle_ms = (next_due.micros_since(Tick::now()) / 1_000).saturating_sub(ROUNDING_MS);
            if unfinished.is_some() || idle_ms == 0 {
                obstacle = unfinished.unwrap_or(obstacle);
                idle_progress = None;
                tokio::time::sleep(POLL_INTERVAL).await;
            } else if idle_progress.replace(progress) == Some(progress) {
                return Ok(idle_ms);
            }
        }
        Err(Error::Unsettled(obstacle))
    }

    /// Wakes every component, and collects the reports. A stopped component drops its query.
    async fn query(&self) -> Result<Activity, Error> {
        let mut reports = Vec::new();
        for worker in 0..self.workers.count() {
            let (to, report) = oneshot::channel();
            self.workers.send(worker, Message::Activity(to)).await;
            reports.push(report);
        }
        let (to, report) = oneshot::channel();
        let _ = self.scheduler.send(to).await;
        reports.push(report);
        let mut total = Activity::IDLE;
        for report in reports {
            total = total.merge(report.await.map_err(|_| Error::Stopped)?);
        }
        Ok(total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_advance_stops_at_the_step_limit_and_keeps_its_progress() {
        const HOUR_MS: u64 = 3_600_000;
        let (scheduler, mut queries) = tokio::sync::mpsc::channel(1);
        let clock = TestClock::new(&ClusterClock::own(), &Workers::new(Vec::new()), scheduler);
        tokio::spawn(async move {
            while let Some(to) = queries.recv().await {
                let next_due = Tick::now().plus_millis(HOUR_MS);
                let _ = to.send(Activity { next_due, ..Activity::IDLE });
            }
        });
        let steps = u64::from(TEST_CLOCK_STEPS_MAX);
        assert_eq!(clock.advance(2 * steps * HOUR_MS).await, Err(Error::TooManySteps));
        assert_eq!(clock.read().1.div_ceil(HOUR_MS), steps);
    }
}
