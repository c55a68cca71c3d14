//! The node's view of its continuous backup: the status, and the barrier that holds replies.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use callboard_types::{Millis, backup::UploadBarrier};
use futures::future::BoxFuture;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use super::Source;
use crate::Error;

/// Controls and observes a continuous backup.
pub struct Handle {
    pub(super) source: Arc<dyn Source>,
    pub(super) created_at: Millis,
    /// Wakes the capture.
    pub(super) wake: Notify,
    /// The number of waits at the barrier so far. Each wait has one of these numbers as its *ticket*.
    pub(super) tickets: AtomicU64,
    pub(super) is_base_requested: AtomicBool,
    pub(super) is_finishing: AtomicBool,
    state: watch::Sender<State>,
}

/// What a restore point covers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Coverage {
    pub(super) at: Instant,
    pub(super) change_count: u64,
    pub(super) ticket: u64,
}

/// The work that can fail. Each kind clears only its own failure.
#[derive(Clone, Copy, Debug)]
pub(super) enum Activity {
    Upload,
    /// Lasts until a restore point is uploaded.
    Attach,
    Expiry,
}

#[derive(Debug)]
struct State {
    /// When the backup last held every change, or when the node started.
    current_at: Instant,
    /// `None` until this attachment has uploaded a restore point.
    change_count: Option<u64>,
    ticket: u64,
    latest: Option<Millis>,
    bases: u64,
    has_tried: bool,
    failures: [Option<String>; 3],
}

/// The condition of a continuous backup.
#[derive(Clone, Debug)]
pub struct Status {
    /// The time of the last uploaded restore point.
    pub latest: Option<Millis>,
    /// The age of the oldest change that is not uploaded.
    pub age: Duration,
    /// Why the backup is failing.
    pub failure: Option<String>,
}

impl Handle {
    /// Creates the handle for [`run`](super::run).
    #[must_use]
    pub fn new(source: Arc<dyn Source>) -> Self {
        Self {
            source,
            created_at: Millis::now(),
            wake: Notify::new(),
            tickets: AtomicU64::new(0),
            is_base_requested: AtomicBool::new(false),
            is_finishing: AtomicBool::new(false),
            state: watch::Sender::new(State {
                current_at: Instant::now(),
                change_count: None,
                ticket: 0,
                latest: None,
                bases: 0,
                has_tried: false,
                failures: Default::default(),
            }),
        }
    }

    /// Returns the status. The age is computed here, so that it also grows while the backup's thread is stuck.
    #[must_use]
    pub fn status(&self) -> Status {
        let change_count = self.source.change_count();
        let state = self.state.borrow();
        let is_current = state.change_count >= Some(change_count);
        Status {
            latest: state.latest,
            age: if is_current { Duration::ZERO } else { state.current_at.elapsed() },
            failure: state.failures.iter().flatten().next().cloned(),
        }
    }

    /// Waits until the node has claimed the backup, or has failed to reach it.
    pub async fn started(&self) {
        self.until(|state| state.has_tried).await;
    }

    /// Uploads a new base, after which a restore needs no earlier segment.
    ///
    /// # Errors
    /// Returns the cause as soon as an upload fails. The base is still uploaded later.
    pub async fn upload_base(&self) -> Result<(), String> {
        let before = self.state.borrow().bases;
        self.is_base_requested.store(true, Ordering::SeqCst);
        self.wake.notify_one();
        self.until(|state| state.bases > before || state.upload_failure().is_some()).await;
        let state = self.state.borrow();
        if state.bases > before { Ok(()) } else { Err(state.upload_failure().unwrap_or_default()) }
    }

    /// Makes the backup upload the remaining changes, and then end.
    pub fn finish(&self) {
        self.is_finishing.store(true, Ordering::SeqCst);
        self.wake.notify_one();
    }

    /// Stops holding replies for good, because the store has moved to a database that has their changes.
    pub fn open_barrier(&self) {
        self.state.send_modify(|state| state.ticket = u64::MAX);
    }

    async fn until(&self, condition: impl FnMut(&State) -> bool) {
        let _never_closed = self.state.subscribe().wait_for(condition).await.is_ok();
    }

    pub(super) fn on_attached(&self, latest: Option<Millis>) {
        self.state.send_modify(|state| {
            state.has_tried = true;
            state.latest = latest;
        });
    }

    pub(super) fn on_detached(&self, error: &Error) {
        self.record(Activity::Attach, Some(error));
        self.state.send_modify(|state| {
            state.has_tried = true;
            state.change_count = None;
            state.failures[Activity::Upload as usize] = None;
            state.latest.take_if(|_| matches!(error, Error::Damaged(_)));
        });
    }

    /// Records that the bucket holds everything that `coverage` describes.
    pub(super) fn on_current(&self, coverage: Coverage, latest: Millis) {
        self.record(Activity::Attach, None);
        self.state.send_modify(|state| {
            state.current_at = coverage.at;
            state.change_count = Some(coverage.change_count);
            state.ticket = state.ticket.max(coverage.ticket);
            state.latest = Some(latest);
        });
    }

    pub(super) fn on_base(&self) {
        self.state.send_modify(|state| state.bases += 1);
    }

    /// Records the result of an attempt. Logs only the start and the end of a series of failures.
    pub(super) fn record(&self, activity: Activity, error: Option<&Error>) {
        metrics::counter!(crate::metric_names::FAILURES_TOTAL).increment(error.is_some().into());
        self.state.send_modify(|state| {
            let failure = &mut state.failures[activity as usize];
            match (&*failure, error) {
                (None, Some(error)) => tracing::error!(%error, "the backup is failing; retrying"),
                (Some(_), None) => tracing::info!("the backup works again"),
                _ => {}
            }
            *failure = error.map(ToString::to_string);
        });
    }
}

impl State {
    fn upload_failure(&self) -> Option<String> {
        self.failures[..Activity::Expiry as usize].iter().flatten().next().cloned()
    }
}

impl UploadBarrier for Handle {
    fn uploaded(&self) -> BoxFuture<'_, ()> {
        let ticket = self.tickets.fetch_add(1, Ordering::SeqCst) + 1;
        self.wake.notify_one();
        Box::pin(self.until(move |state| state.ticket >= ticket))
    }

    fn failure(&self) -> Option<String> {
        let state = self.state.borrow();
        state.upload_failure().filter(|_| state.ticket < u64::MAX)
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.state.borrow().fmt(f)
    }
}
