//! Handles the events of host sessions: offers, turn results, heartbeats, streamed messages and disconnects.

use std::sync::Arc;

use callboard_statestore::StateBlob;
use callboard_types::{CallError, SessionId, limits};

use super::{
    actor_type::HostOffer, errors::lease_lost, executor::Executor, shards::Shards, table::Entry,
    turn_calls,
};
use crate::{
    activation::machine::{MessageRoute, ResultStatus, TurnCompletion},
    call::StreamedMessage,
    key_field,
    session::SessionLink,
    workers::{Offered, Slot},
};

/// Records that a session can run a type.
pub(super) fn on_offered(executor: &mut Executor, session: &Arc<SessionLink>, offered: &Offered) {
    let Some(actor_type) = executor.cx.shards.actor_type_mut(offered.type_id) else { return };
    actor_type.offers.retain(|offer| offer.link.id != session.id);
    actor_type.offers.push(HostOffer {
        link: Arc::clone(session),
        definition: Arc::clone(&offered.definition),
        settings: Arc::clone(&offered.settings),
        differs: false,
    });
    actor_type.compare_offers();
    for shard in actor_type.shards.iter_mut().filter(|it| !it.has_had_host) {
        shard.has_had_host = true;
        shard.served_since = executor.cx.round.now;
    }
    if offered.definition.is_workflow() {
        crate::metrics::workflow_hosted(&actor_type.runtime.view.system, &offered.definition.name);
    }
    executor.unhosted.forget_type(offered.type_id);
    executor.deliveries.retry_now(&offered.definition.name);
    executor.cx.out.add_session(session);
}

/// Withdraws a session's offers, and returns its running turns to their mailboxes.
pub(super) fn on_closed(executor: &mut Executor, session: SessionId) {
    let busy = executor.busy_slots();
    for slot in &busy {
        let Some(entry) = executor.table.get(*slot) else { continue };
        executor.stats.on_session_closed(&executor.cx, *slot, entry, session);
    }
    for actor_type in executor.cx.shards.types_mut() {
        if actor_type.session(session).is_some() {
            actor_type.offers.retain(|offer| offer.link.id != session);
            actor_type.compare_offers();
        }
    }
    for slot in busy {
        executor.step(slot, |activation, env, fx| activation.on_run_lost(env, session, fx));
    }
    executor.cx.out.remove_session(session);
}

/// Passes the result of a turn to its activation.
pub(super) fn on_result(
    executor: &mut Executor,
    session: &SessionLink,
    turn_id: u64,
    mut end: TurnCompletion,
) {
    let slot = executor.table.slot_of_turn(turn_id);
    let Some((slot, entry)) = slot.and_then(|slot| Some((slot, executor.table.get(slot)?))) else {
        return executor.cx.metrics.stale_result();
    };
    let calls = entry.activation.depth() - usize::from(entry.activation.is_running_init());
    turn_calls::resolve_outputs(&executor.cx.shards, entry, &mut end);
    if let Err(error) = check_result(&executor.cx.shards, entry, &end) {
        end.workflow = Some(Err(error));
    }
    let is_skipped = entry.activation.is_skipped(&end);
    if !is_skipped {
        executor.stats.on_result(&executor.cx, entry, session, turn_id, &mut end);
    }
    warn_of_large_state(executor, slot, &end);
    let handled = executor.step(slot, |activation, env, fx| {
        let micros = activation.head_micros(env.now);
        (activation.on_result(env, session.id, turn_id, end, fx), micros)
    });
    executor.stats.after_result(executor.cx.round.now, slot, executor.table.get(slot));
    match handled {
        Some((ResultStatus::Accepted, micros)) => {
            if !is_skipped {
                executor.cx.metrics.host_answered(micros);
            }
            if let Some(entry) = executor.table.get_mut(slot) {
                // An `init` turn, or a turn that must run again, leaves the number of calls unchanged.
                let ended = calls.saturating_sub(entry.activation.depth());
                entry.urgent_calls =
                    entry.urgent_calls.saturating_sub(u32::try_from(ended).unwrap_or(u32::MAX));
            }
        }
        Some((ResultStatus::Stale, _)) | None => executor.cx.metrics.stale_result(),
        Some((ResultStatus::OutOfOrder, _)) => {
            tracing::warn!(session = %session.id, "host sent turn results out of order; closing its session");
            session.close();
        }
    }
}

