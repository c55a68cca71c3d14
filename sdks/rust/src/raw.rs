//! The untyped layer: hosts and clients that work with the protocol's own messages.
//!
//! Use it when actor types are known only at run time, as in a proxy or a gateway.
//!
//! ```no_run
//! use callboard::raw::{BoxFuture, Handler, Host, HostOptions, Registration, TurnInput, TurnOutput};
//!
//! struct Echo;
//!
//! impl Handler for Echo {
//!     fn run(&self, input: TurnInput) -> BoxFuture<'_, TurnOutput> {
//!         let argument = input.handle.turn().payload.clone();
//!         Box::pin(async move { TurnOutput::reply(argument.unwrap_or_default()) })
//!     }
//! }
//!
//! # async fn run(types: Registration) -> callboard::Result<()> {
//! let host = Host::start(HostOptions::default(), vec![types], std::sync::Arc::new(Echo))?;
//! host.registered().await?;
//! host.drain().await;
//! # Ok(()) }
//! ```

mod backoff;
mod client;
mod host;
mod send_buffer;
mod spawn_on_drop;

pub(crate) use client::gateway;
pub use client::{Client, ClientOptions, RpcOptions, Transport};
pub use futures::{future::BoxFuture, stream::BoxStream};
pub(crate) use host::panic_message;
pub use host::{
    CHECK_ACTION, ExecutionEvent, Handler, Health, Host, HostOptions, Mode, PastExecution,
    Registration, RunningAttempt, TurnHandle, TurnInput, TurnOutput, concurrency_from_env,
    drain_timeout_from_env,
};
pub use spawn_on_drop::spawn_on_drop;

pub use crate::connection::{Channel, routing_from_env, variable};

/// The label whose value is a hash of the host's workflow code.
pub const BUILD_LABEL: &str = "callboard.build";
/// The built-in action that runs an ad-hoc query.
pub const QUERY_ACTION: &str = "$query";
/// The built-in action that reads an actor's log.
pub const LOG_ACTION: &str = "$log";
/// The `call_index` of a turn's first query or log read. A repeated turn may read another number of pages, which must not
/// change the indexes, and so the request ids, of its other calls.
pub const FIRST_READ_INDEX: u32 = 1_000_000;

/// The `call_index` of a turn's first write to a resumable stream.
const FIRST_WRITE_INDEX: u32 = 1 << 31;

/// The largest gRPC message that the SDK accepts. Nodes enforce lower limits of their own.
const MESSAGE_BYTES_MAX: usize = 256 << 20;

/// Returns a new request id, which is a UUIDv7.
pub fn request_id() -> String {
    uuid::Uuid::now_v7().to_string()
}

/// Resolves the empty name, which the protocol allows for the default system.
pub(crate) fn system_name(system: &str) -> &str {
    if system.is_empty() { "default" } else { system }
}

/// Resolves the empty key, with which the only actor of a named type can be addressed.
fn actor_key(actor: &crate::ActorId) -> &str {
    if actor.key.is_empty() { &actor.r#type } else { &actor.key }
}
