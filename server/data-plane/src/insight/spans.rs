//! W3C trace context, and the spans of a turn.
//!
//! A turn's span ids are derived from its call, so no state is kept while the turn runs.

use callboard_proto::control::v1::EndedTurn;
use callboard_types::limits;
use tokio::sync::mpsc;
use xxhash_rust::xxh3::{Xxh3, xxh3_64, xxh3_64_with_seed};

use crate::{
    call::{Call, Metadata, size_of_metadata},
    metrics,
};

/// The metadata key that identifies a call's trace and parent span.
pub const TRACEPARENT: &str = "traceparent";
/// All metadata keys that carry trace context.
pub const TRACE_CONTEXT: [&str; 2] = [TRACEPARENT, "tracestate"];

/// A parsed `traceparent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Context {
    trace: u128,
    span: u64,
    sampled: bool,
}

impl Context {
    fn of(metadata: &Metadata) -> Option<Self> {
        let mut parts = metadata.get(TRACEPARENT)?.trim().split('-');
        let mut hex = |digits: usize| {
            let is_hex = |part: &&str| part.bytes().all(|byte| byte.is_ascii_hexdigit());
            let part = parts.next().filter(|part| part.len() == digits).filter(is_hex)?;
            u128::from_str_radix(part, 16).ok()
        };
        let version = hex(2)?;
        let trace = hex(32)?;
        let span = hex(16)?;
        let flags = hex(2)?;
        let span = u64::try_from(span).ok()?;
        let is_valid = version != 0xff && trace != 0 && span != 0;
        is_valid.then_some(Self { trace, span, sampled: flags & 1 == 1 })
    }
}

fn sampled(trace: u128, span: u64) -> String {
    format!("00-{trace:032x}-{span:016x}-01")
}

/// Returns the root span id of a trace that a node started.
fn root_of(trace: u128) -> u64 {
    xxh3_64(&trace.to_be_bytes()) | 1
}

/// Returns the id of a call's trace, or an empty string if it has none.
#[must_use]
pub fn trace_id_of(call: &Call) -> String {
    Context::of(&call.metadata).map(|it| format!("{:032x}", it.trace)).unwrap_or_default()
}

/// The phases of a turn, each of which has its own span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TurnPhase {
    /// Waiting in the mailbox.
    Wait,
    /// Running on the host.
    Host,
    /// Waiting for the commit.
    Commit,
}

/// The position of a turn in its trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpanIds {
    /// The trace id.
    pub trace: u128,
    /// The span that made the call, or `None` if the trace starts with this turn.
    pub parent: Option<u64>,
    /// The span of the whole turn.
    pub turn: u64,
}

impl SpanIds {
    /// Derives the span ids for an attempt of a call to `actor`, given as [type, key]. Returns `None` unless the call's
    /// trace is sampled.
    #[must_use]
    pub fn of(call: &Call, attempt: u32, actor: [&str; 2]) -> Option<Self> {
        let Context { trace, span, .. } = Context::of(&call.metadata).filter(|it| it.sampled)?;
        // Only the first attempt of the original call is the root span. Retries, pipes and forwards carry the same
        // trace context, so the span id alone does not identify the root.
        if span == root_of(trace) && attempt <= 1 && call.hops.is_none() {
            return Some(Self { trace, parent: None, turn: span });
        }
        let mut hash = Xxh3::with_seed(span ^ u64::from(attempt));
        for text in actor.into_iter().chain([call.request_id.as_str()]) {
            hash.update(text.as_bytes());
            hash.update(&[0]);
        }
        Some(Self { trace, parent: Some(span), turn: hash.digest() | 1 })
    }

    /// Returns the span id of a phase.
    #[must_use]
    pub fn part(&self, part: TurnPhase) -> u64 {
        xxh3_64_with_seed(&[part as u8], self.turn) | 1
    }

    /// Returns the `traceparent` for the host's work in the turn.
    #[must_use]
    pub fn for_host(&self) -> String {
        sampled(self.trace, self.part(TurnPhase::Host))
    }
}

/// A turn of a sampled trace.
#[derive(Debug)]
pub struct SampledTurn {
    /// The turn's span ids.
    pub ids: SpanIds,
    /// True if a caller waits for the reply. It is false for effects, channel messages and accepted calls.
    pub awaited: bool,
    /// The turn's details.
    pub turn: EndedTurn,
}

