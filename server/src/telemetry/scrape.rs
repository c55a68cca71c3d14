//! Collects all metrics of a node: the recorder's, and those that are computed only when they are requested.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use callboard_control_plane::health::Reason;
use callboard_data_plane::{
    insight::{BOUNDS_MICROS, merge_activity},
    metrics::OTLP_DROPPED_TOTAL,
    plane::Handle as DataHandle,
};
use callboard_proto::control::v1::{ActionActivity, HealthReport, Timing, TypeActivity};
use callboard_statestore_sql::LiveStore;
use callboard_types::{Lease, Tick};
use metrics::{describe_counter, describe_gauge, gauge};
use prometheus::proto::{Bucket, Histogram};
use tokio::sync::{Mutex, watch};

use super::{
    prometheus_text,
    snapshot::{Snapshot, Value},
};

/// The time from a call's arrival at its actor to the start of its turn, excluding retry delays, by `system`, `type` and
/// `action`.
pub(super) const TURN_WAIT_SECONDS: &str = "callboard_turn_wait_seconds";
/// The time from the start of a turn to the host's result, by `system`, `type` and `action`.
pub(super) const TURN_HOST_SECONDS: &str = "callboard_turn_host_seconds";
/// The time from the host's result until the turn is durable, by `system`, `type` and `action`.
pub(super) const TURN_COMMIT_SECONDS: &str = "callboard_turn_commit_seconds";
/// Failed turns, by `system`, `type`, `action` and `reason`.
const TURN_FAILURES_TOTAL: &str = "callboard_turn_failures_total";
/// Actors in memory, by `system` and `type`.
const TYPE_ACTORS_ACTIVE: &str = "callboard_type_actors_active";
/// Actors that have pending calls, by `system` and `type`.
const TYPE_ACTORS_BUSY: &str = "callboard_type_actors_busy";
/// Actors that have pending calls and have completed none for five seconds, or whose tells have waited that long without
/// progress, by `system` and `type`.
const TYPE_ACTORS_STUCK: &str = "callboard_type_actors_stuck";
/// Actors whose turn is running on a host, by `system` and `type`.
const TYPE_ACTORS_RUNNING: &str = "callboard_type_actors_running";
/// Actors that could start a turn if a host had capacity, by `system` and `type`.
const TYPE_ACTORS_WAITING: &str = "callboard_type_actors_waiting";
/// Calls that are waiting in mailboxes or running, by `system` and `type`.
const TYPE_MAILBOX_CALLS: &str = "callboard_type_mailbox_calls";
/// Accepted asynchronous calls that wait in the store until memory is available, by `system` and `type`.
const TYPE_STORED_CALLS: &str = "callboard_type_stored_calls";
/// Tells, timers and broadcasts that are due and not delivered yet, by the sender's `system` and `type`.
const TYPE_WAITING_TELLS: &str = "callboard_type_waiting_tells";
/// How long the oldest waiting tell has been due, by the sender's `system` and `type`. It is 0 if none is waiting.
const TYPE_OLDEST_TELL_SECONDS: &str = "callboard_type_oldest_tell_age_seconds";
/// Host sessions that offer a type, by `system` and `type`.
const TYPE_HOST_SESSIONS: &str = "callboard_type_host_sessions";
/// 1 while the node holds its lease, otherwise 0.
const LEASE_HELD: &str = "callboard_lease_held";
/// 1 while `/readyz` reports that the node is ready, otherwise 0.
const READY: &str = "callboard_ready";
/// The number of problems in the node's health report, by `reason`.
const HEALTH_PROBLEMS: &str = "callboard_health_problems";
/// 1 while the node can read and write the database, otherwise 0.
const STORE_UP: &str = "callboard_store_up";
/// The size of the database, as the database reports it. It is refreshed once a minute. The nodes of a cluster share
/// one database, so do not add up their values.
const STORE_SIZE_BYTES: &str = "callboard_store_size_bytes";
/// How much a restore from `backup.url` would lose. For a continuous backup, it is the age of the oldest change that is not
/// uploaded. Otherwise it is the age of the newest full backup.
const BACKUP_AGE_SECONDS: &str = "callboard_backup_age_seconds";
/// The latest time that can be restored from `backup.url`, in Unix seconds. It is 0 if the node knows of none.
const BACKUP_LATEST_SECONDS: &str = "callboard_backup_latest_timestamp_seconds";

