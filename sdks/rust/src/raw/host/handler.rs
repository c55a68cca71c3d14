//! The interface between a host and the code that runs its turns.

use callboard_proto::{host::v1::Workflow, types::v1::CallError};
use futures::future::BoxFuture;

use super::TurnHandle;
use crate::{Metadata, Payload};

/// The built-in read-only action that checks a stored state. Reply with no value, or fail with `STATE_UNREADABLE`.
pub const CHECK_ACTION: &str = "$check";

/// Runs turns.
///
/// The host orders the turns of each actor, ignores duplicates, enforces timeouts and size limits, catches panics, and
/// logs failures. It passes on only registered actions, [`CHECK_ACTION`] and the executions of workflows.
pub trait Handler: Send + Sync + 'static {
    /// Runs one turn. The future is dropped if the turn is cancelled, times out or loses its session.
    fn run(&self, input: TurnInput) -> BoxFuture<'_, TurnOutput>;
}

/// A turn to run.
#[derive(Debug)]
#[non_exhaustive]
pub struct TurnInput {
    /// The actor, the call, and the operations that are available during the turn.
    pub handle: TurnHandle,
    /// The state before the turn, or `None` if the actor has no state yet.
    pub state: Option<Payload>,
    /// The tags before the turn.
    pub tags: Metadata,
}

/// The result of a turn. The host discards the state, tags and side effects of a failed or read-only turn.
#[derive(Debug)]
pub struct TurnOutput {
    /// The reply or the error. A payload without a content type is "no value".
    pub outcome: Result<Payload, CallError>,
    /// The new state, or `None` if it is unchanged.
    pub state: Option<Payload>,
    /// All tags after the turn, or `None` if they are unchanged.
    pub tags: Option<Metadata>,
    /// The side effects. The host adds the turn's trace context to them.
    pub workflow: Option<Workflow>,
    /// Metadata for the caller, which is also sent with an error.
    pub reply_metadata: Metadata,
    /// Details of an error for operators. Callers never receive them.
    pub stack_trace: String,
}

impl TurnOutput {
    /// A successful turn that changes nothing.
    pub fn reply(reply: Payload) -> Self {
        Self {
            outcome: Ok(reply),
            state: None,
            tags: None,
            workflow: None,
            reply_metadata: Metadata::new(),
            stack_trace: String::new(),
        }
    }

    /// A failed turn.
    pub fn error(error: impl Into<CallError>) -> Self {
        Self { outcome: Err(error.into()), ..Self::reply(Payload::default()) }
    }
}
