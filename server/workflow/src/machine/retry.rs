//! An operator's retry of a failed, blocked or delayed run.

use callboard_types::{CallError, ErrorKind};

use super::{errors::Repeats, lifecycle::wake};
use crate::{
    context::{Context, Count},
    journal::{Entry, Event},
    message::RetryOptions,
    pending::Phase,
    state::{Recorded, RunState, Status},
};

pub(super) fn retry(
    cx: &mut Context<'_>,
    state: &mut RunState,
    options: &RetryOptions,
    by: &str,
) -> Result<Repeats, CallError> {
    if let Some(name) = &options.skip_signal {
        cx.record(Entry { by: by.to_owned(), ..skip_signal(state, name)? });
    } else if state.status == Status::Failed {
        return reopen(cx, state, options, by);
    } else {
        state.check_unfinished()?;
        if let Some(step) =
            state.waiting.iter().find(|it| it.invalid_result.is_some() && !options.force)
        {
            let text = format!(
                "a retry would repeat the effect of {:?}, whose result could not be stored. Check that step, and then \
                 use `callboard workflows retry --force`",
                step.name
            );
            return Err(conflict(text, &step.name));
        }
    }
    let mut repeats = Repeats::default();
    for pending in &mut state.waiting.0 {
        let is_forced = pending.invalid_result.take_if(|_| options.force).is_some();
        if is_forced {
            // The attempt is then not subject to the retry policy.
            pending.last_error.clear();
        }
        if is_forced || pending.state == Phase::Retrying {
            pending.state = Phase::Ready;
            pending.due_at = None;
            repeats.add(&pending.name);
        }
    }
    state.waiting.repeat_requests(cx);
    state.crashes = 0;
    state.unblock();
    wake(cx, state);
    Ok(repeats)
}

fn conflict(text: String, operation: &str) -> CallError {
    CallError::new(ErrorKind::RunConflict, text).with("operation", operation)
}

/// Format 1 does not store what a function did after its error. The journal's length shows whether it did anything.
fn check_format_1(state: &RunState) -> Result<(), CallError> {
    /// The operation's error, and the function's failure.
    const FAILURE_ENTRIES: u64 = 2;
    let has_continued = state.retry_from().is_some_and(|it| it + FAILURE_ENTRIES < state.entries);
    if state.repair.is_some() || state.cancelled || !has_continued {
        return Ok(());
    }
    let text = "the run failed before release 0.3.0, and may have run further operations after its error, such as a refund. \
                Check its timeline with `callboard workflows describe`, and then use `callboard workflows retry --force`";
    Err(CallError::new(ErrorKind::RunConflict, text))
}

/// Checks that the errors from the entry `from` on can be discarded without force.
pub(super) fn check_safe(state: &RunState, from: u64) -> Result<(), CallError> {
    if let Some(Recorded { name, .. }) = state.unrepeatable.as_ref().filter(|it| it.entry >= from) {
        let text = format!(
            "a retry could repeat the effect of {name:?}: a single attempt has an unknown outcome, or a child must start \
             again or needs force itself. Check that operation, and then use `callboard workflows retry --force`"
        );
        return Err(conflict(text, name));
    }
    if let Some(repair) =
        state.repair.as_ref().filter(|it| !state.cancelled && from < it.failing_at)
        && let Some(handler) = &repair.handler
    {
        let text = format!(
            "a retry would repeat {}, but the function ran {handler:?} after that failure, and its effect would remain. \
             If that is harmless, use `callboard workflows retry --force`. To keep the errors and only call the function \
             again, use `--keep-errors`",
            repair.failed
        );
        return Err(conflict(text, handler));
    }
    Ok(())
}

/// Continues a child that has failed, or that its failing parent has cancelled. Any other child keeps its outcome.
pub(super) fn retry_child(
    cx: &mut Context<'_>,
    state: &mut RunState,
    options: &RetryOptions,
) -> Result<(), CallError> {
    if state.retry_from().is_none() {
        return Ok(());
    }
    reopen(cx, state, options, "its parent").map(drop)
}

fn skip_signal(state: &mut RunState, name: &str) -> Result<Entry, CallError> {
    let names = Vec::from_iter(state.skippable.iter().map(|it| it.name.as_str()));
    let Some(at) = names.iter().position(|it| *it == name && state.blocked.is_some()) else {
        let problem = match state.blocked {
            None => "the run is not blocked".to_owned(),
            Some(_) if names.is_empty() => {
                "the run has no received signal that is still unused".to_owned()
            }
            Some(_) => format!("only the signals of the operations {names:?} are still unused"),
        };
        let text = format!("the signal of {name:?} cannot be skipped: {problem}");
        return Err(CallError::new(ErrorKind::RunConflict, text));
    };
    let wait = state.skippable.remove(at);
    state.idle_at = 0;
    state.stored_status.build = None;
    Ok(Entry { name: wait.name, from: wait.entry, ..Entry::new(Event::Skipped) })
}

fn reopen(
    cx: &mut Context<'_>,
    state: &mut RunState,
    options: &RetryOptions,
    by: &str,
) -> Result<Repeats, CallError> {
    let Some(mut from) = state.retry_from() else {
        let text = "the run has compensated its operations, so it cannot continue; start a new run instead";
        return Err(CallError::new(ErrorKind::RunFinished, text).with("status", "failed"));
    };
    let mut repeats = Repeats::default();
    match (&state.repair, options.keep_errors) {
        (Some(repair), true) => from = repair.failing_at,
        (Some(repair), false) => repeats.append(&repair.failed),
        (None, true) => {
            let text = "the run failed before release 0.3.0, so a retry cannot keep its errors";
            return Err(CallError::new(ErrorKind::RunConflict, text));
        }
        (None, false) => {
            let operation = state.error.as_ref().and_then(|it| it.metadata.get("operation"));
            operation.into_iter().for_each(|name| repeats.add(name));
            repeats.incomplete = !state.cancelled;
        }
    }
    if !options.force {
        check_safe(state, from)?;
        check_format_1(state)?;
    }
    // An error handler may have set the last status. The replay sets the earlier ones again.
    if state.stored_status.count > 0 {
        state.custom_status = None;
        state.stored_status.binary = None;
    }
    repeats.append(&state.repair.take().unwrap_or_default().stopped);
    state.crashes = 0;
    state.idle_at = 0;
    state.unrepeatable.take_if(|it| it.entry >= from);
    state.failed_from = None;
    state.error = None;
    state.finished_at = None;
    state.expires_at = None;
    state.cancelled = false;
    state.is_stuck = false;
    state.cancelled_by_parent = None;
    state.forced = options.force;
    cx.record(Entry { from, by: by.to_owned(), ..Entry::new(Event::Retried) });
    cx.changes.counts.push(Count::Run(Status::Running));
    state.unblock();
    wake(cx, state);
    Ok(repeats)
}