/// Makes the checks of a turn's result that need the catalog.
fn check_result(shards: &Shards, entry: &Entry, end: &TurnCompletion) -> Result<(), CallError> {
    let Some(actor_type) = shards.actor_type(entry.type_id) else { return Ok(()) };
    if matches!(&end.workflow, Some(Ok(flow)) if !flow.log.is_empty()) {
        shards.catalog().check_append(&actor_type.runtime)?;
    }
    end.state
        .as_ref()
        .map_or(Ok(()), |state| key_field::check_row(&actor_type.runtime, &state.data, &entry.key))
}

/// Returns a run that its host has declined to the mailbox.
pub(super) fn on_declined(executor: &mut Executor, session: &SessionLink, turn_id: u64) {
    executor.cx.metrics.declined();
    let Some(slot) = executor.table.slot_of_turn(turn_id) else { return };
    executor.step(slot, |activation, env, fx| {
        let state = activation.state().0.map_or(0, |state| state.data.len());
        let arguments: usize = activation.run().map(|turn| turn.call.argument.data.len()).sum();
        session.pause_after_decline(state + arguments);
        activation.on_run_declined(env, session.id, turn_id, fx);
    });
}

/// Counts a turn whose state is close to the size limit, and logs the turn that crosses the warning threshold.
fn warn_of_large_state(executor: &Executor, slot: Slot, end: &TurnCompletion) {
    let size = |state: Option<&StateBlob>| state.map_or(0, |state| state.data.len());
    let bytes = size(end.state.as_ref());
    if bytes < limits::STATE_BYTES_WARNING {
        return;
    }
    let Some((entry, actor)) = executor.table.get(slot).zip(executor.actor_id(slot)) else {
        return;
    };
    executor.cx.metrics.large_state(&actor);
    if size(entry.activation.state().0) < limits::STATE_BYTES_WARNING {
        tracing::warn!(
            %actor, bytes, limit = limits::STATE_BYTES_MAX,
            "an actor's state is close to the limit, above which turns fail with STATE_TOO_LARGE; make the state \
             smaller, or split it over several actors"
        );
    }
}

/// Restarts the timeouts of turns for which the host has sent a heartbeat.
pub(super) fn on_heartbeat(executor: &mut Executor, session: SessionId, turns: &[u64]) {
    for turn_id in turns {
        let Some(slot) = executor.table.slot_of_turn(*turn_id) else { continue };
        executor.step_untouched(slot, |actor, env, _| actor.on_heartbeat(env, session, *turn_id));
    }
}

/// Sends the messages of streaming actions to their callers immediately. They therefore precede the final replies, which
/// wait for the end of the round.
pub(super) fn on_stream_messages(
    executor: &mut Executor,
    session: &SessionLink,
    messages: Vec<StreamedMessage>,
) {
    // Streamed messages are sent before their turn commits, so the node must hold its lease. One check is enough,
    // because all of these messages were produced before the check.
    let leased = executor.cx.lease_is_valid();
    let budget = executor.cx.budget.clone();
    for message in messages {
        let Some(slot) = executor.table.slot_of_turn(message.turn_id) else { continue };
        executor.step(slot, |activation, env, fx| {
            let sent = match activation.on_message(env, session.id, &message) {
                MessageRoute::To(sink) if leased => sink.send(message, &budget),
                MessageRoute::To(_) => Err(lease_lost()),
                MessageRoute::Refused(error) => Err(error),
                MessageRoute::Dropped => return,
                MessageRoute::WindowExceeded => {
                    tracing::warn!(session = %session.id, "host exceeded a turn's flow-control window; closing its session");
                    session.cut_off();
                    // Fail the run now. A later result would otherwise complete a stream that lacks this message.
                    return activation.on_run_lost(env, session.id, fx);
                }
            };
            if let Err(error) = sent {
                activation.interrupt(env, error, fx);
            }
        });
    }
}

/// Widens a streaming turn's window by the bytes that its caller has read.
pub(super) fn on_stream_read(executor: &mut Executor, turn_id: u64, bytes: u32) {
    let Some(slot) = executor.table.slot_of_turn(turn_id) else { return };
    let session =
        executor.step_untouched(slot, |actor, env, fx| actor.on_read(env, turn_id, bytes, fx));
    if let Some(session) = session.flatten() {
        executor.cx.out.widen_window(session, turn_id, bytes);
    }
}