/// A worker's trace sampler and its channel to the span exporter.
#[derive(Debug)]
pub struct Sampler {
    /// The sampling threshold. A call starts a trace if the random number drawn for it is below this value.
    threshold: u64,
    seed: u64,
    draws: u64,
    to: mpsc::Sender<SampledTurn>,
}

impl Sampler {
    /// Creates a sampler that starts traces for a fraction, from 0 to 1, of the calls that have none.
    #[must_use]
    pub fn new(share: f64, to: mpsc::Sender<SampledTurn>) -> Self {
        let seed = xxh3_64(uuid::Uuid::now_v7().as_bytes());
        Self { threshold: (share * u64::MAX as f64) as u64, seed, draws: 0, to }
    }

    fn next_random(&mut self) -> u64 {
        self.draws += 1;
        xxh3_64_with_seed(&self.draws.to_le_bytes(), self.seed)
    }

    /// Starts a trace for a random sample of the calls that have none. Synchronous calls between actors, pipes and
    /// forwards are never sampled here, because their trace would begin in the middle of a request.
    pub fn maybe_start_trace(&mut self, call: &mut Call) {
        if self.next_random() >= self.threshold
            || call.lineage.as_ref().is_some_and(|lineage| !lineage.chain.is_empty())
            || call.hops.is_some()
            || Context::of(&call.metadata).is_some()
        {
            return;
        }
        let trace = u128::from(self.next_random() | 1) << 64 | u128::from(self.next_random());
        let context = sampled(trace, root_of(trace));
        let bytes = size_of_metadata(&call.metadata) + TRACEPARENT.len() + context.len();
        if call.metadata.len() < limits::METADATA_ENTRIES_MAX && bytes <= limits::METADATA_BYTES_MAX
        {
            call.metadata.insert(TRACEPARENT.to_owned(), context);
        }
    }

    /// Sends a turn to the exporter, or drops it if the exporter's queue is full.
    pub fn send(&self, turn: SampledTurn) {
        if self.to.try_send(turn).is_err() {
            metrics::otlp_dropped("traces", 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

    fn call(traceparent: &str) -> Call {
        let metadata = [(TRACEPARENT.to_owned(), traceparent.to_owned())].into();
        Call { metadata, ..Call::of("add") }
    }

    #[test]
    fn only_a_sound_and_sampled_context_has_spans() {
        let ids = |text: &str| SpanIds::of(&call(text), 1, ["Counter", "u1"]);
        let sound = ids(&format!("00-{TRACE}-00000000000000aa-01")).expect("it is sampled");
        assert_eq!(sound.parent, Some(0xaa));
        assert!(sound.for_host().starts_with(&format!("00-{TRACE}-")));
        for wrong in [
            format!("00-{TRACE}-00000000000000aa-00"),
            format!("ff-{TRACE}-00000000000000aa-01"),
            format!("00-{TRACE}-0000000000000000-01"),
            format!("00-{TRACE}-+0000000000000aa-01"),
            format!("00-{TRACE}-01"),
            "ü".repeat(55),
        ] {
            assert_eq!(ids(&wrong), None, "{wrong}");
        }
    }

    #[test]
    fn sampled_calls_start_traces_and_a_retry_is_a_child_of_the_first_attempt() {
        let begun = |share: f64| {
            let mut sampler = Sampler::new(share, mpsc::channel(1).0);
            let calls = (0..10_000).map(|_| {
                let mut call = Call::of("add");
                sampler.maybe_start_trace(&mut call);
                call
            });
            calls.filter(|call| !call.metadata.is_empty()).collect::<Vec<_>>()
        };
        assert_eq!((begun(0.0).len(), begun(1.0).len()), (0, 10_000));
        let some = begun(0.1);
        assert!((700..1_300).contains(&some.len()), "{}", some.len());
        let [first, second] = [1, 2].map(|attempt| SpanIds::of(&some[0], attempt, ["C", "k"]));
        let first = first.expect("sampled");
        let second = second.expect("sampled");
        assert_eq!((first.parent, second.parent), (None, Some(first.turn)));
    }
}
