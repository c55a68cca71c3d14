//! A stopwatch for asserting upper bounds on the control plane's timers, even on a busy machine.
//!
//! By design, a stall of the leader or a new election gives every node a full lease again. A bound on wall-clock time
//! is therefore only true for a machine that never stalls. This stopwatch counts ticks, and restarts after a stall.

use std::{fs::File, io::Write as _, time::Duration};

use callboard_types::{ClusterView, Tick};
use tokio::time::MissedTickBehavior;

use super::fixture::{Node, TIMEOUT};

const TICK_MILLIS: u64 = 50;
/// The shortest gap between two ticks that counts as a stall, because such a gap can cause an election. The value is
/// the shortest election timeout minus one heartbeat interval.
const STALL_MILLIS: u64 = 200;

/// Measures the time for which processor and disk have been responsive.
pub(super) struct Stopwatch {
    ticks: u64,
    last_tick: Tick,
    /// A file that is synced at every tick to detect disk stalls, which also delay votes and log entries.
    probe: File,
}

impl Stopwatch {
    pub(super) fn start() -> Self {
        let probe = tempfile::tempfile().expect("a temporary file");
        Self { ticks: 0, last_tick: Tick::now(), probe }
    }

    /// Waits until the node's view satisfies `fits`. Returns the milliseconds since the start or the last stall.
    pub(super) fn until(
        &mut self,
        node: &Node,
        what: &str,
        fits: impl Fn(&ClusterView) -> bool,
    ) -> u64 {
        let mut view = node.handle.view();
        let waiting = async {
            let period = Duration::from_millis(TICK_MILLIS);
            let mut interval = tokio::time::interval(period);
            interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
            interval.reset();
            loop {
                tokio::select! {
                    biased;
                    found = view.wait_for(|view| fits(view)) => break drop(found.expect("alive")),
                    _ = interval.tick() => self.tick(),
                }
            }
        };
        let waited = node.run(async { tokio::time::timeout(TIMEOUT, waiting).await });
        waited.unwrap_or_else(|_| panic!("node {} never saw: {what}", node.id()));
        self.ticks * TICK_MILLIS
    }

    fn tick(&mut self) {
        self.probe.write_all(b".").and_then(|()| self.probe.sync_data()).expect("the disk works");
        let now = Tick::now();
        let has_stalled = now.micros_since(self.last_tick) > STALL_MILLIS * 1_000;
        self.ticks = if has_stalled { 0 } else { self.ticks + 1 };
        self.last_tick = now;
    }
}
