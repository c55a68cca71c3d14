//! The words of those who look on: histograms of turns, live traces, and spans for OpenTelemetry.
//!
//! Workers keep their own numbers and are asked for them by message, so that looking takes no lock.

mod spans;
mod timing;
mod watch;

use std::cmp::{Ordering, Reverse};

use callboard_proto::control::v1::{Actor, ActorOrder, HostRef};

pub use spans::{Part, SampledTurn, Sampler, SpanIds, TRACE_CONTEXT, TRACEPARENT, trace_id_of};
pub use timing::{BOUNDS_MICROS, Histogram, add_up};
pub use watch::{Watch, Watched, check_trace};

use crate::session::SessionLink;

/// Stands for the actions, or reasons, that there is no room to count apart.
pub const OTHER: &str = "(other)";

/// Names the host of a session.
#[must_use]
pub fn host_ref(link: &SessionLink) -> HostRef {
    HostRef {
        session_id: link.id.0,
        instance_id: link.info.instance_id.clone(),
        sdk: link.info.sdk.clone(),
        remote_address: link.info.remote_address.clone(),
        version: link.info.version.clone(),
    }
}

/// The beginning of a text, in so many bytes at most.
#[must_use]
pub fn beginning(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// What puts an actor in its place in a list before its key does: the least comes first.
#[must_use]
pub fn rank(order: ActorOrder, mailbox_depth: u64, state_bytes: u64) -> Reverse<u64> {
    Reverse(match order {
        ActorOrder::Unspecified => 0,
        ActorOrder::Mailbox => mailbox_depth,
        ActorOrder::State => state_bytes,
    })
}

/// The key of an actor in a list.
#[must_use]
pub fn key_of(actor: &Actor) -> &str {
    actor.actor.as_ref().map_or("", |id| &id.key)
}

/// Puts actors in order, each once, and keeps the first ones.
pub fn keep_first(actors: &mut Vec<Actor>, order: ActorOrder, limit: usize) {
    let rank = |actor: &Actor| rank(order, actor.mailbox_depth.into(), actor.state_bytes);
    let by_key = |a: &Actor, b: &Actor| -> Ordering { key_of(a).cmp(key_of(b)) };
    actors.sort_by(by_key);
    actors.dedup_by(|a, b| key_of(a) == key_of(b));
    actors.sort_by_key(rank);
    actors.truncate(limit);
}
