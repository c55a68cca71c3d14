//! Call errors, with the reasons and codes that every API shares.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

/// Whether a failed call can be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retry {
    /// Do not retry: the call would fail the same way, or its outcome is final.
    Never,
    /// The call was not run, so a retry is safe.
    Safe,
    /// The call may have run. Retry only with the same request id.
    SameId,
}

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $reason:literal, $code:literal, $retry:ident;)*) => {
        /// The closed list of error kinds. Each kind has a stable reason, a gRPC code and a retry rule.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
        pub enum ErrorKind {
            $($(#[$doc])* $name,)*
        }

        impl ErrorKind {
            /// All kinds, for tables and tests.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the stable name that clients match on.
            #[must_use]
            pub fn reason(self) -> &'static str {
                match self { $(Self::$name => $reason,)* }
            }

            /// Returns the `google.rpc.Code` number.
            #[must_use]
            pub fn code(self) -> i32 {
                match self { $(Self::$name => $code,)* }
            }

            /// Returns whether the call can be retried.
            #[must_use]
            pub fn retry(self) -> Retry {
                match self { $(Self::$name => Retry::$retry,)* }
            }
        }
    };
}

kinds! {
    /// The system does not exist.
    UnknownSystem = "UNKNOWN_SYSTEM", 5, Never;
    /// No host has registered the actor type.
    UnknownType = "UNKNOWN_TYPE", 5, Never;
    /// The actor has no stored state and is not in memory.
    UnknownActor = "UNKNOWN_ACTOR", 5, Never;
    /// The type has no such action.
    UnknownAction = "UNKNOWN_ACTION", 5, Never;
    /// A system name, type name or actor key breaks the naming rules.
    InvalidActorKey = "INVALID_ACTOR_KEY", 3, Never;
    /// The request is malformed.
    InvalidArgument = "INVALID_ARGUMENT", 3, Never;
    /// The argument or reply exceeds the size limit.
    PayloadTooLarge = "PAYLOAD_TOO_LARGE", 3, Never;
    /// The action produced a state that exceeds the size limit. Its turn was discarded.
    StateTooLarge = "STATE_TOO_LARGE", 9, Never;
    /// The metadata exceeds the size limit.
    MetadataTooLarge = "METADATA_TOO_LARGE", 3, Never;
    /// The deadline passed. The turn may still commit.
    DeadlineExceeded = "DEADLINE_EXCEEDED", 4, SameId;
    /// The caller cancelled the call. The turn may still commit.
    Cancelled = "CANCELLED", 1, SameId;
    /// The call was created so long ago that its stored result may have been deleted, or its creation time is too far
    /// in the future.
    RequestExpired = "REQUEST_EXPIRED", 9, Never;
    /// The request id was already used with a different action or argument.
    RequestIdReused = "REQUEST_ID_REUSED", 9, Never;
    /// The actor's mailbox, or a queue that leads to it, is full.
    MailboxFull = "MAILBOX_FULL", 8, Safe;
    /// No host for the actor type is connected.
    NoHost = "NO_HOST", 14, Safe;
    /// This node does not own the actor's shard and could not forward the call to an owner.
    NotOwner = "NOT_OWNER", 14, Safe;
    /// The node is shutting down.
    ShuttingDown = "SHUTTING_DOWN", 14, Safe;
    /// The state store is unreachable or rejects writes.
    StoreUnavailable = "STORE_UNAVAILABLE", 14, SameId;
    /// The call may or may not have been applied.
    OutcomeUnknown = "OUTCOME_UNKNOWN", 14, SameId;
    /// The turn crashed its host or timed out on every allowed attempt.
    TurnCrashedHost = "TURN_CRASHED_HOST", 10, Never;
    /// The call would deadlock, because its target is already waiting in the same call chain.
    CallCycle = "CALL_CYCLE", 9, Never;
    /// The actor's `init` action failed. The next call runs it again.
    InitFailed = "INIT_FAILED", 9, Safe;
    /// The action's code failed without specifying a reason.
    ActionError = "ACTION_ERROR", 13, Never;
    /// A host's reply violated the protocol.
    InvalidHostAnswer = "INVALID_HOST_ANSWER", 13, Never;
    /// The registration conflicts with the type that is already registered.
    IncompatibleType = "INCOMPATIBLE_TYPE", 9, Never;
    /// The host uses a different major version of the protocol.
    ProtocolVersion = "PROTOCOL_VERSION", 9, Never;
    /// The type's descriptors changed while the call's JSON was being converted.
    DescriptorChanged = "DESCRIPTOR_CHANGED", 14, Safe;
    /// An internal error in Callboard.
    Internal = "INTERNAL", 13, SameId;
    /// One node rejected a request from another. The sender belongs to a different cluster, has a different secret, or
    /// skipped the handshake.
    PeerRefused = "PEER_REFUSED", 7, Never;
    /// The node cannot serve calls, because its lease has expired or has not been granted yet. Try another node.
    LeaseLost = "LEASE_LOST", 14, SameId;
    /// The call was passed on to another actor, which no longer has its result. The call was or will be applied, and is
    /// never run again.
    OutcomeNotKept = "OUTCOME_NOT_KEPT", 9, Never;
    /// The call would be passed from actor to actor (by pipes and forwards) more often than the limit allows.
    ChainTooLong = "CHAIN_TOO_LONG", 9, Never;
    /// A limit on the number or size of a resource has been reached.
    QuotaExceeded = "QUOTA_EXCEEDED", 8, Never;
    /// The schedule does not exist.
    UnknownSchedule = "UNKNOWN_SCHEDULE", 5, Never;
    /// A different schedule already has this name, or an update expected a different generation (version) of the
    /// schedule.
    ScheduleConflict = "SCHEDULE_CONFLICT", 6, Never;
    /// The revision never existed or is not in the retained history.
    UnknownRevision = "UNKNOWN_REVISION", 5, Never;
    /// The dead letter does not exist.
    UnknownDeadLetter = "UNKNOWN_DEAD_LETTER", 5, Never;
    /// The host cannot decode the argument. The action was not run.
    InvalidArgumentPayload = "INVALID_ARGUMENT_PAYLOAD", 3, Never;
    /// The host cannot decode the actor's state. The action was not run.
    StateUnreadable = "STATE_UNREADABLE", 13, Never;
    /// The request has no credentials, or its credentials are invalid.
    Unauthenticated = "UNAUTHENTICATED", 16, Never;
    /// No access rule allows the request, or a rule denies it.
    PermissionDenied = "PERMISSION_DENIED", 7, Never;
    /// The API key or access rule does not exist.
    UnknownAccess = "UNKNOWN_ACCESS", 5, Never;
    /// The system has no quota.
    UnknownQuota = "UNKNOWN_QUOTA", 5, Never;
    /// The system is currently at the limit of its quota.
    SystemOverQuota = "SYSTEM_OVER_QUOTA", 8, Safe;
    /// The stream of a streaming action was interrupted. A retry runs the action again and starts from the first
    /// message, unless the interrupted turn has already committed. For a write to a resumable stream, a later attempt has
    /// replaced the writer.
    StreamInterrupted = "STREAM_INTERRUPTED", 10, SameId;
    /// An earlier call with the same request id already ran the streaming action. Messages are not stored, so they
    /// cannot be sent again.
    MessagesNotKept = "MESSAGES_NOT_KEPT", 9, Never;
    /// The call must run after an earlier call from the same client, but the actor has not accepted that earlier call.
    /// The SDKs resend both calls in order.
    OutOfOrder = "OUT_OF_ORDER", 10, Safe;
    /// A query, an index or a source has a syntax error or does not fit the type. The metadata has the position.
    InvalidQuery = "INVALID_QUERY", 3, Never;
    /// The cursor is damaged, belongs to another query, or uses an index that was removed. Start again without it.
    InvalidCursor = "INVALID_CURSOR", 3, Never;
    /// No index supports the query. The error names the index to declare.
    IndexRequired = "INDEX_REQUIRED", 9, Never;
    /// An index or a projection that the query needs is still being built. The error shows the progress.
    IndexNotReady = "INDEX_NOT_READY", 14, Safe;
    /// The query would have to read or hold more than its budget allows, and a partial result would be wrong.
    ScanBudgetExceeded = "SCAN_BUDGET_EXCEEDED", 9, Never;
    /// A projection could not process a change. The change is retried, and later changes of its source wait.
    ProjectionFailed = "PROJECTION_FAILED", 10, Safe;
    /// The workflow has no run with this id. It was never started, or its retention has ended.
    UnknownRun = "UNKNOWN_RUN", 5, Never;
    /// A run with this id exists, and was started with another input.
    RunConflict = "RUN_CONFLICT", 6, Never;
    /// The run has finished, so the request cannot change it.
    RunFinished = "RUN_FINISHED", 9, Never;
    /// The run cannot continue with the deployed code. It continues after a corrected deploy.
    RunBlocked = "RUN_BLOCKED", 9, Never;
    /// The run was cancelled or terminated.
    RunCancelled = "RUN_CANCELLED", 10, Never;
    /// A workflow's operation was stopped, because it lost a race, its task was cancelled, or its run is failing.
    OperationStopped = "OPERATION_STOPPED", 10, Never;
    /// The last attempt of a step exceeded the step's timeout. The step may have taken effect.
    StepTimedOut = "STEP_TIMED_OUT", 4, Never;
    /// A step's result is too large or cannot be encoded. The step has taken effect, and its run is blocked.
    InvalidStepResult = "INVALID_STEP_RESULT", 9, Never;
    /// The resumable stream has ended, so it takes no more values. Use a new key for each stream.
    StreamEnded = "STREAM_ENDED", 9, Never;
}

