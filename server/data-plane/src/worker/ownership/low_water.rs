//! Raises the low-water marks of claimed shards, so that the store can delete expired outcomes.
//!
//! A shard's *low-water mark* is a time. Calls that were created before it are rejected as too old, so their outcomes
//! are no longer needed for deduplication.

use callboard_statestore::ShardClaim;
use callboard_types::{Durability, Tick};

use super::steady_clock::SteadyClock;
use crate::{
    store::ReadJob,
    worker::{actor_type::ClaimState, context::Context},
};

/// How far a low-water mark may fall behind its target before it is raised, in milliseconds. Marks are not raised
/// continuously, because each raise costs one transaction per type.
const LAG_MAX_MS: i64 = 30_000;
/// The interval between checks, in milliseconds. Each check visits every shard of every type.
const CHECK_INTERVAL_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct LowWater {
    /// A clock that limits forward jumps. A low-water mark can never be lowered, so a mark that was set far in the
    /// future would make the shard reject every new call.
    clock: SteadyClock,
    next_check: Tick,
}

impl LowWater {
    pub(super) fn new(now: Tick) -> Self {
        Self { clock: SteadyClock::new(now), next_check: now }
    }

    /// Raises the low-water marks that are more than [`LAG_MAX_MS`] behind.
    pub(super) fn raise(&mut self, cx: &mut Context) {
        if cx.round.now < self.next_check {
            return;
        }
        self.next_check = cx.round.now.plus_millis(CHECK_INTERVAL_MS);
        let time = self.clock.follow(cx.round.now, cx.round.wall);
        let node = cx.shards.node;
        for actor_type in cx.shards.types_mut() {
            let runtime = &actor_type.runtime;
            if runtime.definition.durability == Durability::Volatile {
                continue;
            }
            let target = time.plus(-runtime.definition.outcomes_ms());
            let mut claims = Vec::new();
            for (state, number) in actor_type.shards.iter_mut().zip(0_u32..) {
                if state.claim == ClaimState::Held && state.low_water.plus(LAG_MAX_MS) < target {
                    // The worker must reject old calls before the store deletes their outcomes.
                    state.low_water = target;
                    let shard = runtime.view.shard_id(number);
                    claims.push(ShardClaim { shard, epoch: state.epoch, node });
                }
            }
            if !claims.is_empty() {
                cx.out.read(ReadJob::RaiseLowWater { claims, to: target });
            }
        }
    }
}
