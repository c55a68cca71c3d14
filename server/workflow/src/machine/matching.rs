//! Compares a request with the stored operation of the same name.

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};

use super::{
    history::History,
    lifecycle::warn,
    request::{self, code_changed, describe},
};
use crate::{
    context::Context,
    journal::{Kind, label},
    pending::Phase,
    state::{Blocked, RunState},
    value::Value,
};

/// Returns the reason to block the run if the two differ.
pub(super) fn check(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &mut History,
    request: &WorkflowRequest,
    (kind, target): (Kind, &str),
) -> Result<(), Box<Blocked>> {
    let name = &request.name;
    let sent = history.sent.remove(name);
    let system = history.systems.remove(name);
    let Some(known) = history.get_mut(name) else { return Ok(()) };
    known.needs_signal =
        matches!(&request.request, Some(Request::Signal(wait)) if wait.timeout_ms.is_none());
    if known.kind != kind || known.target != target && !matches!(kind, Kind::Race | Kind::Limit) {
        let recorded = (name.clone(), label(known.kind, name, &known.target));
        return Err(explain(history, code_changed(recorded, describe(request))));
    }
    let uses_permit =
        || state.permit_tickets.contains_key(name) || state.waiting.position(name).is_some();
    if kind == Kind::Limit && known.target != target && uses_permit() {
        let text = format!(
            "the limit {name:?} has the key {:?}, but a replay has requested {target:?}. The run keeps the old key, so it \
             does not count towards the new limit. To acquire that too, give this `limit` a new name",
            known.target
        );
        warn(cx, state, "PERMIT_MISSING", text);
    }
    // A deploy may add the arguments or remove them.
    let arguments = request::arguments(request);
    if !known.arguments.is_empty() && !arguments.is_empty() && known.arguments != arguments {
        let mut blocked = Blocked::new("ARGUMENTS_CHANGED", other_arguments(kind, name));
        if known.follows_retried_error {
            blocked.message = format!(
                "the step {name:?} has already run with other arguments, after the error that a retry has discarded. To run it \
                 again, use `callboard workflows fork`, and terminate this run"
            );
        }
        blocked.recorded.clone_from(name);
        blocked.requested.clone_from(name);
        return Err(explain(history, blocked));
    }
    super::captured::check(cx, state, request, &known.captured);
    if known.has_undo && !request.has_undo && state.error.is_none() {
        let text = format!(
            "the code no longer has the `undo` of {name:?}, so the run will be blocked if it must compensate. Keep the \
             `undo` until the runs that have begun this operation have finished"
        );
        warn(cx, state, "UNDO_REMOVED", text);
    }
    if request.has_undo && known.lacks_undo {
        history.undo.added = Some(name.clone());
    }
    check_timeout(cx, state, request);
    let Some(Request::Call(call) | Request::Tell(call) | Request::Child(call)) = &request.request
    else {
        return Ok(());
    };
    let own_system = cx.actor[0];
    let resolve = |system: &str| if system.is_empty() { own_system } else { system }.to_owned();
    let requested = resolve(call.target.as_ref().map_or("", |it| &it.system));
    if let Some(stored) = system.as_deref().map(resolve).filter(|it| *it != requested) {
        let text = format!(
            "the {kind} {name:?} was sent to the system {stored:?}, but a replay has requested the system {requested:?}. The \
             run uses the stored outcome; guard such a change with `patched`"
        );
        warn(cx, state, "ARGUMENTS_CHANGED", text);
    }
    // This only warns, because programs for release 0.2.0 may put a time or a random id into an argument.
    if let Some((sent, given)) = sent.zip(call.payload.clone().map(Value))
        && sent != given
        && sent.fingerprint() != given.fingerprint()
    {
        warn(cx, state, "ARGUMENTS_CHANGED", other_arguments(kind, name));
    }
    Ok(())
}

