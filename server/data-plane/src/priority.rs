//! Separates the calls that a caller is waiting for from background work.

use std::sync::atomic::{AtomicU64, Ordering};

use callboard_types::Tick;

/// The class of a call when it competes with calls to other actors. It never changes the order within one actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// A client or a turn is waiting for the result.
    Interactive,
    /// A one-way call, a named timer, a scheduled call or a channel message.
    Background,
}

/// The new work that one worker saw in one round.
#[derive(Clone, Copy, Debug, Default)]
pub struct Arrivals {
    /// True if a client made an interactive call.
    pub interactive: bool,
    /// The number of one-way calls that were accepted or created by turns. Rows read from the store do not count.
    pub one_way: usize,
}

/// The new work on all workers of a node. They share the store and the hosts, so one worker's backlog delays the callers of
/// all others.
#[derive(Debug, Default)]
pub struct NodeArrivals {
    /// The tick of the latest interactive call, or 0.
    interactive_at: AtomicU64,
    one_way: AtomicU64,
}

impl NodeArrivals {
    /// Adds the arrivals of one round.
    pub fn add(&self, arrivals: Arrivals, now: Tick) {
        if arrivals.interactive {
            self.interactive_at.store(now.0, Ordering::Relaxed);
        }
        if arrivals.one_way > 0 {
            self.one_way.fetch_add(arrivals.one_way as u64, Ordering::Relaxed);
        }
    }

    /// Returns when a client last made an interactive call.
    #[must_use]
    pub fn interactive_at(&self) -> Option<Tick> {
        Some(Tick(self.interactive_at.load(Ordering::Relaxed))).filter(|at| at.0 > 0)
    }

    /// Returns the number of new one-way calls since the node started.
    #[must_use]
    pub fn one_way(&self) -> u64 {
        self.one_way.load(Ordering::Relaxed)
    }
}
