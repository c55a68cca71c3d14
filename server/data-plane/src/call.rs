//! The representation of a call inside a node: the request, and the destination of its reply.
//!
//! A call is created by a gateway, by a turn, or from an inbox row. The activation of the target actor owns the call
//! until it replies. Each call is replied to once.

mod delivery;
mod ids;
mod redaction;
mod reply;
mod sink;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use bytes::Bytes;
use callboard_types::{
    ActorId, CallError, ErrorKind, Millis, NodeId, Tick, access::PRINCIPAL_ENTRY, json_hash, limits,
};
use tokio::sync::{mpsc, oneshot};

pub use delivery::{DeliveryOutcome, DeliveryWaiter};
pub use ids::{
    AWAITED_ID_SUFFIX, generate_id, id_hash, id_timestamp, is_turn_call_id, turn_call_id,
};
pub use redaction::ErrorRedaction;
pub use reply::{Link, Outcome, Reply, ReplyExtras};
pub use sink::{MessageSink, Messages, StreamedMessage, interrupted};

use crate::{
    budget::Budget,
    catalog::TypeRuntime,
    pools::{PoolPermit, PoolRequest},
    priority::Priority,
    quotas,
    session::SessionLink,
};

/// An encoded value with its type information. An empty content type means "no value".
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload {
    /// The media type of `data`; empty for no value.
    pub content_type: String,
    /// The full name of the protobuf message in `data`; empty for other encodings.
    pub type_url: String,
    /// The encoded value.
    pub data: Bytes,
}

impl Payload {
    /// Returns true if both payloads have the same type, and the same bytes or equal JSON values.
    #[must_use]
    pub fn is_equal_to(&self, other: &Self) -> bool {
        (&self.content_type, &self.type_url) == (&other.content_type, &other.type_url)
            && json_hash::same(&self.content_type, &self.data, &other.data)
    }
}

impl From<callboard_query::Encoded> for Payload {
    fn from(from: callboard_query::Encoded) -> Self {
        Self { content_type: from.content_type, type_url: from.type_url, data: from.data }
    }
}

/// The key-value pairs that the caller attached: the trace context and its own entries.
pub type Metadata = HashMap<String, String>;

/// Returns the total size of all names and values in bytes.
#[must_use]
pub fn size_of_metadata(metadata: &Metadata) -> usize {
    metadata.iter().map(|(name, value)| name.len() + value.len()).sum()
}

/// Sets the principal entry of the metadata, overwriting any value that the caller supplied. An empty principal removes
/// the entry.
pub fn set_principal(metadata: &mut Metadata, principal: &str) {
    if principal.is_empty() {
        if !metadata.is_empty() {
            metadata.remove(PRINCIPAL_ENTRY);
        }
    } else {
        metadata.insert(PRINCIPAL_ENTRY.to_owned(), principal.to_owned());
    }
}

/// Copies the principal from a turn's metadata to one of its side effects, which runs on behalf of the same principal.
pub fn inherit_principal(metadata: &mut Metadata, parent: &Metadata) {
    set_principal(metadata, parent.get(PRINCIPAL_ENTRY).map_or("", String::as_str));
}

/// The origin of a call that an actor made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The calling actor.
    pub caller: Option<ActorId>,
    /// Every actor whose turn waits for this call, outermost first.
    pub chain: Vec<ActorId>,
}

/// One step in a chain of pipes and forwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hop {
    /// The actor that passed the call on.
    pub actor: ActorId,
    /// The action that it ran.
    pub action: String,
}

