//! Takes the full backups of a shared database. The bucket's listing is the only record of what is due, so a new leader
//! continues where the old one stopped, and every node can report the backup's age.

use std::time::Duration;

use callboard_backup::{
    Bucket, Catalog, Error, FAILURES_TOTAL,
    full::{self, FullBackup},
};
use callboard_control_plane::recover::are_related;
use callboard_types::Millis;
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::sync::{Mutex, mpsc, oneshot, watch};

use super::{FullBackups, automatic::Condition};
use crate::config::BackupConfig;

/// The longest time between two listings.
const LIST_INTERVAL: Duration = Duration::from_secs(60);
/// The time between two listings while a backup is due, and the first pause after a failure.
const DUE_INTERVAL: Duration = Duration::from_secs(2);
/// The longest pause after a failure. Each attempt may read the whole database.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long a backup may be due before it is reported as overdue.
const OVERDUE_AFTER_MS: i64 = 3_600_000;
/// How far a backup's time may be ahead before the clock counts as set back.
const AHEAD_MS_MAX: i64 = 60_000;

type Request = oneshot::Sender<Result<(), String>>;

#[derive(Debug)]
pub(super) struct Scheduled {
    settings: BackupConfig,
    bucket: Bucket,
    retention: Duration,
    full: FullBackups,
    state: watch::Sender<State>,
    requests: mpsc::Sender<Request>,
    requested: Mutex<mpsc::Receiver<Request>>,
}

#[derive(Debug)]
struct State {
    started_at: Millis,
    latest: Option<Millis>,
    due_at: Millis,
    needs_expiry: bool,
    failure: Option<String>,
}

impl State {
    fn new() -> Self {
        let now = Millis::now();
        Self { started_at: now, latest: None, due_at: now, needs_expiry: false, failure: None }
    }
}

fn between(from: Millis, to: Millis) -> Duration {
    Duration::from_millis(to.0.saturating_sub(from.0).try_into().unwrap_or(0))
}

impl Scheduled {
    pub(super) fn new(
        settings: &BackupConfig,
        bucket: &Bucket,
        retention: Duration,
        full: FullBackups,
    ) -> Self {
        let (requests, requested) = mpsc::channel(1);
        Self {
            settings: settings.clone(),
            bucket: bucket.clone(),
            retention,
            full,
            state: watch::Sender::new(State::new()),
            requests,
            requested: Mutex::new(requested),
        }
    }

    pub(super) fn condition(&self) -> Condition {
        let state = self.state.borrow();
        let now = Millis::now();
        Condition {
            latest: state.latest,
            age: between(state.latest.unwrap_or(state.started_at), now),
            is_overdue: now > state.due_at.plus(OVERDUE_AFTER_MS),
            failure: state.failure.clone(),
        }
    }

    pub(super) async fn upload_now(&self) -> Result<(), String> {
        let (request, result) = oneshot::channel();
        let _shown_by_result = self.requests.send(request).await;
        result.await.unwrap_or_else(|_| Err("the node is stopping".to_owned()))
    }

    pub(super) async fn run(&self) {
        self.state.send_replace(State::new());
        let mut requested = self.requested.lock().await;
        let mut request: Option<Request> = None;
        let mut retry_pause = DUE_INTERVAL;
        loop {
            let result = self.step(request.is_some()).await.map_err(|error| error.to_string());
            metrics::counter!(FAILURES_TOTAL).increment(result.is_err().into());
            self.state.send_modify(|state| state.failure = result.clone().err());
            let pause = if let Err(error) = &result {
                tracing::error!(%error, "the backup is failing; retrying");
                retry_pause = RETRY_PAUSE_MAX.min(retry_pause * 2);
                retry_pause
            } else {
                retry_pause = DUE_INTERVAL;
                between(Millis::now(), self.state.borrow().due_at)
                    .clamp(DUE_INTERVAL, LIST_INTERVAL)
            };
            if let Some(request) = request {
                let _gone = request.send(result);
            }
            request = tokio::time::timeout(pause, requested.recv()).await.ok().flatten();
        }
    }

    async fn step(&self, is_requested: bool) -> Result<(), Error> {
        let cluster = &*self.full.cluster;
        let due_at = self.refresh(cluster).await?;
        if is_requested || self.full.control.is_leader() && due_at <= Millis::now() {
            self.upload(cluster).await?;
            self.state.send_modify(|state| state.needs_expiry = true);
            self.refresh(cluster).await?;
        }
        if self.state.borrow().needs_expiry {
            let retention = i64::try_from(self.retention.as_millis()).unwrap_or(i64::MAX);
            full::expire(&self.bucket, retention).await?;
            self.state.send_modify(|state| state.needs_expiry = false);
        }
        Ok(())
    }

    /// Finds the newest backup, and returns when the next one is due.
    async fn refresh(&self, cluster: &str) -> Result<Millis, Error> {
        let newest = full::list(&self.bucket).await?.pop();
        self.check_owner(cluster, newest.as_ref().map(|it| it.cluster.as_str()))?;
        let now = Millis::now();
        let counts = |it: &FullBackup| it.cluster == cluster && it.time <= now.plus(AHEAD_MS_MAX);
        let latest = newest.filter(counts).map(|it| it.time);
        let next = latest.and_then(|latest| self.settings.next_full_backup(latest).ok());
        self.state.send_modify(|state| {
            state.latest = latest;
            state.due_at = next.unwrap_or(state.due_at.min(now));
        });
        Ok(self.state.borrow().due_at)
    }

    /// A cluster may continue the backups of the cluster that it was restored from. Ids begin with their creation time.
    fn check_owner(&self, cluster: &str, owner: Option<&str>) -> Result<(), Error> {
        match owner {
            Some(owner) if !are_related(owner, cluster) || owner > cluster => {
                Err(Error::Fenced(format!(
                    "{} holds the backups of another cluster ({owner}); give each cluster its own backup.url",
                    self.bucket
                )))
            }
            _ => Ok(()),
        }
    }

    async fn upload(&self, cluster: &str) -> Result<(), Error> {
        let catalog = Catalog::read(&self.bucket).await?;
        self.check_owner(cluster, catalog.cluster())?;
        catalog.fence_for(cluster).await?;
        let size = self.full.store.current().size().await.unwrap_or(0);
        let chunks = self.full.start().map_err(|error| Error::Bucket(error.message))?;
        let chunks = chunks.map_err(|error| Error::Bucket(error.message)).map_ok(|piece| {
            if !piece.warning.is_empty() {
                tracing::warn!("{}", piece.warning);
            }
            piece.chunk
        });
        full::upload(&self.bucket, cluster, size, chunks.boxed()).await?;
        tracing::info!(url = %self.bucket, "uploaded a full backup");
        Ok(())
    }
}