/// The minimum interval between queries of the database size, in milliseconds.
const SIZE_INTERVAL_MS: u64 = 60_000;
/// How long to wait after a failed query of the database size, in milliseconds. Some PostgreSQL-compatible databases do
/// not support the query.
const SIZE_RETRY_MS: u64 = 3_600_000;
/// How long a scrape waits for the database size.
const SIZE_TIMEOUT: Duration = Duration::from_secs(2);

/// Collects a node's metrics. Until [`open`](Self::open) is called, it returns only the metrics in the recorder. Cheap
/// to clone.
#[derive(Clone, Debug)]
pub(crate) struct Scraper {
    parts: Arc<OnceLock<Parts>>,
    health: watch::Receiver<HealthReport>,
}

#[derive(Debug)]
struct Parts {
    data: DataHandle,
    lease: Lease,
    store: Arc<LiveStore>,
    size_due: Mutex<Tick>,
}

impl Scraper {
    pub(crate) fn new(health: watch::Receiver<HealthReport>) -> Self {
        describe_gauge!(READY, "1 while /readyz reports that the node is ready, otherwise 0");
        describe_gauge!(HEALTH_PROBLEMS, "Problems in the node's health report");
        Self { parts: Arc::default(), health }
    }

    pub(crate) fn open(&self, data: DataHandle, lease: Lease, store: Arc<LiveStore>) {
        describe_gauge!(LEASE_HELD, "1 while the node holds its lease, otherwise 0");
        describe_gauge!(STORE_UP, "1 while the node can read and write the database, otherwise 0");
        describe_gauge!(STORE_SIZE_BYTES, "The size of the database");
        describe_gauge!(BACKUP_AGE_SECONDS, "How much a restore would lose");
        describe_gauge!(BACKUP_LATEST_SECONDS, "The latest time that can be restored");
        callboard_backup::describe_metrics();
        describe_counter!(
            OTLP_DROPPED_TOTAL,
            "Telemetry that could not be sent to the OTLP collector"
        );
        self.parts.get_or_init(|| Parts { data, lease, store, size_due: Mutex::default() });
    }

    /// Returns the metrics in the Prometheus text format.
    pub(crate) async fn text(&self) -> String {
        self.collect(prometheus_text::encode).await
    }

    /// Takes a snapshot of the metrics and passes it to `encode`.
    pub(super) async fn collect<T: Default + Send + 'static>(
        &self,
        encode: impl FnOnce(Snapshot) -> T + Send + 'static,
    ) -> T {
        let mut types = Vec::new();
        let health = self.health.borrow().clone();
        gauge!(READY).set(u8::from(health.ready));
        for reason in Reason::ALL.map(Reason::name) {
            let count = health.problems.iter().filter(|problem| problem.reason == reason).count();
            gauge!(HEALTH_PROBLEMS, "reason" => reason).set(count as f64);
        }
        if let Some(backup) = health.backup {
            gauge!(BACKUP_AGE_SECONDS).set(backup.age_ms as f64 / 1e3);
            gauge!(BACKUP_LATEST_SECONDS).set(backup.latest_ms as f64 / 1e3);
        }
        if let Some(parts) = self.parts.get() {
            let is_up = health.database_available;
            gauge!(STORE_UP).set(u8::from(is_up));
            gauge!(LEASE_HELD).set(u8::from(parts.lease.is_valid_at(Tick::now())));
            if is_up {
                parts.measure_store().await;
            }
            types = merge_activity(parts.data.insight.own_activity().await);
        }
        // Encode on a blocking thread. On the async runtime, thousands of series could delay a Raft heartbeat.
        let render = move || {
            let mut snapshot = super::metrics().snapshot();
            types.iter().for_each(|activity| add_type(&mut snapshot, activity));
            encode(snapshot)
        };
        tokio::task::spawn_blocking(render).await.unwrap_or_default()
    }
}