/// One request to run an action.
#[derive(Debug)]
pub struct Call {
    /// The action's name.
    pub action: String,
    /// The action's argument.
    pub argument: Payload,
    /// The id of the logical call, unique per actor.
    pub request_id: String,
    /// When the logical call was first made, by the caller's clock, or 0 if the caller did not specify it.
    pub created_at: Millis,
    /// When the caller stops waiting, or [`Tick::NEVER`] for an accepted call.
    pub deadline: Tick,
    /// The caller's metadata.
    pub metadata: Metadata,
    /// The calling actor and call chain, or `None` for a call from a client.
    pub lineage: Option<Box<Lineage>>,
    /// True if the caller waits for acceptance only.
    pub asynchronous: bool,
    /// True if the call only activates its actor. Such a call has no action.
    pub activates_only: bool,
    /// True if the gateway converted the argument from JSON using the type's descriptors. An owner with different
    /// descriptors then rejects the call.
    pub from_json: bool,
    /// True if a host on any node may already have started the call. Such a call must never fail with an error that
    /// says "the call was not run". Only deduplication by request id keeps it from being applied twice.
    pub begun: bool,
    /// The number of earlier failures of the action, as counted by the sender of a delivery.
    pub tries: u32,
    /// True if the call is a *delivery*: a side effect, a schedule firing or a channel message. The sender stores a row
    /// for each delivery, and retries from that row.
    ///
    /// A delivery has no deadline, and is not rejected because its row is old. The target keeps the outcome until the
    /// sender confirms that it has deleted the row.
    pub delivery: bool,
    /// The pipes and forwards that led to the call, oldest first. Usually `None`.
    pub hops: Option<Box<Vec<Hop>>>,
    /// The permit for a pool instance, or `None` if the target is not a pool.
    pub pool_permit: Option<PoolPermit>,
    /// The permit from the system's quota. `None` if there is no quota or the call does not come from a client.
    pub permit: Option<quotas::Permit>,
    /// Identifies this call's predecessor by the hash of its request id, or 0 if there is none. The actor rejects this
    /// call unless it has already accepted the predecessor. A delivery also waits until it has been delivered.
    pub after: u64,
    /// The sequence number of the call's outbox row if its sender delivers and confirms such rows in order, or else 0.
    pub sequence: u64,
    /// The destination of the reply.
    pub reply_to: ReplyTo,
}

impl Call {
    /// Returns the calling actor.
    pub(crate) fn caller(&self) -> Option<&ActorId> {
        self.lineage.as_ref()?.caller.as_ref()
    }

    /// Names the principal for which the node makes the call.
    #[must_use]
    pub(crate) fn made_by(mut self, principal: &str) -> Self {
        set_principal(&mut self.metadata, principal);
        self
    }

    /// Creates a call to an action with default values: no waiter and no deadline. Every call is built from these
    /// defaults.
    #[must_use]
    pub fn of(action: impl Into<String>) -> Self {
        Self {
            action: action.into(),
            argument: Payload::default(),
            request_id: String::new(),
            created_at: Millis::default(),
            deadline: Tick::NEVER,
            metadata: Metadata::new(),
            lineage: None,
            asynchronous: false,
            activates_only: false,
            from_json: false,
            begun: false,
            tries: 0,
            delivery: false,
            hops: None,
            pool_permit: None,
            permit: None,
            after: 0,
            sequence: 0,
            reply_to: ReplyTo::Discard,
        }
    }

    /// Creates a call that only activates its actor.
    #[must_use]
    pub fn activation(reply_to: ReplyTo, now: Tick) -> Self {
        let deadline = now.plus_millis(limits::CALL_TIMEOUT_DEFAULT_MS);
        Self { activates_only: true, deadline, reply_to, ..Self::of("") }
    }

    /// Returns the call's priority. The steps of a pipe or forward are deliveries, but the original caller waits for them.
    #[must_use]
    pub fn priority(&self) -> Priority {
        let is_one_way =
            self.asynchronous || self.delivery || matches!(self.reply_to, ReplyTo::Scan(_));
        let is_background = is_one_way && self.hops.is_none() && !self.is_awaited();
        if is_background { Priority::Background } else { Priority::Interactive }
    }

    /// Returns true if the call is a tell that was sent before its predecessor had been delivered.
    #[must_use]
    pub fn is_follower(&self) -> bool {
        self.delivery && self.after != 0
    }

