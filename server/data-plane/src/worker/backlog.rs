//! Accepted calls that wait in the store because there is no memory for them.
//!
//! An *accepted call* is an asynchronous call that has been stored as an inbox row, so it can be reloaded at any time.
//! Under memory pressure, a newly accepted call leaves memory as soon as its row is durable. The rows that a previous
//! owner left behind are likewise read only when there is capacity. To preserve the order of arrival, new calls to an
//! actor wait until its backlog has been read.

mod rows;

use std::collections::BTreeMap;

use callboard_statestore::InboxRow;
use callboard_types::{Epoch, limits, shard::key_hash};

use super::{context::Context, table::Entry};
use crate::{
    activation::outcome::id_hash,
    catalog::TypeShard,
    store::{InboxRead, ReadJob},
    workers::{RoutedCall, StoredCall},
};
use rows::{Page, Row, ShardBacklog};

/// The backlogs of a worker's shards.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    shards: BTreeMap<TypeShard, ShardBacklog>,
    /// The shard at which the next round of reads starts. The starting point rotates, so that no shard is always last.
    cursor: TypeShard,
    /// The approximate size of the reads in flight, in bytes.
    bytes_in_flight: u64,
}

impl Backlog {
    /// Returns true if the call must wait so that it does not overtake its actor's backlog.
    ///
    /// A new asynchronous call normally need not wait, because it is appended to the backlog. It waits only if it could
    /// be a retry of a call in the backlog.
    pub(super) fn blocks(&self, routed: &RoutedCall) -> bool {
        let backlog = self.shards.get(&routed.shard_key());
        let Some(backlog) = backlog.filter(|it| it.count_for(routed.key_hash) > 0) else {
            return false;
        };
        let call = &routed.call;
        let joins = call.asynchronous && !call.delivery && !call.action.starts_with('$');
        !(joins && backlog.is_new(routed.key_hash, id_hash(&call.request_id)))
    }

    /// Returns the number of calls in one actor's backlog.
    pub(super) fn of_actor(&self, shard: TypeShard, key: &str) -> usize {
        self.shards.get(&shard).map_or(0, |backlog| backlog.count_for(key_hash(key)))
    }

    /// Returns the number of calls in the backlogs of one type.
    pub(super) fn of_type(&self, type_id: u32) -> usize {
        self.shards.range((type_id, 0)..=(type_id, u32::MAX)).map(|(_, it)| it.len()).sum()
    }

    pub(super) fn has_actor(&self, shard: TypeShard, key_hash: u64) -> bool {
        self.shards.get(&shard).is_some_and(|backlog| backlog.count_for(key_hash) > 0)
    }

    /// Iterates over the type id and the number of actors of each shard's backlog.
    pub(super) fn actor_counts(&self) -> impl Iterator<Item = (u32, usize)> {
        self.shards.iter().map(|(shard, backlog)| (shard.0, backlog.actor_count()))
    }

    /// Returns the number of calls in all backlogs.
    pub(super) fn len(&self) -> usize {
        self.shards.values().map(ShardBacklog::len).sum()
    }

    /// Adds a call whose row is durable and which has left memory.
    pub(super) fn add(&mut self, actor: &Entry, sequence: u64, id_hash: u64, bytes: u64) {
        let row = Row { key_hash: key_hash(&actor.key), id_hash: Some(id_hash), bytes };
        self.shards.entry(actor.shard_key()).or_default().add(sequence, row);
    }

    /// Adds the calls that were found when a shard was claimed.
    pub(super) fn add_stored(&mut self, shard: TypeShard, calls: Vec<StoredCall>) {
        for StoredCall { sequence, key_hash, bytes } in calls {
            let row = Row { key_hash, id_hash: None, bytes };
            self.shards.entry(shard).or_default().add(sequence, row);
        }
    }

    /// Forgets a shard whose epoch has ended.
    pub(super) fn forget(&mut self, shard: TypeShard) {
        self.shards.remove(&shard);
    }

    /// Requests as many calls from the store as the memory budget allows.
    ///
    /// If the budget is used up and `trickle` is true, one call is still read from each shard that has a host, up to a
    /// separate limit. Without this, other calls could keep the memory full and starve the backlog.
    ///
    /// A draining node reads only the shards for which `has_waiting_calls` returns true.
    pub(super) fn read(
        &mut self,
        cx: &mut Context,
        trickle: bool,
        has_waiting_calls: impl Fn(TypeShard) -> bool,
    ) {
        if self.shards.is_empty() {
            return;
        }
        self.shards.retain(|_, backlog| backlog.len() > 0);
        let in_turn = self.shards.range(self.cursor..).chain(self.shards.range(..self.cursor));
        for shard in in_turn.map(|(shard, _)| *shard).collect::<Vec<_>>() {
            let free = cx.budget.below(limits::MEMORY_STORES_PERCENT);
            let share = free / cx.shards.workers.count() as u64;
            let capacity = share.saturating_sub(self.bytes_in_flight);
            let reserve = cx.budget.below(limits::MEMORY_TRICKLES_PERCENT);
            if capacity == 0 && (!trickle || reserve <= self.bytes_in_flight) {
                self.cursor = shard;
                return;
            }
            let cannot_run = capacity == 0 && !cx.shards.has_host(shard.0);
            if cannot_run || (cx.round.draining && !has_waiting_calls(shard)) {
                continue;
            }
            if let Some(state) =
                cx.shards.get(shard).filter(|state| state.is_claimed_and_not_moving())
                && let Some(id) = cx.shards.id(shard)
                && let Some(backlog) = self.shards.get_mut(&shard)
                && let Some(Page { after, limit, bytes }) = backlog.next_page(capacity)
            {
                self.bytes_in_flight += bytes;
                let epoch = state.epoch;
                let read = InboxRead { place: shard, shard: id, epoch, after, limit, bytes };
                cx.out.read(ReadJob::Inbox(read));
            }
        }
    }

    /// Removes a page that was read from the backlog, and returns the calls to replay. Returns `None` if the page was
    /// requested in an earlier epoch.
    pub(super) fn on_page(
        &mut self,
        cx: &Context,
        (shard, epoch): (TypeShard, Epoch),
        (limit, bytes): (usize, u64),
        rows: Vec<InboxRow>,
    ) -> Option<Vec<InboxRow>> {
        self.bytes_in_flight = self.bytes_in_flight.saturating_sub(bytes);
        let state = cx.shards.get(shard).filter(|state| state.epoch == epoch)?;
        let rows = self.shards.get_mut(&shard).map(|backlog| backlog.take(limit, rows));
        // Replay nothing if the shard is moving or not claimed. The calls stay in the store, where the next claim finds
        // them, on this node or another.
        Some(rows.filter(|_| state.is_claimed_and_not_moving()).unwrap_or_default())
    }
}
