//! The state of a run's actor. It is stored as JSON, and fields may only be added. Times are Unix milliseconds.
//!
//! Every commit rewrites the state, so it holds nothing that grows with the number of finished operations.

use std::collections::BTreeMap;

use callboard_types::{CallError, ErrorKind};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    machine::{
        custom_status::StoredStatus, errors::Repair, fresh_starts::FreshStarts,
        operations::Operations, returned_permits::ReturnedPermits, stragglers::Stragglers,
        unanswered::Unanswered,
    },
    message::Waiter,
    pending::Pending,
    value::{Failure, JsonText, Value, is_default},
};

/// The status of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Status {
    /// The function is running or waiting.
    #[default]
    Running,
    /// The deployed code cannot continue the run.
    Blocked,
    /// The run has failed or was cancelled, and is undoing its operations.
    Compensating,
    /// The function returned.
    Completed,
    /// The function failed.
    Failed,
    /// A caller cancelled the run.
    Cancelled,
    /// An operator ended the run without compensation.
    Terminated,
}

impl Status {
    /// Returns true if the run has ended.
    #[must_use]
    pub fn is_finished(self) -> bool {
        !matches!(self, Self::Running | Self::Blocked | Self::Compensating)
    }

    /// Returns the status as it is stored.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Blocked => "blocked",
            Self::Compensating => "compensating",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Terminated => "terminated",
        }
    }
}

/// The stored state of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunState {
    /// The status.
    pub status: Status,
    /// When the run was first started.
    pub started_at: i64,
    /// When the run ended.
    #[serde(default, skip_serializing_if = "is_default")]
    pub finished_at: Option<i64>,
    /// When the finished run is deleted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expires_at: Option<i64>,
    /// True while the function runs on a host or waits for one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub active: bool,
    /// The operations in progress.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waiting: Operations,
    /// The reason why the run is blocked.
    #[serde(default, skip_serializing_if = "is_default")]
    pub blocked: Option<Box<Blocked>>,
    /// The result of a completed run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub result: Option<Value>,
    /// The error with which the run has ended, or will end after its compensations.
    #[serde(default, skip_serializing_if = "is_default")]
    pub error: Option<Box<Failure>>,
    /// The runs that wait for this one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub parents: Vec<Waiter>,
    /// The permits that the run holds until it ends, each with its limiter.
    #[serde(default, skip_serializing_if = "is_default")]
    pub permits: Vec<Waiter>,
    /// The number of signals that the function has not received.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unread_signals: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) unread_bytes: u64,
    /// The number of times that a host has called the function.
    #[serde(default, skip_serializing_if = "is_default")]
    pub executions: u32,
    /// The number of restarts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restarts: u64,
    /// The number of operations that have begun since the last restart.
    pub operations: u32,
    /// The number of entries in the journal.
    pub entries: u64,
    /// The size of the journal in bytes.
    pub bytes: u64,
    /// A text that is unique to this run and restart.
    pub token: String,
    pub(crate) input_hash: String,
    /// The retention that the last host declared, or 0 for the default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) retention_ms: u64,
    /// True if a caller or a parent has cancelled the run.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cancelled: bool,
    /// The entry of the cancellation, if a parent has requested it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) cancelled_by_parent: Option<u64>,
    /// True if the last retry was forced, which also applies to the children that it continues.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) forced: bool,
    /// Set once the function has failed: the first entry whose error a retry discards.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) failed_from: Option<u64>,
    /// The last failed operation that a retry repeats only by force.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) unrepeatable: Option<Recorded>,
    /// The latest waits that have received signals, unless an operation may have used those signals.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) skippable: Vec<Recorded>,
    /// True if any operation has declared a compensation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) has_undo: bool,
    /// True if a compensation has begun, or a shielded operation after a cancellation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub compensated: bool,
    /// The number of unread signals of each name, for a limited number of names.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unread: BTreeMap<String, u32>,
    /// The ticket of each held permit, by the name of its operation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) permit_tickets: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) returned_permits: ReturnedPermits,
    /// The attempts that may still be running, although their operations have moved on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stragglers: Stragglers,
    /// True while an operation keeps failing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failing: bool,
    /// The signs that a replay may differ from the first execution.
    #[serde(default, skip_serializing_if = "is_default")]
    pub warnings: Vec<Warning>,
    /// The status that the function has set, as JSON.
    #[serde(default, skip_serializing_if = "is_default")]
    pub custom_status: Option<JsonText>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) stored_status: StoredStatus,
    /// The weighted number of hosts that have crashed since the run last made progress.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) crashes: u32,
    /// True if an execution was suspended while one of its threads had work to do.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) has_slow_threads: bool,
    /// True if the function has neither ended nor made a request after the cancellation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_stuck: bool,
    /// The number of entries when the function had last received all outcomes, and was idle.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) idle_at: u64,
    /// How often in a row the function has restarted after the run's cancellation, without receiving a signal.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) cancelled_restarts: u32,
    /// The fingerprints of the conditional notices that hosts have sent outside a replay.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) expected_notices: Vec<String>,
    /// The build of the code that has written the input with a restart, or has first read it. It is 0 if that is unknown.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) input_build: u32,
    /// The build of the parent that has written the input, or 0. The run prefers hosts with that build until it restarts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub parent_build: u32,
    /// What a retry of the failed run would do. Format 1 lacks it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) repair: Option<Box<Repair>>,
    /// True if the run has told its parents that an outage has delayed it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_behind: bool,
    #[serde(default, skip_serializing_if = "is_default", rename = "endingChildren")]
    pub(crate) unanswered: Unanswered,
    /// True once an undo has stopped waiting for its permit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) has_missed_permit: bool,
    /// The number of permits that undos have requested.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) undo_permits: u64,
    /// True if a step, a call, a tell or a child has ended, and may have taken effect.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) has_effects: bool,
    /// True if such an operation has failed, but may have taken effect.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) has_uncertain_effect: bool,
    /// True if the run was started as a child while an ancestor held a permit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_under_permit: bool,
    /// True if the finished run has yet to reply to its parents.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) withholds_reply: bool,
    #[serde(default, skip_serializing_if = "FreshStarts::is_empty")]
    pub(crate) fresh_starts: FreshStarts,
}

