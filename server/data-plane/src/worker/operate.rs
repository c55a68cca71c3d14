//! Actors that leave memory at an operator's word, or at their own.

use callboard_types::limits;

use super::Worker;
use crate::{
    activation::operate::Tool,
    call::Reply,
    workers::{ActorStats, RoutedCall, Slot},
};

impl Worker {
    /// Drops an activation that nothing waits for. An actor that is kept in memory comes back at the end of the round.
    pub(super) fn leave(&mut self, slot: Slot) {
        let Some(entry) = self.table.get(slot) else { return };
        let type_id = entry.type_id;
        self.evict(slot);
        if !self.to_keep.contains(&type_id) {
            self.to_keep.push(type_id);
        }
    }

    /// Brings back actors of types that are kept in memory.
    pub(super) fn bring_back(&mut self) {
        for type_id in std::mem::take(&mut self.to_keep) {
            self.activate_kept(type_id);
        }
    }

    /// Answers a call that takes an actor out of memory, if it is not there. Gives others back.
    pub(super) fn leave_unless_there(&mut self, routed: RoutedCall) -> Option<RoutedCall> {
        let type_id = routed.actor_type.view.id;
        let leaves = Tool::named(&routed.call.action) == Some(Tool::Deactivate);
        if !leaves || self.table.find(type_id, &routed.key, routed.key_hash).is_some() {
            return Some(routed);
        }
        self.outbox.answer(routed.call.reply_to, Ok(Reply::default()));
        None
    }

    /// What is known of an actor here.
    pub(super) fn inspect(&self, type_id: u32, key: &str) -> ActorStats {
        let hash = callboard_types::shard::key_hash(key);
        let slot_type = self.types.get(type_id as usize).and_then(Option::as_ref);
        let shard = slot_type.map_or(0, |slot_type| slot_type.runtime.view.shard_of(key));
        let behind = self.behind((type_id, shard), hash);
        let slot = self.table.find(type_id, key, hash);
        let entry = slot.and_then(|slot| self.table.get(slot));
        let absent = || ActorStats { depth: behind, ..ActorStats::default() };
        entry.map_or_else(absent, |entry| {
            let (state, tags) = entry.activation.state();
            ActorStats {
                active: !entry.activation.is_loading(),
                depth: entry.activation.depth() + behind,
                revision: entry.activation.revision(),
                state: state.cloned(),
                tags: tags.clone(),
                trouble: entry.activation.trouble().cloned(),
                doing: self.describe(entry, limits::WAITING_SHOWN_MAX),
            }
        })
    }
}
