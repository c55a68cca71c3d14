//! A low-level Rust library for writing hosts. It implements the host protocol, but unlike an SDK it has no typed
//! actors. The actors of the tests and benchmarks run on it.
//!
//! An actor is a function that takes a turn and the current state, and returns the turn's result. [`Host`] runs that
//! function for every node of a cluster, reconnects when a session breaks, and shuts down gracefully:
//!
//! ```no_run
//! use callboard_host::{Context, Done, Host, definition};
//! use callboard_proto::{host::v1::Turn, types::v1::Durability};
//!
//! fn keep_last(turn: Turn, context: Context<'_>) -> Done {
//!     let before = context.state.cloned().unwrap_or_default();
//!     Done { state: turn.payload, ..Done::reply(before) }
//! }
//!
//! # async fn serve() -> Result<(), callboard_host::Error> {
//! let types = vec![definition("Last", Durability::Durable, &["put"])];
//! let host = Host { name: "last", credits: 64, types, act: keep_last };
//! host.serve("127.0.0.1:7070", async { _ = tokio::signal::ctrl_c().await }).await
//! # }
//! ```
//!
//! [`Session`] is the lower level: one connection to one node, with access to individual frames. Turns run sequentially
//! on the task that reads them, so an action can compute and return side effects, but it cannot wait. A streaming
//! action returns all its messages at once ([`Done::stream`]), and the session sends them as the flow-control window
//! allows.

mod host;
mod session;
mod streams;
mod turns;

pub use host::Host;
pub use session::{Session, hello};
pub use turns::{Context, Done, definition, json};

/// An error that prevents or ends a host session.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address is invalid or unreachable.
    #[error("cannot connect: {0}")]
    Connect(#[from] tonic::transport::Error),
    /// The node rejected or aborted the session.
    #[error("the node ended the session: {0}")]
    Status(#[from] Box<tonic::Status>),
    /// The node closed the session.
    #[error("the node closed the session")]
    Closed,
    /// The node rejected the actor types.
    #[error("the node rejected the registration of the actor types: {}: {}", .0.reason, .0.message)]
    Refused(Box<callboard_proto::types::v1::CallError>),
}
