//! Handles the messages that a run receives from its timer, its limits and other runs.

use callboard_types::{CallError, ErrorKind, limits};

use super::{
    lifecycle::{check_input, on_timer, reply_to_parent, wake},
    operations::Outcome,
    permits,
    retry::retry_child,
};
use crate::{
    context::Context,
    journal::Kind,
    message::{Message, Waiter},
    pending::Phase,
    state::RunState,
};

pub(super) fn on_message(
    cx: &mut Context<'_>,
    state: &mut RunState,
    message: Message,
) -> Result<(), CallError> {
    match message {
        Message::Wake => on_timer(cx, state),
        Message::Reply(ticket, reply) => {
            let is_awaited = state.waiting.on_reply(cx, &ticket, reply);
            if is_awaited {
                wake(cx, state);
            }
        }
        Message::Grant(permit) => on_grant(cx, state, permit),
        Message::StartChild(parent, input) => {
            check_input(cx, state, &input)?;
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
    let pending = &mut state.waiting.0[at];
    if pending.kind == Kind::Limit {
        state.permit_tickets.insert(pending.name.clone(), permit.ticket.clone());
        state.permits.push(permit);
        state.waiting.end(cx, at, Outcome::Empty);
    } else if pending.state == Phase::Queued {
        pending.state = Phase::Ready;
        pending.due_at = None;
    }
    if state.blocked.is_some() && !state.active {
        permits::decline_unused(cx, state);
    }
    wake(cx, state);
}

fn add_parent(cx: &mut Context<'_>, state: &mut RunState, parent: Waiter) -> Result<(), CallError> {
    if state.status.is_finished() {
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
