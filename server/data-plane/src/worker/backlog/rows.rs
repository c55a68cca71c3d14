//! Tracks the accepted calls of a shard that are in the state store but not in memory.

use std::collections::{BTreeMap, HashMap, HashSet};

use callboard_statestore::InboxRow;

/// The maximum number of rows in one page.
const PAGE_ROWS: usize = 64;
/// The approximate maximum size of one page, in bytes.
const PAGE_BYTES: u64 = 4 * 1_024 * 1_024;

/// The accepted calls of a shard that wait in the store until the worker has capacity for them, in arrival order.
#[derive(Debug, Default)]
pub(super) struct ShardBacklog {
    rows: BTreeMap<u64, Row>,
    /// The number of calls per actor, by key hash.
    actors: HashMap<u64, Count>,
    /// The (key hash, request id hash) of each call whose request id is known.
    ids: HashSet<(u64, u64)>,
    /// The last sequence number of the page that is being read, if any.
    reading: Option<u64>,
}

/// An accepted call in the store.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    /// The hash of its actor's key.
    pub(super) key_hash: u64,
    /// The hash of the call's request id. `None` for calls that an earlier incarnation accepted, whose ids are not in
    /// memory.
    pub(super) id_hash: Option<u64>,
    /// The size of the call, in bytes.
    pub(super) bytes: u64,
}

#[derive(Debug, Default)]
struct Count {
    rows: usize,
    unknown_ids: usize,
}

/// The next range of rows to read from the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Page {
    /// The sequence number after which the page starts.
    pub(super) after: u64,
    /// The maximum number of rows to read.
    pub(super) limit: usize,
    /// The approximate total size of the rows, in bytes.
    pub(super) bytes: u64,
}

impl ShardBacklog {
    /// Adds a call that is in the store and not in memory.
    pub(super) fn add(&mut self, sequence: u64, row: Row) {
        if self.rows.insert(sequence, row).is_some() {
            return;
        }
        let count = self.actors.entry(row.key_hash).or_default();
        count.rows += 1;
        match row.id_hash {
            Some(id) => drop(self.ids.insert((row.key_hash, id))),
            None => count.unknown_ids += 1,
        }
    }

    /// Returns the number of an actor's calls in the backlog.
    pub(super) fn count_for(&self, key_hash: u64) -> usize {
        self.actors.get(&key_hash).map_or(0, |count| count.rows)
    }

    /// Returns true if the backlog definitely has no call with this request id for the actor.
    pub(super) fn is_new(&self, key_hash: u64, id_hash: u64) -> bool {
        let unknown_ids = self.actors.get(&key_hash).map_or(0, |count| count.unknown_ids);
        unknown_ids == 0 && !self.ids.contains(&(key_hash, id_hash))
    }

    pub(super) fn actor_count(&self) -> usize {
        self.actors.len()
    }

    /// Returns the number of calls in the backlog.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns the next page that fits in `capacity` bytes. A page always has at least one call. Returns `None` if the
    /// backlog is empty or a page is already being read.
    pub(super) fn next_page(&mut self, capacity: u64) -> Option<Page> {
        let first = *self.rows.first_key_value()?.0;
        if self.reading.is_some() {
            return None;
        }
        let mut page = Page { after: first - 1, limit: 0, bytes: 0 };
        for (sequence, row) in self.rows.iter().take(PAGE_ROWS) {
            if page.limit > 0 && page.bytes + row.bytes > capacity.min(PAGE_BYTES) {
                break;
            }
            page.limit += 1;
            page.bytes += row.bytes;
            self.reading = Some(*sequence);
        }
        Some(page)
    }

