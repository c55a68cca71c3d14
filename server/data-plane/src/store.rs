//! The workers' access to the state store: a commit writer that batches writes, and readers that batch lookups.
//!
//! Workers submit jobs without waiting and receive the results as messages. All SQL runs on these tasks, so no request
//! can cancel it.

mod dead_letters;
mod log_reader;
mod logs;
mod look_ups;
mod read_queue;
mod reader;
mod writer;

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use callboard_statestore::Error;
use callboard_types::{CallError, ErrorKind};

pub(crate) use logs::Logs;
pub use read_queue::{InboxRead, OutboxRead, ReadJob, ReadQueue, ScanRead};
pub use reader::Reader;
pub use writer::{WriteJob, WriteQueue, Writer};

/// Why reads keep failing, if they do. Without it, a node that cannot even load an actor would never try a commit, and
/// would stay ready while its database is down.
pub type ReadFailure = Arc<ArcSwapOption<String>>;

/// Converts a failed store read into an error for the caller.
#[must_use]
pub fn read_error(error: &Error) -> CallError {
    match error {
        Error::Rejected(_) => CallError::new(ErrorKind::Internal, error.to_string()),
        _ => CallError::new(ErrorKind::StoreUnavailable, format!("{error}. Retry the read")),
    }
}

/// Processes rows on a blocking thread, so that the work does not delay calls.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, CallError> + Send + 'static,
) -> Result<T, CallError> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| {
        let kind = if error.is_panic() { ErrorKind::Internal } else { ErrorKind::ShuttingDown };
        Err(CallError::new(kind, format!("failed to process stored rows: {error}")))
    })
}

/// Like [`off_thread`], but processes few bytes in place, which takes less time than changing threads.
pub(crate) async fn off_thread_if_large<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> Result<T, CallError> + Send + 'static,
) -> Result<T, CallError> {
    const IN_PLACE_BYTES_MAX: usize = 8 * 1_024;
    if bytes <= IN_PLACE_BYTES_MAX { work() } else { off_thread(work).await }
}
