//! Decides when a worker does its periodic maintenance. An idle worker does it less often, to save CPU time.

use callboard_types::Tick;

/// The interval of periodic maintenance, in milliseconds.
pub(super) const TICK_MS: u64 = 100;
/// The interval while the worker is idle.
const IDLE_TICK_MS: u64 = 1_000;

#[derive(Debug)]
pub(super) struct Ticks {
    next: Tick,
    /// True if the latest round was a tick that found nothing to do.
    is_idle: bool,
    /// True if anything has happened since the last tick.
    was_active: bool,
}

impl Ticks {
    pub(super) fn new(now: Tick) -> Self {
        Self { next: now, is_idle: false, was_active: true }
    }

    pub(super) fn next_wake(&self) -> Tick {
        self.next.plus_millis(if self.is_idle { IDLE_TICK_MS - TICK_MS } else { 0 })
    }

    /// Returns true if this round must do the maintenance.
    pub(super) fn start(&mut self, now: Tick) -> bool {
        let is_due = now >= self.next;
        if is_due {
            self.next = now.plus_millis(TICK_MS);
            self.is_idle = !std::mem::take(&mut self.was_active);
        }
        is_due
    }

    /// Restores the normal interval, until a whole interval has passed without activity.
    pub(super) fn on_activity(&mut self) {
        (self.is_idle, self.was_active) = (false, true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_slow_down_when_idle_and_resume_with_the_first_activity() {
        let at = |millis| Tick::default().plus_millis(millis);
        let mut ticks = Ticks::new(at(0));
        assert!(ticks.start(at(0)) && !ticks.start(at(50)) && ticks.start(at(100)));
        assert_eq!(ticks.next_wake(), at(1_100));
        ticks.on_activity();
        assert!(ticks.start(at(500)));
        assert_eq!(ticks.next_wake(), at(600));
    }
}
