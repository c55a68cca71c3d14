//! Admin operations for a single actor, expressed as calls to Callboard's internal actions.
//!
//! These calls are routed, queued and moved like any other. The activation executes them in mailbox order, without a
//! host.

use bytes::Bytes;
use callboard_statestore::{HistoryRow, StateBlob};
use callboard_types::{Millis, Revision, Tick, limits};
use serde::{Deserialize, Serialize};

use crate::call::{Call, Payload, Reply, ReplyTo};

/// An operation that an operator can perform on an actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminOperation {
    /// Save a snapshot actor now.
    Checkpoint,
    /// Deactivate the actor once it has no pending calls.
    Deactivate,
    /// Delete the actor's state, tags and history.
    Delete,
    /// Restore a past state.
    Restore,
    /// Set the state from imported data.
    Import {
        /// True if an existing state is overwritten.
        replace: bool,
    },
    /// Delete and deactivate the actor, and remove all stored replies from its row.
    Purge,
    /// Replace or extend the log with imported entries.
    ImportLog,
    /// Send the state to a projection, unless it has the state. The argument is the feed's id.
    Project,
    /// Delete a projection's actor for a rebuild. The argument is the new generation.
    Clear,
    /// Switch a projection's actor to the generation that a rebuild has filled. The argument is that generation.
    Switch,
}

/// The result of an import. The discriminant is the single byte of the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportOutcome {
    /// The actor had no state and no tags.
    Created = 1,
    /// The actor had a different state or tags, which were overwritten.
    Replaced = 2,
    /// The actor already had the same state and tags.
    Unchanged = 3,
    /// The actor has a different state or tags, which were kept.
    Conflict = 4,
}

impl ImportOutcome {
    /// Encodes the result as the import's reply.
    #[must_use]
    pub fn encode(self) -> Payload {
        octets(vec![self as u8])
    }

    /// Decodes the result from an import's reply.
    #[must_use]
    pub fn decode(reply: &[u8]) -> Option<Self> {
        let variants = [Self::Created, Self::Replaced, Self::Unchanged, Self::Conflict];
        variants.into_iter().find(|one| reply == [*one as u8])
    }
}

impl AdminOperation {
    /// Returns the operation with this action name.
    #[must_use]
    pub fn from_action(action: &str) -> Option<Self> {
        match action {
            "$checkpoint" => Some(Self::Checkpoint),
            "$deactivate" => Some(Self::Deactivate),
            "$delete" => Some(Self::Delete),
            "$restore" => Some(Self::Restore),
            "$import" => Some(Self::Import { replace: false }),
            "$replace" => Some(Self::Import { replace: true }),
            "$purge" => Some(Self::Purge),
            "$import_log" => Some(Self::ImportLog),
            "$project" => Some(Self::Project),
            "$clear" => Some(Self::Clear),
            "$switch" => Some(Self::Switch),
            _ => None,
        }
    }

    /// Returns the operation's action name.
    #[must_use]
    pub fn action(self) -> &'static str {
        match self {
            Self::Checkpoint => "$checkpoint",
            Self::Deactivate => "$deactivate",
            Self::Delete => "$delete",
            Self::Restore => "$restore",
            Self::Import { replace: false } => "$import",
            Self::Import { replace: true } => "$replace",
            Self::Purge => "$purge",
            Self::ImportLog => "$import_log",
            Self::Project => "$project",
            Self::Clear => "$clear",
            Self::Switch => "$switch",
        }
    }

    /// Returns true if repeating the operation could change stored data again, so it must be applied at most once per
    /// request id.
    #[must_use]
    pub fn mutates(self) -> bool {
        !matches!(self, Self::Checkpoint | Self::Deactivate | Self::Project | Self::Switch)
    }

    /// Builds the call that executes the operation.
    #[must_use]
    pub fn call(
        self,
        argument: Payload,
        request_id: String,
        (now, wall): (Tick, Millis),
        reply_to: ReplyTo,
    ) -> Call {
        Call {
            argument,
            request_id,
            created_at: wall,
            deadline: now.plus_millis(limits::CALL_TIMEOUT_DEFAULT_MS),
            reply_to,
            ..Call::of(self.action())
        }
    }
}

