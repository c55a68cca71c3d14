//! The status that connector processes report every second.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

/// The reports of all running processes, and their combination.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    /// The time of the last report, in Unix milliseconds.
    pub updated_at_ms: i64,
    /// The processes by name.
    pub instances: BTreeMap<String, Instance>,
    /// The connectors by name, combined over all processes.
    pub connectors: BTreeMap<String, ConnectorStatus>,
}

impl Status {
    /// The age at which a status no longer describes running processes. It allows for a difference between clocks.
    pub const STALE_AFTER_MS: i64 = 20_000;

    /// Returns true if no process has reported recently.
    #[must_use]
    pub fn is_stale(&self, now_ms: i64) -> bool {
        self.instances.is_empty() || now_ms - self.updated_at_ms > Self::STALE_AFTER_MS
    }
}

/// The last report of one process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Instance {
    /// The time of the report, in Unix milliseconds.
    pub seen_at_ms: i64,
    /// The process's share of each connector.
    pub connectors: BTreeMap<String, ConnectorStatus>,
}

/// What a connector or partition is doing. A combination of states is the one that is listed last here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// Another process does the work.
    Standby,
    /// An admin paused the connector.
    Paused,
    /// Events are delivered as they arrive.
    Running,
    /// Nothing is fetched, because the actors have no host or no capacity, or the broker withholds its events.
    Waiting,
    /// The connector is connecting.
    #[default]
    Starting,
    /// An error stops the connector, which keeps retrying.
    Failing,
}

impl State {
    /// All states.
    pub const ALL: [Self; 6] =
        [Self::Standby, Self::Paused, Self::Running, Self::Waiting, Self::Starting, Self::Failing];
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// The status of one connector.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ConnectorStatus {
    /// The oldest generation of the connector that is running.
    pub generation: u64,
    /// The most serious state of any partition.
    pub state: State,
    /// Why the connector is waiting or failing.
    pub cause: Option<String>,
    /// The number of events that wait in the broker, if the broker reports it.
    pub lag: Option<u64>,
    /// The number of events that are stored in Callboard and wait for their actors.
    pub pending: u64,
    /// The events per second during the last few seconds.
    pub rate: f64,
    /// The totals since the processes started.
    pub counts: Counts,
    /// The most recent error, even if the connector has recovered.
    pub last_error: Option<LastError>,
    /// The partitions of a log, by [id](crate::Logs). A queue has the single partition 0.
    pub partitions: BTreeMap<u32, PartitionStatus>,
}

/// Numbers of events by their result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counts {
    /// Events that a source stored for their actors, or that a sink published.
    pub accepted: u64,
    /// Events that did not match the filter.
    pub filtered: u64,
    /// Redeliveries that were recognized by their id.
    pub duplicates: u64,
    /// Dead letters that the connector has created. An oversized message of a queue has several.
    pub dead_letters: u64,
    /// Events that expired or were dropped before the connector could read them.
    pub missed: u64,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.accepted += other.accepted;
        self.filtered += other.filtered;
        self.duplicates += other.duplicates;
        self.dead_letters += other.dead_letters;
        self.missed += other.missed;
    }
}

/// An error and its time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LastError {
    /// The time, in Unix milliseconds.
    pub at_ms: i64,
    /// The description. It may quote text from a broker or an event.
    pub message: String,
}

/// The status of one partition.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionStatus {
    /// The process that reads the partition.
    pub instance: String,
    /// What the reader is doing.
    pub state: State,
    /// The offset of the next event. Queues have no offsets.
    pub offset: Option<u64>,
    /// See [`ConnectorStatus::lag`].
    pub lag: Option<u64>,
    /// See [`ConnectorStatus::pending`].
    pub pending: u64,
    /// For how many seconds the partition has had lag without making progress.
    pub stalled_seconds: u64,
}
