//! Calls of durable actors while commits fail. A database that fails over is back within seconds, so callers wait for it,
//! and their calls are not run meanwhile: whoever has waited in vain is told that nothing happened.

use callboard_types::{CallError, Durability, ErrorKind, Tick};

use super::{TICK_MS, Worker};
use crate::{call::ReplyTo, workers::RoutedCall};

/// How long before its deadline a call is given up, so that the caller hears the cause before its own timer goes off.
const NOTICE_MS: u64 = 2 * TICK_MS;

impl Worker {
    /// Keeps or refuses a call that needs the store while it is down. Gives others back.
    pub(super) fn wait_for_store(&mut self, routed: RoutedCall) -> Option<RoutedCall> {
        // Nothing overtakes those who have waited.
        self.end_outage();
        let is_durable = routed.actor_type.definition.durability == Durability::Durable;
        if !is_durable || !(self.in_outage || self.outbox.store_is_down()) {
            return Some(routed);
        }
        // Deliveries and walks have rows, and come again by themselves.
        let has_caller = matches!(
            routed.call.reply_to,
            ReplyTo::Unary(_) | ReplyTo::Stream { .. } | ReplyTo::Turn { .. }
        );
        let has_time = routed.call.deadline > self.now.plus_millis(NOTICE_MS);
        if has_caller && has_time && !routed.call.delivery && !self.refusing {
            self.park(routed);
            self.in_outage = true;
        } else {
            let error = routed.call.refused_for(self.store_unavailable());
            self.refuse(routed.call.reply_to, error);
        }
        None
    }

    /// Lets the waiting calls go on if the store is back.
    pub(super) fn end_outage(&mut self) {
        if self.in_outage && !self.outbox.store_is_down() {
            self.in_outage = false;
            let places: Vec<_> = self.waiting.keys().copied().collect();
            places.into_iter().for_each(|place| self.readmit_waiting(place));
        }
    }

    /// Waiting calls with a deadline up to this are given up.
    pub(super) fn too_late(&self) -> Tick {
        self.now.plus_millis(if self.in_outage { NOTICE_MS } else { 0 })
    }

    /// What those hear who cannot wait any longer.
    pub(super) fn store_unavailable(&self) -> CallError {
        let text = format!(
            "the state store cannot be written at the moment ({}); the call was not run. Retry it with the same request id",
            self.outbox.store_failure()
        );
        CallError::new(ErrorKind::StoreUnavailable, text)
    }
}
