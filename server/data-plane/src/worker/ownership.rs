//! The life cycle of a worker's shards: gaining, claiming, moving and losing them.
//!
//! Everything that a shard's activations hold belongs to one epoch. When the epoch ends, the activations are evicted
//! and their calls are routed again:
//!
//! - If this node still owns the shard, the calls return to this worker.
//! - Otherwise, calls from local callers go to the forwarding queue, and forwarded calls go back to the node that sent
//!   them.

mod low_water;
mod moves;
mod steady_clock;

use std::{collections::BTreeSet, sync::Arc};

use callboard_statestore::ClaimResult;
use callboard_types::{Epoch, Tick};

use super::{
    actor_type::{ClaimState, ShardState},
    admission::Admission,
    broadcasts::Broadcasts,
    claims,
    deliveries::first_sequence,
    executor::Executor,
    shards::ShardChange,
};
use crate::{
    catalog::TypeShard,
    ports::Directory,
    workers::{ClaimedShard, Slot},
};
use low_water::LowWater;
use moves::Moves;

/// The number of ticks in which the background claims should visit all types, and the most types per tick.
const CLAIM_CYCLE_TICKS: u32 = 20;
const CLAIM_TYPES_MAX: u32 = 16;

/// The components that hold per-shard state and must follow changes of ownership.
#[derive(Debug)]
pub(super) struct ShardUsers<'a> {
    pub(super) executor: &'a mut Executor,
    pub(super) admission: &'a mut Admission,
    pub(super) broadcasts: &'a mut Broadcasts,
}

/// Applies changes of shard ownership.
#[derive(Debug)]
pub(super) struct Ownership {
    moves: Moves,
    low_water: LowWater,
    /// The type that was last claimed in the background.
    claim_cursor: u32,
    /// The number of types that the background claims have not visited since the last catalog.
    unvisited: u32,
}

impl Ownership {
    pub(super) fn new(directory: Arc<dyn Directory>, now: Tick) -> Self {
        Self {
            moves: Moves::new(directory),
            low_water: LowWater::new(now),
            claim_cursor: 0,
            unvisited: 0,
        }
    }

    pub(super) fn next_wake(&self) -> Tick {
        self.moves.next_wake()
    }

    pub(super) fn is_claiming(&self) -> bool {
        self.unvisited > 0
    }

    /// Advances the planned moves. Called at the end of each round.
    pub(super) fn advance(&mut self, executor: &mut Executor) {
        self.moves.advance(executor);
    }

    pub(super) fn on_tick(&mut self, executor: &mut Executor) {
        // Claim the shards of a few types per tick, even if they get no calls. Only a claimed shard raises its
        // low-water mark, and the store deletes an outcome only once the marks of all shards have passed it.
        // A claim also finds the stored work of a type without a host, which an autoscaler needs to see.
        let types = executor.cx.shards.type_ids();
        for _ in 0..types.div_ceil(CLAIM_CYCLE_TICKS).min(CLAIM_TYPES_MAX) {
            self.claim_cursor = (self.claim_cursor + 1) % types;
            start_type(executor, self.claim_cursor);
            self.unvisited = self.unvisited.saturating_sub(1);
        }
        self.moves.repeat_reports(&executor.cx);
        self.low_water.raise(&mut executor.cx);
    }

    /// Applies the changes of a new catalog, and drops the types that it no longer lists.
    pub(super) fn on_catalog(&mut self, users: &mut ShardUsers<'_>, changes: Vec<ShardChange>) {
        self.apply(users, changes);
        self.unvisited = users.executor.cx.shards.type_ids();
        // A removed type must not be claimed again. Its low-water marks would never rise, which would stop the deletion
        // of expired outcomes for all types.
        for (type_id, changes) in users.executor.cx.shards.removed_types() {
            self.apply(users, changes);
            users.executor.cx.shards.remove_type(type_id);
            users.executor.stats.remove_type(type_id);
        }
    }