/// A problem that does not stop the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// The kind of problem, such as `FOREIGN_WAIT`.
    pub reason: String,
    /// The problem and its remedy. Callers can see this text.
    pub message: String,
}

/// An operation, with the number of the entry that holds its outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Recorded {
    pub(crate) name: String,
    pub(crate) entry: u64,
}

/// The reason why a run is blocked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Blocked {
    /// The kind of problem, such as `CODE_CHANGED`.
    pub reason: String,
    /// The problem and its remedy. Callers can see this text.
    pub message: String,
    /// The name of the stored operation that the code should have requested.
    #[serde(skip_serializing_if = "is_default")]
    pub recorded: String,
    /// The name of the operation that the code requested.
    #[serde(skip_serializing_if = "is_default")]
    pub requested: String,
    /// The exception that blocked the run. Only viewers can see it.
    #[serde(skip_serializing_if = "is_default")]
    pub exception: Option<Failure>,
    /// When the run was blocked.
    pub since: i64,
    /// When the node tries the run again. It is absent during that try.
    #[serde(skip_serializing_if = "is_default")]
    pub retry_at: Option<i64>,
    /// If set, only a deploy makes the node try the run again. This has the build that crashed, and then the connected ones.
    #[serde(skip_serializing_if = "is_default")]
    pub builds: Option<Vec<u32>>,
}

impl Blocked {
    pub(crate) fn new(reason: &str, message: String) -> Box<Self> {
        Box::new(Self { reason: reason.into(), message, ..Self::default() })
    }

    pub(crate) fn by_exception(exception: Failure) -> Box<Self> {
        let text = if exception.reason == "ENDPOINT_BAD_RESPONSE" {
            "the HTTP endpoint has not answered an execution with a valid result; deploy corrected code"
        } else {
            "the workflow function raised an exception outside a step; deploy corrected code"
        };
        Box::new(Self { exception: Some(exception), ..*Self::new("EXCEPTION", text.into()) })
    }

