//! Delivery markers, which keep an actor from running a call from another actor's outbox twice.
//!
//! An ordinary outcome expires after the outcome window, but an outbox may retry its call (a delivery) much later. The
//! target actor therefore also stores a marker with the call's request id in its row. It removes the marker when the
//! sender confirms that it has deleted the outbox row.

use callboard_types::{Millis, limits};
use serde::{Deserialize, Serialize};
use thin_vec::ThinVec;
use xxhash_rust::xxh3::xxh3_128;

/// The maximum number of delivery markers per actor. Further deliveries are rejected with `MailboxFull`.
pub const MARKERS_MAX: usize = 1_024;
/// How long a confirmed marker is kept, in milliseconds, if the sender changed the call's creation time between
/// attempts. See [`DeliveryMarkers::confirm`].
const KEPT_AFTER_MS: i64 = limits::OUTCOME_WINDOW_MS + limits::CREATED_AHEAD_MS;

/// The marker of one delivery that has run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryMarker {
    /// The XXH3-128 hash of the request id.
    id: u128,
    /// The fingerprint, which distinguishes the delivery from another call with the same id.
    pub fingerprint: u64,
    /// The creation time of the attempt that ran.
    pub created_at: Millis,
    /// When the marker expires, or 0 until it is confirmed.
    until: Millis,
}

/// The delivery markers of one actor.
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
        row.extend(postcard::to_stdvec(self.0.as_slice()).expect("plain data always encodes"));
    }

    /// Returns true if there are no markers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if the number of markers has reached [`MARKERS_MAX`].
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.0.len() >= MARKERS_MAX
    }

    /// Returns true if the sender of any delivery has not confirmed it yet.
    #[must_use]
    pub fn has_unconfirmed(&self) -> bool {
        self.0.iter().any(|mark| mark.until.0 == 0)
    }

    /// Records that a delivery has run.
    pub fn add(&mut self, request_id: &str, fingerprint: u64, created_at: Millis) {
        let id = xxh3_128(request_id.as_bytes());
        self.0.push(DeliveryMarker { id, fingerprint, created_at, until: Millis(0) });
    }

    /// Returns the marker for a request id.
    #[must_use]
    pub fn find(&self, request_id: &str) -> Option<DeliveryMarker> {
        if self.0.is_empty() {
            return None;
        }
        let id = xxh3_128(request_id.as_bytes());
        self.0.iter().rev().find(|mark| mark.id == id).copied()
    }

    /// Records that the sender has deleted its outbox row. Returns true if the delivery had a marker.
    ///
    /// `restamped` is true if the sender changed the call's creation time between attempts. Outcomes are looked up by
    /// that time, so only the marker can recognise an attempt that is still in flight, and the marker is kept for a
    /// while. Otherwise the marker is removed immediately.
    pub fn confirm(&mut self, request_id: &str, restamped: bool, wall: Millis) -> bool {
        let id = xxh3_128(request_id.as_bytes());
        let Some(at) = self.0.iter().position(|mark| mark.id == id) else { return false };
        if restamped {
            self.0[at].until = wall.plus(KEPT_AFTER_MS);
        } else {
            self.0.remove(at);
        }
        true
    }

    /// Removes expired markers.
    pub fn prune(&mut self, wall: Millis) {
        let oldest = wall.plus(-limits::DELIVERED_WINDOW_MS);
        self.0.retain(|mark| {
            let confirmed = mark.until.0 != 0;
            if confirmed { mark.until > wall } else { mark.created_at > oldest }
        });
    }

    /// Releases memory that an idle actor does not need.
    pub fn shrink(&mut self) {
        self.0.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Millis = Millis(1_700_000_000_000);

    #[test]
    fn a_mark_outlives_its_row_only_while_late_attempts_may_come() {
        let mut marks = DeliveryMarkers::default();
        marks.add("young", 1, NOW);
        marks.add("old", 2, NOW);
        marks.confirm("young", false, NOW);
        marks.confirm("old", true, NOW);
        assert!(marks.find("young").is_none());
        let mut row = Vec::new();
        marks.append_to(&mut row);
        let (mut after, _) = DeliveryMarkers::load(&row).expect("readable");
        assert_eq!(after.find("old").map(|mark| mark.fingerprint), Some(2));
        after.prune(NOW.plus(KEPT_AFTER_MS - 1));
        assert!(after.find("old").is_some());
        after.prune(NOW.plus(KEPT_AFTER_MS));
        assert!(after.is_empty());
    }

    #[test]
    fn an_unconfirmed_mark_stays_for_seven_days() {
        let mut marks = DeliveryMarkers::default();
        marks.add("a", 1, NOW);
        marks.prune(NOW.plus(limits::DELIVERED_WINDOW_MS - 1));
        assert!(marks.find("a").is_some());
        marks.prune(NOW.plus(limits::DELIVERED_WINDOW_MS));
        assert!(marks.find("a").is_none());
    }
}
