//! Observability types: turn histograms, live traces, and OpenTelemetry spans.
//!
//! Each worker keeps its own statistics and is queried by message, so reading them takes no lock.

mod live_trace;
mod spans;
mod timing;

use std::cmp::{Ordering, Reverse};

use callboard_proto::control::v1::{Actor, ActorOrder, HostRef};

pub use live_trace::{LiveTrace, LiveTraceReader, check_trace};
pub use spans::{
    SampledTurn, Sampler, SpanIds, TRACE_CONTEXT, TRACEPARENT, TurnPhase, trace_id_of,
};
pub use timing::{BOUNDS_MICROS, Histogram, merge_activity};

use crate::session::SessionLink;

/// The label for actions or reasons beyond the limit on separate counters.
pub const OTHER: &str = "(other)";

/// Builds the reference to a session's host.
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

/// Truncates a text to at most `bytes_max` bytes, at a character boundary.
#[must_use]
pub fn truncate(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// Returns an actor's primary sort key in a list, in ascending order. Ties are ordered by the actor's key.
#[must_use]
pub fn rank(order: ActorOrder, mailbox_depth: u64, state_bytes: u64) -> Reverse<u64> {
    Reverse(match order {
        ActorOrder::Unspecified => 0,
        ActorOrder::Mailbox => mailbox_depth,
        ActorOrder::State => state_bytes,
    })
}

/// Returns the key of a listed actor.
#[must_use]
pub fn key_of(actor: &Actor) -> &str {
    actor.actor.as_ref().map_or("", |id| &id.key)
}

/// Sorts and deduplicates actors, and keeps the first `limit`.
pub fn keep_first(actors: &mut Vec<Actor>, order: ActorOrder, limit: usize) {
    let rank = |actor: &Actor| rank(order, actor.mailbox_depth.into(), actor.state_bytes);
    let by_key = |a: &Actor, b: &Actor| -> Ordering { key_of(a).cmp(key_of(b)) };
    actors.sort_by(by_key);
    actors.dedup_by(|a, b| key_of(a) == key_of(b));
    actors.sort_by_key(rank);
    actors.truncate(limit);
}
