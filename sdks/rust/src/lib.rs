//! The Rust SDK for Callboard, a platform for durable virtual actors.

mod connection;
mod error;
pub mod raw;
mod time;

pub use callboard_proto as proto;
pub use callboard_proto::types::v1::{ActorId, Payload, Retry};
pub use connection::Connection;
pub use error::{Error, Result};
pub use tonic::Code;

/// Name-value pairs that accompany a call, a reply or a message.
pub type Metadata = std::collections::HashMap<String, String>;
