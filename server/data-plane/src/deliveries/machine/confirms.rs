//! Batches confirmations for targets on other workers or nodes, so that one call confirms several deliveries.
//!
//! Confirmations are best effort. Delaying one is harmless, because the target just keeps its delivery marker for
//! longer. The delay is short nevertheless: if the target is evicted first, the marker stays in its row until it
//! expires.

use std::collections::BTreeMap;

use callboard_types::{ActorId, Tick};

use crate::deliveries::confirm::Confirmation;

/// How long a confirmation waits to be batched with other confirmations, in milliseconds.
pub const CONFIRM_BATCH_DELAY_MS: u64 = 50;
/// The batch size at which confirmations to one target are sent immediately. It is small because each unconfirmed
/// delivery occupies a marker in the target's row. All senders in the cluster share that row's
/// [`MARKERS_MAX`](crate::activation::delivery_markers::MARKERS_MAX) markers.
pub const CONFIRM_BATCH_MAX: usize = 32;
/// The maximum number of pending confirmations per worker. When it is reached, all of them are sent.
pub const CONFIRMS_PENDING_MAX: usize = 4_096;

/// Pending confirmations, by target.
#[derive(Debug)]
pub(super) struct ConfirmationBatches {
    waiting: BTreeMap<ActorId, Vec<Confirmation>>,
    count: usize,
    full: Vec<(ActorId, Vec<Confirmation>)>,
    /// When the pending confirmations must be sent.
    due: Tick,
}

impl Default for ConfirmationBatches {
    fn default() -> Self {
        Self { waiting: BTreeMap::new(), count: 0, full: Vec::new(), due: Tick::NEVER }
    }
}

impl ConfirmationBatches {
    /// Returns true if no confirmation is pending.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.full.is_empty()
    }

    /// Returns the latest time at which [`take`](Self::take) must be called.
    pub(super) fn due(&self) -> Tick {
        if self.full.is_empty() { self.due } else { Tick::default() }
    }

    pub(super) fn add(&mut self, target: ActorId, confirmed: Confirmation, now: Tick) {
        if self.waiting.is_empty() {
            self.due = now.plus_millis(CONFIRM_BATCH_DELAY_MS);
        }
        self.count += 1;
        let of_target = self.waiting.entry(target.clone()).or_default();
        of_target.push(confirmed);
        if of_target.len() >= CONFIRM_BATCH_MAX {
            let confirmed = std::mem::take(of_target);
            self.waiting.remove(&target);
            self.count -= confirmed.len();
            self.full.push((target, confirmed));
        }
        if self.count >= CONFIRMS_PENDING_MAX {
            self.due = now;
        }
    }

    /// Takes the confirmations to send now. Full batches are always taken. Partial batches are taken if they are due or
    /// if `all` is true.
    pub(super) fn take(&mut self, now: Tick, all: bool) -> Vec<(ActorId, Vec<Confirmation>)> {
        let mut batches = std::mem::take(&mut self.full);
        if all || self.due <= now {
            self.count = 0;
            batches.extend(std::mem::take(&mut self.waiting));
        }
        if self.waiting.is_empty() {
            self.due = Tick::NEVER;
        }
        batches
    }
}
