//! Delivery markers, which keep an actor from running a call from another actor's outbox twice.
//!
//! An ordinary outcome expires after the outcome window, but an outbox may retry its call (a delivery) much later. The
//! target actor therefore also stores a marker with the call's request id in its row. It removes the marker when the
//! sender confirms that it has deleted the outbox row.
//!
//! A sender with a backlog also gets a *queue marker*, which holds the sequence number of its last confirmed delivery.
//! `server/decisions/deliveries.md` explains what the queue marker proves.

use callboard_types::{Millis, limits};
use serde::{Deserialize, Serialize};
use thin_vec::ThinVec;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use crate::{call::Call, deliveries::SEQUENCED_AGE_MAX_MS};

/// The maximum number of delivery markers per actor. Further deliveries are rejected with `MailboxFull`.
pub const MARKERS_MAX: usize = 2_048;
/// The maximum number of queue markers per actor. Further senders only have ordinary markers.
const QUEUE_MARKERS_MAX: usize = 64;
/// The number of markers above which a confirmed marker is kept only if its delivery was repeated.
const SPARE_MARKERS_MAX: usize = 256;
/// How long a confirmed marker is kept, in milliseconds, if the sender changed the call's creation time between
/// attempts. See [`DeliveryMarkers::confirm`].
const KEPT_AFTER_MS: i64 = limits::OUTCOME_WINDOW_MS + limits::CREATED_AHEAD_MS;
/// The age in milliseconds up to which a later confirmation also removes a marker. An older delivery may have expired
/// after it ran, and a retry of its dead letter needs the marker.
const IMPLIED_AGE_MAX_MS: i64 = (limits::DELIVERY_AGE_MAX_MS - SEQUENCED_AGE_MAX_MS) / 2;
/// The bits of a marker's id that can name the sender.
const SENDER_BITS: u128 = (1 << 48) - 1;

/// The position of a delivery in the queue from its sender to this actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueuePosition {
    /// A hash of the sender's id, within [`SENDER_BITS`]. It is stored, so it must never change.
    sender: u128,
    sequence: u64,
}

impl QueuePosition {
    /// Returns the position of a call that has a sequence number.
    #[must_use]
    pub fn of(call: &Call) -> Option<Self> {
        let sender = call.lineage.as_ref().filter(|_| call.sequence > 0)?.caller.as_ref()?;
        let parts = [&sender.system, &sender.actor_type, &sender.key];
        let hash = parts.iter().fold(0, |seed, part| xxh3_64_with_seed(part.as_bytes(), seed));
        Some(Self { sender: u128::from(hash) & SENDER_BITS, sequence: call.sequence })
    }
}

/// The marker of one delivery that has run, or a queue marker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryMarker {
    /// The XXH3-128 hash of the request id. If the delivery had a position, its sender replaces the [`SENDER_BITS`]. A
    /// queue marker has only those bits.
    id: u128,
    /// The fingerprint, which distinguishes the delivery from another call with the same id. A queue marker has its
    /// sequence number here.
    pub fingerprint: u64,
    /// The creation time of the attempt that ran.
    pub created_at: Millis,
    /// When the marker expires, or 0 until it is confirmed.
    until: Millis,
    /// The delivery's sequence number, or 0 if it had none or ran in an earlier activation.
    #[serde(skip)]
    sequence: u64,
    /// True if the attempt that ran is known to be the last one that has arrived.
    #[serde(skip)]
    is_last_attempt: bool,
}

impl DeliveryMarker {
    fn sender(&self) -> u128 {
        self.id & SENDER_BITS
    }

    fn is_queue_marker(&self) -> bool {
        self.id <= SENDER_BITS
    }

    fn is_confirmed(&self) -> bool {
        self.until.0 != 0
    }
}

/// The markers of one actor: first the queue markers, and then the others in the order in which their deliveries ran.
#[derive(Debug, Default)]
pub struct DeliveryMarkers(ThinVec<DeliveryMarker>);

impl DeliveryMarkers {
    /// Decodes the markers that follow the outcomes in a row, and returns them with the rest of the row.
    ///
    /// # Errors
    /// Returns the decoder's error message if the markers are malformed.
    pub fn load(row: &[u8]) -> Result<(Self, &[u8]), String> {
        if row.is_empty() {
            return Ok((Self::default(), row));
        }
        let (marks, rest): (Vec<DeliveryMarker>, _) =
            postcard::take_from_bytes(row).map_err(|error| error.to_string())?;
        Ok((Self(marks.into()), rest))
    }

    /// Appends the markers to a row.
    pub fn append_to(&self, row: &mut Vec<u8>) {
        row.reserve(size_of_val(self.0.as_slice()));
        *row = postcard::serialize_with_flavor(self.0.as_slice(), std::mem::take(row))
            .expect("plain data always encodes");
    }

    /// Returns true if there are no markers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of markers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if the sender of any delivery has not confirmed it yet.
    #[must_use]
    pub fn has_unconfirmed(&self) -> bool {
        !self.0.iter().all(DeliveryMarker::is_confirmed)
    }

