//! The messages between runs and limiters. They travel through the outbox, and receiving one twice is harmless.

use serde::{Deserialize, Serialize};

use crate::value::{Address, Failure, Metadata, Value, is_default};

/// The reserved action whose argument is a [`Message`].
pub const MESSAGE_ACTION: &str = "$workflow";
/// The reserved action whose argument is a host's `StepUpdate`, and whose reply is a `StepUpdateResult`.
pub const STEP_UPDATE_ACTION: &str = "$step";

/// One end of a request between two actors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiter {
    /// The other actor.
    pub actor: Address,
    /// The request's id, which is never reused.
    pub ticket: String,
}

/// A request for a permit, with the limit's current numbers. 0 means no limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PermitRequest {
    pub(crate) waiter: Waiter,
    pub(crate) concurrency: u32,
    pub(crate) rate: u32,
    pub(crate) period_ms: u64,
}

/// A child that has found no free permit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuedChild {
    pub(crate) run: Address,
    pub(crate) limiter: Address,
    /// The distance between the child and the receiver.
    pub(crate) generations: u32,
}

/// The argument of the action `retry`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct RetryOptions {
    /// Allows the retry to repeat a single attempt with an unknown outcome or an operation whose error the function has
    /// handled, and to replace children that cannot continue.
    pub force: bool,
    /// The name of an operation whose signal is discarded, so that it waits for the next one.
    pub skip_signal: Option<String>,
    /// Keeps the errors that the function has seen, so that it is only called again.
    #[serde(skip_serializing_if = "is_default")]
    pub keep_errors: bool,
}

/// A message to a run or a limiter. It is stored as JSON in outbox rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Message {
    /// The actor's timer has fired.
    Wake,
    /// The outcome of the call or child with this ticket.
    Reply(String, Result<Value, Failure>),
    /// Starts a run with this input for a parent, or adds a parent to an existing run.
    StartChild(Waiter, Value),
    /// Continues a run whose parent was retried. It is otherwise like `StartChild`.
    RetryChild(Waiter, Value, RetryOptions),
    /// Repeats a parent's request for the outcome, which an import or a purge may have lost.
    AwaitChild(Waiter),
    /// Cancels a run for the parent with this ticket.
    CancelChild(String),
    /// Tells a parent by how many milliseconds an outage has delayed the child with this ticket. Format 1 lacks it.
    Delayed(String, i64),
    /// Gives a parent a warning with this reason and message. Format 1 lacks it.
    Warning(String, String),
    /// Tells an ancestor of a child that waits for a permit. Format 1 lacks it.
    Queued(QueuedChild),
    /// Requests a permit.
    Acquire(PermitRequest),
    /// Grants a permit of this limiter. A run that does not want it declines it.
    Grant(Waiter),
    /// Returns the permit with this ticket.
    Release(String),
    /// Returns a permit that was not used, so that it does not count towards the rate.
    Decline(String),
}

/// A call that a commit adds to the outbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outgoing {
    /// The actor to call.
    pub target: Address,
    /// The action.
    pub action: String,
    /// The argument.
    pub argument: Value,
    /// The metadata.
    pub metadata: Metadata,
    /// Set if the run needs a [`Message::Reply`] with the outcome. A [`Message`] gets that reply only if it fails.
    pub ticket: Option<String>,
}

impl Message {
    /// Addresses the message.
    #[must_use]
    pub fn to(&self, target: Address) -> Outgoing {
        Outgoing {
            target,
            action: MESSAGE_ACTION.into(),
            argument: Value::json(self),
            metadata: Metadata::new(),
            ticket: None,
        }
    }
}