    /// Applies changes of shard ownership: resets a shard whose epoch has ended, and begins or cancels moves.
    fn apply(&mut self, users: &mut ShardUsers<'_>, changes: Vec<ShardChange>) {
        let ShardUsers { executor, admission, broadcasts } = users;
        let shards = changes.iter().map(|change| change.shard);
        let owned = shards.filter(|shard| executor.cx.shards.epoch(*shard) != Epoch::ZERO);
        let mut activations = executor.table.slots_by_shard(&owned.collect());
        let mut types = BTreeSet::new();
        for ShardChange { shard, epoch, moving } in changes {
            let mut slots = activations.remove(&shard).unwrap_or_default();
            let Some(state) = executor.cx.shards.get_mut(shard) else { continue };
            let epoch_ended = state.epoch != epoch;
            if epoch_ended || moving {
                executor.deliveries.close(shard);
            }
            if epoch_ended {
                *state = ShardState { epoch, moving, ..ShardState::default() };
                executor.backlog.forget(shard);
                executor.unhosted.forget_shard(shard);
                self.moves.forget(shard);
                broadcasts.forget(shard);
                evict_all(executor, &std::mem::take(&mut slots));
                admission.readmit(executor, shard);
            }
            if moving {
                if self.moves.begin(&mut executor.cx, shard, slots) {
                    broadcasts.forget(shard);
                    admission.readmit(executor, shard);
                }
            } else if !epoch_ended {
                self.moves.cancel(executor, shard, &slots);
            }
            types.insert(shard.0);
        }
        for type_id in types {
            if executor.cx.shards.has_host(type_id) {
                start_type(executor, type_id);
            }
        }
    }

    /// Applies the results of the claim with this number. A result for another epoch or for an abandoned claim is stale
    /// and is ignored.
    pub(super) fn on_claimed(
        &mut self,
        users: &mut ShardUsers<'_>,
        (type_id, number): (u32, u64),
        results: Vec<ClaimedShard>,
    ) {
        for ClaimedShard { shard, epoch, claimed, inbox, last_row } in results {
            let shard = (type_id, shard);
            let executor = &mut *users.executor;
            let has_host = executor.cx.shards.has_host(type_id);
            let Some(state) = executor.cx.shards.get_mut(shard) else { return };
            let is_pending = state.claim == ClaimState::Claiming && state.claim_number == number;
            if state.epoch != epoch || !is_pending {
                continue;
            }
            match claimed {
                ClaimResult::Held { low_water } => {
                    let next_sequence = inbox.last().map_or(1, |call| call.sequence + 1);
                    state.claim = ClaimState::Held;
                    state.served_since = executor.cx.round.now;
                    state.has_had_host = has_host;
                    state.low_water = state.low_water.max(low_water);
                    state.next_sequence = state.next_sequence.max(next_sequence);
                    // A row that this worker has numbered in the epoch may have been committed after the claim's read.
                    let is_empty = last_row == 0 && state.next_row <= first_sequence(epoch);
                    state.next_row = state.next_row.max(last_row + 1).max(first_sequence(epoch));
                    executor.deliveries.open(&mut executor.cx, shard, epoch, is_empty);
                    executor.backlog.add_stored(shard, inbox);
                    users.broadcasts.open(&mut executor.cx, shard);
                    users.admission.readmit(executor, shard);
                }
                ClaimResult::Lost { stored } => self.on_fence_lost(users, shard, stored),
            }
        }
        let ShardUsers { executor, admission, .. } = users;
        executor.backlog.read(&mut executor.cx, false, |shard| admission.has_parked(shard));
        executor.activate_residents(type_id);
    }

    /// Stops serving a shard because the store's fence row no longer matches this node's claim. `stored` is the epoch
    /// in that row. The shard's calls wait until the cluster view shows where they must go.
    pub(super) fn on_fence_lost(
        &mut self,
        users: &mut ShardUsers<'_>,
        shard: TypeShard,
        stored: Epoch,
    ) {
        let executor = &mut *users.executor;
        let Some(id) = executor.cx.shards.id(shard) else { return };
        let Some(state) = executor.cx.shards.get_mut(shard) else { return };
        let epoch = state.epoch;
        tracing::warn!(shard = %id, %epoch, %stored, "the shard's fence row holds a different epoch or node");
        if stored < epoch {
            // No other node has the shard: the row was never written, or the store lost it. Claim it again.
            state.claim = ClaimState::Unclaimed;
        } else {
            // Another node has claimed the shard, with a higher epoch or the same one. In both cases, the control plane
            // must assign an epoch above the stored one.
            state.claim = ClaimState::Lost;
            self.moves.report_epoch_too_low(shard, id, stored);
        }
        users.broadcasts.forget(shard);
        executor.deliveries.close(shard);
        let slots = executor.table.slots_by_shard(&BTreeSet::from([shard])).remove(&shard);
        evict_all(executor, &slots.unwrap_or_default());
    }
}

/// Claims the shards of a type and activates its resident actors, so that stored work resumes without a new call.
pub(super) fn start_type(executor: &mut Executor, type_id: u32) {
    claims::claim_type(&mut executor.cx, type_id);
    executor.activate_residents(type_id);
}

/// Evicts activations whose epoch has ended, and routes their calls again.
fn evict_all(executor: &mut Executor, slots: &[Slot]) {
    for slot in slots {
        executor.step_untouched(*slot, |activation, env, fx| activation.hand_back_all(env.now, fx));
        executor.evict(*slot);
    }
}
