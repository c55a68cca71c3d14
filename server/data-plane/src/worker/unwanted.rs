//! Calls that nobody waits for any longer.

use super::Worker;
use crate::{activation::machine::cancelled_by_caller, call::ReplyTo};

impl Worker {
    /// Forgets calls whose callers have gone.
    pub(super) fn drop_unwanted(&mut self) {
        self.callers_gone = false;
        let cancelled = std::mem::take(&mut self.cancelled);
        let gone = |to: &ReplyTo| to.is_gone(&cancelled);
        let mut unwanted = Vec::new();
        self.waiting.retain(|_, waiting| {
            unwanted.extend(waiting.extract_if(.., |routed| gone(&routed.call.reply_to)));
            !waiting.is_empty()
        });
        self.held = self.held.saturating_sub(unwanted.len());
        let (left, kept) = std::mem::take(&mut self.unleased)
            .into_iter()
            .partition::<Vec<_>, _>(|routed| gone(&routed.call.reply_to));
        self.unleased = kept.into();
        for routed in unwanted.into_iter().chain(left) {
            self.refuse(routed.call.reply_to, cancelled_by_caller());
        }
        for slot in self.busy_slots() {
            self.step(slot, |activation, _, fx| {
                activation.on_callers_gone(gone, fx);
            });
        }
        // What went into custody before this is looked through there.
        self.outbox.callers_gone(cancelled);
    }
}
