//! Accepted calls that wait in the store, because there is no room for them in memory.
//!
//! The row is all that an accepted call needs. While the memory is fuller than it should be, newly accepted calls leave it
//! as soon as their rows are durable; those of an earlier life are found by their places, and not read before there is
//! room. Of an actor that has calls there, others wait until these have been read: the order in which they came is kept.

mod rows;

use std::collections::BTreeSet;

use callboard_statestore::InboxRow;
use callboard_types::{CallError, Epoch, ErrorKind, limits, shard::key_hash};

use rows::Page;
pub(super) use rows::{Backlog, Row};

use super::{Worker, shutting_down, types::ShardState};
use crate::{
    activation::outcome::id_hash,
    call::ReplyTo,
    catalog::Place,
    store::{InboxRead, ReadJob},
    workers::{RoutedCall, Slot},
};

/// The shards of a worker that have calls in the store only.
#[derive(Debug, Default)]
pub(super) struct Backlogs {
    places: BTreeSet<Place>,
    /// Where the next round begins, so that no shard is always the last.
    cursor: Place,
    /// About how many bytes are being read.
    reading: u64,
}

impl Worker {
    /// Keeps a call that must not overtake those of its actor that are in the store. Gives others back.
    ///
    /// An accepted call goes on, and follows them there; unless it may be one of them.
    pub(super) fn wait_for_backlog(&mut self, routed: RoutedCall) -> Option<RoutedCall> {
        if self.backlogs.places.is_empty() {
            return Some(routed);
        }
        let place = (routed.actor_type.view.id, routed.shard);
        let Some(shard) = self.shard_mut(place) else { return Some(routed) };
        if shard.backlog.of(routed.key_hash) == 0 {
            return Some(routed);
        }
        let call = &routed.call;
        let follows = call.asynchronous && !call.delivery && !call.action.starts_with('$');
        if follows && shard.backlog.is_new(routed.key_hash, id_hash(&call.request_id)) {
            return Some(routed);
        }
        self.park(routed);
        None
    }

    /// How many calls of an actor are in the store only.
    pub(super) fn behind(&self, place: Place, key_hash: u64) -> usize {
        let slot_type = self.types.get(place.0 as usize).and_then(Option::as_ref);
        let shard = slot_type.and_then(|slot| slot.shards.get(place.1 as usize));
        shard.map_or(0, |shard| shard.backlog.of(key_hash))
    }

    /// The same for an activation.
    pub(super) fn behind_of(&self, slot: Slot) -> usize {
        let entry = self.table.get(slot).filter(|_| !self.backlogs.places.is_empty());
        entry.map_or(0, |entry| self.behind((entry.type_id, entry.shard), key_hash(&entry.key)))
    }

    /// The row of an accepted call is durable, and the call has left the memory.
    pub(super) fn leave_in_store(&mut self, slot: Slot, sequence: u64, id_hash: u64, bytes: u64) {
        let Some(entry) = self.table.get(slot) else { return };
        let key_hash = key_hash(&entry.key);
        let place = (entry.type_id, entry.shard);
        if let Some(shard) = self.shard_mut(place) {
            shard.backlog.add(sequence, Row { key_hash, id_hash: Some(id_hash), bytes });
            self.backlogs.places.insert(place);
        }
    }

    /// A shard was claimed: its accepted calls are read from now on.
    pub(super) fn open_backlog(&mut self, place: Place, rows: Vec<(u64, Row)>) {
        if rows.is_empty() {
            return;
        }
        if let Some(shard) = self.shard_mut(place) {
            rows.into_iter().for_each(|(sequence, row)| shard.backlog.add(sequence, row));
            self.backlogs.places.insert(place);
        }
    }

