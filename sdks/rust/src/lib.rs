//! The Rust SDK for Callboard, a platform for durable virtual actors.
//!
//! | To | Use |
//! |---|---|
//! | define actors | [`ActorType`], [`Action`], [`Context`] |
//! | run them | [`Host::builder`] |
//! | call them | [`Client`], [`Call`] |
//! | query them, and read their logs | [`Query`], [`LogRead`] |
//! | share times, bytes and decimals with other languages | [`formats`] |
//! | test them | [`testing::TestNode`] |
//! | write a long process as one function | [`workflow`] |
//! | stream tokens to readers that can resume | [`streams`] |
//! | offer actions to AI assistants | [`Tool`] |
//! | work with types that are known only at run time | [`raw`] |
//!
//! ```no_run
//! use callboard::{ActionResult, ActorType, Context, Host};
//!
//! async fn add(ctx: &mut Context<i64>, amount: i64) -> ActionResult<i64> {
//!     ctx.state += amount;
//!     Ok(ctx.state)
//! }
//!
//! #[tokio::main]
//! async fn main() -> callboard::Result<()> {
//!     Host::builder().actor(ActorType::json("Counter").action("add", add)).serve().await
//! }
//! ```

mod action;
mod actor;
mod call;
mod client;
mod codec;
mod connection;
mod context;
mod descriptors;
mod error;
pub mod formats;
mod host;
mod log;
mod projection;
mod query;
pub mod raw;
mod state;
pub mod streams;
#[cfg(feature = "opentelemetry")]
mod telemetry;
pub mod testing;
mod time;
mod tool;
mod tree;
pub mod workflow;

pub use action::{Action, ActionError, ActionFn, ActionResult, IntoAction, StreamFn};
pub use actor::{ActorType, JsonState};
pub use call::{Call, Message};
pub use callboard_proto as proto;
pub use callboard_proto::{
    json::Json,
    types::v1::{ActorId, Deliver, Durability, Payload, Retry, RetryPolicy},
};
pub use client::{Accepted, Client, Event, Received, Replies, Reply};
pub use codec::{Codec, PayloadExt};
pub use connection::Connection;
pub use context::{Context, Sender};
pub use error::{Error, Result};
pub use host::HostBuilder;
pub use log::{LogEntry, LogPage, LogRead};
pub use projection::{Change, ChangeSource, Source};
pub use query::{Page, Query, Row};
pub use raw::{ClientOptions, Health, Host, HostOptions, Mode, Transport};
pub use tonic::Code;
pub use tool::Tool;

/// Name-value pairs that accompany a call, a reply or a message.
pub type Metadata = std::collections::HashMap<String, String>;

/// Without the feature `opentelemetry`, calls and side effects only inherit the turn's `traceparent`.
#[cfg(not(feature = "opentelemetry"))]
mod telemetry {
    pub(crate) fn propagate(_: &mut crate::Metadata) {}

    pub(crate) fn in_span<F>(_: &crate::raw::TurnHandle, run: F) -> F {
        run
    }

    pub(crate) fn in_step_span<F>(_: &str, _: u32, attempt: F) -> F {
        attempt
    }
}
