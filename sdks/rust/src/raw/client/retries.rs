//! The deadline of one request, and the decision whether and when to retry it.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use super::request_id;
use crate::{Code, Error, Result, Retry, error::CONNECTION_LOST, raw::backoff::Backoff, time};

/// How long a request may be retried. This is half of the node's deduplication window.
const RETRY_WINDOW: Duration = Duration::from_secs(300);
/// How long the client waits beyond the deadline, because the node's error is more informative than its own.
const GRACE: Duration = Duration::from_millis(500);
/// A node may see the deadline pass this much earlier than the client. No attempt starts later than this by choice.
const DEADLINE_MARGIN: Duration = Duration::from_millis(100);

/// The fields `timeout_ms` and `age_ms` of an attempt.
pub(super) type Timing = (u32, Option<u64>);

pub(super) struct Retries {
    pub(super) at_most_once: bool,
    started: Instant,
    deadline: Instant,
    created_at_ms: i64,
    backoff: Backoff,
    last: Option<Error>,
    may_have_run: bool,
}

impl Retries {
    pub(super) fn new(timeout_ms: u32) -> Self {
        let started = Instant::now();
        Self {
            at_most_once: false,
            started,
            deadline: started + Duration::from_millis(timeout_ms.into()),
            created_at_ms: time::unix_millis(time::now()),
            backoff: Backoff::default(),
            last: None,
            may_have_run: false,
        }
    }

    /// Fills in the fields that are the same in every attempt, unless the caller has set them.
    pub(super) fn identify(&mut self, id: &mut String, created_at_ms: &mut i64) {
        if id.is_empty() {
            *id = request_id();
        }
        match *created_at_ms {
            0 => *created_at_ms = self.created_at_ms,
            given => self.created_at_ms = given,
        }
    }

    pub(super) fn timing(&self) -> Timing {
        // Too low an age could apply a call twice. The wall clock can be set back, and the monotonic clock stops while
        // the machine sleeps, so use the higher of both.
        let by_wall_clock = time::unix_millis(time::now()).saturating_sub(self.created_at_ms);
        let age = by_wall_clock.max(self.started.elapsed().as_millis() as i64);
        (time::timeout_millis(self.remaining()), Some(age.unsigned_abs()))
    }

    /// Makes attempts until one succeeds or the request has finally failed.
    pub(super) async fn run<T, F>(&mut self, attempt: impl Fn(Timing) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        loop {
            let error = match self.attempt(Box::pin(attempt(self.timing()))).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            self.wait(error).await?;
        }
    }

    /// Waits for the node's response until shortly after the deadline.
    pub(super) async fn attempt<T>(&self, response: impl Future<Output = Result<T>>) -> Result<T> {
        let result =
            timeout_at(self.deadline + GRACE, response).await.map_err(|_| self.expired())?;
        // A gRPC library may report the timeout first, without saying that the request may have run.
        result.map_err(|error| {
            let bare = error.is_platform(&["CANCELLED", "DEADLINE_EXCEEDED"])
                && error.retry() == Retry::Never;
            if bare && self.remaining() < DEADLINE_MARGIN { self.expired() } else { error }
        })
    }

    pub(super) async fn before_deadline<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            output = work, if !self.remaining().is_zero() => Ok(output),
            () = tokio::time::sleep_until(self.deadline) => Err(self.expired()),
        }
    }

    /// Waits until the next attempt is due, or returns the final error.
    pub(super) async fn wait(&mut self, error: Error) -> Result<()> {
        let delay = self.delay(error)?;
        self.before_deadline(sleep(delay)).await
    }

    /// Returns the delay before the next attempt, or the final error.
    pub(super) fn delay(&mut self, error: Error) -> Result<Duration> {
        let remaining = self.remaining();
        let allowed =
            error.retry() == Retry::Safe || (error.retry() == Retry::SameId && !self.at_most_once);
        let backoff = match error.code() == Code::Unavailable && !error.is_from_actor() {
            true => self.backoff.reconnect(),
            false => self.backoff.rejection(),
        };
        let requested = error.retry_after().unwrap_or_default();
        // Near the deadline, shorten the backoff to leave time for one more attempt.
        let delay = backoff.min((remaining / 2).max(DEADLINE_MARGIN)).max(requested);
        let too_late = requested >= remaining && !error.is_platform(&[CONNECTION_LOST]);
        if !allowed || too_late || self.started.elapsed() + delay > RETRY_WINDOW {
            return Err(self.final_error(error));
        }
        self.may_have_run |= error.retry() == Retry::SameId;
        self.last = Some(error);
        Ok(delay)
    }

    /// A refusal describes only the last attempt. If an earlier one has run, a retry with a new id would run again.
    fn final_error(&self, mut error: Error) -> Error {
        if !self.may_have_run || error.retry() != Retry::Safe {
            return error;
        }
        if !error.is_from_actor() {
            error.proto.message +=
                "; an earlier attempt may have run, so retry only with the same idempotency key";
        }
        error.with_retry(Retry::SameId)
    }

    fn remaining(&self) -> Duration {
        self.deadline - Instant::now()
    }

    fn expired(&self) -> Error {
        Error::deadline_exceeded(self.last.as_ref())
    }
}
