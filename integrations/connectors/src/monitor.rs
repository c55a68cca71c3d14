//! Collects the status of one connector in this process, for reports, metrics and the log.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use callboard_connect_api::{
    Connector, ConnectorStatus, Counts, LastError, Logs, PartitionStatus, State,
};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

/// The longest error text in a report.
const TEXT_BYTES_MAX: usize = 700;
/// The number of one-second samples from which the rate is computed.
const RATE_SAMPLES: usize = 5;
/// The minimum interval between logged errors, because a sender can cause any number of them.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// How long a partition counts as running while its broker has events and delivers none.
const SILENCE_MAX: Duration = Duration::from_secs(10);

pub(crate) struct Monitor {
    name: String,
    changed: Arc<Notify>,
    data: Mutex<Data>,
}

#[derive(Default)]
struct Data {
    status: ConnectorStatus,
    logs: Logs,
    partitions: BTreeMap<u32, Partition>,
    errors: u64,
    logged_at: Option<Instant>,
    /// Recent values of `counts.accepted`.
    samples: VecDeque<(Instant, u64)>,
}

#[derive(Default)]
struct Partition {
    status: PartitionStatus,
    cause: Option<String>,
    /// Since when the partition has had lag and no progress.
    stalled_since: Option<Instant>,
    /// Since when the partition has also been trying to read.
    silent_since: Option<Instant>,
    /// Why the broker holds back events that do not count as lag.
    withheld: Option<String>,
}

impl Partition {
    /// Returns the status and its cause. A reader that receives none of the broker's events is not running.
    fn observe(&mut self, now: Instant) -> (PartitionStatus, Option<String>) {
        let mut status = self.status.clone();
        let lag = status.lag.unwrap_or_default();
        let is_behind = (lag > 0 || self.withheld.is_some()) && status.state != State::Paused;
        let is_silent = is_behind && status.state == State::Running;
        self.stalled_since = is_behind.then(|| self.stalled_since.unwrap_or(now));
        self.silent_since = is_silent.then(|| self.silent_since.unwrap_or(now));
        status.stalled_seconds = self.stalled_since.map_or(0, |since| (now - since).as_secs());
        if self.silent_since.is_none_or(|since| now - since < SILENCE_MAX) {
            return (status, self.cause.clone());
        }
        status.state = State::Waiting;
        let unexplained = || {
            format!(
                "the broker has {lag} events, but delivers none; another consumer may hold them up"
            )
        };
        (status, Some(self.withheld.clone().unwrap_or_else(unexplained)))
    }
}

/// Sets the connector's lag and pending events from its partitions.
pub(crate) fn sum_partitions(status: &mut ConnectorStatus) {
    status.lag = status.partitions.values().filter_map(|it| it.lag).reduce(u64::saturating_add);
    status.pending = status.partitions.values().map(|it| it.pending).sum();
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

impl Monitor {
    pub(crate) fn new(name: &str, changed: Arc<Notify>) -> Self {
        Self { name: name.to_owned(), changed, data: Mutex::default() }
    }

    /// Starts a new generation of the connector. The counters continue.
    pub(crate) fn restart(&self, connector: &Connector) {
        let mut data = self.data.lock();
        data.status.generation = connector.generation;
        data.status.state = State::Starting;
        data.status.cause = None;
        data.logs = connector.logs();
        data.partitions.clear();
    }

    /// Sets the state of the connector as a whole.
    pub(crate) fn set_state(&self, state: State, cause: Option<&str>) {
        let status = &mut self.data.lock().status;
        if status.state != state {
            self.changed.notify_one();
        }
        status.state = state;
        status.cause = cause.map(shortened);
    }

    /// Records that the connector works, and which partitions this process reads. They now determine the state.
    pub(crate) fn assign(&self, partitions: impl IntoIterator<Item = u32>) {
        self.data.lock().partitions =
            partitions.into_iter().map(|index| (index, Partition::default())).collect();
        self.set_state(State::Standby, None);
    }

    pub(crate) fn set_partition_state(&self, index: u32, state: State, cause: Option<&str>) {
        self.with_partition(index, |partition| {
            if partition.status.state != state {
                self.changed.notify_one();
            }
            partition.status.state = state;
            partition.cause = cause.map(shortened);
        });
    }

    pub(crate) fn set_lag(&self, index: u32, offset: Option<u64>, lag: Option<u64>) {
        self.with_partition(index, |partition| {
            partition.status.offset = offset;
            partition.status.lag = lag;
        });
    }

    pub(crate) fn set_pending(&self, index: u32, pending: u64) {
        self.with_partition(index, |it| it.status.pending = pending);
    }

    /// Records that a partition has stored events.
    pub(crate) fn progress(&self, index: u32) {
        self.with_partition(index, |partition| {
            partition.stalled_since = None;
            partition.silent_since = None;
        });
    }

    pub(crate) fn set_withheld(&self, index: u32, cause: Option<String>) {
        self.with_partition(index, |it| it.withheld = cause);
    }

    pub(crate) fn logs(&self) -> Logs {
        self.data.lock().logs.clone()
    }

    fn with_partition(&self, index: u32, change: impl FnOnce(&mut Partition)) {
        if let Some(partition) = self.data.lock().partitions.get_mut(&index) {
            change(partition);
        }
    }

    pub(crate) fn count(&self, counts: Counts) {
        self.data.lock().status.counts += counts;
    }

    /// Records an error after which the connector continues.
    pub(crate) fn error(&self, text: &str) {
        let mut data = self.data.lock();
        let message = shortened(text);
        if data.logged_at.is_none_or(|time| time.elapsed() >= LOG_INTERVAL) {
            data.logged_at = Some(Instant::now());
            tracing::warn!(connector = self.name, error = message, "connector error");
        }
        let at_ms =
            UNIX_EPOCH.elapsed().unwrap_or_default().as_millis().try_into().unwrap_or_default();
        data.status.last_error = Some(LastError { at_ms, message });
        data.errors += 1;
    }

    /// Records an error that stops the connector. Its lag is unknown from now on.
    pub(crate) fn fail(&self, text: &str) {
        self.error(text);
        self.set_state(State::Failing, Some(text));
        self.data.lock().partitions.clear();
    }

    /// Records an error that stops one partition.
    pub(crate) fn fail_partition(&self, index: u32, text: &str) {
        self.error(text);
        self.set_partition_state(index, State::Failing, Some(text));
    }

    pub(crate) fn errors(&self) -> u64 {
        self.data.lock().errors
    }

    pub(crate) fn status(&self, instance: &str) -> ConnectorStatus {
        let mut data = self.data.lock();
        let now = Instant::now();
        let mut status = ConnectorStatus { rate: data.rate(now), ..data.status.clone() };
        for (index, partition) in &mut data.partitions {
            let (own, cause) = partition.observe(now);
            if own.state > status.state || (own.state == status.state && status.cause.is_none()) {
                status.state = own.state;
                status.cause = cause;
            }
            status.partitions.insert(*index, PartitionStatus { instance: instance.into(), ..own });
        }
        sum_partitions(&mut status);
        status
    }
}

impl Data {
    fn rate(&mut self, now: Instant) -> f64 {
        let total = self.status.counts.accepted;
        if self.samples.front().is_none_or(|(time, _)| now - *time >= Duration::from_secs(1)) {
            self.samples.truncate(RATE_SAMPLES);
            self.samples.push_front((now, total));
        }
        let (since, before) = self.samples.back().copied().unwrap_or((now, total));
        ((total - before) as f64 / (now - since).as_secs_f64().max(1.0) * 10.0).round() / 10.0
    }
}
