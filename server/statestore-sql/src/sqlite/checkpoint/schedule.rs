//! Decides when a checkpoint is due. Checkpoints should be rare: their syncs delay commits, the commit that restarts the
//! log needs a second sync, and a page is copied only once per checkpoint however often it has changed.

use callboard_types::Tick;

/// The growth of the log that justifies a checkpoint. A lightly loaded node needs hundreds of commits to write this much,
/// so fewer than 1 % of its commits are delayed.
const GROWTH_BYTES: u64 = 4 * 1_024 * 1_024;
/// The minimum time between checkpoints while the log is below half of its limit, and the delay after a failure.
const PAUSE_MS: u64 = 1_000;
/// The idle time after which a checkpoint runs, even if little was written.
const QUIET_MS: u64 = 5_000;

#[derive(Debug)]
pub(super) struct Schedule {
    wal_limit: u64,
    /// The used part of the log. The file keeps its size when the log restarts.
    log_bytes: u64,
    /// The bytes written that no checkpoint has tried to copy.
    new_bytes: u64,
    is_requested: bool,
    running: Option<Running>,
    quiet_at: Tick,
    pause_until: Tick,
    retry_at: Tick,
}

#[derive(Clone, Copy, Debug)]
struct Running {
    began_within_limit: bool,
    has_restarted: bool,
}

impl Schedule {
    pub(super) fn new(wal_limit: u64) -> Self {
        Self {
            wal_limit,
            log_bytes: 0,
            new_bytes: 0,
            is_requested: false,
            running: None,
            quiet_at: Tick::NEVER,
            pause_until: Tick(0),
            retry_at: Tick(0),
        }
    }

    pub(super) fn on_commit(&mut self, log_bytes: u64, now: Tick) {
        let has_restarted = log_bytes <= self.log_bytes;
        self.new_bytes =
            if has_restarted { log_bytes } else { self.new_bytes + log_bytes - self.log_bytes };
        self.log_bytes = log_bytes;
        self.quiet_at = now.plus_millis(QUIET_MS);
        if let Some(running) = &mut self.running {
            running.has_restarted |= has_restarted;
        }
    }

    pub(super) fn request(&mut self) {
        self.is_requested = true;
    }

    /// Returns when the next checkpoint should start.
    pub(super) fn due(&self) -> Tick {
        // Size alone is not enough: during a backup the log cannot restart, so every commit would trigger a checkpoint.
        let has_grown = self.new_bytes > GROWTH_BYTES.min(self.wal_limit / 4);
        if self.is_running() {
            Tick::NEVER
        } else if self.is_requested || (has_grown && self.log_bytes >= self.wal_limit / 2) {
            self.retry_at
        } else if has_grown {
            self.pause_until
        } else {
            self.quiet_at
        }
    }

    pub(super) fn on_start(&mut self) {
        let began_within_limit = self.log_bytes < self.wal_limit;
        self.running = Some(Running { began_within_limit, has_restarted: false });
        self.new_bytes = 0;
        self.is_requested = false;
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Returns true if the log has restarted during the running checkpoint.
    pub(super) fn has_restarted(&self) -> bool {
        self.running.is_some_and(|running| running.has_restarted)
    }

    /// Returns true if commits have outpaced the running checkpoint. They do not wait for a log that was oversized already,
    /// because the log that a backup leaves can take minutes to copy.
    pub(super) fn must_pause_commits(&self) -> bool {
        self.log_bytes >= self.wal_limit
            && self.running.is_some_and(|running| running.began_within_limit)
    }

    /// Records the end of a checkpoint. It is complete if it has copied the whole log.
    pub(super) fn on_end(&mut self, is_complete: bool, now: Tick) {
        self.running = None;
        self.pause_until = now.plus_millis(PAUSE_MS);
        if is_complete {
            self.new_bytes = 0;
            self.quiet_at = Tick::NEVER;
        } else {
            self.quiet_at = now.plus_millis(QUIET_MS);
        }
    }

    pub(super) fn on_failure(&mut self, now: Tick) {
        self.running = None;
        self.is_requested = true;
        self.retry_at = now.plus_millis(PAUSE_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1_024 * 1_024;
    const NOW: Tick = Tick(1_000_000);

    fn running(log_bytes: u64) -> Schedule {
        let mut schedule = Schedule::new(64 * MIB);
        schedule.on_commit(log_bytes, NOW);
        schedule.on_start();
        schedule
    }

    #[test]
    fn an_idle_store_has_no_checkpoints_and_a_busier_one_has_them_sooner() {
        let mut schedule = running(8 * MIB);
        schedule.on_end(true, NOW);
        assert_eq!(schedule.due(), Tick::NEVER);
        schedule.on_commit(MIB, NOW);
        assert_eq!(schedule.due(), NOW.plus_millis(QUIET_MS));
        schedule.on_commit(31 * MIB, NOW);
        assert_eq!(schedule.due(), NOW.plus_millis(PAUSE_MS));
        schedule.on_commit(32 * MIB, NOW);
        assert!(schedule.due() <= NOW);
    }

    #[test]
    fn commits_pause_at_the_limit_but_not_for_the_log_of_a_backup() {
        let mut schedule = running(32 * MIB);
        assert!(!schedule.must_pause_commits());
        schedule.on_commit(64 * MIB, NOW);
        assert!(schedule.must_pause_commits());

        let mut schedule = running(900 * MIB);
        assert!(!schedule.must_pause_commits());
        schedule.on_end(false, NOW);
        schedule.on_commit(901 * MIB, NOW);
        assert!(schedule.due() > NOW);
    }

    #[test]
    fn a_failed_checkpoint_is_retried_after_a_pause_however_full_the_log_is() {
        let mut schedule = running(MIB);
        schedule.on_failure(NOW);
        assert_eq!(schedule.due(), NOW.plus_millis(PAUSE_MS));
        schedule.on_commit(100 * MIB, NOW);
        assert_eq!(schedule.due(), NOW.plus_millis(PAUSE_MS));
    }
}
