//! Networking and runtime utilities that both planes share.
//!
//! * [`status`]: converts between our errors and gRPC statuses.
//! * [`accept`]: accepts connections and enforces the limits that tonic does not.
//! * [`auth`]: authenticates requests and checks method permissions.
//! * [`certificates`]: builds TLS configurations from PEM files.
//! * [`server`]: the HTTP/2 limits of every listener.
//! * [`peer`]: mutual authentication between nodes.
//! * [`tasks`]: named tasks with a policy for failure and shutdown.
//!
//! This crate contains no actor logic.

pub mod accept;
pub mod auth;
pub mod certificates;
pub mod metrics;
pub mod peer;
pub mod server;
pub mod status;
pub mod tasks;
