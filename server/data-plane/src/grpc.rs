//! The data plane's gRPC services, which decode requests, pass them on and encode the responses.

mod admin_operations;
pub mod control;
pub mod convert;
mod data;
pub mod dead_letters;
mod demand;
pub mod forward;
pub mod gateway;
pub mod host;
pub mod insight;
pub mod queries;
pub mod stats_query;
mod type_removal;
