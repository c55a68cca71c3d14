//! Reports a worker's background work to the test clock.

use super::{
    actor_type::ClaimState, admission::Admission, broadcasts::Broadcasts, context::Context,
    executor::Executor, table::Entry,
};
use crate::{activation::machine::Condition, activity::Activity};

/// Builds the report. It visits every activation, which is acceptable on a node for tests.
#[cold]
pub(super) fn report(
    executor: &Executor,
    admission: &Admission,
    broadcasts: &Broadcasts,
) -> Activity {
    let Executor { cx, table, backlog, deliveries, .. } = executor;
    let mut shards = cx.shards.types().flat_map(|actor_type| &actor_type.shards);
    let waits = shards.any(|shard| shard.claim == ClaimState::Claiming)
        || !admission.is_empty()
        || !cx.out.is_idle()
        || backlog.len() > 0;
    let unfinished = missing_host(executor)
        .or_else(|| unfinished_projection(cx))
        .or_else(|| waits.then(|| "calls are waiting for the store".to_owned()));
    (table.slots().filter_map(|slot| of_actor(cx, table.get(slot)?)))
        .fold(Activity::IDLE, Activity::merge)
        .merge(deliveries.activity(cx))
        .merge(broadcasts.activity(cx))
        .merge(Activity { unfinished, ..Activity::IDLE })
}

/// Describes a type without a host that has pending deliveries. Skipping their retry delays would never end.
fn missing_host(Executor { cx, unhosted, .. }: &Executor) -> Option<String> {
    let (shard, _) = unhosted.actors().find(|(shard, _)| !cx.shards.has_host(shard.0))?;
    let name = &cx.shards.actor_type(shard.0)?.runtime.view.name;
    Some(format!("calls are due, but no host of type {name} is connected"))
}

fn unfinished_projection(cx: &Context) -> Option<String> {
    let building = cx.shards.types().find(|it| it.runtime.queries.projection.build().is_some())?;
    Some(format!("the projection {} is being built", building.runtime.view.name))
}

fn of_actor(cx: &Context, entry: &Entry) -> Option<Activity> {
    let env = cx.shards.actor_type(entry.type_id)?.env(cx, entry.shard, &entry.key);
    let actor = &entry.activation;
    let name = &env.definition.name;
    let key = env.key.escape_debug();
    let unfinished = match actor.unfinished_call(env.now) {
        Some(call) if actor.condition(env) == Condition::NoHost => {
            Some(format!("no connected host has the action {:?} of {name}/{key}", call.action))
        }
        Some(call) => {
            Some(format!("the action {:?} of {name}/{key} has not finished", call.action))
        }
        None => actor.waits_for_store().then(|| format!("{name}/{key} is waiting for the store")),
    };
    Some(Activity { unfinished, next_due: actor.next_due(env), progress: 0 })
}
