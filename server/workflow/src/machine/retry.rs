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
    options: &RetryOptions,
    by: &str,
) -> Result<(), CallError> {
    if let Some(name) = &options.skip_signal {
        cx.record(Entry { by: by.to_owned(), ..skip_signal(state, name)? });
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
    options: &RetryOptions,
) -> Result<(), CallError> {
    if state.retry_from().is_none() {
        return Ok(());
    }
    reopen(cx, state, options.force, "its parent")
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
    Ok(Entry { name: wait.name, from: wait.entry, ..Entry::new(Event::Skipped) })
}

fn reopen(
    cx: &mut Context<'_>,
    state: &mut RunState,
    is_forced: bool,
    by: &str,
) -> Result<(), CallError> {
    let Some(from) = state.retry_from() else {
        let text = "the run has compensated its operations, so it cannot continue; start a new run instead";
        return Err(CallError::new(ErrorKind::RunFinished, text).with("status", "failed"));
    };
    if let Some(name) = state.needs_force().filter(|_| !is_forced) {
        let text = format!(
            "a retry could repeat the effect of {name:?}: a single attempt has an unknown outcome, or a child must start \
             again. Check that operation, and then use `callboard workflows retry --force`"
        );
        return Err(CallError::new(ErrorKind::RunConflict, text).with("operation", name));
    }
    state.unrepeatable.take_if(|it| it.entry >= from);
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
