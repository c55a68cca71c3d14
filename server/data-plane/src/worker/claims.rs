//! Requests claims of shards. A claim writes the shard's fence row and reads its accepted calls. It must succeed before the
//! shard serves a durable call.

use callboard_statestore::ShardClaim;
use callboard_types::{Durability, Epoch};

use super::{actor_type::ClaimState, context::Context};
use crate::{catalog::TypeShard, store::ReadJob};

/// Claims one shard, unless it is claimed or being claimed.
pub(super) fn claim_shard(cx: &mut Context, shard: TypeShard) {
    claim(cx, shard.0, [shard.1]);
}

/// Claims all unclaimed shards of a type that this worker owns.
pub(super) fn claim_type(cx: &mut Context, type_id: u32) {
    let Some(actor_type) = cx.shards.actor_type(type_id) else { return };
    if actor_type.runtime.definition.durability == Durability::Volatile {
        return;
    }
    let served = actor_type.shards.iter().zip(0_u32..).filter(|(state, number)| {
        let owned = state.epoch != Epoch::ZERO && !state.moving;
        owned && cx.shards.is_assigned((type_id, *number))
    });
    let numbers: Vec<u32> = served.map(|(_, number)| number).collect();
    claim(cx, type_id, numbers);
}

/// Like [`claim_type`], and returns the shards whose claims have already succeeded.
pub(super) fn claim_and_list(cx: &mut Context, type_id: u32) -> Vec<u32> {
    claim_type(cx, type_id);
    let count = cx.shards.actor_type(type_id).map_or(0, |it| it.shards.len());
    (0..).take(count).filter(|shard| cx.shards.serves((type_id, *shard))).collect()
}

fn claim(cx: &mut Context, type_id: u32, shards: impl IntoIterator<Item = u32>) {
    let number = cx.shards.next_claim();
    let node = cx.shards.node;
    let Some(actor_type) = cx.shards.actor_type_mut(type_id) else { return };
    let mut claims = Vec::new();
    for shard in shards {
        let state = &mut actor_type.shards[shard as usize];
        if state.claim == ClaimState::Unclaimed {
            state.claim = ClaimState::Claiming;
            state.claim_number = number;
            let id = actor_type.runtime.view.shard_id(shard);
            claims.push(ShardClaim { shard: id, epoch: state.epoch, node });
        }
    }
    if !claims.is_empty() {
        cx.out.read(ReadJob::Claim { type_id, number, claims });
    }
}
