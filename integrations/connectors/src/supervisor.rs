//! Keeps the connectors of this process equal to the registry, and reports their status.

use std::{collections::BTreeMap, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use callboard_connect_api::{Connector, Kind, REGISTRY, Registry, STATUS, State};
use futures::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    actors::status::{INSTANCE_TIMEOUT, Report, Share},
    bridge::Bridge,
    cluster::management_actor,
    definition::Definition,
    error::{Error, Result},
    process::Process,
    sink, source,
    task::{Backoff, DRAIN_TIMEOUT, Task},
};

/// The shortest and the longest interval between reports.
const REPORT_INTERVAL_MIN: Duration = Duration::from_millis(100);
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(1);

struct Running {
    connector: Connector,
    stop: CancellationToken,
    /// Cancelled when the task has ended.
    ended: CancellationToken,
    _task: AbortOnDropHandle<()>,
}

pub(crate) struct Supervisor {
    process: Arc<Process>,
    /// The last version of the registry that was read.
    registry: Option<Registry>,
    running: BTreeMap<String, Running>,
    logged: BTreeMap<String, State>,
}

impl Supervisor {
    pub(crate) fn new(process: Arc<Process>) -> Self {
        Self { process, registry: None, running: BTreeMap::new(), logged: BTreeMap::new() }
    }

    /// Runs until the future is dropped.
    pub(crate) async fn run(&mut self) {
        let mut reported_at = Instant::now();
        loop {
            let share = match self.synchronize().await {
                Ok(share) => {
                    reported_at = Instant::now();
                    Some(share)
                }
                Err(error) => {
                    tracing::warn!(
                        error = error.to_string(),
                        "cannot synchronize with Callboard; retrying"
                    );
                    // The cluster may come back from a backup, with other definitions under the same version.
                    self.registry = None;
                    // The other processes take over now, and need this one to release its queues.
                    (reported_at.elapsed() > INSTANCE_TIMEOUT).then(Share::default)
                }
            };
            if let Some(share) = share {
                self.process
                    .share
                    .send_if_modified(|old| std::mem::replace(old, share.clone()) != share);
            }
            sleep(REPORT_INTERVAL_MIN).await;
            let _ =
                timeout(REPORT_INTERVAL_MAX - REPORT_INTERVAL_MIN, self.process.changed.notified())
                    .await;
        }
    }

    async fn synchronize(&mut self) -> Result<Share> {
        let process = Arc::clone(&self.process);
        let cached_version = self.registry.as_ref().map(|registry| registry.version);
        if cached_version.is_none() {
            // A node without this method does not restrict the registry to admins either, so its content is not trusted.
            process.cluster.outbox(management_actor(REGISTRY)).await?;
        }
        if let Some(newer) = process.cluster.manage(REGISTRY, "get", &cached_version).await? {
            self.registry = Some(newer);
        }
        self.reconcile();
        let mut connectors = BTreeMap::new();
        for (name, handle) in process.directory.all() {
            let status = handle.monitor.status(&process.name);
            if self.logged.insert(name.clone(), status.state) != Some(status.state) {
                tracing::info!(connector = name, state = %status.state, cause = status.cause, "state changed");
            }
            connectors.insert(name, status);
        }
        let report = Report { instance: process.name.clone(), connectors: Some(connectors) };
        process.cluster.manage(STATUS, "report", &report).await
    }

    /// Stops outdated connectors. A new generation starts only after the old one has drained.
    fn reconcile(&mut self) {
        let Some(Registry { connectors, .. }) = &self.registry else { return };
        self.running.retain(|name, running| {
            if connectors.get(name) != Some(&running.connector) {
                running.stop.cancel();
            }
            !running.ended.is_cancelled()
        });
        for (name, connector) in connectors {
            if !self.running.contains_key(name) {
                self.running.insert(name.clone(), self.start(name, connector));
            }
        }
        self.process.directory.retain(|name| self.running.contains_key(name));
        self.logged.retain(|name, _| self.running.contains_key(name));
    }

    fn start(&self, name: &str, connector: &Connector) -> Running {
        let task = Task::new(&self.process, name, connector.clone());
        let stop = task.stop.clone();
        let ended = CancellationToken::new();
        let guard = ended.clone().drop_guard();
        let changed = Arc::clone(&self.process.changed);
        let task = tokio::spawn(async move {
            run_task(Arc::new(task)).await;
            drop(guard);
            changed.notify_one();
        });
        Running { connector: connector.clone(), stop, ended, _task: AbortOnDropHandle::new(task) }
    }

    /// Drains all connectors, and hands the work to the other processes.
    pub(crate) async fn shut_down(self) {
        self.running.values().for_each(|running| running.stop.cancel());
        self.process.share.send_replace(Share::default());
        let report = Report { instance: self.process.name.clone(), connectors: None };
        if let Err(error) = self.process.cluster.manage::<Share>(STATUS, "report", &report).await {
            tracing::warn!(
                error = error.to_string(),
                "the other processes take over only after a timeout"
            );
        }
        for running in self.running.values() {
            running.ended.cancelled().await;
        }
    }
}

/// Runs a task until it must stop, and starts it again after every failure.
async fn run_task(task: Arc<Task>) {
    let mut backoff = Backoff::default();
    let mut bridge = Bridge::default();
    while !task.stop.is_cancelled() {
        let attempt = AssertUnwindSafe(Box::pin(attempt(&task, &mut bridge))).catch_unwind();
        let result = tokio::select! {
            result = attempt => result.unwrap_or(Err(Error::Panic)),
            () = task.stop.cancelled().then(|()| sleep(DRAIN_TIMEOUT)) => Err(Error::DrainTimeout),
        };
        if let Err(error) = result {
            task.monitor().fail(&error.to_string());
            task.stop.run_until_cancelled(backoff.wait()).await;
        }
    }
}

/// Connects and works. Returns `Ok` when the task must stop, or its share of the work has changed.
async fn attempt(task: &Arc<Task>, bridge: &mut Bridge) -> Result<()> {
    let definition = Definition::parse(task.connector.kind, &task.connector.definition)?;
    match task.connector.kind {
        Kind::Source => Box::pin(source::run(task, &definition)).await,
        Kind::Sink => Box::pin(sink::run(task, &definition)).await,
        Kind::Bridge => Box::pin(bridge.run(task, &definition)).await,
    }
}
