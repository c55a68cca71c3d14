//! Tracks the deletions of completed rows, and releases their confirmations in order.
//!
//! A target takes a confirmation to cover the earlier tells of the same sender. The store may finish deletions in any
//! order, so a confirmation waits for all earlier deletions in its shard.

use std::collections::VecDeque;

use callboard_types::{ActorId, Epoch};
use hashbrown::{HashMap, HashSet};

use super::{Effect, FailedDelivery};
use crate::{catalog::TypeShard, deliveries::confirm::Confirmation};

/// A completed row whose deletion is being committed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deletion {
    pub(super) place: TypeShard,
    pub(super) epoch: Epoch,
    pub(super) sequence: u64,
    pub(super) is_dead: bool,
    pub(super) bytes: usize,
}

impl Deletion {
    fn effect(self, ticket: u64, dead: Option<Box<FailedDelivery>>) -> Effect {
        let Self { place, epoch, sequence, .. } = self;
        Effect::DeleteRow { ticket, place, epoch, sequence, dead }
    }
}

#[derive(Debug, Default)]
pub(super) struct Deletions {
    pending: HashMap<u64, Deletion>,
    /// The unsent confirmations of each shard with the tickets of their deletions, oldest first.
    confirmations: HashMap<TypeShard, VecDeque<(u64, ActorId, Confirmation)>>,
    /// The targets of the rows that the store has refused to delete. They get no further confirmations from that shard.
    withheld: HashMap<TypeShard, HashSet<ActorId>>,
    pub(super) last_ticket: u64,
}

impl Deletions {
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Requests the deletion of a row, and the insertion of its dead letter if it has one.
    pub(super) fn start(
        &mut self,
        deletion: Deletion,
        dead: Option<Box<FailedDelivery>>,
        confirm: Option<(ActorId, Confirmation)>,
        fx: &mut Vec<Effect>,
    ) {
        self.last_ticket += 1;
        let ticket = self.last_ticket;
        // A dead letter may be retried, so its target must keep the delivery marker.
        if let Some((target, confirmed)) = confirm.filter(|_| dead.is_none()) {
            self.confirmations
                .entry(deletion.place)
                .or_default()
                .push_back((ticket, target, confirmed));
        }
        self.pending.insert(ticket, deletion);
        fx.push(deletion.effect(ticket, dead));
    }

    /// Returns the deletion if it has ended. After an unknown result it is repeated, unless it inserts a dead letter.
    pub(super) fn on_result(
        &mut self,
        ticket: u64,
        is_durable: bool,
        fx: &mut Vec<Effect>,
    ) -> Option<Deletion> {
        let deletion = self.pending.remove(&ticket)?;
        if !is_durable && !deletion.is_dead {
            self.pending.insert(ticket, deletion);
            fx.push(deletion.effect(ticket, None));
            return None;
        }
        self.release(deletion.place, fx);
        Some(deletion)
    }

    /// Handles a row that the store has refused to delete. The shard's next owner will send it again, so its target must
    /// keep the delivery marker, which any later confirmation would remove. Other targets are not held back.
    pub(super) fn on_rejected(&mut self, ticket: u64, fx: &mut Vec<Effect>) {
        let Some(place) = self.pending.get(&ticket).map(|it| it.place) else { return };
        let Some(waiting) = self.confirmations.get_mut(&place) else { return };
        let position = waiting.iter().position(|(other, ..)| *other == ticket);
        if let Some((_, target, _)) = position.and_then(|at| waiting.remove(at)) {
            self.withheld.entry(place).or_default().insert(target);
        }
        self.release(place, fx);
    }

    fn release(&mut self, place: TypeShard, fx: &mut Vec<Effect>) {
        let Some(waiting) = self.confirmations.get_mut(&place) else { return };
        while let Some((_, target, confirmed)) =
            waiting.pop_front_if(|(ticket, ..)| !self.pending.contains_key(ticket))
        {
            if !self.withheld.get(&place).is_some_and(|targets| targets.contains(&target)) {
                fx.push(Effect::Confirm { target, confirmed });
            }
        }
        if waiting.is_empty() {
            self.confirmations.remove(&place);
        }
    }

    /// Removes and returns the deletions of a shard.
    pub(super) fn close(&mut self, place: TypeShard) -> impl Iterator<Item = Deletion> {
        self.confirmations.remove(&place);
        self.withheld.remove(&place);
        self.pending.extract_if(move |_, it| it.place == place).map(|(_, deletion)| deletion)
    }
}