/// The internal action that deletes an outbox row which is not due yet, or whose failed call waits for a retry.
pub const WITHDRAW_ACTION: &str = "$withdraw";

/// Builds a call that deletes the outbox row with this sequence number and due time.
#[must_use]
pub fn withdraw_call(row: (u64, Millis), own_id: String, now: (Tick, Millis), to: ReplyTo) -> Call {
    let row = octets(postcard::to_vec(&row).expect("plain data always encodes"));
    Call {
        action: WITHDRAW_ACTION.to_owned(),
        ..AdminOperation::Checkpoint.call(row, own_id, now, to)
    }
}

/// Builds the reply to [`WITHDRAW_ACTION`] and [`STOP_ACTION`]. Its payload is empty unless the call is known to be
/// cancelled.
#[must_use]
pub fn cancel_reply(is_cancelled: bool) -> Reply {
    Reply {
        payload: octets(if is_cancelled { b"1".to_vec() } else { Vec::new() }),
        ..Reply::default()
    }
}

/// The internal action that counts the actor's undelivered side effects. It replies with a `GetOutboxResponse`.
pub const OUTBOX_ACTION: &str = "$outbox";

/// Builds a call to [`OUTBOX_ACTION`].
#[must_use]
pub fn outbox_call(own_id: String, now: (Tick, Millis), to: ReplyTo) -> Call {
    Call {
        action: OUTBOX_ACTION.to_owned(),
        ..AdminOperation::Checkpoint.call(Payload::default(), own_id, now, to)
    }
}

/// The internal action that permanently cancels a call.
pub const STOP_ACTION: &str = "$cancel";

/// Builds a call that cancels the call with this request id, or the running call if the id is empty.
#[must_use]
pub fn stop_call(request_id: &str, own_id: String, now: (Tick, Millis), to: ReplyTo) -> Call {
    let argument = octets(request_id.as_bytes().to_vec());
    Call {
        action: STOP_ACTION.to_owned(),
        ..AdminOperation::Checkpoint.call(argument, own_id, now, to)
    }
}

/// A state that is sent to an actor to be restored or imported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastState {
    /// The revision that had this state.
    pub revision: Revision,
    /// The state; `None` if there was none.
    pub state: Option<StateBlob>,
    /// The encoded tags.
    pub tags: Bytes,
}

#[derive(Serialize, Deserialize)]
enum PastStateRecord {
    V1 { revision: u64, state: Option<(String, String, Bytes)>, tags: Bytes },
}

impl From<HistoryRow> for PastState {
    fn from(row: HistoryRow) -> Self {
        Self { revision: row.revision, state: row.state, tags: row.tags }
    }
}

impl PastState {
    /// Encodes the state as the argument of a restore or import call.
    #[must_use]
    pub fn encode(&self) -> Payload {
        let state = self
            .state
            .as_ref()
            .map(|state| (state.content_type.clone(), state.type_url.clone(), state.data.clone()));
        let stored =
            PastStateRecord::V1 { revision: self.revision.0, state, tags: self.tags.clone() };
        octets(postcard::to_vec(&stored).expect("plain data always encodes"))
    }

    /// Decodes the argument of a restore or import call.
    ///
    /// # Errors
    /// Returns the decoder's error message if the argument is malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let PastStateRecord::V1 { revision, state, tags } =
            postcard::from_bytes(bytes).map_err(|error| error.to_string())?;
        let state =
            state.map(|(content_type, type_url, data)| StateBlob { content_type, type_url, data });
        Ok(Self { revision: Revision(revision), state, tags })
    }
}

pub(crate) fn octets(data: Vec<u8>) -> Payload {
    Payload {
        content_type: "application/octet-stream".to_owned(),
        type_url: String::new(),
        data: data.into(),
    }
}
