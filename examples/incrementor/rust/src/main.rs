//! Runs the counter's host until SIGTERM or Ctrl-C. Connects to `CALLBOARD_SERVER` (default: 127.0.0.1:7070).

mod counter;

#[allow(unreachable_pub, reason = "the code is generated")]
mod pb {
    include!(concat!(env!("OUT_DIR"), "/callboard.examples.incrementor.v1.rs"));
    include!("../gen/incrementor.actor.rs");
}

use callboard::{Host, HostBuilder};

use crate::{counter::Counter, pb::IncrementorActor};

fn host() -> HostBuilder {
    Host::builder().actor(Counter.into_actor_type())
}

#[tokio::main]
async fn main() -> callboard::Result<()> {
    tracing_subscriber::fmt().init();
    host().serve().await
}

#[cfg(test)]
mod tests;
