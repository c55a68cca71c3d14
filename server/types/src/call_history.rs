//! The settings and the names of the records that a type keeps of its turns.

use serde::{Deserialize, Serialize};

use crate::ActorId;

/// The built-in action that reads an actor's call history.
pub const CALLS_ACTION: &str = "$calls";

/// The settings of a type's call history. They are part of a Raft command, so changing a field requires a new command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallHistory {
    /// False once the hosts no longer declare a history. The existing records still expire.
    pub is_recording: bool,
    /// True if arguments and replies are stored.
    pub payloads: bool,
    /// How long records are kept, in milliseconds.
    pub max_age_ms: u64,
}

/// Returns the name under which the store's log table holds a type's records. No actor type can have such a name.
#[must_use]
pub fn stored_type(actor_type: &str) -> String {
    [CALLS_ACTION, "/", actor_type].concat()
}

/// Returns the id of the log that holds an actor's records.
#[must_use]
pub fn stored_id(actor: &ActorId) -> ActorId {
    ActorId { actor_type: stored_type(&actor.actor_type).into(), ..actor.clone() }
}
