//! Tracks the deletions of completed rows, and releases their confirmations in order.
//!
//! A target takes a confirmation to cover the earlier tells of the same sender. The store may finish deletions in any
//! order, so a confirmation waits for all earlier deletions in its shard. A deletion that the store has rejected is retried,
//! and holds back only the confirmations to its own target.

use std::collections::VecDeque;

use callboard_types::{ActorId, Epoch, Tick};
use hashbrown::HashMap;

use super::{Effect, FailedDelivery};
use crate::{catalog::TypeShard, deliveries::confirm::Confirmation};

/// The time between retries of rejected deletions, in milliseconds.
const RETRY_INTERVAL_MS: u64 = 5_000;
/// The maximum number of deletions in one retry. Each rejection makes the commit writer split a batch.
const RETRY_ROWS_MAX: usize = 64;
/// The maximum number of confirmations that a shard holds back for one target. A durable target rejects deliveries
/// before this many, and other targets need no confirmations.
const WITHHELD_MAX: usize = 4_096;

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

/// A confirmation that waits for the deletion with this ticket.
#[derive(Debug)]
struct Unsent {
    ticket: u64,
    target: ActorId,
    confirmed: Confirmation,
    was_rejected: bool,
}

impl Unsent {
    fn effect(self) -> Effect {
        Effect::Confirm { target: self.target, confirmed: self.confirmed }
    }
}

/// The unsent confirmations of one shard, oldest first.
#[derive(Debug, Default)]
struct ShardConfirmations {
    waiting: VecDeque<Unsent>,
    /// By target, the confirmation of a rejected deletion and all later ones. The shard's next owner would send that row
    /// again, so the target must keep its delivery marker, which any later confirmation would remove.
    withheld: HashMap<ActorId, VecDeque<Unsent>>,
}

impl ShardConfirmations {
    fn release(&mut self, is_deleted: impl Fn(&Unsent) -> bool, fx: &mut Vec<Effect>) {
        while let Some(next) = self.waiting.pop_front_if(|it| it.was_rejected || is_deleted(it)) {
            if !is_deleted(&next) {
                self.withheld.entry(next.target.clone()).or_default().push_back(next);
            } else if let Some(withheld) = self.withheld.get_mut(&next.target) {
                if withheld.len() < WITHHELD_MAX {
                    withheld.push_back(next);
                }
            } else {
                fx.push(next.effect());
            }
        }
        self.withheld.retain(|_, withheld| {
            while let Some(next) = withheld.pop_front_if(|it| is_deleted(it)) {
                fx.push(next.effect());
            }
            !withheld.is_empty()
        });
    }
}

#[derive(Debug, Default)]
pub(super) struct Deletions {
    pending: HashMap<u64, Deletion>,
    confirmations: HashMap<TypeShard, ShardConfirmations>,
    /// The tickets of the rejected deletions that wait for a retry.
    rejected: VecDeque<u64>,
    retry_at: Tick,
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
            let unsent = Unsent { ticket, target, confirmed, was_rejected: false };
            self.confirmations.entry(deletion.place).or_default().waiting.push_back(unsent);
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

    /// Schedules a retry of a rejected deletion. A row with a dead letter is left to the shard's next owner.
    pub(super) fn on_rejected(&mut self, ticket: u64, now: Tick, fx: &mut Vec<Effect>) {
        let Some(&Deletion { place, is_dead: false, .. }) = self.pending.get(&ticket) else {
            return;
        };
        if self.rejected.is_empty() {
            self.retry_at = now.plus_millis(RETRY_INTERVAL_MS);
        }
        self.rejected.push_back(ticket);
        let Some(shard) = self.confirmations.get_mut(&place) else { return };
        if let Some(unsent) = shard.waiting.iter_mut().find(|it| it.ticket == ticket) {
            unsent.was_rejected = true;
        }
        self.release(place, fx);
    }

    pub(super) fn next_retry(&self) -> Tick {
        if self.rejected.is_empty() { Tick::NEVER } else { self.retry_at }
    }

    pub(super) fn retry_if_due(&mut self, now: Tick, fx: &mut Vec<Effect>) {
        if now < self.next_retry() {
            return;
        }
        self.retry_at = now.plus_millis(RETRY_INTERVAL_MS);
        for ticket in self.rejected.drain(..self.rejected.len().min(RETRY_ROWS_MAX)) {
            fx.extend(self.pending.get(&ticket).map(|deletion| deletion.effect(ticket, None)));
        }
    }

    fn release(&mut self, place: TypeShard, fx: &mut Vec<Effect>) {
        let Some(shard) = self.confirmations.get_mut(&place) else { return };
        shard.release(|it| !self.pending.contains_key(&it.ticket), fx);
        if shard.waiting.is_empty() && shard.withheld.is_empty() {
            self.confirmations.remove(&place);
        }
    }

    /// Removes and returns the deletions of a shard.
    pub(super) fn close(&mut self, place: TypeShard) -> impl Iterator<Item = Deletion> {
        self.confirmations.remove(&place);
        self.rejected.retain(|ticket| self.pending.get(ticket).is_some_and(|it| it.place != place));
        self.pending.extract_if(move |_, it| it.place == place).map(|(_, deletion)| deletion)
    }
}
