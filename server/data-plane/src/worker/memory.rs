//! Reports a worker's memory use to the node's budget, and evicts idle actors early when memory is short.

use callboard_types::{Tick, limits};

use super::{commits, executor::Executor};
use crate::{budget::MemoryCategory, workers::Slot};

/// The most table slots that one tick examines, so that eviction does not delay calls.
const SLOTS_PER_TICK: usize = 16_384;

#[derive(Debug, Default)]
pub(super) struct MemoryMonitor {
    /// The last reported overhead of calls and activations, in bytes.
    reported: i64,
    /// The last reported overhead of the backlog, in bytes.
    backlog_reported: i64,
    /// The table index at which the next search for idle actors starts.
    cursor: usize,
}

impl MemoryMonitor {
    pub(super) fn on_tick(&mut self, executor: &mut Executor, calls_held: usize) {
        let Executor { cx, table, backlog, .. } = executor;
        let overhead = calls_held * limits::MEMORY_PER_CALL_BYTES
            + table.len() * limits::MEMORY_PER_ACTOR_BYTES;
        let overhead = i64::try_from(overhead).unwrap_or(i64::MAX);
        cx.budget.adjust(MemoryCategory::Small, overhead - self.reported);
        self.reported = overhead;
        let stored_calls = backlog.len();
        cx.metrics.backlog(stored_calls);
        let overhead = stored_calls.saturating_mul(limits::MEMORY_PER_STORED_CALL_BYTES);
        let overhead = i64::try_from(overhead).unwrap_or(i64::MAX);
        cx.budget.adjust(MemoryCategory::Backlog, overhead - self.backlog_reported);
        self.backlog_reported = overhead;
        if cx.shards.worker == 0 {
            cx.budget.report();
        }
        let excess = cx.budget.above(limits::MEMORY_IDLE_EVICT_PERCENT);
        if excess > 0 {
            // Each worker frees an equal share. Any remainder is shared out again at the next tick.
            let share = excess / cx.shards.workers.count() as u64 + 1;
            self.evict_idle(executor, share);
        }
    }

    /// Evicts idle actors, least recently used first, until `bytes` are freed. An actor with unsaved state is saved now and
    /// evicted at a later tick.
    fn evict_idle(&mut self, executor: &mut Executor, bytes: u64) {
        let mut idle: Vec<(Tick, Slot, u64)> = Vec::new();
        let (slots, next) = executor.table.slots_from(self.cursor, SLOTS_PER_TICK);
        self.cursor = next;
        for slot in slots {
            executor.step_untouched(slot, |activation, env, _| {
                if let Some(since) = activation.idle_since(env) {
                    let state = activation.state_bytes();
                    idle.push((since, slot, (state + limits::MEMORY_PER_ACTOR_BYTES) as u64));
                }
            });
        }
        idle.sort_unstable_by_key(|(since, ..)| *since);
        let mut freed = 0;
        for (_, slot, size) in idle {
            if freed >= bytes {
                break;
            }
            freed += size;
            commits::save_snapshot(executor, slot, true);
            if executor.step(slot, |activation, _, _| activation.prepare_eviction()) == Some(true) {
                executor.evict(slot);
                executor.cx.metrics.evicted_early();
            }
        }
    }
}