    /// Completes a page read, and removes the page's range from the backlog. `found` holds the rows that the store
    /// returned. Returns those that were in the backlog; the others are already in memory.
    ///
    /// If a backlog row in the range is missing from `found`, its call has already completed.
    pub(super) fn take(&mut self, limit: usize, found: Vec<InboxRow>) -> Vec<InboxRow> {
        let Some(until) = self.reading.take() else { return Vec::new() };
        let last = found.last().filter(|_| found.len() >= limit).map(|row| row.sequence);
        let until = last.map_or(until, |last| last.min(until));
        let remaining = self.rows.split_off(&(until + 1));
        let mut page_rows = std::mem::replace(&mut self.rows, remaining);
        for row in page_rows.values() {
            self.unindex(row);
        }
        let mut known = |row: &InboxRow| {
            // The store may also return rows that are in memory already, or that lie beyond the page.
            page_rows.remove(&row.sequence).is_some()
        };
        found.into_iter().filter(|row| known(row)).collect()
    }

    fn unindex(&mut self, row: &Row) {
        if let Some(id) = row.id_hash {
            self.ids.remove(&(row.key_hash, id));
        }
        if let Some(count) = self.actors.get_mut(&row.key_hash) {
            count.rows -= 1;
            count.unknown_ids -= usize::from(row.id_hash.is_none());
            if count.rows == 0 {
                self.actors.remove(&row.key_hash);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::ActorId;

    use super::*;

    fn row(key_hash: u64, id: Option<u64>, bytes: u64) -> Row {
        Row { key_hash, id_hash: id, bytes }
    }

    fn read(sequences: &[u64]) -> Vec<InboxRow> {
        let id = ActorId::parse("default", "Counter", "a").expect("valid");
        let inbox_row = |sequence: &u64| InboxRow {
            id: id.clone(),
            sequence: *sequence,
            call: bytes::Bytes::new(),
        };
        sequences.iter().map(inbox_row).collect()
    }

    fn sequences_of(rows: &[InboxRow]) -> Vec<u64> {
        rows.iter().map(|row| row.sequence).collect()
    }

    #[test]
    fn calls_are_read_in_order_up_to_the_capacity_and_at_least_one() {
        let mut backlog = ShardBacklog::default();
        (5..10).for_each(|at| backlog.add(at, row(1, Some(at), 100)));
        assert_eq!(backlog.next_page(250), Some(Page { after: 4, limit: 2, bytes: 200 }));
        assert_eq!(backlog.next_page(250), None, "one page at a time");
        assert_eq!(sequences_of(&backlog.take(2, read(&[5, 6]))), [5, 6]);
        assert_eq!(backlog.next_page(0), Some(Page { after: 6, limit: 1, bytes: 100 }));
        assert_eq!(sequences_of(&backlog.take(1, read(&[7]))), [7]);
        assert_eq!((backlog.len(), backlog.count_for(1)), (2, 2));
    }

    #[test]
    fn calls_in_memory_are_not_loaded_twice_and_completed_calls_are_dropped() {
        let mut backlog = ShardBacklog::default();
        [3, 5, 6].into_iter().for_each(|at| backlog.add(at, row(at, None, 1)));
        assert_eq!(backlog.next_page(100).map(|page| page.limit), Some(3));
        // Row 4 is in memory, row 5 has completed, and row 6 did not fit into the page.
        assert_eq!(sequences_of(&backlog.take(2, read(&[3, 4]))), [3]);
        assert_eq!(backlog.len(), 2);
        assert_eq!(backlog.next_page(100).map(|page| page.after), Some(4));
        assert_eq!(sequences_of(&backlog.take(2, read(&[6]))), [6]);
        assert_eq!((backlog.len(), backlog.count_for(5)), (0, 0));
        assert_eq!(backlog.next_page(100), None);
    }

    #[test]
    fn a_retry_is_distinguished_from_a_new_call_unless_ids_are_unknown() {
        let mut backlog = ShardBacklog::default();
        backlog.add(1, row(7, Some(70), 1));
        assert!(backlog.is_new(7, 71) && !backlog.is_new(7, 70));
        backlog.add(2, row(7, None, 1));
        assert!(!backlog.is_new(7, 71));
        assert!(backlog.is_new(8, 70), "the id belongs to another actor");
    }
}
