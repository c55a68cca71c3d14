//! Tracks whether the store has failed, is stalled or is closing.

use std::sync::{
    Mutex, MutexGuard, OnceLock,
    atomic::{AtomicBool, Ordering},
};

use callboard_statestore::Error;

/// Converts a read's error for the caller, downgrading a fatal error to a rejection. A read changes nothing and leaves
/// no commit in doubt. If the store has really failed, the writers detect that themselves.
pub(crate) fn read_error(error: Error) -> Error {
    match error {
        Error::Fatal(why) | Error::Rejected(why) => {
            rejected("read", &why);
            Error::Rejected(why)
        }
        transient => transient,
    }
}

/// Returns true if the driver could not encode or decode a value. Nothing was changed, and other values are unaffected.
pub(crate) fn is_conversion_error(error: &sqlx::Error) -> bool {
    matches!(
        error,
        sqlx::Error::ColumnIndexOutOfBounds { .. }
            | sqlx::Error::ColumnNotFound(_)
            | sqlx::Error::ColumnDecode { .. }
            | sqlx::Error::Decode(_)
            | sqlx::Error::Encode(_)
            | sqlx::Error::TypeNotFound { .. }
            | sqlx::Error::InvalidArgument(_)
    )
}

fn rejected(request: &'static str, why: &str) {
    tracing::warn!(%why, request, "the store rejected a request; other requests are unaffected");
    metrics::counter!(crate::metric_names::REJECTED_TOTAL, "request" => request).increment(1);
}

/// The store's health, shared by its handles and tasks.
#[derive(Debug, Default)]
pub(crate) struct Health {
    failed: OnceLock<String>,
    closing: AtomicBool,
    stall_cause: Mutex<Option<String>>,
}

impl Health {
    /// Records a write error. A fatal error marks the store as failed.
    pub(crate) fn record_error(&self, error: &Error) {
        match error {
            Error::Fatal(why) if self.failed.set(why.clone()).is_ok() => {
                tracing::error!(%why, "the store failed permanently");
            }
            Error::Rejected(why) => rejected("write", why),
            _ => {}
        }
    }

    /// Returns the latest failure of a lookup of a commit's status that is still being retried.
    pub(crate) fn stall_cause(&self) -> MutexGuard<'_, Option<String>> {
        self.stall_cause.lock().expect("the lock is not poisoned")
    }

    /// Marks the store as closing.
    pub(crate) fn close(&self) {
        self.closing.store(true, Ordering::Release);
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// Returns an error if the store has failed. After a failed write or sync the file's contents are unknown, and a
    /// retry could report success for pages that never reached the disk.
    pub(crate) fn check(&self) -> Result<(), Error> {
        match self.failed.get() {
            Some(why) => Err(Error::Fatal(why.clone())),
            None => Ok(()),
        }
    }

    /// Returns the error to report when one of the store's tasks has stopped.
    pub(crate) fn stopped_error(&self) -> Error {
        match self.failed.get() {
            Some(why) => Error::Fatal(why.clone()),
            None if self.is_closing() => Error::Unavailable("the store is closed".into()),
            None => Error::Fatal("a store task stopped unexpectedly; see the log".into()),
        }
    }
}
