//! The control plane: cluster metadata replicated with Raft, and each node's view of it.
//!
//! * [`machine`]: the replicated state, as a pure state machine. Start reading here.
//! * `raft`: the durable log, snapshots and network around the state machine.
//! * `view`: publishes the state as a [`callboard_types::ClusterView`] on a watch channel.
//! * [`lease`]: pure state machines that decide which nodes may serve and which are down. `renew` and `confirm` are
//!   their async shells.
//! * `peer_context`, `first_start`, `startup`: joining a cluster, and starting a new incarnation of a node.
//! * `leader_reconciler`: the leader's duties. [`health`], `tolerance`: the health report, with advice for operators.
//! * [`schedules`]: computes due times, and proposes changes to schedules.
//! * [`service`]: starts and stops the control plane. [`handle`]: its API for the rest of the node.
//! * [`grpc`]: `callboard.control.v1` for operators, and `callboard.peer.v1` between nodes.
//!
//! The control plane decides which node owns each shard. It never runs an actor and never imports the data plane; the
//! two planes share only the cluster view.

pub mod changes;
mod confirm;
pub mod error;
mod first_start;
pub mod grpc;
pub mod handle;
pub mod health;
mod hosted;
mod identity;
mod incarnations;
mod leader_reconciler;
pub mod lease;
pub mod machine;
pub mod metrics;
pub mod options;
mod peer_context;
mod peers;
mod propose;
mod raft;
mod rate_limited_log;
pub mod recover;
pub mod rejoin;
mod renew;
mod reports;
pub mod schedules;
pub mod service;
mod startup;
pub mod store_probe;
mod tolerance;
mod transfer;
mod view;

pub use error::{Error, Fatal};
pub use handle::Handle;
pub use options::{FirstStart, Options, Seeds};
pub use schedules::Schedules;
pub use service::{ControlPlane, OpenedControlPlane};
