//! Captures the warnings that the server sends during a commit.
//!
//! If the wait for a synchronous standby is cancelled, PostgreSQL sends a warning and then reports success, although a
//! failover could still lose the commit. The driver exposes warnings only as tracing events, so a commit runs with its own
//! subscriber.

use std::{
    fmt::Debug,
    sync::{Arc, Mutex},
};

use tracing::{
    Dispatch, Event, Level, Metadata, Subscriber,
    field::Field,
    instrument::{WithDispatch, WithSubscriber},
    level_filters::LevelFilter,
    span::{Attributes, Id, Record},
};

use crate::shared::dialect::{CommitError, Failure};

/// The warnings of one connection.
#[derive(Debug)]
pub(super) struct Warnings {
    latest: Arc<LatestWarning>,
    dispatch: Dispatch,
}

impl Warnings {
    pub(super) fn new() -> Self {
        let latest = Arc::new(LatestWarning::default());
        Self { dispatch: Dispatch::new(Arc::clone(&latest)), latest }
    }

    /// Captures the warnings that arrive while `work` runs.
    pub(super) fn capture<F: Future>(&self, work: F) -> WithDispatch<F> {
        self.latest.replace(None);
        work.with_subscriber(self.dispatch.clone())
    }

    /// Fails if the last captured work got a warning. Any warning counts, because the driver passes on only the text, which
    /// depends on the server's language.
    pub(super) fn check_commit(&self) -> Result<(), CommitError> {
        let Some(text) = self.latest.replace(None) else { return Ok(()) };
        let what = "the database reported a warning during a commit";
        Err(CommitError::Unknown(Failure::transient(what, &text)))
    }
}

#[derive(Debug, Default)]
struct LatestWarning(Mutex<Option<String>>);

impl LatestWarning {
    fn replace(&self, text: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.0.lock().expect("the lock is not poisoned"), text)
    }
}

impl Subscriber for LatestWarning {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "sqlx::postgres::notice" && *metadata.level() <= Level::WARN
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::WARN)
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |_: &Field, text: &dyn Debug| {
            self.replace(Some(format!("{text:?}")));
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
