//! Releases shards that are moving to another node. Each release is reported to the control plane repeatedly, until the
//! cluster view reflects it.
//!
//! A moving shard starts no turn. Its waiting calls are redirected at once. Running turns have a short timeout, and
//! commits and snapshots have a longer timeout. When no activation is left, the shard is reported as released.

use std::{collections::BTreeMap, sync::Arc};

use callboard_types::{Epoch, ShardId, Tick};

use crate::{
    catalog::TypeShard,
    ports::Directory,
    worker::{actor_type::ClaimState, commits, context::Context, executor::Executor},
    workers::Slot,
};

/// How long running turns may take to finish, in milliseconds. After that they are cancelled, and the next owner runs them.
const TURNS_TIMEOUT_MS: u64 = 2_000;
/// The same for a workflow's step that has a single attempt, and would fail. Calls to the shard wait meanwhile.
const SINGLE_ATTEMPT_TIMEOUT_MS: u64 = 8_000;
/// How long to wait for commits and snapshots, in milliseconds. Giving up loses nothing that was acknowledged: the fence
/// rejects late writes, and the next owner decides the outcome of their calls.
const WRITES_TIMEOUT_MS: u64 = 10_000;
/// The interval between polls of a moving shard's activations, in milliseconds.
const POLL_INTERVAL_MS: u64 = 2;
/// The most activations that one round polls, so that other shards are still served.
const POLLS_PER_ROUND: usize = 4_096;
/// The interval at which a report is repeated until the control plane acts on it, in milliseconds.
const REPORT_INTERVAL_MS: u64 = 1_000;

const _: () = assert!(TURNS_TIMEOUT_MS < WRITES_TIMEOUT_MS);
const _: () = assert!(SINGLE_ATTEMPT_TIMEOUT_MS < WRITES_TIMEOUT_MS);

/// The moves in progress, and the reports that the control plane has not acted on yet.
#[derive(Debug)]
pub(super) struct Moves {
    directory: Arc<dyn Directory>,
    moving: BTreeMap<TypeShard, Move>,
    /// Released shards, each with the epoch that was released.
    released: BTreeMap<TypeShard, Epoch>,
    /// Shards whose fence row is ahead of the cluster view, each with the stored epoch.
    epoch_too_low: BTreeMap<TypeShard, Epoch>,
    next_poll: Tick,
    next_report: Tick,
}

#[derive(Debug)]
struct Move {
    since: Tick,
    /// The activations that are still in memory.
    remaining: Vec<Slot>,
}

impl Moves {
    pub(super) fn new(directory: Arc<dyn Directory>) -> Self {
        Self {
            directory,
            moving: BTreeMap::new(),
            released: BTreeMap::new(),
            epoch_too_low: BTreeMap::new(),
            next_poll: Tick::NEVER,
            next_report: Tick::default(),
        }
    }

    /// Returns the time of the next poll, or [`Tick::NEVER`] if no shard is moving.
    pub(super) fn next_wake(&self) -> Tick {
        self.next_poll
    }

    /// Forgets a shard whose epoch has ended.
    pub(super) fn forget(&mut self, shard: TypeShard) {
        self.moving.remove(&shard);
        self.released.remove(&shard);
        self.epoch_too_low.remove(&shard);
    }

    /// Starts moving a shard with these activations. Returns false if it has already been released.
    pub(super) fn begin(&mut self, cx: &mut Context, shard: TypeShard, slots: Vec<Slot>) -> bool {
        if self.released.contains_key(&shard) {
            return false;
        }
        let Some(state) = cx.shards.get_mut(shard) else { return false };
        state.moving = true;
        if state.claim == ClaimState::Claiming {
            // The result of the claim will be ignored.
            state.claim = ClaimState::Unclaimed;
        }
        self.moving.insert(shard, Move { since: cx.round.now, remaining: slots });
        self.next_poll = cx.round.now;
        true
    }

