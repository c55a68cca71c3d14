//! An operator's retry of a failed, blocked or delayed run.

use callboard_types::{CallError, ErrorKind};

use super::lifecycle::wake;
use crate::{
    context::{Context, Count},
    journal::{Entry, Event},
    message::RetryOptions,
    state::{Phase, RunState, Status},
};

pub(super) fn retry(
    cx: &mut Context<'_>,
    state: &mut RunState,
    options: RetryOptions,
    by: &str,
) -> Result<(), CallError> {
    if options.skip_signal {
        cx.record(Entry { by: by.to_owned(), ..skip_signal(state)? });
    } else if state.status == Status::Failed {
        return reopen(cx, state, options.force, by);
    } else {
        state.check_unfinished()?;
    }
    for pending in state.waiting.0.iter_mut().filter(|it| it.state == Phase::Retrying) {
        pending.state = Phase::Ready;
        pending.due_at = None;
    }
    state.waiting.repeat_requests(cx);
    state.unblock();
    wake(cx, state);
    Ok(())
}

/// Continues a child that has failed, or that its failing parent has cancelled. Any other child keeps its outcome.
pub(super) fn retry_child(
    cx: &mut Context<'_>,
    state: &mut RunState,
    options: RetryOptions,
) -> Result<(), CallError> {
    let was_stopped = state.status == Status::Cancelled && state.cancelled_by_parent.is_some();
    if state.compensated || !(was_stopped || state.status == Status::Failed) {
        return Ok(());
    }
    reopen(cx, state, options.force, "its parent")
}

fn skip_signal(state: &RunState) -> Result<Entry, CallError> {
    let Some(wait) = state.blocked.as_ref().and_then(|it| it.signal.clone()) else {
        let text =
            "the run is not blocked by an exception that followed a signal; nothing was changed";
        return Err(CallError::new(ErrorKind::RunConflict, text));
    };
    Ok(Entry { name: wait.name, from: wait.entry, ..Entry::new(Event::Skipped) })
}

fn reopen(
    cx: &mut Context<'_>,
    state: &mut RunState,
    is_forced: bool,
    by: &str,
) -> Result<(), CallError> {
    if state.compensated {
        let text = "the run has compensated its operations, so it cannot continue; start a new run instead";
        return Err(CallError::new(ErrorKind::RunFinished, text).with("status", "failed"));
    }
    let from = state.cancelled_by_parent.or(state.failed_from).unwrap_or(state.entries);
    if let Some(step) = state.uncertain_step.as_ref().filter(|it| it.entry >= from && !is_forced) {
        let text = format!(
            "a retry would repeat the step {:?}, which has a single attempt and may have taken effect. Check its \
             effect, and then use `callboard workflows retry --force`",
            step.name
        );
        return Err(CallError::new(ErrorKind::RunConflict, text).with("operation", &step.name));
    }
    state.uncertain_step.take_if(|it| it.entry >= from);
    state.failed_from = None;
    state.error = None;
    state.finished_at = None;
    state.expires_at = None;
    state.cancelled = false;
    state.cancelled_by_parent = None;
    state.forced = is_forced;
    cx.record(Entry { from, by: by.to_owned(), ..Entry::new(Event::Retried) });
    cx.changes.counts.push(Count::Run(Status::Running));
    state.unblock();
    wake(cx, state);
    Ok(())
}
