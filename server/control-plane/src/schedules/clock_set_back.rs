//! Decides when the leader scans the schedules after the clock was set back. A scan corrects the due times that now lie
//! too far in the future. This module performs no I/O.
//!
//! The scan is repeated, for two reasons:
//!
//! * A firing that ended just before the clock changed can commit after the scan. It stores a new due time that was
//!   computed with the old clock, and the scan's correction does not cover that time.
//! * A correction can fail to commit.

use callboard_types::{Millis, Tick};

use crate::propose::PROPOSAL_TIMEOUT;

/// How long scans are repeated after the clock was set back, in milliseconds. It is twice the proposal timeout, because
/// a change may wait for one batch to commit before its own batch is proposed.
const SCAN_PERIOD_MS: u64 = 2 * 1_000 * PROPOSAL_TIMEOUT.as_secs();

/// The state of one node's scans.
#[derive(Debug, Default)]
pub(super) struct SetBackScans {
    last_seen: Millis,
    /// The time at which the clock was set back, and the time of the next repeat scan. `None` after the last repeat.
    repeating: Option<(Tick, Tick)>,
    /// True if this node's latest scan as the leader found nothing to correct.
    clean: bool,
}

impl SetBackScans {
    /// Returns true if this node must scan now. `now` is the cluster time and `tick` is the monotonic time.
    pub(super) fn is_due(&mut self, now: Millis, tick: Tick, leads: bool) -> bool {
        if now < std::mem::replace(&mut self.last_seen, now) {
            self.repeating = Some((tick, tick));
        }
        if let Some((since, _)) = self.repeating.filter(|(_, next)| *next <= tick) {
            // Double the pause after each scan, because a scan reads every schedule.
            let elapsed = tick.millis_after(since);
            self.repeating = (elapsed < SCAN_PERIOD_MS).then(|| (since, tick.plus_millis(elapsed)));
            self.clean = false;
        }
        // A new leader has no record of the previous leader's corrections, so it must scan.
        self.clean &= leads;
        leads && !self.clean
    }

    /// Records the result of a scan. If the scan produced corrections, another scan follows to check that they were
    /// applied.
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
        let mut scanned = Vec::new();
        for elapsed in (0..120_000).step_by(500) {
            if scans.is_due(Millis(0), at(elapsed), true) {
                scans.scanned(0);
                scanned.push(elapsed);
            }
        }
        assert_eq!(scanned, [0, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000]);
    }
}
