//! Converts the side effects of a settled turn into outputs to deliver. For a pipe or forward, it also builds a link,
//! which names the actor that will reply.

use bytes::Bytes;
use callboard_types::{ActorId, CallError, Durability, ErrorKind, Millis, limits};

use super::Env;
use crate::{
    activation::{
        named_timers::{ID_SUFFIX, NamedTimers, Timer},
        workflow::{NextCall, SideEffect, TimerChange, Workflow},
    },
    call::{AWAITED_ID_SUFFIX, Call, Hop, Link, Payload, id_timestamp, inherit_principal},
    deliveries::{BroadcastItem, CallItem, Item, Output},
};

/// The side effects of a settled turn.
#[derive(Debug, Default)]
pub(super) struct SideEffectPlan {
    /// The outputs, in delivery order.
    pub(super) outputs: Vec<Output>,
    /// Changes to named timers. `None` cancels the timer.
    pub(super) timers: Vec<(String, Option<Timer>)>,
    /// The encoded entries to append to the actor's log.
    pub(super) log: Vec<Bytes>,
    /// The actor that replies instead of this one.
    pub(super) link: Option<Box<Link>>,
    /// True if a snapshot actor must be saved with this turn.
    pub(super) checkpoint: bool,
    /// True if the actor must be deactivated once it has no pending calls.
    pub(super) deactivate: bool,
    /// True if this turn deletes the actor.
    pub(super) delete: bool,
}

/// Validates a turn's workflow and orders its outputs.
///
/// # Errors
/// Fails if the next call would form a cycle or make the chain too long, or if a timer change is invalid. Returns
/// `MailboxFull` if the in-memory delivery queue is full. The turn fails with the error.
pub(super) fn plan(
    env: Env<'_>,
    call: &Call,
    reply: &Payload,
    flow: Workflow,
    timers: &NamedTimers,
) -> Result<SideEffectPlan, CallError> {
    let outputs = flow.effects.len() + flow.broadcasts.len() + usize::from(flow.next.is_some());
    // A durable actor's outputs wait in outbox rows, not in memory.
    let in_memory = env.definition.durability != Durability::Durable;
    if outputs > 0 && in_memory && env.outbox_full {
        return Err(CallError::new(
            ErrorKind::MailboxFull,
            "this node's in-memory delivery queue is full; the turn was discarded. Retry later",
        )
        .retry_after(100));
    }
    let mut planned = SideEffectPlan {
        outputs: Vec::with_capacity(outputs),
        timers: Vec::with_capacity(flow.timers.len()),
        log: flow.log,
        link: None,
        checkpoint: flow.checkpoint,
        deactivate: flow.deactivate,
        delete: flow.delete,
    };
    planned.outputs.extend(flow.effects.into_iter().map(|effect| effect_output(env, call, effect)));
    for TimerChange { name, call: effect } in flow.timers {
        check_timer(env, &name, effect.as_ref())?;
        let timer = effect.map(|mut effect| {
            effect.target = own_id(env);
            effect.request_id.push_str(ID_SUFFIX);
            let output = effect_output(env, call, effect);
            let timer = Timer::new(output.item.id(), output.due_at.max(env.advanced_wall()));
            planned.outputs.push(output);
            timer
        });
        planned.timers.push((name, timer));
    }
    timers.check(&planned.timers, env.advanced_wall())?;
    for mut broadcast in flow.broadcasts {
        inherit_principal(&mut broadcast.metadata, &call.metadata);
        let item = Item::Broadcast(Box::new(BroadcastItem {
            channel: broadcast.channel,
            payload: broadcast.payload,
            created_at: id_time_or_now(env, &broadcast.id),
            id: broadcast.id,
            metadata: broadcast.metadata,
        }));
        planned.outputs.push(Output { due_at: Millis(0), item });
    }
    if let Some(next) = flow.next {
        let item = next_item(env, call, reply, next)?;
        let actor = item.target.clone();
        let request_id = item.request_id.clone();
        planned.link = Some(Box::new(Link { actor, request_id }));
        let item = Item::Call(Box::new(item));
        planned.outputs.push(Output { due_at: Millis(0), item });
    }
    Ok(planned)
}

