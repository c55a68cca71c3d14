//! Runs the backup at `backup.url` on its own thread: continuously on SQLite, and by schedule on a shared database.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use callboard_backup::{
    Archive, Bucket, LocalState,
    continuous::{self, Handle, Options},
};
use callboard_control_plane::{changes::MetadataChanges, health::Reason};
use callboard_proto::control::v1::{BackupStatus, HealthProblem};
use callboard_types::Millis;
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{FullBackups, scheduled::Scheduled, source::NodeSource};
use crate::{
    Config,
    node::{Error, config_error, encryption_keys},
    threads,
};

/// How long a starting node waits to learn whether it was replaced. An outage of the bucket must not keep it from serving.
const START_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the last upload may take when the node stops, or when its store has moved.
const FINISH_TIMEOUT: Duration = Duration::from_secs(8);
/// The age from which a continuous backup is reported as overdue.
const OVERDUE_AGE: Duration = Duration::from_secs(30);

/// The condition of either kind of backup.
pub(super) struct Condition {
    pub(super) latest: Option<Millis>,
    pub(super) age: Duration,
    pub(super) is_overdue: bool,
    pub(super) failure: Option<String>,
}

/// The signals between a node and its backup.
pub(crate) struct Signals {
    /// Cancelled when the store has moved to a shared database.
    pub(crate) moved: CancellationToken,
    /// Ends the backup at once.
    pub(crate) stop: CancellationToken,
    /// Stops the node.
    pub(crate) alarm: watch::Sender<Option<String>>,
}

/// A node's running backup.
#[derive(Debug)]
pub(crate) struct AutomaticBackup {
    pub(super) bucket: Bucket,
    continuous: Option<Arc<Handle>>,
    continuous_ended: CancellationToken,
    scheduled: Scheduled,
    /// The error with which another node has taken the backup over.
    pub(crate) fenced: OnceLock<String>,
}

impl AutomaticBackup {
    /// Starts the backup, if the settings ask for one. Fails if it belongs to another node.
    pub(crate) async fn start(
        config: &Config,
        full: &FullBackups,
        open_count: u64,
        signals: Signals,
    ) -> Result<Option<Arc<Self>>, Error> {
        let settings = &config.backup;
        if settings.url.is_empty() {
            return Ok(None);
        }
        let bucket = Bucket::open(&settings.url)?;
        if let Err(error) = bucket.create_directory() {
            tracing::error!(%error, "the backup cannot begin");
        }
        let options = Options {
            open_count,
            archive: Archive::new(&bucket),
            local: LocalState::new(&config.node.data),
            cluster: full.cluster.to_string(),
            cipher: Arc::new(encryption_keys(config)?),
            retention: settings.retention().map_err(|error| config_error(&error))?,
            spool_bytes: settings.spool_bytes().map_err(|error| config_error(&error))?,
        };
        let store = full.store.current();
        let metadata = MetadataChanges::of(&full.control);
        let source = Arc::new(NodeSource::new(&store, metadata.clone()));
        let backup = Arc::new(Self {
            continuous: (!store.is_shared()).then(|| Arc::new(Handle::new(source))),
            continuous_ended: CancellationToken::new(),
            scheduled: Scheduled::new(settings, &bucket, options.retention, full.clone()),
            bucket,
            fenced: OnceLock::new(),
        });
        let mut alarm = signals.alarm.subscribe();
        let running = Arc::clone(&backup);
        let lease = full.control.lease();
        let work = move || async move {
            let backups = async {
                if let Err(fenced) = running.run_continuous(&options, &signals.moved).await {
                    let why = running.fenced.get_or_init(|| fenced.to_string());
                    lease.revoke();
                    signals.alarm.send_replace(Some(why.clone()));
                }
                running.continuous_ended.cancel();
                let is_shared = store.is_shared() || signals.moved.is_cancelled();
                drop(store);
                if is_shared {
                    running.scheduled.run().await;
                }
            };
            signals.stop.run_until_cancelled(Box::pin(backups)).await;
        };
        threads::spawn("backup".to_owned(), work).map_err(Error::Thread)?;
        let Some(handle) = &backup.continuous else {
            if settings.wait_for_upload {
                tracing::warn!("backup.wait_for_upload has no effect with a shared database");
            }
            return Ok(Some(backup));
        };
        tokio::select! {
            Ok(why) = alarm.wait_for(Option::is_some) => return Err(Error::Backup(why.clone().unwrap_or_default())),
            _ = timeout(START_TIMEOUT, handle.started()) => {}
        }
        if settings.wait_for_upload {
            full.store.wait_for_uploads(Arc::clone(handle) as _);
            metadata.wait_for_uploads(Arc::clone(handle) as _);
        }
        Ok(Some(backup))
    }

