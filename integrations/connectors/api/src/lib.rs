//! The JSON documents through which tools manage `callboard-connect`.
//!
//! Two named actors in the system [`SYSTEM`] hold them. Tools change connectors by calling the actions of [`REGISTRY`].
//! They read both actors with `GetState`, which also works while no connector process is running.

mod logs;
mod position;
mod registry;
mod status;

pub use logs::Logs;
pub use position::Position;
pub use registry::{
    Applied, Apply, Change, Connector, Kind, Named, Registry, Seek, SeekRequest, Start, Storage,
};
pub use status::{ConnectorStatus, Counts, Instance, LastError, PartitionStatus, State, Status};

/// The system of the two actors. Nodes reserve it for admins and connector processes.
pub const SYSTEM: &str = "callboard.connect";
/// The actor whose state is a [`Registry`].
pub const REGISTRY: &str = "Registry";
/// The actor whose state is a [`Status`].
pub const STATUS: &str = "Status";
/// The start of a sink's actor type. The sink's name follows.
pub const SINK_TYPE_PREFIX: &str = "sink.";
