//! Tracks the spilled outcomes whose request ids have left an activation's cache.
//!
//! Normally, only their latest creation time is kept, and an older call is looked up in the store. In a backlog from many
//! senders, nearly every delivery is that old, and each lookup reads most of the actor's packs. An actor with such a
//! backlog therefore also keeps a filter of the ids. The filter can have false positives, which only cost a lookup.

use std::collections::VecDeque;

use callboard_types::{Millis, limits};
use hashbrown::HashSet;

/// How long the filter is kept after it was last requested, in milliseconds. It must outlast a pause of the backlog,
/// such as a host's restart. After a longer pause, the senders give the waiting deliveries new creation times.
const FILTER_KEPT_MS: i64 = limits::OUTCOME_WINDOW_MS / 2;
/// The number of ids in a full segment of the filter. They fill a hash table of 160 KiB.
const SEGMENT_IDS: usize = 28_672;
/// The maximum number of segments. The oldest is dropped first.
const SEGMENTS_MAX: usize = 32;

#[derive(Debug, Default)]
pub(super) struct ForgottenIds {
    /// The latest creation time among the outcomes of earlier activations, or 0 once they were added to the filter.
    loaded_until: Millis,
    /// The latest creation time among the other outcomes that are not in the filter.
    dropped_until: Millis,
    filter: Option<Box<Filter>>,
}

#[derive(Debug, Default)]
struct Filter {
    segments: VecDeque<Segment>,
    /// The latest creation time that was ever added.
    until: Millis,
    expires_at: Millis,
}

#[derive(Debug, Default)]
struct Segment {
    hashes: HashSet<u32>,
    until: Millis,
}

impl ForgottenIds {
    pub(super) fn new(loaded_until: Millis) -> Self {
        Self { loaded_until, ..Self::default() }
    }

    /// Returns the latest creation time among all forgotten outcomes.
    pub(super) fn until(&self) -> Millis {
        let filtered = self.filter.as_ref().map_or(Millis(0), |filter| filter.until);
        self.unfiltered_until().max(filtered)
    }

    fn unfiltered_until(&self) -> Millis {
        self.loaded_until.max(self.dropped_until)
    }

    /// Returns false if no forgotten outcome has this id. The id must not have been used before `created_at`.
    pub(super) fn may_contain(&self, hash: u64, created_at: Millis) -> bool {
        let unfiltered = self.unfiltered_until();
        if unfiltered.0 > 0 && created_at <= unfiltered {
            return true;
        }
        let Some(filter) = self.filter.as_ref().filter(|it| created_at <= it.until) else {
            return false;
        };
        filter.segments.iter().any(|segment| segment.hashes.contains(&shorten(hash)))
    }

    /// Starts the filter, or delays its expiry.
    pub(super) fn keep_filter(&mut self, wall: Millis) {
        self.filter.get_or_insert_default().expires_at = wall.plus(FILTER_KEPT_MS);
    }

    pub(super) fn add(&mut self, hash: u64, created_at: Millis) {
        let Some(filter) = &mut self.filter else {
            self.dropped_until = self.dropped_until.max(created_at);
            return;
        };
        let open = filter.segments.pop_back_if(|last| last.hashes.len() < SEGMENT_IDS);
        let mut segment = open.unwrap_or_default();
        segment.hashes.insert(shorten(hash));
        segment.until = segment.until.max(created_at);
        filter.until = filter.until.max(created_at);
        filter.segments.push_back(segment);
        if filter.segments.len() > SEGMENTS_MAX
            && let Some(oldest) = filter.segments.pop_front()
        {
            self.dropped_until = self.dropped_until.max(oldest.until);
        }
    }

    /// Adds the ids from a scan of all packs. The scan covers earlier activations, but it may have missed a pack of this
    /// one that was not durable yet.
    pub(super) fn fill(&mut self, ids: Vec<(u64, Millis)>, wall: Millis) {
        if std::mem::take(&mut self.loaded_until).0 > 0 {
            self.keep_filter(wall);
            for (hash, created_at) in ids {
                self.add(hash, created_at);
            }
        }
    }

    /// Drops an expired filter, and the segments whose calls were all created before `floor`.
    pub(super) fn prune(&mut self, floor: Millis, wall: Millis) {
        let Some(filter) = &mut self.filter else { return };
        filter.segments.retain(|segment| segment.until >= floor);
        // This also covers the expired ids that leave the cache without entering the filter.
        self.dropped_until = self.dropped_until.max(filter.until.min(floor));
        if filter.expires_at <= wall {
            self.dropped_until = self.dropped_until.max(filter.until);
            self.filter = None;
        }
    }
}

fn shorten(hash: u64) -> u32 {
    (hash >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(number: i64) -> u64 {
        number.cast_unsigned() << 32
    }

    #[test]
    fn an_id_is_never_ruled_out_after_the_filter_has_lost_it() {
        let count = i64::try_from(SEGMENT_IDS * (SEGMENTS_MAX + 1)).expect("small");
        let mut ids = ForgottenIds::default();
        ids.keep_filter(Millis(0));
        (1..=count).for_each(|number| ids.add(hash(number), Millis(number)));
        let has_all = |ids: &ForgottenIds| {
            (1..=count).rev().step_by(512).all(|it| ids.may_contain(hash(it), Millis(it)))
        };
        assert!(has_all(&ids));
        assert!(ids.may_contain(hash(0), Millis(1)), "the first segment has been dropped");
        assert!(!ids.may_contain(hash(0), Millis(count / 4)));

        ids.prune(Millis(count / 2), Millis(FILTER_KEPT_MS - 1));
        assert!(has_all(&ids) && ids.may_contain(hash(0), Millis(count / 2)));
        assert!(!ids.may_contain(hash(0), Millis(count)));

        ids.prune(Millis(0), Millis(FILTER_KEPT_MS));
        assert!(has_all(&ids) && ids.filter.is_none());
    }

    #[test]
    fn a_scan_covers_earlier_activations_but_not_the_ids_that_this_one_has_dropped() {
        let mut ids = ForgottenIds::new(Millis(90));
        ids.add(hash(1), Millis(10));
        assert!(ids.may_contain(hash(3), Millis(50)));
        ids.fill(vec![(hash(2), Millis(90))], Millis(100));
        assert!(ids.may_contain(hash(1), Millis(10)));
        assert!(ids.may_contain(hash(2), Millis(50)), "it was stored with a later time");
        assert!(!ids.may_contain(hash(3), Millis(50)));
    }
}
