//! Limits the background turns in progress, so that a backlog waits in the mailboxes.
//!
//! Hosts and the commit writer work in arrival order. Once a background turn has been dispatched, an interactive call can
//! no longer overtake it. A turn therefore counts against a limit from its dispatch until its commit.

use std::{collections::VecDeque, sync::Arc};

use callboard_types::Tick;
use hashbrown::HashMap;

use crate::{
    priority::NodeArrivals,
    session::SessionLink,
    worker::{context::Context, table::Table},
    workers::Slot,
};

/// The lowest limit, in turns.
const LIMIT_MIN: u64 = 16;
/// The limit is one turn for this many microseconds of a commit's duration. A distant database needs more turns in progress
/// for the same throughput, and its callers notice them less.
const MICROS_PER_TURN: u64 = 100;
/// The factor by which the limit is higher while no client makes interactive calls.
const QUIET_FACTOR: u64 = 64;
/// How long an interactive call keeps the limit low, in milliseconds.
const CONTENDED_MS: u64 = 250;
/// The limit grows by one turn for this many one-way calls of the last two ticks. New work thus runs as fast as it
/// arrives, and the limit itself never causes a backlog.
const ARRIVALS_PER_TURN: u64 = 4;
/// A run stops counting after this many milliseconds at its host, until its results arrive. Such actions usually wait for
/// I/O, and only the host's credit should limit their concurrency.
const SLOW_RUN_MS: u64 = 2;

/// The background turns in progress on one worker.
#[derive(Debug)]
pub(super) struct Pacer {
    arrivals: Arc<NodeArrivals>,
    /// The node's count of one-way calls at the last two ticks, oldest first.
    one_way_at_ticks: [u64; 2],
    limit: usize,
    runs: HashMap<Slot, BackgroundRun>,
    /// The sum of [`BackgroundRun::counted`].
    counted: usize,
    /// The times at which runs become slow, in order.
    slow_at: VecDeque<(Tick, Slot)>,
}

/// The latest background run of one actor.
#[derive(Debug)]
struct BackgroundRun {
    link: Arc<SessionLink>,
    slow_at: Tick,
    /// The turns that hold credit of `link`.
    at_host: u32,
    /// The actor's turns that count against the limit.
    counted: usize,
}

impl Pacer {
    pub(super) fn new(arrivals: Arc<NodeArrivals>) -> Self {
        Self {
            arrivals,
            one_way_at_ticks: [0; 2],
            limit: 0,
            runs: HashMap::new(),
            counted: 0,
            slow_at: VecDeque::new(),
        }
    }

    /// Sets the limit for this round, and stops counting the runs that have become slow.
    pub(super) fn refresh(&mut self, cx: &mut Context, table: &Table) {
        let now = cx.round.now;
        self.arrivals.add(std::mem::take(&mut cx.arrivals), now);
        let base = (cx.out.commit_micros() / MICROS_PER_TURN).max(LIMIT_MIN);
        let interactive_at = self.arrivals.interactive_at();
        let is_contended = interactive_at.is_some_and(|at| now < at.plus_millis(CONTENDED_MS));
        let limit = if cx.out.store_is_down() {
            // Turns that cannot commit must not block volatile actors.
            u64::MAX
        } else if is_contended {
            let recent_one_way = self.arrivals.one_way() - self.one_way_at_ticks[0];
            (base + recent_one_way / ARRIVALS_PER_TURN).min(base * QUIET_FACTOR)
        } else {
            base * QUIET_FACTOR
        };
        self.limit = usize::try_from(limit).unwrap_or(usize::MAX);
        while let Some((_, slot)) = self.slow_at.pop_front_if(|(at, _)| *at <= now) {
            self.recount(table, slot, now);
        }
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.counted < self.limit
    }

    /// Returns the length of the longest run. It may exceed the free capacity, because short runs are inefficient.
    pub(super) fn run_turns_max(&self) -> usize {
        self.limit
    }

    /// Returns when capacity may become free without any message.
    pub(super) fn next_wake(&self) -> Tick {
        self.slow_at.front().map_or(Tick::NEVER, |(at, _)| *at)
    }

    /// Counts a background run that was just dispatched.
    pub(super) fn started(
        &mut self,
        table: &Table,
        slot: Slot,
        link: Arc<SessionLink>,
        turns: u32,
        now: Tick,
    ) {
        self.forget(slot);
        let slow_at = now.plus_millis(SLOW_RUN_MS);
        link.add_background(turns);
        self.runs.insert(slot, BackgroundRun { link, slow_at, at_host: turns, counted: 0 });
        self.slow_at.push_back((slow_at, slot));
        self.recount(table, slot, now);
    }

    /// Stops counting an actor's turns.
    pub(super) fn forget(&mut self, slot: Slot) {
        if !self.runs.is_empty()
            && let Some(run) = self.runs.remove(&slot)
        {
            run.link.remove_background(run.at_host);
            self.counted -= run.counted;
        }
    }

    /// Reads an actor's turns from its activation again. Turns can end in many ways, and this covers them all.
    pub(super) fn recount(&mut self, table: &Table, slot: Slot, now: Tick) {
        let Some(run) = self.runs.get_mut(&slot) else { return };
        let (running, settled) =
            table.get(slot).map_or((0, 0), |entry| entry.activation.turns_in_progress());
        if running + settled == 0 {
            return self.forget(slot);
        }
        let ended = run.at_host.saturating_sub(super::to_u32(running));
        run.link.remove_background(ended);
        run.at_host -= ended;
        let counted = settled + if now < run.slow_at { running } else { 0 };
        self.counted = self.counted + counted - std::mem::replace(&mut run.counted, counted);
    }

    pub(super) fn on_tick(&mut self, table: &Table, now: Tick) {
        self.one_way_at_ticks = [self.one_way_at_ticks[1], self.arrivals.one_way()];
        // The dispatcher does not see the activations that are evicted with their shard.
        for slot in self.runs.keys().copied().collect::<Vec<_>>() {
            self.recount(table, slot, now);
        }
    }
}
