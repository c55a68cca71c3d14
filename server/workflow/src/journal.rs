//! The entries of a run's journal. They are stored as JSON, and fields may only be added.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::value::{Failure, Metadata, Value, is_default};

/// The prefix of the name of an operation that compensates another.
pub(crate) const UNDO_PREFIX: &str = "$undo/";
/// The metadata entry of a child's error if a retry of its parent could repeat an effect. It has one of the next two values.
pub(crate) const ON_RETRY: &str = "onRetry";
/// The child cannot continue.
pub(crate) const REPLACES_CHILD: &str = "replacesChild";
/// The child can continue, but only by force.
pub(crate) const REPEATS_STEP: &str = "repeatsStep";
/// The entry in the metadata of a child's error that says that the child may have taken effect. The parent removes it.
pub(crate) const MAY_HAVE_EFFECT: &str = "mayHaveEffect";

/// The kind of an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Event {
    /// The run was started or restarted with the input `value`. This is always the first entry.
    #[default]
    Started,
    /// A call, a tell or a child was sent with the argument `value`.
    Sent,
    /// An attempt failed with `error`, and is retried. Only an operation's first attempts are recorded.
    AttemptFailed,
    /// An operation ended with `value` or `error`. A wait for a signal that has neither has timed out.
    Ended,
    /// The signal `name` arrived with `value`.
    Signal,
    /// A caller cancelled or terminated the run.
    Cancelled,
    /// The function failed with `error`, and compensation began.
    Failing,
    /// The run was blocked with `error`.
    Blocked,
    /// An operator retried the run. The errors from the entry `from` on no longer count.
    Retried,
    /// An operator discarded the signal that the operation `name` had received in the entry `from`.
    Skipped,
    /// The entries before this one were copied from the run `name`.
    Forked,
    /// An attempt of the step `name` ended after the node had stopped waiting for it, with `value` if it has a result.
    /// `undo` is set if the step's compensation may have begun before that.
    EndedLate,
    /// The function stopped the operation `name` after its end, but before it had received the outcome.
    Stopped,
}

/// The kind of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    /// Code that a host runs.
    #[default]
    Step,
    /// A wait for a time.
    Sleep,
    /// A wait for a signal.
    Signal,
    /// A call to an actor.
    Call,
    /// A one-way call to an actor.
    Tell,
    /// A child run.
    Child,
    /// A wait for a permit.
    Limit,
    /// The choice between old and new code.
    Patch,
    /// The choice of a race's winner.
    Race,
}

impl Kind {
    /// Returns true if the operation has no effect outside the run.
    pub(crate) fn is_wait(self) -> bool {
        matches!(self, Self::Sleep | Self::Signal)
    }

