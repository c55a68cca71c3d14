//! The host and client programs that `tests/conformance.md` specifies.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "the suite reads the output")]

mod client;
mod management;
mod plain;
mod second;
mod streams;
mod typed;

use std::{env, io};

use callboard::{ActionResult, ActorId, Host, Mode};
use serde_json::{Value, json, value::RawValue};
use tokio::runtime::{Builder, Runtime};

/// Any JSON value, with all digits of its numbers.
type Raw = Box<RawValue>;

fn main() -> ActionResult {
    tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).init();
    if env::var("CALLBOARD_CONFORMANCE").is_ok_and(|role| role == "client") {
        return Builder::new_current_thread().enable_all().build()?.block_on(client::run());
    }
    let sidecar = env::var("CALLBOARD_CONFORMANCE_MODE").is_ok_and(|mode| mode == "sidecar");
    let host = Host::builder()
        .configure(|options| options.mode = if sidecar { Mode::Sidecar } else { Mode::Cluster })
        .actor(plain::actor())
        .actor(plain::pool())
        .actor(typed::actor())
        .actor(typed::moved())
        .actor(second::actor())
        .actor(streams::actor());
    Ok(Runtime::new()?.block_on(host.serve())?)
}

fn actor_json(actor: Option<&ActorId>) -> Value {
    json!(actor.map(|id| json!({"system": id.system, "type": id.r#type, "key": id.key})))
}
