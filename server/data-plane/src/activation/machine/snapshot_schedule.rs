//! Decides when to save the state of an actor whose durability is `snapshot`.

use callboard_types::Tick;

/// The pending save of one actor. Actors of other durabilities never schedule a save.
#[derive(Debug)]
pub(super) struct SnapshotSchedule {
    /// When the next save is due, or [`Tick::NEVER`] if the state has not changed since the last save started.
    due_at: Tick,
    saving: bool,
}

impl Default for SnapshotSchedule {
    fn default() -> Self {
        Self { due_at: Tick::NEVER, saving: false }
    }
}

impl SnapshotSchedule {
    pub(super) fn is_scheduled(&self) -> bool {
        self.due_at != Tick::NEVER
    }

    pub(super) fn is_saving(&self) -> bool {
        self.saving
    }

    /// Returns true if the state has changes that are not durable yet.
    pub(super) fn is_dirty(&self) -> bool {
        self.saving || self.is_scheduled()
    }

    pub(super) fn schedule(&mut self, at: Tick) {
        self.due_at = at;
    }

    /// Moves the next save `millis` earlier, because the test clock has skipped that time.
    pub(super) fn skip_time(&mut self, millis: u64) {
        self.due_at = self.due_at.minus_millis(millis);
    }

    pub(super) fn cancel(&mut self) {
        self.due_at = Tick::NEVER;
    }

    /// Returns when the activation must wake up to save. A save that is already due needs no wake-up, because the
    /// worker starts it after the current batch of inputs.
    pub(super) fn next_wake_up(&self, now: Tick) -> Tick {
        if self.due_at > now { self.due_at } else { Tick::NEVER }
    }

    /// Starts a save if one is due and none is in progress, and returns true if it did. With `early`, a scheduled save
    /// starts before its time.
    pub(super) fn try_start(&mut self, now: Tick, early: bool) -> bool {
        let starts = !self.saving && (self.due_at <= now || (early && self.is_scheduled()));
        if starts {
            *self = Self { due_at: Tick::NEVER, saving: true };
        }
        starts
    }

    pub(super) fn on_saved(&mut self) {
        self.saving = false;
    }
}
