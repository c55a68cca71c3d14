//! Delivers a channel message to the subscribed actors that are in memory, at most once and without reporting a result.

use std::{collections::BTreeSet, sync::Arc};

use callboard_types::{Kind, limits, settings::Deliver, shard::key_hash};

use crate::{
    call::{Call, ReplyTo},
    catalog::TypeShard,
    channels::{Publication, message::subscriptions},
    transcode,
    worker::{actor_type::ShardStatus, context::Context, shards::Shards, table::Table},
    workers::Slot,
};

pub(super) fn deliver(
    cx: &mut Context,
    table: &Table,
    message: &Publication,
    shards: &[TypeShard],
) {
    if cx.round.is_paused() {
        return;
    }
    let lineage = message.lineage();
    for slot in activations(&cx.shards, table, shards) {
        let Some(entry) = table.get(slot) else { continue };
        let Some(actor_type) = cx.shards.actor_type(entry.type_id) else { continue };
        let runtime = &actor_type.runtime;
        for subscription in subscriptions(runtime, &message.channel, Deliver::Active) {
            let action = &subscription.action;
            let Ok(argument) = transcode::to_argument(runtime, action, &message.payload) else {
                tracing::debug!(channel = %message.channel, id = %message.id, %action,
                    "skipping a channel message that does not match the subscribed action's argument type");
                continue;
            };
            let call = Call {
                argument,
                request_id: message.request_id(action),
                created_at: cx.round.wall,
                metadata: message.metadata_for_actors(),
                lineage: lineage.clone(),
                deadline: cx.round.now.plus_millis(limits::CALL_TIMEOUT_DEFAULT_MS),
                reply_to: ReplyTo::Scan(None),
                ..Call::of(action.as_str())
            };
            cx.out.local_calls.push_back(entry.routed(Arc::clone(runtime), call));
        }
    }
}

/// Returns the activations of those `wanted` shards that are being served.
fn activations(shards: &Shards, table: &Table, wanted: &[TypeShard]) -> Vec<Slot> {
    let served = wanted.iter().filter(|shard| shards.status(**shard) == ShardStatus::Serving);
    let mut slots = Vec::new();
    let mut keyed = BTreeSet::new();
    for shard in served.copied().collect::<BTreeSet<TypeShard>>() {
        let Some(view) = shards.actor_type(shard.0).map(|it| &it.runtime.view) else { continue };
        if view.definition.kind == Kind::Named {
            // A lookup avoids scanning the whole table for one actor.
            slots.extend(table.find(shard.0, &view.name, key_hash(&view.name)));
        } else {
            keyed.insert(shard);
        }
    }
    slots.extend(table.slots_by_shard(&keyed).into_values().flatten());
    slots
}
