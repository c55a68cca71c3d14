//! Enforces a host's concurrency limit across the sessions whose Welcome has `strict_limit`.

use std::{
    mem,
    sync::{Arc, Weak},
};

use super::executor::Executor;

#[derive(Default)]
pub(super) struct StrictLimit {
    sessions: Vec<Weak<Executor>>,
    was_full: bool,
}

impl StrictLimit {
    pub(super) fn add(&mut self, session: &Arc<Executor>) {
        self.sessions.retain(|it| it.strong_count() > 0);
        self.sessions.push(Arc::downgrade(session));
    }

    /// Returns false if the next run must be declined.
    pub(super) fn admit(&mut self, limit: u32) -> bool {
        let turns: usize =
            self.sessions.iter().filter_map(Weak::upgrade).map(|it| it.turn_count()).sum();
        let is_full = turns >= limit as usize;
        // The node whose turn has just ended is always the first to send another. Decline one more run after being full,
        // so that the other nodes get the same chance.
        !mem::replace(&mut self.was_full, is_full) && !is_full
    }
}
