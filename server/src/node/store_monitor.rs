//! Watches the state store: whether it accepts writes, whether it still belongs to this cluster, and whether it was
//! restored to an earlier point.
//!
//! One write answers all three questions. The node advances its *mark*, a counter in the database, and keeps the last
//! value in its data directory. `restored` handles a database whose mark has gone back.
//!
//! Each successful check also renews the *store lease*. Without it, the node serves no durable actor and accepts no
//! change to a schedule.

pub(super) mod mark_file;
mod restored;

use std::{
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak},
    time::Duration,
};

use callboard_control_plane::{
    Handle as ControlHandle,
    health::StoreHealth,
    recover::are_related,
    store_probe::{self, StoreProbe},
};
use callboard_data_plane::plane::Handle as DataHandle;
use callboard_statestore::Error as StoreError;
use callboard_statestore_sql::{LiveStore, MarkRecord};
use callboard_types::{CallError, ErrorKind, Lease, Millis, NodeId, Tick};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::{Error, Storage, membership::retry_while_unavailable};
use crate::Config;
use mark_file::{MarkFile, Saved};

/// The pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed check.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The number of consecutive failed checks after which the store counts as unavailable.
const FAILURES_UNTIL_DOWN: u32 = 3;
/// How long checks may go without success before the store counts as unavailable, in milliseconds.
const UNRESPONSIVE_AFTER_MS: u64 = 5_000;
/// How long the store lease lasts from the start of a successful check, in milliseconds. It ends when the next check is
/// overdue, so calls start to wait when the health report shows the outage.
pub(crate) const STORE_LEASE_MS: u64 = CHECK_INTERVAL.as_secs() * 1_000 + UNRESPONSIVE_AFTER_MS;
/// How long other work waits for the mark to advance.
const MARK_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the health report mentions a restore, in milliseconds.
const RESTORE_SHOWN_MS: i64 = 24 * 3_600_000;

/// The monitor of a node's store.
#[derive(Debug)]
pub(crate) struct StoreMonitor {
    store: Arc<LiveStore>,
    /// Weak, because the backups and moves hold the control plane, which holds this monitor.
    storage: OnceLock<Weak<Storage>>,
    lease: Lease,
    /// Set once the node is a member of a cluster.
    file: OnceLock<MarkFile>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The start of the first check since the last successful one.
    checking_since: Option<Tick>,
    failures: u32,
    last_failure: Option<String>,
    /// Why the data plane's commits or reads are failing.
    data_failure: Option<String>,
    /// The latest time of a restore that the database has ever recorded.
    restored_at: Option<Millis>,
}

impl StoreMonitor {
    pub(super) fn new(store: &Arc<LiveStore>) -> Arc<Self> {
        Arc::new(Self {
            store: Arc::clone(store),
            storage: OnceLock::new(),
            lease: Lease::lapsed(),
            file: OnceLock::new(),
            state: Mutex::default(),
        })
    }

    /// Compares the database with the data directory, unless the database `is_new`. Call it before the data plane uses
    /// the store.
    pub(super) async fn start(
        &self,
        config: &Config,
        cluster: &str,
        node: NodeId,
        is_new: bool,
    ) -> Result<(), Error> {
        let (file, saved) = MarkFile::open(&config.node.data, cluster, node);
        let saved = if is_new { Saved::default() } else { saved };
        self.file.get_or_init(|| file);
        self.state().restored_at = saved.restored_at;
        let started = Tick::now();
        let store = self.store.current();
        retry_while_unavailable(|| store.track_marks(cluster, node, saved.mark)).await?;
        self.update_lease(started);
        Ok(())
    }

    /// Includes the backups and moves in the health report.
    pub(super) fn watch(&self, storage: &Arc<Storage>) {
        self.storage.get_or_init(|| Arc::downgrade(storage));
    }

    /// Returns the store lease.
    pub(crate) fn lease(&self) -> Lease {
        self.lease.clone()
    }

    /// Returns true if the database has ever recorded a restore.
    pub(crate) fn was_restored(&self) -> bool {
        self.state().restored_at.is_some()
    }

    /// Renews the store lease after a check that started at `began`, or ends the lease if the database was restored.
    fn update_lease(&self, began: Tick) {
        if self.store.current().is_rolled_back() {
            self.lease.revoke();
        } else if self.store.current().is_shared() {
            // The store may have moved away from SQLite.
            self.lease.limit_to(began.plus_millis(STORE_LEASE_MS));
            self.lease.extend_to(began.plus_millis(STORE_LEASE_MS));
        } else {
            self.lease.extend_to(Tick::NEVER);
        }
    }

    /// Checks the store until it fails permanently or belongs to a successor of this cluster. Then raises `alarm`.
    pub(super) fn spawn(
        self: &Arc<Self>,
        control: &ControlHandle,
        data: &DataHandle,
        alarm: &watch::Sender<Option<String>>,
    ) -> AbortOnDropHandle<()> {
        let checks = Arc::clone(self).run(control.clone(), data.clone(), alarm.clone());
        AbortOnDropHandle::new(tokio::spawn(checks))
    }

