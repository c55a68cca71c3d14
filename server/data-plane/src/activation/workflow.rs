//! The side effects that a turn triggers if it commits, validated and with all request ids assigned.
//!
//! The task that reads a host's session builds a workflow from each turn result. It assigns random request ids. If a
//! turn is discarded and runs again, its new side effects therefore cannot be mistaken for the discarded ones.

use bytes::Bytes;
use callboard_types::{ActorId, CallError, ErrorKind, Millis};

use crate::call::{Metadata, Payload};

/// The outputs of one turn, in the order in which they take effect: effects, broadcasts, next.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Workflow {
    /// One-way calls to other actors.
    pub effects: Vec<SideEffect>,
    /// Messages to publish to channels.
    pub broadcasts: Vec<BroadcastOutput>,
    /// Changes to named timers, in order.
    pub timers: Vec<TimerChange>,
    /// The encoded entries to append to the actor's log.
    pub log: Vec<Bytes>,
    /// The call to the actor that replies instead of this one.
    pub next: Option<NextCall>,
    /// True to save a snapshot actor with this turn.
    pub checkpoint: bool,
    /// True to deactivate the actor once it has no pending calls.
    pub deactivate: bool,
    /// True to delete the actor with this turn.
    pub delete: bool,
}

/// A call that is made once the turn has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SideEffect {
    /// The actor to call. An empty system means the calling actor's system. An empty key means the only actor of the
    /// type.
    pub target: ActorId,
    /// The action.
    pub action: String,
    /// The action's argument.
    pub argument: Payload,
    /// The delay after the turn, in milliseconds.
    pub delay_ms: u64,
    /// When the call is due, or 0 to use the delay.
    pub due_at: Millis,
    /// The call's metadata.
    pub metadata: Metadata,
    /// The call's request id.
    pub request_id: String,
}

/// Sets, replaces or cancels a named timer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimerChange {
    /// The timer's name.
    pub name: String,
    /// The call that the timer makes to its own actor; `None` cancels the timer.
    pub call: Option<SideEffect>,
}

impl Workflow {
    /// Iterates over the actors that the workflow calls.
    pub fn targets(&mut self) -> impl Iterator<Item = &mut ActorId> {
        let next = self.next.iter_mut().map(|next| &mut next.target);
        self.effects.iter_mut().map(|effect| &mut effect.target).chain(next)
    }
}

/// Wraps a validation error into the error for a turn with invalid side effects.
#[must_use]
pub fn invalid_side_effects(broken: CallError) -> CallError {
    let text = format!(
        "the turn's side effects are invalid ({}); the turn was discarded and nothing was applied",
        broken.message
    );
    CallError { kind: ErrorKind::InvalidHostAnswer, message: text, ..broken }
}

/// A message to a channel of the actor's system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BroadcastOutput {
    /// The channel.
    pub channel: String,
    /// The message.
    pub payload: Payload,
    /// The message's metadata.
    pub metadata: Metadata,
    /// The message's id.
    pub id: String,
}

/// A pipe or forward: the call to the actor that replies to the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextCall {
    /// The actor to call. An empty system means the calling actor's system. An empty key means the only actor of the
    /// type.
    pub target: ActorId,
    /// The action.
    pub action: String,
    /// True to forward this turn's argument, false to pipe this turn's reply as the argument.
    pub forwards: bool,
    /// The call's request id.
    pub request_id: String,
}
