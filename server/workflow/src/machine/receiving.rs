//! Handles the messages that a run receives from its timer, its limits and other runs.

use callboard_types::{CallError, ErrorKind, limits};

use super::{
    lag,
    lifecycle::{check_input, end_due_waits, on_timer, reply_to_parent, wake, warn},
    permits, queued_children,
    retry::retry_child,
};
use crate::{
    context::Context,
    message::{Message, Waiter},
    pending::{Pending, Phase},
    state::RunState,
    value::{Address, Value},
};

pub(super) fn on_message(
    cx: &mut Context<'_>,
    state: &mut RunState,
    message: Message,
) -> Result<(), CallError> {
    // The deadline of a call does not count here, because its reply is worth more.
    let is_due = |it: &Pending| it.kind.is_wait() && it.due_at.is_some_and(|at| at <= cx.now.wall);
    if matches!(message, Message::Reply(..) | Message::Grant(_)) && state.waiting.iter().any(is_due)
    {
        end_due_waits(cx, state);
    }
    match message {
        Message::Wake => on_timer(cx, state),
        Message::Reply(ticket, reply) => {
            state.unanswered.on_reply(cx, &ticket);
            let is_awaited = state.waiting.on_reply(cx, &ticket, reply);
            if is_awaited {
                wake(cx, state);
            }
        }
        Message::Delayed(ticket, delay_ms) => lag::on_delayed_child(cx, state, &ticket, delay_ms),
        Message::Queued(child) => queued_children::on_report(cx, state, child),
        Message::Warning(reason, text) => warn(cx, state, &reason, text),
        Message::Grant(permit) => on_grant(cx, state, permit),
        Message::StartChild(parent, input) => {
            check_input(cx, state, &input)?;
            warn_of_reuse(cx, state, &parent);
            add_parent(cx, state, parent)?;
        }
        // The child may have failed again before the message is delivered a second time.
        Message::RetryChild(parent, ..) if state.parents.contains(&parent) => {}
        // Like a replay, this ignores the input, which corrected code may have changed.
        Message::RetryChild(parent, _, options) => {
            let had_finished = state.status.is_finished();
            retry_child(cx, state, &options)?;
            if had_finished && !state.status.is_finished() {
                state.parents.retain(|it| it.actor != parent.actor);
            }
            add_parent(cx, state, parent)?;
        }
        Message::AwaitChild(parent) => add_parent(cx, state, parent)?,
        _ => {}
    }
    Ok(())
}

fn on_grant(cx: &mut Context<'_>, state: &mut RunState, permit: Waiter) {
    let Some(at) = state.waiting.iter().position(|it| it.ticket == permit.ticket) else {
        if !state.permits.contains(&permit)
            && !state.stragglers.holds(&permit)
            && !state.returned_permits.holds(&permit)
        {
            cx.send(permit.actor, &Message::Decline(permit.ticket));
        }
        return;
    };
    // A limiter repeats its grants.
    if state.waiting.0[at].state == Phase::Queued {
        permits::on_grant(cx, state, at);
    }
    if state.blocked.is_some() && !state.active {
        permits::decline_unused(cx, state);
    }
    wake(cx, state);
}

/// A parent that chooses the id of a finished run may expect it to run again.
fn warn_of_reuse(cx: &mut Context<'_>, state: &RunState, parent: &Waiter) {
    if state.status.is_finished() && !state.parents.contains(parent) {
        let [_, workflow, id] = cx.actor;
        let text = format!(
            "the child {workflow}/{id} had already finished, so it has not run again, and has returned its stored outcome. \
             For a new run, use another id, or let the node choose one"
        );
        cx.notify(&parent.actor, &Message::Warning("CHILD_REUSED".into(), text));
    }
}

/// A run that starts this one with a tell gets no reply, so it would not learn that nothing has started.
pub(super) fn warn_of_ignored_start(
    cx: &mut Context<'_>,
    state: &RunState,
    sender: &Address,
    input: &Value,
) {
    let cause = match check_input(cx, state, input) {
        Err(_) => "has another input",
        Ok(()) if state.status.is_finished() => "had already finished",
        Ok(()) => return,
    };
    let [_, workflow, id] = cx.actor;
    let text = format!(
        "a tell has not started the run {workflow}/{id}, which {cause}. For a new run, use another id"
    );
    cx.notify(sender, &Message::Warning("CHILD_REUSED".into(), text));
}

fn add_parent(cx: &mut Context<'_>, state: &mut RunState, parent: Waiter) -> Result<(), CallError> {
    if state.status.is_finished() && !state.withholds_reply {
        reply_to_parent(cx, state, &parent);
    } else if state.parents.contains(&parent) {
        // The request was repeated.
    } else if state.parents.len() >= limits::RUN_LINKS_MAX {
        let text = format!("at most {} runs can wait for one child", limits::RUN_LINKS_MAX);
        return Err(CallError::new(ErrorKind::QuotaExceeded, text));
    } else {
        state.parents.push(parent);
        cx.changes.must_save = true;
    }
    Ok(())
}
