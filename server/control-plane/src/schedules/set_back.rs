//! Decides when the leader scans for due times that lie too far ahead because the clock was set back. Pure.
//!
//! One scan is not enough. A proposal that was computed before the clock changed can commit after the scan, and then
//! stores such a time again or makes the scan's correction stale. A correction can also fail to commit.

use callboard_types::{Millis, Tick};

use crate::propose::PROPOSAL_TIMEOUT;

/// How long scans continue after the clock was set back, in milliseconds. A change may wait for one proposal before its own.
const SCAN_PERIOD_MS: u64 = 2 * 1_000 * PROPOSAL_TIMEOUT.as_secs();

/// The state of one node's scans.
#[derive(Debug, Default)]
pub(super) struct SetBackScans {
    last_seen: Millis,
    scan_until: Tick,
    /// True if this node's latest scan as the leader found nothing to correct.
    clean: bool,
}

impl SetBackScans {
    /// Takes the cluster's time and the monotonic time. True if this node must scan now.
    pub(super) fn is_due(&mut self, now: Millis, tick: Tick, leads: bool) -> bool {
        if now < std::mem::replace(&mut self.last_seen, now) {
            self.scan_until = tick.plus_millis(SCAN_PERIOD_MS);
            self.clean = false;
        }
        // A new leader does not know what the previous one corrected.
        self.clean &= leads;
        leads && (!self.clean || tick < self.scan_until)
    }

    /// Records a scan. The scan after one with corrections checks that they were applied.
    pub(super) fn scanned(&mut self, corrections: usize) {
        self.clean = corrections == 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    fn at(millis: u64) -> Tick {
        Tick::default().plus_millis(millis)
    }

    #[test]
    fn a_new_leader_scans_until_nothing_is_left_to_correct() {
        let mut scans = SetBackScans::default();
        assert!(!scans.is_due(Millis(1), at(1), false));
        assert!(scans.is_due(Millis(2), at(2), true));
        scans.scanned(1);
        assert!(scans.is_due(Millis(3), at(3), true), "the correction may have been lost");
        scans.scanned(0);
        assert!(!scans.is_due(Millis(4), at(4), true));
        assert!(!scans.is_due(Millis(5), at(5), false));
        assert!(scans.is_due(Millis(6), at(6), true), "it leads again");
    }

    #[test]
    fn scans_continue_while_proposals_from_before_the_change_can_commit() {
        let mut scans = SetBackScans::default();
        assert!(scans.is_due(Millis(HOUR), at(0), true));
        scans.scanned(0);
        for elapsed in [500, 1_000, SCAN_PERIOD_MS] {
            assert!(scans.is_due(Millis(0), at(elapsed), true), "after {elapsed} ms");
            scans.scanned(0);
        }
        assert!(!scans.is_due(Millis(1), at(SCAN_PERIOD_MS + 500), true));
    }
}