/// The reason why a call failed. This is the only error type on the call path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallError {
    /// The kind of error. It is [`ErrorKind::ActionError`] for errors that the actor's code returned.
    pub kind: ErrorKind,
    /// A human-readable message: what happened, whether a retry is safe, and what to do.
    pub message: String,
    /// Structured details, for example the limit that was exceeded.
    pub metadata: BTreeMap<String, String>,
    /// The suggested delay before a retry, in milliseconds, or 0 for no suggestion.
    pub retry_after_ms: u32,
    /// The code, reason and details that the actor's own code returned. `None` if the error came from Callboard.
    pub from_actor: Option<Box<ActorFailure>>,
}

/// The error metadata key that marks an undeclared error thrown by the action's code. It is a metadata key rather than
/// a field because errors are part of stored outcomes, whose encoding is frozen.
pub const MARK_CRASHED: &str = "$crashed";
/// The error metadata key that marks an error for which the action's code requested a retry.
pub const MARK_TRY_AGAIN: &str = "$try-again";
/// The value of [`MARK_TRY_AGAIN`] if the retry needs the same request id, because nested calls have been applied.
pub const TRY_AGAIN_SAME_ID: &str = "same-id";
/// The error metadata key that carries the [`RetryPolicy`](crate::host_settings::RetryPolicy) for retrying the call.
pub const MARK_POLICY: &str = "$policy";
/// The error metadata key with which a host turns a crashed one-way call into a dead letter, without retries.
pub const MARK_DEAD_LETTER: &str = "callboard-dead-letter";
/// The prefix of the error metadata keys that carry the action's reply metadata.
pub const MARK_REPLY: &str = "$reply:";

