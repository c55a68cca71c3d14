//! The outcome of a call: a reply or an error.

use callboard_types::{ActorId, CallError, Revision};
use serde::{Deserialize, Serialize};

use super::{Metadata, Payload, size_of_metadata};

/// The successful result of an action.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reply {
    /// The reply's value. An empty content type means "no value".
    pub payload: Payload,
    /// The revision that the reply was computed on or produced.
    pub revision: Revision,
    /// True if the effect, or the acceptance, is committed.
    pub durable: bool,
    /// Set if the turn passed the call on with a pipe or forward. The link names the actor that has the real reply.
    /// Callers never see a link, because the forwarding queue or the worker first fetches the reply from that actor.
    pub next: Option<Box<Link>>,
    /// Optional reply data. Usually `None`.
    pub extras: Option<Box<ReplyExtras>>,
}

impl Reply {
    /// Returns the approximate size on the wire in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.payload.data.len()
            + self.extras.as_ref().map_or(0, |extras| size_of_metadata(&extras.metadata))
    }
}

/// Optional reply data. It is stored with the outcome, so its encoding is frozen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplyExtras {
    /// The metadata that the action attached for its caller.
    pub metadata: Metadata,
    /// True if the action streamed messages instead of returning a reply.
    pub streamed: bool,
}

impl ReplyExtras {
    /// Creates the extras, or returns `None` if they would be empty.
    #[must_use]
    pub fn of(metadata: Metadata, streamed: bool) -> Option<Box<Self>> {
        (streamed || !metadata.is_empty()).then(|| Box::new(Self { metadata, streamed }))
    }
}

/// Names the actor and request id at which to fetch the reply, after a turn has passed its call on with a pipe or
/// forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The next actor.
    pub actor: ActorId,
    /// The request id of the call to that actor.
    pub request_id: String,
}

/// The result of a call.
pub type Outcome = Result<Reply, CallError>;