    /// Records that a delivery has run.
    pub fn add(
        &mut self,
        request_id: &str,
        fingerprint: u64,
        created_at: Millis,
        position: Option<QueuePosition>,
    ) {
        let hash = xxh3_128(request_id.as_bytes());
        let id = position.map_or(hash, |it| (hash & !SENDER_BITS) | it.sender);
        let sequence = position.map_or(0, |it| it.sequence);
        self.0.push(DeliveryMarker {
            id,
            fingerprint,
            created_at,
            until: Millis(0),
            sequence,
            is_last_attempt: true,
        });
    }

    /// Returns the marker for a request id.
    #[must_use]
    pub fn find(&self, request_id: &str) -> Option<DeliveryMarker> {
        self.index_of(request_id).map(|at| self.0[at])
    }

    fn index_of(&self, request_id: &str) -> Option<usize> {
        if self.0.is_empty() {
            return None;
        }
        let hash = xxh3_128(request_id.as_bytes());
        self.0.iter().position(|mark| (mark.id ^ hash) <= SENDER_BITS)
    }

    fn queue_markers(&self) -> impl Iterator<Item = &DeliveryMarker> {
        self.0.iter().take_while(|mark| mark.is_queue_marker())
    }

    /// Returns whether the sender has confirmed the delivery at this position or a later one, if that is known.
    #[must_use]
    pub fn has_confirmed(&self, position: QueuePosition) -> Option<bool> {
        let queue = self.queue_markers().find(|mark| mark.id == position.sender)?;
        Some(position.sequence <= queue.fingerprint)
    }

    /// Records that another attempt of a delivery has arrived, or may arrive.
    pub fn on_repeated(&mut self, request_id: &str) {
        if let Some(at) = self.index_of(request_id) {
            self.0[at].is_last_attempt = false;
        }
    }

    /// Records that the sender has deleted its outbox row. Returns true if the delivery had a marker.
    ///
    /// `restamped` is true if the sender may have changed the call's creation time between attempts. A stored outcome
    /// does not stop a delayed attempt that has a later time than its own, so some marker is then kept for a while.
    /// Calls that were created up to `lookups_until` need a lookup in the store, unless their queue has a marker.
    pub fn confirm(
        &mut self,
        request_id: &str,
        restamped: bool,
        wall: Millis,
        lookups_until: Millis,
    ) -> bool {
        let Some(at) = self.index_of(request_id) else { return false };
        let mark = self.0[at];
        let queue = self.queue_markers().position(|it| it.id == mark.sender());
        let has_backlog = || {
            let mut of_sender = self.0.iter().filter(|it| it.sender() == mark.sender());
            mark.created_at <= lookups_until || of_sender.nth(1).is_some()
        };
        let advances_queue = match queue {
            Some(queue) => mark.sequence > self.0[queue].fingerprint,
            None if mark.sequence == 0 => false,
            None => self.queue_markers().count() < QUEUE_MARKERS_MAX && has_backlog(),
        };
        // If the last attempt is the one that ran, no attempt has a later time, unless a clock was set back.
        let is_spare = mark.is_last_attempt && self.len() > SPARE_MARKERS_MAX;
        // Every delivery that has run and lies beyond its queue marker must have a marker of its own.
        let may_be_beyond = queue.is_some() && mark.sequence == 0;
        if advances_queue {
            self.advance_queue(at, queue, wall);
        } else if may_be_beyond || (restamped && !is_spare) {
            self.0[at].until = wall.plus(KEPT_AFTER_MS);
        } else {
            self.0.remove(at);
        }
        true
    }

    /// Replaces a confirmed marker with a queue marker. A sender confirms its deliveries in order, so its earlier markers
    /// are removed too. Their confirmations were lost, for example in a crash.
    fn advance_queue(&mut self, at: usize, queue: Option<usize>, wall: Millis) {
        let confirmed = self.0.remove(at);
        let id = confirmed.sender();
        let oldest = wall.plus(-IMPLIED_AGE_MAX_MS);
        for earlier in (0..at).rev() {
            let mark = &self.0[earlier];
            if mark.sender() == id && !mark.is_queue_marker() && mark.created_at > oldest {
                self.0.remove(earlier);
            }
        }
        let until = wall.plus(KEPT_AFTER_MS);
        let marker =
            DeliveryMarker { id, fingerprint: confirmed.sequence, until, ..Default::default() };
        match queue {
            Some(queue) => self.0[queue] = marker,
            None => self.0.insert(0, marker),
        }
    }

    /// Removes expired markers.
    pub fn prune(&mut self, wall: Millis) {
        let oldest = wall.plus(-limits::DELIVERED_WINDOW_MS);
        self.0.retain(|mark| {
            if mark.is_confirmed() { mark.until > wall } else { mark.created_at > oldest }
        });
    }

    /// Releases memory that an idle actor does not need.
    pub fn shrink(&mut self) {
        self.0.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests;
