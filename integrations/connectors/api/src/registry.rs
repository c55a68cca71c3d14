//! The stored definitions of connectors, and the requests that change them.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Logs, Position};

/// All connectors of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Registry {
    /// Increases with every change.
    pub version: u64,
    /// The connectors by name.
    pub connectors: BTreeMap<String, Connector>,
    /// The names that took part in a rename. An entry outlives its source, as the source's position does.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub renames: BTreeMap<String, Storage>,
}

/// Where the source with some name keeps its position and its message ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    /// The start of the keys of its cursors.
    pub key: String,
    /// The source from which it took them over.
    pub renamed_from: Option<String>,
}

/// The direction of a connector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Turns a broker's events into calls.
    Source,
    /// Publishes the events that actors emit.
    Sink,
    /// Connects a channel and a NATS subject in both directions.
    Bridge,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Source => "source",
            Self::Sink => "sink",
            Self::Bridge => "bridge",
        })
    }
}

/// One connector, as it should run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Connector {
    /// The direction.
    pub kind: Kind,
    /// Distinguishes the connector from one with the same name in another cluster.
    pub uid: String,
    /// The name of the definition's broker section, such as `kafka`.
    pub broker: String,
    /// The system of the connector's actors.
    pub system: String,
    /// The definition as it was applied. It names secrets, and never contains them.
    pub definition: Value,
    /// The registry's version after the last change to this connector.
    pub generation: u64,
    /// True after `pause`.
    pub paused: bool,
    /// The topic or stream, if the connector reads a log. With several topics, it is the first one.
    pub log: Option<String>,
    /// All topics, unless `log` is the only one and has the number 0. Read it with [`Connector::logs`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logs: Option<Logs>,
    /// The [`Storage::key`], if the source's name took part in a rename.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_as: Option<String>,
    /// A position that the broker has not converted to offsets yet.
    pub seek: Option<Seek>,
    /// Why the last seek was rejected.
    pub seek_error: Option<String>,
    /// The converted position of each partition, by id. Any other partition was added later, and starts at its first
    /// event.
    pub starts: BTreeMap<u32, Start>,
}

impl Connector {
    /// Returns the topics or streams that the connector reads.
    #[must_use]
    pub fn logs(&self) -> Logs {
        self.logs.clone().unwrap_or_else(|| Logs((0..).zip(self.log.clone()).collect()))
    }

    /// Replaces the topics or streams that the connector reads.
    pub fn set_logs(&mut self, logs: Logs) {
        self.log = logs.0.values().next().cloned();
        self.logs = Some(logs).filter(|logs| logs.0.keys().any(|number| *number > 0));
    }

    /// Returns the positions of one log's partitions.
    pub fn starts_of(&self, log: u32) -> impl Iterator<Item = &Start> {
        self.starts.range(Logs::id(log, 0)..Logs::id(log + 1, 0)).map(|(_, start)| start)
    }
}

/// A start position, or an admin's request to move a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seek {
    /// Orders the seeks. A start position has 0, so it never moves an existing cursor.
    pub serial: u64,
    /// The new position.
    pub to: Position,
    /// The partition to move, or `None` for all.
    pub partition: Option<u32>,
    /// The topic to move, or `None` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
}

/// The offset that a [`Seek`] gave one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// See [`Seek::serial`].
    pub serial: u64,
    /// The identity of the log, which changes if the log is recreated.
    pub log_id: String,
    /// The offset of the next event.
    pub offset: u64,
    /// The time to start at, in Unix milliseconds, if it was still in the future. Earlier events are skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before_ms: Option<i64>,
    /// The number of later offsets whose events had already been deleted. They do not count as missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gaps: Option<u64>,
}

/// The argument of the actions `apply` and `check`: definitions by name. Both reply with a list of [`Applied`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Apply {
    /// The sources.
    pub sources: BTreeMap<String, Value>,
    /// The sinks.
    pub sinks: BTreeMap<String, Value>,
    /// The bridges.
    pub bridges: BTreeMap<String, Value>,
    /// Also deletes the other connectors of the systems that these definitions belong to.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub prune: bool,
}

/// The effect of a request on one connector.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The connector.
    pub name: String,
    /// The effect.
    pub change: Change,
    /// The connector's generation after the request.
    pub generation: u64,
}

/// How a request changed a connector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Change {
    /// The connector is new.
    Created,
    /// The connector was changed.
    Updated,
    /// The connector was already as requested.
    Unchanged,
    /// The connector was deleted.
    Deleted,
    /// The source has replaced the one in its `renamed_from`.
    Renamed,
}

/// The argument of the actions `pause`, `resume` and `delete`, which reply with an [`Applied`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Named {
    /// The connector.
    pub name: String,
}

/// The argument of the action `seek`, which replies with an [`Applied`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SeekRequest {
    /// The source.
    pub name: String,
    /// The new position.
    pub to: Position,
    /// The partition to move, or `None` for all.
    pub partition: Option<u32>,
    /// The topic to move, or `None` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
}
