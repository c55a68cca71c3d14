//! Hosts in Rust: what an SDK has beneath its typed actors. The actors of the tests and of the benchmarks run on it.
//!
//! An actor is a function from a turn, and the state before it, to what comes of it. [`Host`] lets it answer every node of
//! a cluster, connects again when a session breaks, and leaves in good order:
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
//! [`Session`] is the level beneath: one connection to one node, frame by frame where that is wanted. Turns run one after
//! the other where they are read, so an action computes, and sets things going, but waits for nothing. A streaming
//! action returns all its messages at once ([`Done::stream`]); the session sends them as their reader makes room.

mod host;
mod session;
mod streams;
mod turns;

pub use host::Host;
pub use session::{Session, hello};
pub use turns::{Context, Done, definition, json};

/// Why a host has no session.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address is none, or nobody answers there.
    #[error("cannot connect: {0}")]
    Connect(#[from] tonic::transport::Error),
    /// The node refused the session, or broke it.
    #[error("the node ended the session: {0}")]
    Status(#[from] Box<tonic::Status>),
    /// The node closed the session.
    #[error("the node closed the session")]
    Closed,
    /// The node did not take the types.
    #[error("the node refused the types: {}: {}", .0.reason, .0.message)]
    Refused(Box<callboard_proto::types::v1::CallError>),
}
