//! Runs one batch of a bulk retry or drop of dead letters. Each request processes one batch.
//!
//! The page token holds the time of the first request, and dead letters created after that time are skipped. A retried
//! call that fails again creates a new dead letter, so the operation might otherwise never end.

use callboard_proto::control::v1::DeadLetterFailure;
use callboard_types::{CallError, ErrorKind, Millis, Tick, actor_id::check_field, limits};

use super::filter::Scan;
use crate::grpc::convert;

/// The maximum number of dead letters per batch.
const BATCH_SIZE_MAX: usize = 100;

/// How long a batch keeps taking further dead letters, in milliseconds. The limit makes the batch end well within a
/// client's timeout.
const DURATION_MS: u64 = 2_000;

pub(super) struct Batch {
    scan: Scan,
    started_at: Millis,
    after: String,
}

#[derive(Default)]
pub(super) struct BatchResult {
    pub(super) done: u32,
    pub(super) failures: Vec<DeadLetterFailure>,
    pub(super) next_page_token: String,
}

impl Batch {
    pub(super) fn new(scan: Scan, page_token: &str, now: Millis) -> Result<Self, CallError> {
        let (started_at, after) = match page_token {
            "" => (now, ""),
            token => parse(token).ok_or_else(|| {
                let text = "page_token is not from an earlier response of this method; nothing was changed";
                CallError::new(ErrorKind::InvalidArgument, text)
            })?,
        };
        check_field("page_token", after, limits::REQUEST_ID_BYTES_MAX)?;
        Ok(Self { scan: scan.until(started_at), started_at, after: after.to_owned() })
    }

    /// Applies an operation to one dead letter at a time, so that an actor receives its calls in order.
    pub(super) async fn run<F: Future<Output = Result<(), CallError>>>(
        self,
        operation: impl Fn(String) -> F,
    ) -> Result<BatchResult, CallError> {
        let end = Tick::now().plus_millis(DURATION_MS);
        let page = self.scan.page(self.after, BATCH_SIZE_MAX).await?;
        let mut result = BatchResult::default();
        let mut next = page.next;
        let mut ids = page.letters.into_iter().map(|letter| letter.id).peekable();
        while let Some(id) = ids.next() {
            match operation(id.clone()).await {
                Ok(()) => result.done += 1,
                // Another request retried or dropped the dead letter after this batch read it.
                Err(error) if error.kind == ErrorKind::UnknownDeadLetter => {}
                Err(error) => {
                    let error = Some(convert::error_to_proto(&error));
                    result.failures.push(DeadLetterFailure { id: id.clone(), error });
                }
            }
            if ids.peek().is_some() && Tick::now() >= end {
                next = Some(id);
                break;
            }
        }
        if let Some(after) = next {
            result.next_page_token = format!("{}/{after}", self.started_at.0);
        }
        Ok(result)
    }
}

fn parse(token: &str) -> Option<(Millis, &str)> {
    let (time, after) = token.split_once('/')?;
    Some((Millis(time.parse().ok().filter(|time| *time > 0)?), after))
}