    /// Returns true if a workflow waits for the outcome. Only the node chooses the id of a call from an actor's outbox.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.delivery && self.lineage.is_some() && self.request_id.ends_with(AWAITED_ID_SUFFIX)
    }

    /// Returns the call's criteria for choosing a pool instance.
    #[must_use]
    pub fn pool_request(&self, node: NodeId) -> PoolRequest<'_> {
        let chain = self.lineage.as_ref().map_or(&[][..], |lineage| &lineage.chain);
        PoolRequest { node, asynchronous: self.asynchronous, chain }
    }

    /// Returns the error to report when the call is rejected with `error`. If the call may already have started, this
    /// is `OutcomeUnknown`, because a rejection would claim that it was not run.
    #[must_use]
    pub fn refused_for(&self, error: CallError) -> CallError {
        if !self.begun {
            return error;
        }
        let text = format!(
            "an earlier attempt of the call was started and interrupted, and it cannot be resumed now ({}). The call \
             may have been applied. Retry it with the same request id",
            error.reason()
        );
        CallError::new(ErrorKind::OutcomeUnknown, text).retry_after(error.retry_after_ms)
    }
}

/// The destination of a call's outcome.
#[derive(Debug)]
pub enum ReplyTo {
    /// A stream: an `InvokeStream`, another node's forwarding stream, or a caller that reads streamed messages.
    Stream {
        /// The stream.
        sink: Arc<StreamSink>,
        /// The caller's id for the call within the stream.
        stream_id: u64,
        /// Extra data for building the reply. Usually `None`.
        extras: Option<Box<StreamExtras>>,
    },
    /// A unary call.
    Unary(oneshot::Sender<Outcome>),
    /// A turn of another actor, through its host's session.
    Turn {
        /// The session that runs the calling turn.
        session: Arc<SessionLink>,
        /// The calling turn.
        turn_id: u64,
        /// The call's number within the turn.
        call_index: u32,
    },
    /// The sender of a delivery, which holds the row that backs the call.
    Delivery(DeliveryWaiter),
    /// A broadcast scan on the same worker, which is delivering a channel message. The ticket is `None` if the message
    /// goes to active actors only, because nothing waits for the outcome of such a call.
    Scan(Option<Box<ScanTicket>>),
    /// No waiter, as for a replayed accepted call or an initialisation.
    Discard,
}

/// Identifies one delivery of a shard's broadcast scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanStep {
    /// The number of the scan within this epoch.
    pub scan: u64,
    /// The position of the actor within the scan.
    pub actor: u64,
    /// The index of the subscribed action.
    pub action: u8,
}

/// Identifies the delivery of a channel message to one actor within a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanTicket {
    /// The worker's number for the shard's scanner.
    pub scanner: u64,
    /// The scanner's id for the delivery.
    pub step: ScanStep,
}

impl ReplyTo {
    /// Returns true if the waiter is another node, which holds the call in its forwarding queue.
    ///
    /// If a worker cannot serve a forwarded call, it replies `NotOwner`, or `LeaseLost` if the call may have been
    /// applied here. The other node then looks up the owner again. Only calls from this node's own callers go to the
    /// [`ForwardQueue`](crate::forward::ForwardQueue), so a call is never forwarded in a loop.
    #[must_use]
    pub fn is_peer(&self) -> bool {
        matches!(self, Self::Stream { sink, .. } if sink.peer)
    }

    /// Returns true if this is a stream call whose (sink id, stream id) is in `calls`.
    #[must_use]
    pub fn is_named_in(&self, calls: &HashSet<(u64, u64)>) -> bool {
        matches!(self, Self::Stream { sink, stream_id, .. } if calls.contains(&(sink.id, *stream_id)))
    }

    /// Returns true if the waiter has disconnected or cancelled. `cancelled` lists stream calls as (sink id, stream
    /// id).
    #[must_use]
    pub fn is_gone(&self, cancelled: &HashSet<(u64, u64)>) -> bool {
        match self {
            Self::Stream { sink, .. } => {
                sink.batches.is_closed()
                    || self.is_named_in(cancelled)
                    || self.message_sink().is_some_and(MessageSink::is_cut_off)
            }
            Self::Unary(waiter) => waiter.is_closed(),
            Self::Turn { session, .. } => session.is_closed(),
            Self::Delivery(_) | Self::Scan(_) | Self::Discard => false,
        }
    }
}

