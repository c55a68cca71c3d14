//! Runs the retries that must wait until their action has finished, which can take longer than a request may.

use std::{collections::HashSet, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use callboard_types::{CallError, ErrorKind};

/// How long a request waits for the result of a retry. After that, the retry continues in the background.
const RESULT_TIMEOUT: Duration = Duration::from_secs(3);
/// The wait if an earlier retry for the same type is unfinished. The type is then slow or has no host, and a bulk retry
/// must not spend [`RESULT_TIMEOUT`] on each dead letter.
const BUSY_RESULT_TIMEOUT: Duration = Duration::from_millis(50);
/// The maximum number of unfinished retries per node.
const RUNNING_MAX: usize = 1_024;

/// A dead letter's id, and its target's type id.
type Retry = (Arc<str>, u32);

/// The retries that are unfinished. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct RunningRetries(Arc<ArcSwap<HashSet<Retry>>>);

impl RunningRetries {
    /// Starts a retry unless one is running for this dead letter. Returns its error if it fails quickly.
    pub(super) async fn run(
        &self,
        id: &str,
        type_id: u32,
        retry: impl Future<Output = Result<(), CallError>> + Send + 'static,
    ) -> Result<(), CallError> {
        let running = Arc::clone(&self.0);
        let key = (Arc::<str>::from(id), type_id);
        let before = running.rcu(|ids| {
            let added = (ids.len() < RUNNING_MAX).then_some(&key);
            ids.iter().chain(added).cloned().collect::<HashSet<_>>()
        });
        if before.contains(&key) {
            return Ok(());
        }
        if before.len() >= RUNNING_MAX {
            let text =
                "too many retried dead letters have not finished; this one is kept. Retry it later";
            return Err(CallError::new(ErrorKind::MailboxFull, text).with("limit", RUNNING_MAX));
        }
        let task = tokio::spawn(async move {
            let result = retry.await;
            running.rcu(|ids| ids.iter().filter(|it| **it != key).cloned().collect::<HashSet<_>>());
            result.inspect_err(
                |error| tracing::warn!(id = %key.0, %error, "retry failed; keeping the dead letter"),
            )
        });
        let is_busy = before.iter().any(|(_, other)| *other == type_id);
        let timeout = if is_busy { BUSY_RESULT_TIMEOUT } else { RESULT_TIMEOUT };
        match tokio::time::timeout(timeout, task).await {
            Ok(Ok(result)) => result,
            Ok(Err(error)) => Err(CallError::new(ErrorKind::OutcomeUnknown, error.to_string())),
            Err(_) => Ok(()),
        }
    }
}