    /// Reads accepted calls as far as there is room. If there is none, `trickle` reads one of each shard that has a host
    /// all the same, within a limit of its own: what fills the memory may be waiting for ever.
    pub(super) fn read_backlogs(&mut self, trickle: bool) {
        if self.backlogs.places.is_empty() {
            return;
        }
        let from = self.backlogs.cursor;
        let later = self.backlogs.places.range(from..);
        let places: Vec<Place> = later.chain(self.backlogs.places.range(..from)).copied().collect();
        for place in places {
            let room =
                self.budget.below(limits::MEMORY_STORES_PERCENT) / self.workers.count() as u64;
            let room = room.saturating_sub(self.backlogs.reading);
            let last_room = self.budget.below(limits::MEMORY_TRICKLES_PERCENT);
            if room == 0 && (!trickle || last_room <= self.backlogs.reading) {
                self.backlogs.cursor = place;
                return;
            }
            let slot_type = self.types.get(place.0 as usize).and_then(Option::as_ref);
            if room == 0 && slot_type.is_none_or(|slot_type| slot_type.offers.is_empty()) {
                // Nobody could run them.
                continue;
            }
            // A node that stops reads on only for those who wait.
            let stops = self.refusing && !self.waiting.contains_key(&place);
            let Some(shard) = self.shard_mut(place).filter(|shard| shard.backlog.len() > 0) else {
                self.backlogs.places.remove(&place);
                continue;
            };
            if shard.state != ShardState::Held || shard.moving || stops {
                continue;
            }
            let epoch = shard.epoch;
            let Some(page) = shard.backlog.next_page(room) else { continue };
            let Some(shard) = self.shard_id(place) else { continue };
            self.backlogs.reading += page.bytes;
            let Page { after, limit, bytes } = page;
            let read = InboxRead { place, shard, epoch, after, limit, bytes };
            self.outbox.read(ReadJob::Inbox(read));
        }
    }

    /// Puts accepted calls back into their actors' mailboxes, before any call that waits for them.
    pub(super) fn on_inbox_read(
        &mut self,
        place: Place,
        epoch: Epoch,
        (limit, bytes): (usize, u64),
        rows: Vec<InboxRow>,
    ) {
        self.backlogs.reading = self.backlogs.reading.saturating_sub(bytes);
        let Some(shard) = self.shard_mut(place).filter(|shard| shard.epoch == epoch) else {
            return;
        };
        let rows = shard.backlog.take(limit, rows);
        if shard.state == ShardState::Held && !shard.moving {
            // Otherwise they are found again with the next claim, here or elsewhere.
            self.replay(place.0, place.1, rows);
        }
        self.readmit_waiting(place);
        self.read_backlogs(false);
    }

    /// The node stops: callers who wait for accepted calls of their actors may try again elsewhere.
    pub(super) fn let_waiting_callers_go(&mut self) {
        let types = &self.types;
        let is_held = |place: &Place| {
            let slot = types.get(place.0 as usize).and_then(Option::as_ref);
            let shard = slot.and_then(|slot| slot.shards.get(place.1 as usize));
            shard.is_some_and(|shard| shard.state == ShardState::Held)
        };
        // A refusal would be the outcome of the turn that calls.
        let may_go =
            |to: &ReplyTo| !matches!(to, ReplyTo::Turn { .. } | ReplyTo::Nobody | ReplyTo::Walk(_));
        let mut left = Vec::new();
        for (_, waiting) in self.waiting.iter_mut().filter(|(place, _)| is_held(place)) {
            left.extend(waiting.extract_if(.., |routed| may_go(&routed.call.reply_to)));
        }
        self.waiting.retain(|_, waiting| !waiting.is_empty());
        self.held = self.held.saturating_sub(left.len());
        for routed in left {
            let error = routed.call.refused_for(shutting_down());
            self.refuse(routed.call.reply_to, error);
        }
    }

    /// How many accepted calls are in the store only.
    pub(super) fn backlog_len(&self) -> usize {
        let of = |place: &Place| {
            let slot = self.types.get(place.0 as usize)?.as_ref()?;
            Some(slot.shards.get(place.1 as usize)?.backlog.len())
        };
        self.backlogs.places.iter().filter_map(of).sum()
    }

    /// Why a call that waited for its shard, or for accepted calls of its actor, was not run in time.
    pub(super) fn waited_too_long(&self, routed: &RoutedCall) -> CallError {
        let type_id = routed.actor_type.view.id as usize;
        let slot = self.types.get(type_id).and_then(Option::as_ref);
        let shard = slot.and_then(|slot| slot.shards.get(routed.shard as usize));
        if self.in_outage || self.outbox.store_is_down() {
            return self.store_unavailable();
        }
        let (kind, text) = if shard.is_none_or(|shard| shard.state != ShardState::Held) {
            (ErrorKind::DeadlineExceeded, "before the actor's shard was taken over")
        } else if slot.is_some_and(|slot| slot.offers.is_empty()) {
            (
                ErrorKind::NoHost,
                "while accepted calls of the actor waited for a host, and none is connected",
            )
        } else {
            (
                ErrorKind::DeadlineExceeded,
                "while accepted calls of the actor waited for room in memory",
            )
        };
        CallError::new(kind, format!("the deadline passed {text}; the call was not run. Retry it"))
    }
}