    /// Returns true if the operation runs code outside the run.
    pub(crate) fn has_effect(self) -> bool {
        matches!(self, Self::Step | Self::Call | Self::Tell | Self::Child)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// One entry of a journal. Times are Unix milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Entry {
    /// The kind of entry.
    pub event: Event,
    /// The time of the event.
    pub at: i64,
    /// The name of the operation or signal.
    #[serde(skip_serializing_if = "is_default")]
    pub name: String,
    /// The kind of operation.
    #[serde(skip_serializing_if = "is_default")]
    pub kind: Option<Kind>,
    /// The operation's signal, actor and action, child workflow or limit, or the winner of a race.
    #[serde(skip_serializing_if = "is_default")]
    pub target: String,
    /// The system to which a call, a tell or a child was sent. It is empty for the run's own, and unknown in format 1.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) system: Option<Box<str>>,
    /// The id of a child run.
    #[serde(skip_serializing_if = "is_default")]
    pub child: String,
    /// When the operation began.
    #[serde(skip_serializing_if = "is_default")]
    pub since: i64,
    /// The number of the operation's attempts so far.
    #[serde(skip_serializing_if = "is_default")]
    pub attempts: u32,
    /// The input, argument or result.
    #[serde(skip_serializing_if = "is_default")]
    pub value: Option<Value>,
    /// The error.
    #[serde(skip_serializing_if = "is_default")]
    pub error: Option<Box<Failure>>,
    /// True if the operation must be compensated when the run fails.
    #[serde(skip_serializing_if = "is_default")]
    pub undo: bool,
    /// True if the function no longer waited for the operation, so it sees an error, whatever the outcome was.
    #[serde(skip_serializing_if = "is_default")]
    pub abandoned: bool,
    /// True if a retry of the run discards this outcome like an error, because the retried steps reverse its effect. For
    /// example, they open a stream that it has ended.
    #[serde(skip_serializing_if = "is_default")]
    pub repeatable: bool,
    /// True if a replay need not request the operation, because of a retry. It is derived when the journal is loaded.
    #[serde(skip)]
    pub(crate) is_optional: bool,
    /// True in a new entry if a step with a single attempt has failed, but may have taken effect.
    #[serde(skip)]
    pub(crate) is_unrepeatable: bool,
    /// The same for any operation.
    #[serde(skip)]
    pub(crate) is_uncertain: bool,
    /// The metadata of the call that started the run.
    #[serde(skip_serializing_if = "is_default")]
    pub metadata: Metadata,
    /// The principal that sent the signal, or that cancelled or retried the run.
    #[serde(skip_serializing_if = "is_default")]
    pub by: String,
    /// The number of an earlier entry, counted from 0.
    #[serde(skip_serializing_if = "is_default")]
    pub from: u64,
    /// The fingerprint of a step's arguments.
    #[serde(skip_serializing_if = "is_default")]
    pub arguments: String,
    /// The fingerprint of the values that a step's code has captured.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) captured: String,
    /// The idempotency key of a step that has a compensation. A fork could not derive it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) key: String,
    /// True if the operation never began, because its branch or its run had been stopped.
    #[serde(skip_serializing_if = "is_default")]
    pub refused: bool,
    /// If not 0, the function has received this outcome before the outcome in the entry with this number.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) before: u64,
    /// True if a limit, a patch or a signal has reached the function in the journal's order. This is false in format 1,
    /// and for a limit or a patch that new code has added in front of stored operations.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) ordered: bool,
    /// How long after its due time a wait has ended, in milliseconds.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) late_ms: i64,
    /// How long an outage has delayed an operation or a restart, in milliseconds.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) delay_ms: i64,
    /// True if neither a race nor a cancellation stops the operation.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) shielded: bool,
    /// The step, call or child that the function had requested last, if that one had not ended yet.
    #[serde(skip_serializing_if = "is_default")]
    pub follows: String,
    /// The entry of the latest error that the function had received when it requested the operation.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) after_error: u64,
    /// True if the function had requested an effect before it received an error, although the effect began after it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) precedes_error: bool,
    /// The last checkpoint of a step that has failed. A retry of the run continues from it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) checkpoint: Option<Box<Value>>,
}

impl Entry {
    pub(crate) fn new(event: Event) -> Self {
        Self { event, ..Self::default() }
    }

    pub(crate) fn has_received_signal(&self) -> bool {
        self.event == Event::Ended && self.kind == Some(Kind::Signal) && self.value.is_some()
    }

    /// Returns when the operation has ended, or when its timer should have fired.
    pub(crate) fn occurred_at(&self) -> i64 {
        self.at.saturating_sub(self.late_ms)
    }

    /// Returns true if a stop can replace this outcome with an error. A signal would be lost that way.
    pub(crate) fn is_replaceable(&self) -> bool {
        let may_replace = |kind: Kind| kind.is_wait() || kind.has_effect() || kind == Kind::Limit;
        self.kind.is_some_and(may_replace)
            && !self.abandoned
            && !self.refused
            && !self.has_received_signal()
    }

    /// Returns the value of [`ON_RETRY`] for a failed child.
    pub(crate) fn effect_of_retry(&self) -> Option<&str> {
        let error = self.error.as_ref().filter(|_| self.kind == Some(Kind::Child))?;
        error.metadata.get(ON_RETRY).map(String::as_str)
    }

    pub(crate) fn with_error(self, error: Failure) -> Self {
        Self { error: Some(Box::new(error)), ..self }
    }
}

/// Returns true if the operation is in a branch of the race other than `winner`.
pub(crate) fn is_loser(name: &str, race: &str, winner: &str) -> bool {
    branch_of(name, race).is_some_and(|it| it != winner)
}

/// Returns the branch of the race that has the operation.
pub(crate) fn branch_of<'a>(name: &'a str, race: &str) -> Option<&'a str> {
    name.strip_prefix(race)?.strip_prefix('/')?.split('/').next()
}

/// Returns each scope of an operation that may be a race, with the branch that the operation would be in.
pub(crate) fn races_of(name: &str) -> impl Iterator<Item = (&str, &str)> {
    let races = name.match_indices('/').map(|(at, _)| &name[..at]);
    races.filter_map(|race| Some((race, branch_of(name, race)?)))
}

/// Names an operation in a message, such as `call "credit" (Wallet/7 add)`.
pub(crate) fn label(kind: Kind, name: &str, target: &str) -> String {
    if target.is_empty() || target == name {
        return format!("{kind} {name:?}");
    }
    format!("{kind} {name:?} ({target})")
}