fn effect_output(env: Env<'_>, call: &Call, mut effect: SideEffect) -> Output {
    inherit_principal(&mut effect.metadata, &call.metadata);
    let due_at = match effect.due_at {
        Millis(0) if effect.delay_ms == 0 => Millis(0),
        Millis(0) => env.latest.plus(i64::try_from(effect.delay_ms).unwrap_or(i64::MAX)),
        given if given <= env.advanced_wall() => Millis(0),
        given => given,
    };
    let item = Item::Call(Box::new(CallItem {
        target: in_system(env, effect.target),
        action: effect.action,
        argument: effect.argument,
        created_at: id_time_or_now(env, &effect.request_id),
        request_id: effect.request_id,
        metadata: effect.metadata,
        hops: Vec::new(),
        chain: Vec::new(),
    }));
    Output { due_at, item }
}

/// Checks that the actor may set or cancel this named timer.
fn check_timer(env: Env<'_>, name: &str, call: Option<&SideEffect>) -> Result<(), CallError> {
    let action = call.map(|call| (&call.action, env.definition.actions.get(&call.action)));
    let problem = match action {
        _ if env.definition.durability != Durability::Durable => {
            "only durable types have named timers".to_owned()
        }
        None => return Ok(()),
        Some(_) if env.before_version_12 => {
            "the cluster has a node of an earlier release; upgrade all nodes first".to_owned()
        }
        Some((action, None)) => format!("type {} has no action {action:?}", env.definition.name),
        Some((action, Some(found))) if found.read_only => {
            format!("its action {action} is read-only")
        }
        Some(_) => return Ok(()),
    };
    let text = format!("timer {name:?} cannot be changed: {problem}. The turn was discarded");
    Err(CallError::new(ErrorKind::InvalidHostAnswer, text))
}

/// Builds the next call of a chain, with this actor as its caller and the metadata of the current call.
pub(super) fn next_item(
    env: Env<'_>,
    call: &Call,
    reply: &Payload,
    mut next: NextCall,
) -> Result<CallItem, CallError> {
    let target = in_system(env, next.target);
    let mut hops = call.hops.as_deref().cloned().unwrap_or_default();
    hops.push(Hop { actor: own_id(env), action: call.action.clone() });
    let waiting_actors =
        call.lineage.as_ref().map(|lineage| lineage.chain.as_slice()).unwrap_or_default();
    let is_visited = hops.iter().any(|hop| hop.actor == target && hop.action == next.action);
    if is_visited || waiting_actors.contains(&target) {
        return Err(CallError::new(
            ErrorKind::CallCycle,
            format!(
                "the pipe or forward to action {} of actor {target} would form a cycle: either the call has already \
                 passed through that action, or that actor is waiting for the call's result. The turn was discarded",
                next.action
            ),
        ));
    }
    if hops.len() > limits::HOPS_MAX {
        let text = "the chain of pipes and forwards has reached the maximum number of hops; the turn was discarded";
        return Err(CallError::new(ErrorKind::ChainTooLong, text).with("limit", limits::HOPS_MAX));
    }
    if call.is_awaited() {
        next.request_id.push_str(AWAITED_ID_SUFFIX);
    }
    Ok(CallItem {
        target,
        action: next.action,
        argument: if next.forwards { call.argument.clone() } else { reply.clone() },
        created_at: id_time_or_now(env, &next.request_id),
        request_id: next.request_id,
        metadata: call.metadata.clone(),
        hops,
        chain: waiting_actors.to_vec(),
    })
}

fn own_id(env: Env<'_>) -> ActorId {
    ActorId {
        system: env.system.into(),
        actor_type: env.definition.name.as_str().into(),
        key: env.key.into(),
    }
}

fn in_system(env: Env<'_>, mut target: ActorId) -> ActorId {
    if target.system.is_empty() {
        target.system = env.system.into();
    }
    target
}

fn id_time_or_now(env: Env<'_>, id: &str) -> Millis {
    match id_timestamp(id) {
        Millis(0) => env.wall,
        id_time => id_time,
    }
}
