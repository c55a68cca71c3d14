//! Nodes that share a database: everything that is the same whichever it is.
//!
//! # How it is built
//! Writers (`lane.rs`), each with a connection of its own; `dispatch.rs` gives them jobs so that those of one shard run
//! in the order in which they came. Readers (`reader.rs`) beside them. A connection (`link.rs`) that is lost is made
//! again when it is next needed, to the host that takes writes by then (`server.rs`); what was lost with it is told apart
//! by whether COMMIT had been sent (`fate.rs`).
//!
//! A kind of database brings a [`Dialect`]: how a session is set up, what its errors mean, and the texts of those
//! statements (`sql.rs`) that standard SQL has no fast form for.
//!
//! The order of locks is the same everywhere: fence rows by key, actor rows by key, the spill table's row. What follows the
//! locked fence rows sees everything that an earlier holder of the shard has written, or ends in a conflict, after which the
//! whole transaction is run again.

pub(crate) mod address;
mod commit;
pub(crate) mod dialect;
mod dispatch;
mod expire;
mod fate;
mod fences;
mod lane;
mod link;
mod options;
mod reader;
pub(crate) mod rows;
mod schema;
mod server;
mod socket;
pub(crate) mod sql;
mod thread;

pub(crate) use dialect::Dialect;
pub(crate) use dispatch::lane_of;
pub use options::SharedOptions;
pub(crate) use thread::start;
