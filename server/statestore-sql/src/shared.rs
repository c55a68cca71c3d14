//! The backend for nodes that share a database server. This module holds the code that is common to all such databases.
//!
//! # Structure
//! Each writer has its own connection (`writer.rs`). `dispatch.rs` assigns requests to the writers, so that each shard's
//! requests run in arrival order. Readers (`reader.rs`) and queries (`query_reader.rs`) have separate connections.
//!
//! A lost connection (`reconnect.rs`) is reopened when it is next needed, to whichever host accepts writes at that time
//! (`server.rs`). If the connection was lost after a commit was sent, its status is looked up
//! (`commit_status.rs`).
//!
//! Each kind of database provides a [`Dialect`]. It configures sessions, classifies errors, and builds the tuned
//! statements: the writes, and the lookups of `lookup.rs`.
//!
//! Locks are always taken in the same order: fence rows by key, actor rows by key, then the spill table's row. Once a
//! transaction has locked its fence rows, it either sees all writes of the shard's earlier owners, or fails with a
//! conflict and is retried as a whole. A single-statement commit locks the spill table's row earlier,
//! without waiting.

pub(crate) mod address;
mod commit;
mod commit_status;
pub(crate) mod dialect;
mod dispatch;
mod expire;
pub(crate) mod fence_versions;
mod fences;
mod index_maintenance;
pub(crate) mod lookup;
mod options;
mod query_reader;
mod reader;
mod reconnect;
mod schema;
pub(crate) mod scratch;
mod server;
mod thread;
mod writer;

pub(crate) use dialect::Dialect;
pub use options::SharedOptions;
pub(crate) use reconnect::ReconnectingSession;
pub(crate) use thread::{parse, session, start};
