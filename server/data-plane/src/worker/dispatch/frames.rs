//! Encodes a run of turns as a frame of the host protocol.

use std::sync::Arc;

use callboard_proto::{
    host::v1::{NodeFrame, Turn, TurnRun, node_frame::Frame, turn_run},
    types::v1 as pb,
};

use crate::{
    activation::changes,
    activation::machine::{Env, TurnView},
    catalog::TypeRuntime,
    convert,
    insight::TRACEPARENT,
    key_field,
    session::SessionLink,
    worker::{context::Context, statistics::Statistics, table::Entry},
    workers::Slot,
};

/// The timeout that a host is given for a workflow's execution. It is close to the longest that JavaScript's timers support.
const EXECUTION_TIMEOUT_MS: u64 = 2_000_000_000;
/// How long a host may keep starting the followers of a run, in milliseconds. Other callers of the actor wait meanwhile.
const CONDITIONAL_START_MS: u32 = 50;

/// Queues the activation's current run for a session.
pub(super) fn send_run(
    cx: &mut Context,
    stats: &Statistics,
    (slot, entry): (Slot, &Entry),
    link: &Arc<SessionLink>,
) {
    let Some(actor_type) = cx.shards.actor_type(entry.type_id) else { return };
    let view = &actor_type.runtime.view;
    let (state, tags) = entry.activation.run_state();
    let env = actor_type.env(cx, entry.shard, &entry.key);
    let turns = entry.activation.run().map(|it| encode_turn(&it, env, &actor_type.runtime, stats));
    let run = TurnRun {
        actor: Some(pb::ActorId {
            system: view.system.to_string(),
            r#type: view.name.to_string(),
            key: entry.key.to_string(),
        }),
        activation_id: u64::from(slot.generation) << 32 | u64::from(slot.index),
        epoch: env.epoch.0,
        state: state.map(|state| turn_run::State::StateFull(convert::state_to_proto(state))),
        tags: convert::tags_to_proto(tags),
        turns: turns.collect(),
        clock_offset_ms: env.offset_ms,
    };
    cx.metrics.dispatched(run.turns.len(), entry.activation.head_wait_micros());
    cx.out.frame(link, NodeFrame { frame: Some(Frame::Run(run)) });
}

fn encode_turn(
    turn: &TurnView<'_>,
    env: Env<'_>,
    actor_type: &TypeRuntime,
    stats: &Statistics,
) -> Turn {
    let call = turn.call;
    let timeout_ms = match turn.execution {
        Some(_) => EXECUTION_TIMEOUT_MS,
        None => turn.deadline.millis_after(env.now).min(env.turn_timeout_ms(&call.action)),
    };
    let lineage = call.lineage.as_ref();
    let mut metadata = call.metadata.clone();
    if let Some(ids) = stats.span_ids(call, turn.attempt, [&env.definition.name, env.key]) {
        metadata.insert(TRACEPARENT.to_owned(), ids.for_host());
    }
    // The key field of a change refers to its source, not to this actor.
    let argument = match changes::generation_of(call) {
        Some(_) => call.argument.clone(),
        None => key_field::fill(actor_type, &call.action, &call.argument, env.key),
    };
    Turn {
        turn_id: turn.turn_id,
        action: call.action.clone(),
        payload: convert::payload_to_proto(argument),
        request_id: call.request_id.clone(),
        created_at_ms: call.created_at.0,
        attempt: turn.attempt,
        timeout_ms: u32::try_from(timeout_ms).unwrap_or(u32::MAX),
        caller: lineage.and_then(|it| it.caller.as_ref()).map(convert::actor_id_to_proto),
        metadata,
        chain: lineage
            .map(|it| it.chain.iter().map(convert::actor_id_to_proto).collect())
            .unwrap_or_default(),
        revision: turn.revision,
        read_only: turn.read_only,
        window_bytes: turn.window_bytes,
        execution: turn.execution.cloned(),
        start_within_ms: if turn.is_conditional { CONDITIONAL_START_MS } else { 0 },
    }
}
