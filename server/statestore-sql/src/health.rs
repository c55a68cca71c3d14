//! Whether the store still works, known to every handle.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, Ordering},
};

use callboard_statestore::Error;

/// What a failed read means to whoever asked. Whatever the database says, nothing was changed and no commit is in doubt: the
/// writers find out by themselves if the store has failed.
pub(crate) fn of_read(error: Error) -> Error {
    match error {
        Error::Fatal(why) | Error::Rejected(why) => {
            rejected("read", &why);
            Error::Rejected(why)
        }
        passing => passing,
    }
}

/// True if driver and database do not understand each other about a value: nothing was changed, and other values are fine.
pub(crate) fn is_misunderstood(error: &sqlx::Error) -> bool {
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
    tracing::warn!(%why, request, "the store did not take a request and goes on");
    metrics::counter!(crate::measures::REJECTED_TOTAL, "request" => request).increment(1);
}

/// Shared by the handles and the store's tasks.
#[derive(Debug, Default)]
pub(crate) struct Health {
    failed: OnceLock<String>,
    closing: AtomicBool,
}

impl Health {
    /// Takes note of how a write failed, and remembers an error that ends the store.
    pub(crate) fn note(&self, error: &Error) {
        match error {
            Error::Fatal(why) if self.failed.set(why.clone()).is_ok() => {
                tracing::error!(%why, "the store failed for good");
            }
            Error::Rejected(why) => rejected("write", why),
            _ => {}
        }
    }

    /// Notes that the store is being closed.
    pub(crate) fn close(&self) {
        self.closing.store(true, Ordering::Release);
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Acquire)
    }

    /// Refuses work if the store has failed. After a failed write or sync, what the file holds is unknown: repeating
    /// would report success for pages that never reached the disk.
    pub(crate) fn check(&self) -> Result<(), Error> {
        match self.failed.get() {
            Some(why) => Err(Error::Fatal(why.clone())),
            None => Ok(()),
        }
    }

    /// Why a task of the store does not answer.
    pub(crate) fn gone(&self) -> Error {
        match self.failed.get() {
            Some(why) => Error::Fatal(why.clone()),
            None if self.is_closing() => Error::Unavailable("the store is closed".into()),
            None => Error::Fatal("a task of the store ended; see the log".into()),
        }
    }
}
