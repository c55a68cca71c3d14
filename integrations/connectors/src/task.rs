//! One generation of a connector in this process, as its source, sink or bridge sees it.

use std::{sync::Arc, time::Duration};

use callboard_connect_api::Connector;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::{
    actors::status::cannot_connect,
    broker::Context,
    directory::{Endpoint, Handle},
    error::Result,
    monitor::Monitor,
    process::Process,
};

/// How long a connector may take to store and acknowledge the events that it has fetched.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(25);
/// The first and the longest delay before a retry. The number of retries has no limit, because giving up would stop the
/// events until somebody notices.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(200);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// The time without a failure after which the delays start over.
const STABLE_AFTER: Duration = Duration::from_secs(30);

pub(crate) struct Task {
    pub(crate) name: String,
    pub(crate) connector: Connector,
    pub(crate) process: Arc<Process>,
    pub(crate) handle: Arc<Handle>,
    /// Asks the task to drain and end.
    pub(crate) stop: CancellationToken,
}

impl Task {
    pub(crate) fn new(process: &Arc<Process>, name: &str, connector: Connector) -> Self {
        let handle = process.directory.get_or_create(name, &process.changed);
        handle.monitor.restart(&connector);
        handle.schemas.send_replace(None);
        handle.router.send_replace(None);
        handle.endpoint.send_replace(Endpoint::before_start(&connector));
        Self {
            name: name.into(),
            connector,
            process: Arc::clone(process),
            handle,
            stop: CancellationToken::new(),
        }
    }

    pub(crate) fn monitor(&self) -> &Monitor {
        &self.handle.monitor
    }

    /// Returns the start of the keys of a source's cursors.
    pub(crate) fn stored_as(&self) -> &str {
        // A process that knows only format 1 drops `stored_as` when it writes the registry.
        let renamed_from = self.connector.definition["renamed_from"].as_str();
        self.connector.stored_as.as_deref().or(renamed_from).unwrap_or(&self.name)
    }

    pub(crate) fn context(&self) -> Context<'_> {
        Context { name: &self.name, policy: &self.process.policy, is_new: false }
    }

    /// Returns true while this process should read a source that has no partitions.
    pub(crate) fn is_owner(&self) -> bool {
        !self.stop.is_cancelled() && self.process.share.borrow().owns(&self.name, 0)
    }

    /// Returns true if this process should connect to such a source. After a failure, the other processes have its work
    /// until it has shown that it can connect again.
    pub(crate) fn should_connect(&self) -> bool {
        self.is_owner() || cannot_connect(&self.monitor().status(""))
    }

    /// Waits until [`is_owner`](Self::is_owner) has this value, or the task must stop.
    pub(crate) async fn wait_for_ownership(&self, wanted: bool) {
        let mut share = self.process.share.subscribe();
        self.stop
            .run_until_cancelled(share.wait_for(|share| share.owns(&self.name, 0) == wanted))
            .await;
    }

    /// Runs a step that needs no draining. Returns `None` if the task must stop first.
    pub(crate) async fn unless_stopped<T>(
        &self,
        step: impl Future<Output = Result<T>>,
    ) -> Result<Option<T>> {
        self.stop.run_until_cancelled(step).await.transpose()
    }
}

/// Doubles the delay between consecutive failures.
#[derive(Default)]
pub(crate) struct Backoff(Option<(Duration, Instant)>);

impl Backoff {
    pub(crate) async fn wait(&mut self) {
        let recent = self.0.filter(|(_, time)| time.elapsed() < STABLE_AFTER);
        let delay = recent.map_or(RETRY_DELAY_MIN, |(delay, _)| RETRY_DELAY_MAX.min(delay * 2));
        self.0 = Some((delay, Instant::now()));
        sleep(delay).await;
    }
}
