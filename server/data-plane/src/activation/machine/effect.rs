//! The operations that an activation asks its worker to execute.

use bytes::Bytes;
use callboard_proto::host::v1::node_frame::Frame;
use callboard_types::{ActorId, Millis, SessionId, Tick};
use callboard_workflow::Count;

use crate::{
    activation::{named_timers, run::LogRequest},
    call::{Call, Link, Outcome, ReplyTo},
    deliveries::Output,
};

/// An operation that the worker must execute for the state machine.
#[derive(Debug)]
pub enum Effect {
    /// Look up an outcome in the store and pass the result to [`super::Activation::on_looked_up`].
    LookUp {
        /// The call's request id.
        request_id: String,
        /// The call's creation time.
        created_at: Millis,
    },
    /// Write an accepted call to the inbox, and call [`super::Activation::on_accepted`] when it is durable.
    Accept {
        /// The call's sequence number in the shard's inbox.
        sequence: u64,
        /// The encoded call.
        call: Bytes,
    },
    /// Add an accepted call to the backlog. The call has left the mailbox and is replayed from the store later.
    Backlog {
        /// The call's sequence number in the shard's inbox.
        sequence: u64,
        /// The hash of the call's request id.
        id_hash: u64,
        /// The call's approximate size in bytes.
        bytes: u64,
    },
    /// Send an outcome to a waiting caller.
    Reply {
        /// The recipient.
        to: ReplyTo,
        /// The outcome of the call.
        outcome: Outcome,
    },
    /// Return a call to its sender for rerouting, because this node cannot serve it and has not replied to it.
    HandBack(Box<Call>),
    /// Report that a turn exceeded its timeout.
    TimedOut {
        /// The turn's action.
        action: String,
        /// The number of times that the turn was sent to a host.
        attempt: u32,
        /// The turn timeout in milliseconds.
        limit_ms: u64,
    },
    /// Ask a host session to cancel a turn whose result is not needed.
    CancelTurn {
        /// The session.
        session: SessionId,
        /// The turn.
        turn_id: u64,
    },
    /// Route a call that a turn makes to another actor.
    Route(Box<TurnCall>),
    /// Deliver the outputs of a turn whose commit is durable, or that needs no commit.
    Deliver(Box<TurnOutputs>),
    /// Request the outcome from the target of a pipe or forward, on behalf of a waiting caller.
    Follow {
        /// The waiting caller.
        to: ReplyTo,
        /// The caller's deadline.
        deadline: Tick,
        /// The actor and request id that have the outcome.
        link: Box<Link>,
    },
    /// Delete one of the actor's outbox rows, unless its call may already be running.
    Withdraw {
        /// The row's sequence number in the shard's outbox.
        sequence: u64,
        /// The row's due time.
        due_at: Millis,
        /// The operator who requested the deletion.
        to: ReplyTo,
    },
    /// Reply with the number of the actor's undelivered side effects.
    CountOutbox(ReplyTo),
    /// Delete the outbox row of a named timer that was replaced or cancelled.
    DropTimer(named_timers::Timer),
    /// Send a frame to the host of a workflow's execution.
    Frame {
        /// The session.
        session: SessionId,
        /// The frame.
        frame: Box<Frame>,
    },
    /// Read a log, and pass it to [`super::Activation::on_log`].
    ReadLog(Box<LogRequest>),
    /// Record a turn that has ended without a result from its host.
    ExecutionEnded(Box<super::EndedExecution>),
    /// Count an event of a run in the metrics.
    CountWorkflow(Count),
    /// Log a new warning of a run.
    WarnWorkflow(String),
    /// Drop the activation, which has no pending work. Create a new one if the actor must stay in memory.
    Deactivate,
    /// Call [`super::Activation::on_timer`] no later than this time.
    Wake(Tick),
}

/// The outputs of one turn, ready for delivery.
#[derive(Debug)]
pub struct TurnOutputs {
    /// The outbox sequence number of the first output. The others are numbered consecutively. `None` if the outputs
    /// have no rows.
    pub first_sequence: Option<u64>,
    /// The outputs, in delivery order.
    pub outputs: Vec<Output>,
}

/// A call that a turn makes to another actor.
#[derive(Debug)]
pub struct TurnCall {
    /// The actor to call.
    pub target: ActorId,
    /// The call; its `reply_to` is the turn.
    pub call: Call,
}
