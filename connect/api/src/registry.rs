//! The stored definitions of connectors, and the requests that change them.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Position;

/// All connectors of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Registry {
    /// Increases with every change.
    pub version: u64,
    /// The connectors by name.
    pub connectors: BTreeMap<String, Connector>,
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
    /// The topic or stream, if the connector reads a log.
    pub log: Option<String>,
    /// A position that the broker has not converted to offsets yet.
    pub seek: Option<Seek>,
    /// Why the last seek was rejected.
    pub seek_error: Option<String>,
    /// The converted position of each partition. Any other partition was added later, and starts at its first event.
    pub starts: BTreeMap<u32, Start>,
}

/// A start position, or an admin's request to move a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seek {
    /// Orders the seeks. A start position has 0, so it never moves an existing cursor.
    pub serial: u64,
    /// The new position.
    pub to: Position,
    /// The partition to move, or `None` for all.
    pub partition: Option<u32>,
}

/// The offset that a [`Seek`] gave one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// See [`Seek::serial`].
    pub serial: u64,
    /// The identity of the log, which changes if the log is recreated.
    pub log_id: String,
    /// The offset of the next event.
    pub offset: u64,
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
}