    async fn run_continuous(
        &self,
        options: &Options,
        moved: &CancellationToken,
    ) -> Result<(), callboard_backup::Error> {
        let Some(handle) = &self.continuous else { return Ok(()) };
        // The last upload records the move, so that no node restores the outdated database by itself.
        let retiring = async {
            moved.cancelled().await;
            handle.open_barrier();
            handle.finish();
            tokio::time::sleep(FINISH_TIMEOUT).await;
        };
        tokio::select! {
            ended = continuous::run(options, handle) => ended,
            () = retiring => Ok(()),
        }
    }

    fn running_continuous(&self) -> Option<&Handle> {
        self.continuous.as_deref().filter(|_| !self.continuous_ended.is_cancelled())
    }

    /// Uploads the last changes of a node that stops.
    pub(crate) async fn finish(&self) {
        let Some(handle) = self.running_continuous() else { return };
        handle.finish();
        let ended = timeout(FINISH_TIMEOUT, self.continuous_ended.cancelled()).await;
        let age = handle.status().age;
        if ended.is_err() && !age.is_zero() {
            tracing::error!(
                seconds = age.as_secs(),
                "the backup lacks the latest changes; keep the data directory, and start the node again to upload them"
            );
        }
    }

    /// Uploads a complete copy of the data now.
    pub(super) async fn upload_now(&self) -> Result<(), String> {
        if let Some(handle) = self.running_continuous() {
            let uploaded = self.continuous_ended.run_until_cancelled(handle.upload_base()).await;
            return uploaded.unwrap_or_else(|| Err("the continuous backup has ended".to_owned()));
        }
        self.scheduled.upload_now().await
    }

    /// Returns the backup's part of the health report.
    pub(crate) fn health(&self) -> (BackupStatus, Vec<HealthProblem>) {
        let status = self.running_continuous().map(Handle::status);
        let continuous = status.is_some();
        let Condition { latest, age, is_overdue, failure } = match status {
            Some(continuous::Status { latest, age, failure }) => {
                Condition { latest, age, is_overdue: age >= OVERDUE_AGE, failure }
            }
            None => self.scheduled.condition(),
        };
        let mut problems = Vec::new();
        if let Some(why) = failure {
            let advice = "fix that cause, and the backup resumes by itself";
            problems.push(Reason::BackupFailing.problem(
                0,
                format!("the backup is failing: {why}"),
                advice,
            ));
        }
        if is_overdue {
            let span = humantime::format_duration(Duration::from_secs(age.as_secs()));
            let text = match latest {
                Some(_) => format!("the backup lacks the changes of the last {span}"),
                None => format!("no backup has been completed since the node started {span} ago"),
            };
            let advice = match continuous {
                true => {
                    "check that the bucket is available, and that the network can carry the changes"
                }
                false => "check the health report of the leader, which takes the backups",
            };
            problems.push(Reason::BackupOverdue.problem(0, text, advice));
        }
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        (BackupStatus { continuous, latest_ms: latest.unwrap_or_default().0, age_ms }, problems)
    }
}
