//! Keeps the scheduler from firing a schedule that was deleted, paused or changed through another node.
//!
//! A node acknowledges a change once its own replica has it, and the replica of the target's owner may still be behind.
//! An occurrence is therefore fired only if the replica has caught up with the leader since the occurrence became due.

use std::time::Duration;

use callboard_types::{Millis, Occurrence};

use crate::ports::Schedules;

/// The initial timeout for catching up. It is short, because the request may have gone to a leader that has failed.
const TIMEOUT_MIN: Duration = Duration::from_millis(500);
/// The timeout doubles after each failure up to this limit, so that a slow replica still catches up.
const TIMEOUT_MAX: Duration = Duration::from_secs(8);

/// Tracks how current this node's replica of the schedules is.
#[derive(Debug)]
pub(super) struct Freshness {
    /// The replica has every change that the leader had at this time.
    current_at: Millis,
    timeout: Duration,
}

impl Freshness {
    pub(super) fn new() -> Self {
        Self { current_at: Millis(i64::MIN), timeout: TIMEOUT_MIN }
    }

    /// Catches up with the leader if an occurrence has become due since the last time. Returns false on failure.
    pub(super) async fn refresh(&mut self, schedules: &dyn Schedules, now: Millis) -> bool {
        // The clock may have been set back.
        self.current_at = self.current_at.min(now);
        if schedules.next_due(self.current_at).is_none_or(|due| due > now) {
            return true;
        }
        if let Ok(Ok(())) = tokio::time::timeout(self.timeout, schedules.catch_up()).await {
            *self = Self { current_at: now, timeout: TIMEOUT_MIN };
            return true;
        }
        tracing::debug!("failed to catch up with the leader's schedules; due occurrences wait");
        self.timeout = TIMEOUT_MAX.min(self.timeout * 2);
        false
    }

    /// Returns true if the replica has caught up since the occurrence became due.
    pub(super) fn covers(&self, occurrence: &Occurrence) -> bool {
        occurrence.at.due <= self.current_at
    }
}