impl Parts {
    async fn measure_store(&self) {
        let now = Tick::now();
        let Some(mut due) = self.size_due.try_lock().ok().filter(|due| **due <= now) else {
            return;
        };
        *due = now.plus_millis(SIZE_INTERVAL_MS);
        match tokio::time::timeout(SIZE_TIMEOUT, self.store.current().size()).await {
            Ok(Ok(bytes)) => gauge!(STORE_SIZE_BYTES).set(bytes as f64),
            Ok(Err(callboard_statestore::Error::Unavailable(_))) | Err(_) => {}
            Ok(Err(error)) => {
                tracing::debug!(%error, "failed to query the database size");
                *due = now.plus_millis(SIZE_RETRY_MS);
            }
        }
    }
}

type Level = fn(&TypeActivity) -> u64;
type Times = fn(&ActionActivity) -> &Option<Timing>;

const LEVELS: [(&str, &str, Level); 9] = [
    (TYPE_ACTORS_ACTIVE, "Actors in memory", |it| it.active),
    (TYPE_ACTORS_BUSY, "Actors with pending calls", |it| it.busy),
    (TYPE_ACTORS_STUCK, "Actors with pending calls that make no progress", |it| it.stuck),
    (TYPE_ACTORS_RUNNING, "Actors whose turn is running on a host", |it| it.running),
    (TYPE_ACTORS_WAITING, "Actors that are waiting for a host", |it| it.waiting),
    (TYPE_MAILBOX_CALLS, "Calls that are waiting in mailboxes or running", |it| it.mailbox_calls),
    (TYPE_STORED_CALLS, "Accepted calls that are waiting in the store", |it| it.stored_calls),
    (TYPE_WAITING_TELLS, "Tells that are due and not delivered yet", |it| it.waiting_tells),
    (TYPE_HOST_SESSIONS, "Host sessions that offer the type", |it| it.sessions.into()),
];

const TIMES: [(&str, &str, Times); 3] = [
    (TURN_WAIT_SECONDS, "Time from a call's arrival to the start of its turn", |it| &it.wait),
    (TURN_HOST_SECONDS, "Time from the start of a turn to the host's result", |it| &it.host),
    (TURN_COMMIT_SECONDS, "Time from the host's result until the turn is durable", |it| &it.commit),
];

/// Adds the statistics of one type. They bypass the recorder, because each worker counts in its own buckets.
fn add_type(snapshot: &mut Snapshot, activity: &TypeActivity) {
    let of_type = [("system", &*activity.system), ("type", &*activity.r#type)];
    for (name, help, level) in LEVELS {
        snapshot.add((name, help), of_type, Value::Gauge(level(activity) as f64));
    }
    let age = Value::Gauge(activity.oldest_tell_age_ms as f64 / 1e3);
    snapshot.add((TYPE_OLDEST_TELL_SECONDS, "Age of the oldest waiting tell"), of_type, age);
    for action in &activity.actions {
        let labels = || of_type.into_iter().chain([("action", &*action.action)]);
        for (name, help, times) in TIMES {
            if let Some(timing) = times(action).as_ref().filter(|timing| timing.count > 0) {
                snapshot.add((name, help), labels(), Value::Histogram(in_seconds(timing)));
            }
        }
        for (reason, count) in &action.failures {
            let labels = labels().chain([("reason", &**reason)]);
            snapshot.add((TURN_FAILURES_TOTAL, "Failed turns"), labels, Value::Counter(*count));
        }
    }
}

fn in_seconds(timing: &Timing) -> Histogram {
    let mut cumulative = 0;
    let buckets = BOUNDS_MICROS.iter().zip(&timing.buckets).map(|(bound, count)| {
        cumulative += count;
        let mut bucket = Bucket::default();
        bucket.set_upper_bound(*bound as f64 / 1e6);
        bucket.set_cumulative_count(cumulative);
        bucket
    });
    let mut histogram = Histogram::default();
    histogram.set_bucket(buckets.collect());
    histogram.set_sample_count(timing.count);
    histogram.set_sample_sum(timing.sum_micros as f64 / 1e6);
    histogram
}