    async fn run(
        self: Arc<Self>,
        control: ControlHandle,
        data: DataHandle,
        alarm: watch::Sender<Option<String>>,
    ) {
        let mut has_served = !self.store.current().is_rolled_back();
        let mut is_restore_logged = false;
        loop {
            self.state().checking_since.get_or_insert_with(Tick::now);
            let cluster_id = self.file.get().map_or("", MarkFile::cluster);
            let checked = match self.check().await {
                // On a shared database, the checks have their own connection, whose errors do not fail the store.
                Err(StoreError::Fatal(why)) if !self.store.current().is_shared() => {
                    alarm.send_replace(Some(why));
                    return;
                }
                Err(error) => Err(cause(error)),
                Ok(MarkRecord { cluster: None, .. }) => Err(store_probe::unnamed_store(cluster_id)),
                Ok(MarkRecord { cluster: Some(stored), .. }) if stored != cluster_id => {
                    let text = store_probe::wrong_cluster(&stored, cluster_id);
                    // An unrelated database is probably a mistake that an administrator will correct.
                    if are_related(&stored, cluster_id) {
                        control.lease().revoke();
                        alarm.send_replace(Some(text));
                        return;
                    }
                    Err(text)
                }
                Ok(record) if self.store.current().is_rolled_back() => {
                    if !std::mem::replace(&mut is_restore_logged, true) {
                        restored::log_detection();
                    }
                    Box::pin(self.catch_up(&control, &data, &record, has_served)).await
                }
                Ok(_) => Ok(()),
            };
            if checked.is_ok() {
                (has_served, is_restore_logged) = (true, false);
            }
            let pause = if checked.is_ok() { CHECK_INTERVAL } else { RETRY_PAUSE };
            self.record(checked);
            tokio::time::sleep(pause).await;
        }
    }

    /// Tries to advance the mark past all earlier writes, so that a restore which loses any of them is detected.
    ///
    /// # Errors
    /// Fails if the database has already lost writes.
    pub(crate) async fn mark_writes(&self) -> Result<(), CallError> {
        if self.store.current().has_unmarked_writes() {
            // After a failure, the next periodic check advances the mark.
            let _best_effort = tokio::time::timeout(MARK_TIMEOUT, self.check()).await;
        }
        if !self.store.current().is_rolled_back() {
            return Ok(());
        }
        let text = "the database was restored to an earlier point, and the node is catching up with that; try again";
        Err(CallError::new(ErrorKind::StoreUnavailable, text))
    }

    /// Records why the data plane's commits or reads are failing, if they are.
    pub(super) fn set_data_failure(&self, cause: Option<String>) {
        self.state().data_failure = cause;
    }

    async fn check(&self) -> Result<MarkRecord, StoreError> {
        let store = self.store.enter().await;
        let started = Tick::now();
        // No other cluster can use SQLite, so an idle node only reads its mark there.
        let advances = store.is_shared() || store.has_unmarked_writes();
        let record = match advances {
            true => store.advance_mark().await?,
            false => store.check_mark().await?,
        };
        drop(store);
        if self.file.get().map(MarkFile::cluster) != record.cluster.as_deref() {
            self.lease.revoke();
            return Ok(record);
        }
        self.update_lease(started);
        if advances && !self.store.current().is_rolled_back() {
            self.save(&record).await;
        }
        Ok(record)
    }

    async fn save(&self, record: &MarkRecord) {
        let restored_at = {
            let mut state = self.state();
            state.restored_at = state.restored_at.max(record.restored_at);
            state.restored_at
        };
        if let Some(file) = self.file.get() {
            file.save(record.mark, restored_at).await;
        }
    }

    fn record(&self, checked: Result<(), String>) {
        let mut state = self.state();
        match checked {
            Ok(()) => {
                if state.failures >= FAILURES_UNTIL_DOWN {
                    tracing::info!("the state store is available again");
                }
                (state.checking_since, state.failures, state.last_failure) = (None, 0, None);
            }
            Err(why) => {
                state.failures = state.failures.saturating_add(1);
                if state.failures == FAILURES_UNTIL_DOWN {
                    tracing::warn!(%why, "the state store is not available");
                }
                state.last_failure = Some(why);
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StoreProbe for StoreMonitor {
    fn health(&self) -> StoreHealth {
        let state = self.state();
        let is_overdue = |since: Tick| Tick::now() >= since.plus_millis(UNRESPONSIVE_AFTER_MS);
        let is_down =
            state.failures >= FAILURES_UNTIL_DOWN || state.checking_since.is_some_and(is_overdue);
        let silent = || "the database does not respond".to_owned();
        let check_failure = is_down.then(|| state.last_failure.clone().unwrap_or_else(silent));
        let is_rolled_back = self.store.current().is_rolled_back();
        let of_data = state.data_failure.clone().filter(|_| !is_rolled_back);
        let mut health = StoreHealth {
            // The data plane also lists the earlier causes of an outage.
            failure: of_data.or(check_failure),
            is_rolled_back,
            restored_at: state.restored_at.filter(|at| Millis::now() < at.plus(RESTORE_SHOWN_MS)),
            ..StoreHealth::default()
        };
        drop(state);
        if let Some(storage) = self.storage.get().and_then(Weak::upgrade) {
            storage.report(&mut health);
        }
        health
    }

    fn is_leased(&self) -> bool {
        self.lease.is_valid_at(Tick::now())
    }

    fn mark(&self) -> u64 {
        self.store.current().mark()
    }

    fn read(&self, node: NodeId) -> BoxFuture<'_, Result<(Option<String>, u64), String>> {
        Box::pin(async move {
            let store = self.store.current();
            let record = retry_while_unavailable(|| store.read_mark(node)).await;
            record.map(|record| (record.cluster, record.mark)).map_err(|error| error.to_string())
        })
    }
}

/// Returns the cause of an error, without the remarks on retrying a request.
fn cause(error: StoreError) -> String {
    match error {
        StoreError::Unavailable(why) | StoreError::Rejected(why) => why,
        other => other.to_string(),
    }
}
