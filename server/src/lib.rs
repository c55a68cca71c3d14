//! Assembles a Callboard node. This is the only crate that depends on both the control plane and the data plane.
//!
//! * [`config`]: layered settings, with the origin of each.
//! * [`discovery`]: finds the addresses of other nodes.
//! * [`node`]: the composition root, which connects the components and starts and stops them in order.
//! * `plane_adapters`: implements the data plane's ports with the control plane.
//! * `admin`: health and metrics over HTTP.
//! * `threads`: one runtime per shard worker.
//! * [`backup`]: full, scheduled and continuous backups, and their restore.
//! * `store_move`: moves the state store to another database.
//! * [`recover`]: rebuilds a lost control plane from the state store.
//! * [`telemetry`]: logs and the metrics recorder.
//!
//! Actor logic belongs in the two planes, not in this crate.

mod admin;
pub mod backup;
pub mod config;
pub mod discovery;
mod http_client;
pub mod node;
mod plane_adapters;
pub mod recover;
mod store_move;
pub mod telemetry;
mod threads;

pub use callboard_control_plane::{health, schedules::time_zones};
pub use callboard_statestore_sql::vacuum;
pub use config::Config;
pub use node::Node;

/// The server version that is reported to hosts and operators.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
