//! The messages of a simulation.

use std::rc::Rc;

use callboard_control_plane::machine::Command;
use callboard_data_plane::activation::machine::TurnCompletion;
use callboard_types::{ErrorKind, SessionId};

use crate::{
    history::Shard,
    net::Endpoint,
    raft::RaftMessage,
    store::{Envelope, Response},
};

/// The request for a caller's operation. All attempts send the same request.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// The operation's number.
    pub(crate) operation: u32,
    /// The request id.
    pub(crate) id: String,
    /// The shard of the actor.
    pub(crate) shard: Shard,
    /// The actor's key.
    pub(crate) key: u32,
    /// True for a read.
    pub(crate) reads: bool,
    /// When it was first sent, by its caller's clock.
    pub(crate) created_at: i64,
    /// The caller's deadline, in true time.
    pub(crate) deadline: u64,
}

/// A request on its way from a gateway to an owner.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    /// The id of the call in the gateway's forwarding queue.
    pub(crate) call_id: u64,
    /// The attempt's number for that call.
    pub(crate) number: u32,
    /// The gateway.
    pub(crate) gateway: usize,
    /// The gateway's incarnation.
    pub(crate) incarnation: u64,
    /// The forwarded request.
    pub(crate) request: Rc<Request>,
    /// The log index that the gateway had applied.
    pub(crate) view: u64,
}

/// The result of an attempt at an owner, or of a call at a gateway.
#[derive(Clone, Debug)]
pub(crate) enum CallResult {
    /// A reply with these bytes.
    Replied(bytes::Bytes),
    /// The receiver does not serve the shard.
    Redirected {
        /// The log index that the receiver had applied.
        view: u64,
    },
    /// An error.
    Failed(ErrorKind),
}

/// A message.
#[derive(Clone, Debug)]
pub(crate) enum Message {
    /// A consensus message.
    Raft(RaftMessage),
    /// A command for the leader.
    Propose(Rc<Command>),
    /// A lease renewal for the leader.
    Renew { incarnation: u64, number: u64 },
    /// The leader's confirmation of a renewal.
    Renewed { incarnation: u64, number: u64, index: u64 },
    /// A call from a caller to a gateway.
    Call { request: Rc<Request> },
    /// A call that a gateway forwards to an owner.
    Forward(Box<Attempt>),
    /// An owner's response to a forwarded call.
    Forwarded { incarnation: u64, call_id: u64, number: u32, end: CallResult },
    /// A request to the store.
    StoreRequest(Box<Envelope>),
    /// A response from the store.
    StoreResponse { incarnation: u64, shard: Shard, answer: Box<Response> },
    /// A host's results for a run.
    Results {
        incarnation: u64,
        shard: Shard,
        key: u32,
        session: SessionId,
        ends: Vec<(u64, TurnCompletion)>,
    },
}

/// An output of a node.
#[derive(Debug)]
pub(crate) enum Outgoing {
    /// Sends a message over the network.
    Send {
        /// The recipient.
        to: Endpoint,
        /// The message.
        message: Message,
    },
    /// Delivers a message to the node itself after a delay, bypassing the network.
    Later {
        /// The delay, in microseconds.
        after: u64,
        /// The message.
        message: Message,
    },
    /// Reports a result to a caller.
    Respond {
        /// The operation.
        operation: u32,
        /// The result.
        end: CallResult,
    },
}
