//! The possible ends of an execution.

use callboard_proto::types::v1::{CallError, Retry};
use callboard_types::{ErrorKind, limits};

use crate::{
    context::Context,
    journal::Kind,
    pending::{Disconnect, Pending},
    state::{Blocked, RunState},
    value::{Failure, Value},
};

/// The shortest and the longest time for which an idle execution stays on a host with free credits, in milliseconds.
const PARK_MS: (u64, u64) = (1_000, 60_000);
/// The time by which each operation extends that stay, in milliseconds. A longer journal costs more to replay.
const PARK_MS_PER_OPERATION: u64 = 100;
/// The approximate number of operations that are replayed in a millisecond.
const REPLAYED_PER_MS: u64 = 10;

#[derive(Debug)]
pub(super) enum End {
    /// The function only waits, and is called again when an operation ends.
    Suspended,
    /// The function must be called again at once.
    Yielded,
    /// The host did not finish the execution.
    Lost(Failure),
    /// The host's session has closed. Unless the function was only waiting, this has the milliseconds since its last request
    /// or response.
    Crashed(Option<u64>),
    Blocked(Box<Blocked>),
    /// The host cannot decode the input.
    Undecodable(Failure),
    Restarted(Value),
    Returned(Value),
    /// The run has an error, and nothing is left to compensate.
    Failed,
}

impl End {
    pub(super) fn disconnected() -> Failure {
        Failure::new(ErrorKind::TurnCrashedHost, "the host disconnected")
    }

    /// Returns how the host has disconnected, if it has.
    pub(super) fn disconnect(&self, cx: &Context<'_>) -> Option<Disconnect> {
        let has_left = matches!(self, Self::Lost(_) | Self::Crashed(_)) && !cx.is_leaving;
        has_left.then_some(if cx.is_draining { Disconnect::Drained } else { Disconnect::Crashed })
    }

    /// Returns true if the next execution continues where this one has ended.
    pub(super) fn keeps_journal(&self) -> bool {
        !matches!(self, Self::Restarted(_) | Self::Returned(_) | Self::Failed)
    }

    pub(super) fn unresponsive() -> Self {
        let text = format!(
            "the function did not respond for {} s outside a step; move slow work into a step",
            limits::TURN_TIMEOUT_DEFAULT_MS / 1_000
        );
        Self::Lost(Failure::new(ErrorKind::TurnCrashedHost, text))
    }

    pub(super) fn restart(input: Value) -> Self {
        Self::too_large("the input of the restart", &input).unwrap_or(Self::Restarted(input))
    }

    pub(super) fn returned(result: Value) -> Self {
        Self::too_large("the function's result", &result).unwrap_or(Self::Returned(result))
    }

    fn too_large(subject: &str, value: &Value) -> Option<Self> {
        let text = format!("{subject} cannot be stored: {}", value.check_size().err()?);
        Some(Self::Blocked(Blocked::new("VALUE_TOO_LARGE", text)))
    }

    /// Classifies an error with which a host has ended the turn. Returns the error if it fails the run.
    pub(super) fn of_error(error: CallError, stack_trace: String) -> Result<Self, Failure> {
        let is_temporary = matches!(error.retry(), Retry::Safe | Retry::SameId);
        let failure = Failure::from(error).with_trace(stack_trace);
        if !failure.from_actor && failure.reason == ErrorKind::InvalidArgumentPayload.reason() {
            Ok(Self::Undecodable(failure))
        } else if is_temporary {
            Ok(Self::Lost(failure))
        } else if failure.crashed || !failure.from_actor {
            Ok(Self::Blocked(Blocked::by_exception(failure)))
        } else {
            Err(failure)
        }
    }

    /// Decides whether to suspend an execution that has been idle for `idle_ms`.
    pub(super) fn of_idle(cx: &Context<'_>, state: &RunState, idle_ms: u64) -> Option<Self> {
        let operations = u64::from(state.operations);
        let longest_ms = (operations * PARK_MS_PER_OPERATION).clamp(PARK_MS.0, PARK_MS.1);
        let ends_later = |it: &Pending| {
            it.kind != Kind::Signal && it.due_at.is_some_and(|due| due > cx.now.after(longest_ms))
        };
        let stay_ms = match cx.is_crowded {
            _ if state.has_slow_threads => PARK_MS.1,
            true => operations / REPLAYED_PER_MS,
            false if state.waiting.iter().all(ends_later) => PARK_MS.0,
            false => longest_ms,
        };
        (idle_ms >= stay_ms).then_some(Self::Suspended)
    }
}
