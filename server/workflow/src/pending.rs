//! An operation in progress. It is stored as JSON in its run's state, and fields may only be added.

use callboard_types::ErrorKind;
use serde::{Deserialize, Serialize};

use crate::{
    context::Now,
    delay::Delay,
    journal::{Entry, Event, Kind, UNDO_PREFIX},
    value::{Address, Failure, Value, is_default},
};

/// The number of failed attempts from which an operation counts as failing.
const FAILING_ATTEMPTS: u32 = 3;

/// The progress of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Phase {
    /// The next attempt starts when an execution requests the operation.
    #[default]
    Ready,
    /// The operation waits for a permit.
    Queued,
    /// A host runs an attempt.
    Running,
    /// An attempt has ended without a usable outcome.
    Interrupted,
    /// The operation waits for the time of its next attempt.
    Retrying,
    /// The operation waits for its time, signal, reply or child.
    Waiting,
}

/// The reason why an operation is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Stop {
    Cancelled,
    Abandoned,
}

impl Stop {
    pub(crate) fn error_of(self, operation: &str) -> Failure {
        let mut error = self.error();
        error.metadata.insert("operation".into(), operation.to_owned());
        error
    }

    pub(crate) fn error(self) -> Failure {
        match self {
            Self::Cancelled => Failure::new(ErrorKind::RunCancelled, "the run was cancelled"),
            Self::Abandoned => Failure::new(
                ErrorKind::OperationStopped,
                "the operation was stopped: it is in the scope of a race that another branch has won, its task was \
                 cancelled, or its run is failing",
            ),
        }
    }
}

/// How a host has disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Disconnect {
    Crashed,
    Drained,
}

/// An operation in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Pending {
    /// The name, with its scopes.
    pub name: String,
    /// The kind of operation.
    pub kind: Kind,
    /// The progress.
    pub state: Phase,
    /// See [`Entry::target`].
    #[serde(skip_serializing_if = "is_default")]
    pub target: String,
    /// When the operation began.
    pub since: i64,
    /// When the wait ends, the next attempt is due, or an imported run stops expecting a message.
    #[serde(skip_serializing_if = "is_default")]
    pub due_at: Option<i64>,
    /// The number of attempts that have started.
    #[serde(skip_serializing_if = "is_default")]
    pub attempts: u32,
    /// The beginning of the last attempt's error.
    #[serde(skip_serializing_if = "is_default")]
    pub last_error: String,
    /// The child run, or the limiter from which the operation has requested a permit.
    #[serde(skip_serializing_if = "is_default")]
    pub peer: Option<Address>,
    /// The operation's number within the run.
    pub(crate) number: u32,
    /// The id that the awaited reply or permit has.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) ticket: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) undo: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) shielded: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) stop: Option<Stop>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) single_attempt: bool,
    /// True if the latest attempt can outlive its host.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_remote: bool,
    /// The number of interrupted attempts that the retry policy does not count.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) uncounted: u32,
    /// The concurrency, the rate and the period of the requested permit.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) limit: Option<(u32, u32, u64)>,
    /// When the unused permit arrived, without the test clock's offset.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) granted_at: i64,
    /// True if the next attempt has already exchanged a stale permit.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) has_requeued: bool,
    /// When an undo stops waiting for the permit of its next attempt.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) permit_deadline: Option<i64>,
    /// True if an undo has requested its permit for the run, and not for one attempt.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) acquires_for_run: bool,
    /// True for a limit in front of stored operations: a deploy has added it, or a retry or a fork needs its permit again.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) in_replay: bool,
    /// The length of the journal when the operation began. Operations that begin together share it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) group: u64,
    /// True for the only wait for a signal, once another wait of its group has ended.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) overtaken: bool,
    /// The same once a step, a call or a child of its group has ended.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) outlasted: bool,
    /// True if such a wait has probably lost a race of the language, so that the later waits receive signals first.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) superseded: bool,
    /// True if a signal has arrived in time for this wait, which therefore does not time out.
    #[serde(skip_serializing_if = "is_default")]
    pub has_signal: bool,
    /// True if nothing in the current execution reads the outcome of this wait.
    #[serde(skip)]
    pub(crate) is_paused: bool,
    /// The execution that started the latest attempt, or 0 if that attempt ends with its turn.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) execution: u32,
    /// The nonce of the request for which a single attempt was started.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) nonce: String,
    /// When that attempt times out, without the test clock's offset.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) timeout_at: i64,
    /// The length of that timeout.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) timeout_ms: u64,
    /// Set if the session of that attempt has closed, and its host has sent no update since.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) disconnect: Option<Disconnect>,
    /// True if the host of that attempt was draining when the turn ended.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_host_draining: bool,
    /// The last checkpoint of the step's attempts.
    #[serde(skip_serializing_if = "is_default")]
    pub checkpoint: Option<Value>,
    /// When that checkpoint arrived.
    #[serde(skip_serializing_if = "is_default")]
    pub checkpoint_at: Option<i64>,
    /// The reason why the result of the last attempt cannot be stored. Only an operator repeats such a step.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) invalid_result: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) delay: Delay,
    /// The remaining fields are copied to the [`Entry`].
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) repeatable: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) arguments: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) captured: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) ordered: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) after_error: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) precedes_error: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) follows: String,
}

impl Pending {
    pub(crate) fn is_failing(&self) -> bool {
        let is_under_way = matches!(self.state, Phase::Running | Phase::Waiting);
        self.attempts.saturating_sub(self.uncounted + u32::from(is_under_way)) >= FAILING_ATTEMPTS
    }

    /// Returns when the latest attempt began. With an advanced test clock, the result can be earlier.
    pub(crate) fn attempt_since(&self) -> i64 {
        self.since.max(self.timeout_at.saturating_sub_unsigned(self.timeout_ms))
    }

    /// Notes that the latest attempt may be lost.
    pub(crate) fn stall(&mut self, now: Now) {
        let started_at = self.timeout_at.saturating_sub_unsigned(self.timeout_ms);
        self.delay.stall(self.since.max(started_at.saturating_add_unsigned(now.offset_ms)));
    }

    pub(crate) fn has_rate(&self) -> bool {
        self.limit.is_some_and(|(_, rate, _)| rate > 0)
    }

    /// Returns the concurrency of the requested permit, or 0.
    pub(crate) fn concurrency(&self) -> u32 {
        self.limit.map_or(0, |(concurrency, ..)| concurrency)
    }

    pub(crate) fn is_compensation(&self) -> bool {
        self.name.starts_with(UNDO_PREFIX)
    }

    pub(crate) fn entry(&self, event: Event) -> Entry {
        let child = self.peer.as_ref().filter(|_| self.kind == Kind::Child);
        Entry {
            name: self.name.clone(),
            kind: Some(self.kind),
            target: self.target.clone(),
            child: child.map(|child| child.key.clone()).unwrap_or_default(),
            since: self.since,
            attempts: self.attempts,
            undo: self.undo && event == Event::Ended,
            abandoned: self.stop == Some(Stop::Abandoned),
            repeatable: self.repeatable && event == Event::Ended,
            arguments: self.arguments.clone(),
            captured: self.captured.clone(),
            ordered: self.ordered,
            after_error: self.after_error,
            precedes_error: self.precedes_error,
            shielded: self.shielded && event == Event::Ended,
            follows: if event == Event::Ended { self.follows.clone() } else { String::new() },
            ..Entry::new(event)
        }
    }
}
