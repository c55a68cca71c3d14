//! A turn's writes to resumable streams.

use std::time::Duration;

use callboard_proto::{host::v1::TurnCall, types::v1::CallError};

use super::TurnHandle;
use crate::{ActorId, Payload, Retry};

/// How often a write is repeated after a retryable error, and the delay before the first repetition.
const RETRIES_MAX: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_millis(50);

impl TurnHandle {
    /// Calls the action `write` of a resumable stream, with retries. It also restarts the turn's timeout.
    pub async fn write_stream(
        &self,
        stream: ActorId,
        argument: Payload,
    ) -> Result<Payload, CallError> {
        let call = TurnCall {
            target: Some(stream),
            action: "write".into(),
            payload: Some(argument),
            ..TurnCall::default()
        };
        let mut retries = 0;
        loop {
            self.heartbeat();
            match self.nested_call(|progress| progress.next_write, call.clone()).await {
                Err(error)
                    if retries < RETRIES_MAX && is_transient(&error) && !self.is_cancelled() =>
                {
                    tokio::time::sleep(RETRY_DELAY * (1 << retries)).await;
                    retries += 1;
                }
                outcome => return outcome,
            }
        }
    }
}

pub(super) fn is_transient(error: &CallError) -> bool {
    // A writer that a later attempt has replaced never succeeds again.
    matches!(error.retry(), Retry::Safe | Retry::SameId) && error.reason != "STREAM_INTERRUPTED"
}
