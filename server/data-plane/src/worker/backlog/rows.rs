//! Which accepted calls of a shard are in the store only.

use std::collections::{BTreeMap, HashMap, HashSet};

use callboard_statestore::InboxRow;

/// Rows of one page.
const PAGE_ROWS: usize = 64;
/// About how many bytes they have together.
const PAGE_BYTES: u64 = 4 * 1_024 * 1_024;

/// The accepted calls of a shard that wait in the store until there is room for them, in the order in which they came.
#[derive(Debug, Default)]
pub(super) struct ShardBacklog {
    rows: BTreeMap<u64, Row>,
    /// What each actor has among them, by the hash of its key.
    actors: HashMap<u64, Count>,
    /// (key, request id) of those whose request id is known, hashed.
    ids: HashSet<(u64, u64)>,
    /// The last place that the page under way can have.
    reading: Option<u64>,
}

/// An accepted call in the store.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    /// The hash of its actor's key.
    pub(super) key_hash: u64,
    /// The hash of its request id, if that is known: those of an earlier life are not.
    pub(super) id_hash: Option<u64>,
    /// Its size.
    pub(super) bytes: u64,
}

#[derive(Debug, Default)]
struct Count {
    rows: usize,
    nameless: usize,
}

/// What to read next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Page {
    /// Rows above this place.
    pub(super) after: u64,
    /// At most so many.
    pub(super) limit: usize,
    /// About how many bytes they have.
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
            None => count.nameless += 1,
        }
    }

    /// How many calls of an actor are here.
    pub(super) fn of(&self, key_hash: u64) -> usize {
        self.actors.get(&key_hash).map_or(0, |count| count.rows)
    }

    /// True if a call with this request id is surely not among those of its actor.
    pub(super) fn is_new(&self, key_hash: u64, id_hash: u64) -> bool {
        let nameless = self.actors.get(&key_hash).map_or(0, |count| count.nameless);
        nameless == 0 && !self.ids.contains(&(key_hash, id_hash))
    }

    /// How many calls are here.
    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// The next page for so much room, and at least one call. `None` if there is nothing to read, or a page is under way.
    pub(super) fn next_page(&mut self, room: u64) -> Option<Page> {
        let first = *self.rows.first_key_value()?.0;
        if self.reading.is_some() {
            return None;
        }
        let mut page = Page { after: first - 1, limit: 0, bytes: 0 };
        for (sequence, row) in self.rows.iter().take(PAGE_ROWS) {
            if page.limit > 0 && page.bytes + row.bytes > room.min(PAGE_BYTES) {
                break;
            }
            page.limit += 1;
            page.bytes += row.bytes;
            self.reading = Some(*sequence);
        }
        Some(page)
    }

    /// Takes what was read out of the backlog and gives back what was in it: the others are in memory already. What should
    /// have been there and was not has been answered.
    pub(super) fn take(&mut self, limit: usize, found: Vec<InboxRow>) -> Vec<InboxRow> {
        let Some(until) = self.reading.take() else { return Vec::new() };
        let last = found.last().filter(|_| found.len() >= limit).map(|row| row.sequence);
        let until = last.map_or(until, |last| last.min(until));
        let later = self.rows.split_off(&(until + 1));
        let mut read = std::mem::replace(&mut self.rows, later);
        for row in read.values() {
            self.forget(row);
        }
        let mut known = |row: &InboxRow| {
            // One beyond the page may have come with it, because others before it were in memory.
            read.remove(&row.sequence).is_some()
        };
        found.into_iter().filter(|row| known(row)).collect()
    }

    fn forget(&mut self, row: &Row) {
        if let Some(id) = row.id_hash {
            self.ids.remove(&(row.key_hash, id));
        }
        if let Some(count) = self.actors.get_mut(&row.key_hash) {
            count.rows -= 1;
            count.nameless -= usize::from(row.id_hash.is_none());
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
        let of = |sequence: &u64| InboxRow {
            id: id.clone(),
            sequence: *sequence,
            call: bytes::Bytes::new(),
        };
        sequences.iter().map(of).collect()
    }

    fn places(rows: &[InboxRow]) -> Vec<u64> {
        rows.iter().map(|row| row.sequence).collect()
    }

    #[test]
    fn calls_are_read_in_their_order_as_far_as_there_is_room_and_one_in_any_case() {
        let mut backlog = ShardBacklog::default();
        (5..10).for_each(|at| backlog.add(at, row(1, Some(at), 100)));
        assert_eq!(backlog.next_page(250), Some(Page { after: 4, limit: 2, bytes: 200 }));
        assert_eq!(backlog.next_page(250), None, "one page at a time");
        assert_eq!(places(&backlog.take(2, read(&[5, 6]))), [5, 6]);
        assert_eq!(backlog.next_page(0), Some(Page { after: 6, limit: 1, bytes: 100 }));
        assert_eq!(places(&backlog.take(1, read(&[7]))), [7]);
        assert_eq!((backlog.len(), backlog.of(1)), (2, 2));
    }

    #[test]
    fn what_is_in_memory_is_not_taken_twice_and_what_was_answered_is_forgotten() {
        let mut backlog = ShardBacklog::default();
        [3, 5, 6].into_iter().for_each(|at| backlog.add(at, row(at, None, 1)));
        assert_eq!(backlog.next_page(100).map(|page| page.limit), Some(3));
        // 4 is in memory, 5 was answered, and 6 did not fit into the page.
        assert_eq!(places(&backlog.take(2, read(&[3, 4]))), [3]);
        assert_eq!(backlog.len(), 2);
        assert_eq!(backlog.next_page(100).map(|page| page.after), Some(4));
        assert_eq!(places(&backlog.take(2, read(&[6]))), [6]);
        assert_eq!((backlog.len(), backlog.of(5)), (0, 0));
        assert_eq!(backlog.next_page(100), None);
    }

    #[test]
    fn a_repetition_is_told_from_a_new_call_unless_ids_are_not_known() {
        let mut backlog = ShardBacklog::default();
        backlog.add(1, row(7, Some(70), 1));
        assert!(backlog.is_new(7, 71) && !backlog.is_new(7, 70));
        backlog.add(2, row(7, None, 1));
        assert!(!backlog.is_new(7, 71));
        assert!(backlog.is_new(8, 70), "another actor's");
    }
}