/// The details of an error that an actor's code returned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorFailure {
    /// The `google.rpc.Code` number that the actor's code chose.
    pub code: i32,
    /// The reason that the actor's code chose.
    pub reason: String,
    /// Typed details as (type URL, bytes).
    pub details: Vec<(String, Vec<u8>)>,
}

impl CallError {
    /// Creates an error that originates in Callboard rather than in an actor's code.
    #[must_use]
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            metadata: BTreeMap::new(),
            retry_after_ms: 0,
            from_actor: None,
        }
    }

    /// Creates the error for a request id that was already used for a different action or argument of the same actor.
    #[must_use]
    pub fn id_reused(request_id: &str) -> Self {
        let excerpt: String = request_id.chars().take(64).collect();
        let text = format!(
            "request id \"{}\" was already used for a call to this actor with another action or argument; the new \
             call was not run. Use a new id for a new call",
            excerpt.escape_debug()
        );
        Self::new(ErrorKind::RequestIdReused, text)
    }

    /// Adds a metadata entry.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl fmt::Display) -> Self {
        self.metadata.insert(name.to_owned(), value.to_string());
        self
    }

    /// Adds the reply metadata that the action set for its caller.
    #[must_use]
    pub fn with_reply_metadata(
        mut self,
        entries: impl IntoIterator<Item = (String, String)>,
    ) -> Self {
        let marked =
            entries.into_iter().map(|(name, value)| (format!("{MARK_REPLY}{name}"), value));
        self.metadata.extend(marked);
        self
    }

    /// Returns the reply metadata that the action set for its caller.
    pub fn reply_metadata(&self) -> impl Iterator<Item = (&str, &str)> {
        let facts = self.metadata.iter();
        facts.filter_map(|(name, value)| Some((name.strip_prefix(MARK_REPLY)?, value.as_str())))
    }

    /// Sets the suggested delay before a retry.
    #[must_use]
    pub fn retry_after(mut self, millis: u32) -> Self {
        self.retry_after_ms = millis;
        self
    }

    /// Returns the approximate size of the error on the wire, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let details = self.from_actor.iter().flat_map(|failure| &failure.details);
        let attached: usize =
            self.reply_metadata().map(|(name, value)| name.len() + value.len()).sum();
        self.message.len()
            + attached
            + details.map(|(url, data)| url.len() + data.len()).sum::<usize>()
    }

    /// Returns the `google.rpc.Code` number.
    #[must_use]
    pub fn code(&self) -> i32 {
        self.from_actor.as_ref().map_or_else(|| self.kind.code(), |failure| failure.code)
    }

    /// Returns the stable reason.
    #[must_use]
    pub fn reason(&self) -> &str {
        self.from_actor.as_ref().map_or_else(|| self.kind.reason(), |failure| &failure.reason)
    }

    /// Returns whether the call can be retried. An error from an actor's code is a stored outcome and therefore final,
    /// unless the code requested a retry.
    #[must_use]
    pub fn retry(&self) -> Retry {
        match &self.from_actor {
            Some(_) => match self.metadata.get(MARK_TRY_AGAIN) {
                Some(how) if how == TRY_AGAIN_SAME_ID => Retry::SameId,
                Some(_) => Retry::Safe,
                None => Retry::Never,
            },
            None => self.kind.retry(),
        }
    }

    /// Returns true if the host could not start the action, because its version lacks the action or cannot decode the
    /// argument or state.
    #[must_use]
    pub fn is_host_mismatch(&self) -> bool {
        let kinds = [
            ErrorKind::UnknownAction,
            ErrorKind::InvalidArgumentPayload,
            ErrorKind::StateUnreadable,
        ];
        self.from_actor.is_none() && kinds.contains(&self.kind)
    }

    /// Returns true if the action's code failed with an undeclared error.
    #[must_use]
    pub fn is_crash(&self) -> bool {
        self.from_actor.is_some() && self.metadata.contains_key(MARK_CRASHED)
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.reason(), self.message)
    }
}

impl std::error::Error for CallError {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_reason_is_unique_and_every_code_is_an_error() {
        let reasons: BTreeSet<_> = ErrorKind::ALL.iter().map(|kind| kind.reason()).collect();
        assert_eq!(reasons.len(), ErrorKind::ALL.len());
        assert!(ErrorKind::ALL.iter().all(|kind| (1..=16).contains(&kind.code())));
    }

    #[test]
    fn an_error_from_actor_code_is_not_retryable() {
        let mut error = CallError::new(ErrorKind::ActionError, "no funds");
        error.from_actor =
            Some(Box::new(ActorFailure { code: 14, reason: "BUSY".into(), details: vec![] }));
        assert_eq!((error.code(), error.reason(), error.retry()), (14, "BUSY", Retry::Never));
    }
}