/// Warns if a deploy has added or removed the timeout of a wait in progress. A duration may differ in each replay.
fn check_timeout(cx: &mut Context<'_>, state: &mut RunState, request: &WorkflowRequest) {
    let Some(Request::Signal(wait)) = &request.request else { return };
    let Some(at) = state.waiting.position(&request.name) else { return };
    let pending = &state.waiting.0[at];
    let is_open = pending.state == Phase::Waiting && !pending.has_signal && pending.stop.is_none();
    if is_open && pending.due_at.is_some() != wait.timeout_ms.is_some() {
        let text = format!(
            "a deploy has added or removed the timeout of the wait {:?}, which had already begun and keeps its old \
             behaviour. Use `callboard workflows fork --before` to begin it again",
            request.name
        );
        warn(cx, state, "TIMEOUT_CHANGED", text);
    }
}

/// Keeps a wait from ending without its signal after a deploy has removed its timeout.
pub(super) fn check_next_outcome(history: &History) -> Result<(), Box<Blocked>> {
    let Some((_, next)) = history.peek() else { return Ok(()) };
    let has_timed_out = next.value.is_none() && next.error.is_none() && !next.abandoned;
    if !has_timed_out || !history.get(&next.name).is_some_and(|it| it.needs_signal) {
        return Ok(());
    }
    let text = format!(
        "the wait {:?} has timed out, but the code no longer gives it a timeout. Keep the timeout for older runs with \
         `patched`",
        next.name
    );
    Err(Box::new(Blocked { recorded: next.name.clone(), ..*Blocked::new("CODE_CHANGED", text) }))
}

/// Checks a function that is idle or has ended. A removed condition looks like a rollback, so both only warn.
pub(super) fn check_patches(cx: &mut Context<'_>, state: &mut RunState, history: &History) {
    if let Some(name) = history.patches.first_ignored() {
        let text = format!(
            "the run has taken the new path at `patched` {name:?}, but has continued on code without that call. After a \
             rollback, it has thus mixed both paths. This is harmless if the code has only the new path"
        );
        warn(cx, state, "PATCH_IGNORED", text);
    }
    if let Some((old, new)) = history.patches.first_split() {
        let text = format!(
            "the run has taken the old path at `patched` {old:?}, and the new path at {new:?}, which it had answered \
             before. If both guard one change, call `patched` once, and pass its result on"
        );
        warn(cx, state, "PATCH_SPLIT", text);
    }
}

/// Keeps an SDK of release 0.2.0, which sends no updates, from replaying an error that has a class.
pub(super) fn check_sdk(history: &History, request: &WorkflowRequest) -> Result<(), Box<Blocked>> {
    let name = &request.name;
    let is_old = matches!(&request.request, Some(Request::Step(step)) if !step.sends_updates);
    if !is_old || !history.has_error_class(name) {
        return Ok(());
    }
    let text = format!(
        "the step {name:?} has failed with an error whose class an SDK of release 0.2.0 cannot restore, so the function \
         could take another path; deploy a host with a newer SDK"
    );
    Err(Box::new(Blocked { recorded: name.clone(), ..*Blocked::new("CODE_CHANGED", text) }))
}

fn other_arguments(kind: Kind, name: &str) -> String {
    format!(
        "a replay has passed other arguments to the {kind} {name:?} than the first execution. Compute times, random values \
         and outside data in a step, and guard a change of the code, such as an added field, with `patched`"
    )
}

/// Adds the likely cause if the code lacks a patch of the run, or if the stored operation was copied from another run.
pub(super) fn explain(history: &History, mut blocked: Box<Blocked>) -> Box<Blocked> {
    if let Some(patch) = history.patches.first_ignored() {
        blocked.message = format!(
            "the run has taken the new path at `patched` {patch:?}, which this code lacks. After a rollback, deploy the newer \
             code again. Otherwise: {}",
            blocked.message
        );
    }
    if let Some(source) = history.source_of(&blocked.recorded) {
        blocked.message = format!(
            "this run is a fork of {source:?}, and has another id. If the operation {:?} depends on the run's id, terminate \
             this run and fork before that operation. Otherwise the code has changed: {}",
            blocked.recorded, blocked.message
        );
    }
    blocked
}