/// The destination for the replies of one `InvokeStream` or one peer's stream. Shared by the stream's task and the
/// workers.
#[derive(Debug)]
pub struct StreamSink {
    /// An id that is unique within the process.
    pub id: u64,
    /// True if the stream comes from another node.
    pub peer: bool,
    /// The budget that replies count against until the caller reads them.
    pub memory: Budget,
    /// The channel for batches of replies. Sending never finds it full: it has one slot for each call that the stream
    /// may have in flight, and every batch holds at least one reply.
    pub batches: mpsc::Sender<Vec<StreamOutcome>>,
}

impl StreamSink {
    /// Sends replies to the stream. Does nothing if the caller has disconnected.
    pub fn send(&self, mut answers: Vec<StreamOutcome>) {
        // Replies to another node are exempt from the memory limit. That node always reads them, and applies its own
        // limit when it passes them to its callers.
        if !self.peer {
            answers
                .iter_mut()
                .for_each(|answer| drop_reply_if_memory_full(&mut answer.outcome, &self.memory));
        }
        let _ = self.batches.try_send(answers);
    }
}

/// Replaces a large reply with an error if memory is full. Small calls may produce large replies, which would fill the
/// memory if their callers read slowly or not at all.
pub fn drop_reply_if_memory_full(outcome: &mut Outcome, memory: &Budget) {
    let large = |reply: &Reply| reply.payload.data.len() >= limits::MEMORY_WEIGHED_BYTES_MIN;
    if outcome.as_ref().is_ok_and(large) && memory.is_at(100) {
        let text = "the call completed, but its reply was dropped because unread replies have filled limits.memory. \
             Read the pending replies, then retry the call with the same request id";
        let error = CallError::new(ErrorKind::OutcomeUnknown, text);
        *outcome = Err(error.with("limit", memory.limit()).retry_after(limits::MEMORY_RETRY_MS));
    }
}

/// The outcome of one call on a stream.
#[derive(Debug)]
pub struct StreamOutcome {
    /// The caller's id for the call within the stream.
    pub stream_id: u64,
    /// The call's outcome.
    pub outcome: Outcome,
    /// Extra data for building the reply.
    pub extras: Option<Box<StreamExtras>>,
}

/// A request to convert a reply to JSON, for a caller that does not have the actor's protos.
#[derive(Clone, Debug)]
pub struct JsonConversion {
    /// The actor type that produces the reply.
    pub actor_type: Arc<TypeRuntime>,
    /// True for JSON text, false for a `google.protobuf.Value`.
    pub text: bool,
}

impl JsonConversion {
    /// Requests the reply as a `google.protobuf.Value`.
    #[must_use]
    pub fn value(actor_type: &Arc<TypeRuntime>) -> Self {
        Self { actor_type: Arc::clone(actor_type), text: false }
    }

    /// Requests the reply as JSON text.
    #[must_use]
    pub fn text(actor_type: &Arc<TypeRuntime>) -> Self {
        Self { actor_type: Arc::clone(actor_type), text: true }
    }
}

/// Extra data for building a reply on a stream.
#[derive(Debug, Default)]
pub struct StreamExtras {
    /// Set if the reply must be converted to JSON.
    pub json_for: Option<JsonConversion>,
    /// The request id, if the gateway generated it.
    pub generated_id: String,
    /// Set if the caller may not read the text of an exception.
    pub concealed: Option<ErrorRedaction>,
    /// The schedule that makes the call later, or empty for an immediate call.
    pub schedule: String,
    /// The type and shard of a call that another node forwarded. They are needed to reply that the shard is not on this
    /// node.
    pub forwarded: Option<(Arc<TypeRuntime>, u32)>,
    /// Set if the caller reads the messages of a streaming action.
    pub message_sink: Option<Box<MessageSink>>,
}