    /// Resumes serving a shard whose move was cancelled. The shard is claimed again, which reloads the accepted calls
    /// that were dropped from memory.
    ///
    /// A shard that has already been released is not resumed in the same epoch. The control plane raises the epoch when
    /// it receives the release, even if the shard stays on this node.
    pub(super) fn cancel(&mut self, executor: &mut Executor, shard: TypeShard, slots: &[Slot]) {
        if self.released.contains_key(&shard) {
            return;
        }
        self.moving.remove(&shard);
        let Some(state) = executor.cx.shards.get_mut(shard) else { return };
        state.moving = false;
        if state.claim == ClaimState::Held {
            state.claim = ClaimState::Unclaimed;
        }
        slots.iter().for_each(|slot| executor.touch(*slot));
    }

    /// Polls the moving shards, and reports those that have no activation left.
    pub(super) fn advance(&mut self, executor: &mut Executor) {
        let now = executor.cx.round.now;
        if now < self.next_poll {
            return;
        }
        let mut polls_left = POLLS_PER_ROUND;
        let mut released = Vec::new();
        self.moving.retain(|shard, Move { since, remaining }| {
            let polled = remaining.split_off(remaining.len().saturating_sub(polls_left));
            polls_left -= polled.len();
            remaining.extend(polled.into_iter().filter(|slot| !try_evict(executor, *slot, *since)));
            if remaining.is_empty() {
                let epoch = executor.cx.shards.epoch(*shard);
                self.released.insert(*shard, epoch);
                executor.cx.metrics.released();
                released.extend(executor.cx.shards.id(*shard).map(|id| (id, epoch)));
            }
            !remaining.is_empty()
        });
        self.next_poll = match self.moving.is_empty() {
            true => Tick::NEVER,
            false if polls_left == 0 => now,
            false => now.plus_millis(POLL_INTERVAL_MS),
        };
        if !released.is_empty() {
            self.directory.released(released);
        }
    }

    /// Asks the control plane for an epoch above the one that the store holds.
    pub(super) fn report_epoch_too_low(&mut self, shard: TypeShard, id: ShardId, stored: Epoch) {
        self.epoch_too_low.insert(shard, stored);
        self.directory.epoch_too_low(vec![(id, stored)]);
    }

    /// Repeats the reports that the control plane has not acted on.
    pub(super) fn repeat_reports(&mut self, cx: &Context) {
        if cx.round.now < self.next_report {
            return;
        }
        self.next_report = cx.round.now.plus_millis(REPORT_INTERVAL_MS);
        let with_ids = |shards: &BTreeMap<TypeShard, Epoch>| -> Vec<(ShardId, Epoch)> {
            shards.iter().filter_map(|(at, epoch)| Some((cx.shards.id(*at)?, *epoch))).collect()
        };
        let released = with_ids(&self.released);
        let too_low = with_ids(&self.epoch_too_low);
        if !released.is_empty() {
            self.directory.released(released);
        }
        if !too_low.is_empty() {
            self.directory.epoch_too_low(too_low);
        }
    }
}

/// Winds down an activation of a shard that has been moving since `since`. Returns true once it has been evicted.
fn try_evict(executor: &mut Executor, slot: Slot, since: Tick) -> bool {
    let now = executor.cx.round.now;
    executor.step_untouched(slot, |activation, _, fx| {
        let timeout_ms = if activation.runs_single_attempt() {
            SINGLE_ATTEMPT_TIMEOUT_MS
        } else {
            TURNS_TIMEOUT_MS
        };
        if since.plus_millis(timeout_ms) <= now {
            activation.abandon_turns(now, fx);
        } else {
            activation.hand_back_waiting(now, fx);
        }
    });
    commits::save_snapshot(executor, slot, true);
    let Some(entry) = executor.table.get(slot) else { return true };
    if !entry.activation.can_hand_over() {
        if now < since.plus_millis(WRITES_TIMEOUT_MS) {
            return false;
        }
        tracing::warn!(actor = ?executor.actor_id(slot), "releasing the shard before the actor's writes have completed");
        executor.step_untouched(slot, |activation, _, fx| activation.hand_back_all(now, fx));
    }
    executor.evict(slot);
    true
}
