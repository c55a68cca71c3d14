//! How a call ends.

use callboard_types::{ActorId, CallError, Revision};
use serde::{Deserialize, Serialize};

use super::{Metadata, Payload, size_of_metadata};

/// What an action answered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reply {
    /// The reply; no content type for "no value".
    pub payload: Payload,
    /// The revision that the reply was computed on or produced.
    pub revision: Revision,
    /// True if the effect, or the acceptance, is committed.
    pub durable: bool,
    /// Set if another actor gives the reply, because the turn has passed the call on. Nobody but custody and the worker sees
    /// such a reply: whoever answers callers follows the link.
    pub next: Option<Box<Link>>,
    /// What few replies have.
    pub extras: Option<Box<ReplyExtras>>,
}

impl Reply {
    /// About how many bytes it takes on the wire.
    #[must_use]
    pub fn size(&self) -> usize {
        self.payload.data.len()
            + self.extras.as_ref().map_or(0, |extras| size_of_metadata(&extras.metadata))
    }
}

/// What few replies have. Stored with their outcomes: the encoding is frozen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplyExtras {
    /// What the action attached for its caller.
    pub metadata: Metadata,
    /// True if the action answered with messages in place of a reply.
    pub streamed: bool,
}

impl ReplyExtras {
    /// `None` if there is nothing to say.
    #[must_use]
    pub fn of(metadata: Metadata, streamed: bool) -> Option<Box<Self>> {
        (streamed || !metadata.is_empty()).then(|| Box::new(Self { metadata, streamed }))
    }
}

/// Where the reply to a call is to be had that was passed on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The next actor.
    pub actor: ActorId,
    /// The request id of the call to it.
    pub request_id: String,
}

/// The end of a call.
pub type Outcome = Result<Reply, CallError>;
