//! Types shared by the control plane, which stores schedules, and the data plane, which fires them.

use std::sync::Arc;

use bytes::Bytes;

use crate::{actor_id::ActorId, clock::Millis, error::CallError};

/// The metadata entry of a delayed call that carries the caller's request id.
pub const DELAYED_CALL_ID_ENTRY: &str = "callboard-request-id";

/// A position in a scan of due occurrences, ordered by due time and schedule number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DueCursor {
    /// The due time.
    pub due: Millis,
    /// The schedule's number. A cluster never reuses a number.
    pub schedule: u64,
}

/// One firing of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occurrence {
    /// The position of this occurrence among all due occurrences.
    pub at: DueCursor,
    /// The schedule's generation, a counter that is incremented with each update of the schedule.
    pub generation: u64,
    /// The sequence number of the occurrence within its schedule, from 1. An occurrence that a user starts manually
    /// with `TriggerSchedule` also gets a number.
    pub number: u64,
    /// The schedule's name, for the metadata entry `callboard-schedule`.
    pub name: Arc<str>,
    /// The actor to call.
    pub target: ActorId,
    /// The action to call.
    pub action: Arc<str>,
    /// The argument's media type, its message's full name, and its bytes.
    pub argument: (String, String, Bytes),
    /// Additional call metadata.
    pub metadata: Vec<(String, String)>,
    /// True if the firing completes when its call is durably accepted, without waiting for the reply.
    pub accept_only: bool,
    /// True if the schedule is deleted after this occurrence. A failure is then visible only as a dead letter.
    pub last: bool,
}

impl Occurrence {
    /// Returns the request id of the call, which is the same for every attempt on every node. A delayed call uses its
    /// caller's request id, so that it is deduplicated against an immediate call with that id.
    #[must_use]
    pub fn request_id(&self) -> String {
        if let Some((_, own)) = self.metadata.iter().find(|(name, _)| name == DELAYED_CALL_ID_ENTRY)
        {
            return own.clone();
        }
        format!("schedule-{}-{}-{}", self.at.schedule, self.generation, self.number)
    }
}

/// Returns true if a request id has the form that schedule firings use.
#[must_use]
pub fn is_firing_id(request_id: &str) -> bool {
    let is_number = |part: &str| part.parse::<u64>().is_ok_and(|number| number.to_string() == part);
    let numbers = request_id.strip_prefix("schedule-");
    numbers.is_some_and(|it| it.split('-').count() == 3 && it.split('-').all(is_number))
}

/// Returns the request id for a caller's idempotency key.
///
/// If the key looks like the request id of a schedule's firing, a suffix is added. Firing ids are predictable, so a
/// caller could otherwise use such an id before the schedule does, and make that firing fail with `REQUEST_ID_REUSED`.
#[must_use]
pub fn external_request_id(key: String) -> String {
    if is_firing_id(&key) { key + "+" } else { key }
}

/// The result of a firing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OccurrenceResult {
    /// The schedule's number.
    pub schedule: u64,
    /// The generation that fired.
    pub generation: u64,
    /// The occurrence's sequence number.
    pub number: u64,
    /// The time at which the call was sent to its actor.
    pub fired_at: Millis,
    /// The call's error, if it failed.
    pub error: Option<CallError>,
}