    /// Returns the error for callers. An exception makes it a crash, whose text the gateway hides from end users.
    #[must_use]
    pub fn to_failure(&self) -> Failure {
        let text = format!("the run is blocked: {}", self.message);
        let mut failure = Failure::new(ErrorKind::RunBlocked, text);
        failure.metadata.insert("cause".into(), self.reason.clone());
        if let Some(exception) = &self.exception {
            failure.message = format!("{}. Cause: {}", failure.message, exception.message);
            failure.from_actor = true;
            failure.crashed = true;
            failure.stack_trace.clone_from(&exception.stack_trace);
        }
        failure
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary<'a> {
    #[serde(flatten)]
    fields: serde_json::Value,
    custom_status: Option<&'a JsonText>,
}

impl RunState {
    /// Returns the outcome for callers that wait for the result, or `None` if they must keep waiting.
    #[must_use]
    pub fn outcome(&self) -> Option<Result<Value, Failure>> {
        match (&self.blocked, &self.error) {
            (Some(blocked), _) => Some(Err(blocked.to_failure())),
            _ if !self.status.is_finished() => None,
            (_, Some(error)) => Some(Err(Failure::clone(error))),
            (_, None) => Some(Ok(self.result.clone().unwrap_or_default())),
        }
    }

    /// Returns the reply of the action `status`. End users can read it, so it has no values or texts of exceptions.
    #[must_use]
    pub fn summary(&self, id: &str) -> Value {
        let describe = |it: &Pending| json!({"name": it.name, "kind": it.kind, "state": it.state, "dueAt": it.due_at});
        let blocked = self.blocked.as_ref().map(|blocked| &blocked.message);
        let fields = json!({
            "id": id,
            "status": self.status,
            "startedAt": self.started_at,
            "finishedAt": self.finished_at,
            "waiting": self.waiting.iter().map(describe).collect::<Vec<_>>(),
            "reason": blocked.or(self.error.as_ref().map(|error| &error.reason)),
            "failing": self.failing,
            "warnings": self.warnings,
            "unreadSignals": self.unread,
        });
        Value::json(&Summary { fields, custom_status: self.custom_status.as_ref() })
    }

    /// Returns the custom status as the function has encoded it.
    #[must_use]
    pub fn encoded_status(&self) -> Value {
        let json = || self.custom_status.as_ref().map(Value::json);
        self.stored_status.binary.clone().or_else(json).unwrap_or_default()
    }

    /// Returns the time at which the run needs its stored timer.
    #[must_use]
    pub fn next_due(&self) -> Option<i64> {
        let retry_at = self.blocked.as_ref().and_then(|blocked| blocked.retry_at);
        // Most operations end long before their deadline, so they get a timer only when the run is suspended.
        let waits = self.waiting.next_due(!self.active);
        let stopped = [self.stragglers.next_due(), self.unanswered.next_due()];
        [waits, retry_at, self.expires_at].into_iter().chain(stopped).flatten().min()
    }

    /// Returns true if the function or an ancestor holds permits of `limit`, or has released some that are still in use.
    pub(crate) fn has_permits(&self) -> bool {
        self.is_under_permit || !self.permits.is_empty() || !self.returned_permits.is_empty()
    }

    /// Returns true if the run has ended without a result, and may have left an effect that its parent must compensate. Like
    /// a step, a run that fails with an error of its own counts as having had none.
    pub(crate) fn may_have_left_effect(&self) -> bool {
        match self.status {
            Status::Terminated => true,
            _ if self.compensated => false,
            Status::Cancelled => self.has_effects,
            _ => self.has_uncertain_effect,
        }
    }

    pub(crate) fn has_native_concurrency(&self) -> bool {
        self.warnings.iter().any(|it| it.reason == "NATIVE_CONCURRENCY")
    }

    pub(crate) fn check_unfinished(&self) -> Result<(), CallError> {
        if !self.status.is_finished() {
            return Ok(());
        }
        let status = self.status.name();
        let text = format!("the run has finished with the status {status}; nothing was changed");
        Err(CallError::new(ErrorKind::RunFinished, text).with("status", status))
    }

    /// Returns the first entry whose error a retry discards, or `None` if the finished run cannot continue.
    pub(crate) fn retry_from(&self) -> Option<u64> {
        match self.status {
            _ if self.compensated => None,
            Status::Failed => self.failed_from.or(Some(self.entries)),
            Status::Cancelled => self.cancelled_by_parent,
            _ => None,
        }
    }

    /// Ends a block, and derives the status of the unfinished run.
    pub(crate) fn unblock(&mut self) {
        self.blocked = None;
        self.status = if self.error.is_some() { Status::Compensating } else { Status::Running };
    }
}
