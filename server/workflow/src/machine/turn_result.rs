//! Interprets the result with which a host ends the turn of an execution.

use callboard_proto::types::v1::CallError;

use super::{compensation, ending::End, execution::Execution};
use crate::{context::Context, state::RunState, value::Value};

/// The metadata entry with which a proxy reports that its endpoint has disconnected.
const DISCONNECTED_ENTRY: &str = "hostDisconnected";

pub(super) fn end_of(
    cx: &mut Context<'_>,
    state: &mut RunState,
    execution: &mut Execution,
    result: Result<Value, CallError>,
    stack_trace: String,
) -> End {
    if let Some(end) = execution.take_end() {
        return end;
    }
    let has_failed = state.failed_from.is_some();
    if has_failed && is_compensated(execution, state) {
        return End::Failed;
    }
    let failure = match result.map_err(|error| End::of_error(error, stack_trace)) {
        Err(Ok(End::Blocked(blocked)))
            if has_failed
                && execution.history.is_replayed()
                && let Some(undo) = execution.history.undo.next() =>
        {
            return End::Blocked(compensation::raised(
                &execution.history,
                &undo.of,
                blocked.exception,
            ));
        }
        Err(Ok(End::Lost(cause))) if cause.metadata.contains_key(DISCONNECTED_ENTRY) => {
            return End::Crashed(execution.busy_ms(cx.now.tick));
        }
        Err(Ok(end)) => return end,
        _ if let Some(mismatch) = execution.mismatch() => return End::Blocked(mismatch),
        Ok(value) if state.error.is_none() => {
            execution.status.store(cx, state);
            return End::returned(value);
        }
        Ok(_) => None,
        Err(Err(failure)) => Some(failure),
    };
    // The host has not waited for compensations, for example because it had not heard of the cancellation.
    compensation::begin(cx, state, &execution.history, failure);
    execution.sync(cx, state);
    match execution.history.undo.next().filter(|_| has_failed) {
        Some(undo) => End::Blocked(compensation::missing(&undo.of)),
        None if is_compensated(execution, state) => End::Failed,
        None => End::Lost(End::disconnected()),
    }
}

fn is_compensated(execution: &Execution, state: &RunState) -> bool {
    execution.history.undo.next().is_none() && state.waiting.iter().all(|it| !it.undo)
}
