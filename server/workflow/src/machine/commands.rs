//! Handles the requests for which a function does not wait. They have no entries, because each replay repeats them.

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};

use super::{
    asked::Asked, conditional_notices, custom_status::CustomStatus, deferred::Deferred, foreign,
    history::History, host::HostLink, lifecycle, tentative::Tentative,
};
use crate::{
    context::Context,
    journal::Kind,
    pending::Stop,
    state::{Blocked, RunState},
    value::Value,
};

/// Returns an error if the request blocks the run.
pub(super) fn apply(
    cx: &mut Context<'_>,
    state: &mut RunState,
    asked: Asked,
    (history, tentative, status): (&History, &mut Tentative, &mut CustomStatus),
) -> Result<(), Box<Blocked>> {
    let WorkflowRequest { name, request, .. } = asked.request;
    match request {
        Some(Request::CustomStatus(value)) => {
            status.set(cx, state, Value(value), asked.json, tentative.is_empty())?;
            if !history.is_past_earlier_executions() {
                status.check_replay(cx, state);
            }
        }
        Some(Request::Notice(notice))
            if let Some(warning) = conditional_notices::warning_for(&notice.reason) =>
        {
            conditional_notices::apply(cx, state, history, (warning, notice.message));
        }
        Some(Request::Notice(notice)) if notice.reason == "RESULT_NOT_STORED" => {
            lifecycle::warn_parents_of_result(cx, state, notice.message);
        }
        Some(Request::Notice(notice)) => return foreign::on_notice(cx, state, notice),
        Some(Request::Pause(is_paused)) => {
            if let Some(at) = state.waiting.position(&name) {
                let wait = &mut state.waiting.0[at];
                wait.is_paused = is_paused && wait.kind == Kind::Signal;
            }
        }
        Some(Request::Release(_))
            if history.get(&name).is_some_and(|it| it.kind == Kind::Limit) =>
        {
            tentative.release(&name, cx.now.tick);
        }
        Some(Request::Release(_)) => {
            let text = format!(
                "the function has released {name:?}, but no `limit` in that scope has this name. For a limit in a race or \
                 a scope, use its full name, such as RACE/BRANCH/NAME"
            );
            lifecycle::warn(cx, state, "INVALID_OPERATION", text);
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn abandon(
    cx: &mut Context<'_>,
    state: &RunState,
    history: &History,
    request: &WorkflowRequest,
    (deferred, tentative, host): (&mut Deferred, &mut Tentative, &mut HostLink),
) {
    if let Some(unbegun) = deferred.abandon(&request.name, tentative) {
        host.refuse(cx, unbegun.request.index, &request.name, Stop::Abandoned);
        tentative.abandon_unbegun(&unbegun.request, cx.now.tick);
    }
    tentative.abandon(&request.name, state, history, cx.now.tick);
    host.respond(cx, request.index, None);
}
