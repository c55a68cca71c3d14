//! Tracks the due rows of a shard that did not fit into memory, and each queue's read position among them.
//!
//! Only immediate rows have a read position. They are delivered in the order of their sequence numbers, and an actor
//! commits them in that order. Delayed rows are found again by a scan.

use callboard_types::Millis;
use hashbrown::HashMap;

use super::{QueueKey, Row, Tally};

/// The number of absent queues per shard above which a scan replaces the reads from their positions. Each such read visits
/// all of the queues.
const POSITIONS_MAX: usize = 1_024;

/// A number of rows, and the age of those that are not changes for projections.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Count {
    pub(super) rows: usize,
    pub(super) tally: Tally,
}

impl Count {
    fn add(&mut self, row: &Row) {
        self.rows += 1;
        self.tally.add(Tally::of([row]));
    }

    fn remove_oldest(&mut self, row: &Row) {
        let removed = Tally::of([row]);
        self.rows = self.rows.saturating_sub(1);
        self.tally.count = self.tally.count.saturating_sub(removed.count);
        self.tally.since = removed.since.or(self.tally.since);
    }
}

/// The immediate rows of one queue that are only in the store. Their sequence numbers are in `next..=last`.
#[derive(Debug)]
struct Backlog {
    count: Count,
    next: u64,
    last: u64,
    /// The last row that the current read may load, or 0 for none. A later row may have been committed after the read.
    readable: u64,
}

#[derive(Debug, Default)]
pub(super) struct AbsentRows {
    immediate: HashMap<QueueKey, Backlog>,
    delayed: HashMap<QueueKey, Count>,
    /// The counts from before the current scan, which stand until it has counted the rows again.
    immediate_before: Option<HashMap<QueueKey, Backlog>>,
    delayed_before: Option<HashMap<QueueKey, Count>>,
}

impl AbsentRows {
    pub(super) fn is_empty(&self) -> bool {
        self.immediate.is_empty() && self.delayed.is_empty()
    }

    pub(super) fn contains(&self, key: &QueueKey) -> bool {
        self.immediate.contains_key(key) || self.delayed.contains_key(key)
    }

    pub(super) fn has_delayed(&self) -> bool {
        !self.delayed.is_empty()
    }

    pub(super) fn has_position(&self, key: &QueueKey) -> bool {
        self.immediate.contains_key(key)
    }

    pub(super) fn has_few_positions(&self) -> bool {
        self.immediate.len() <= POSITIONS_MAX
    }

    /// Returns the counts by queue. A queue may occur twice.
    pub(super) fn counts(&self) -> impl Iterator<Item = (&QueueKey, Count)> {
        let immediate = self.immediate_before.as_ref().unwrap_or(&self.immediate).iter();
        let delayed = self.delayed_before.as_ref().unwrap_or(&self.delayed).iter();
        immediate.map(|(key, it)| (key, it.count)).chain(delayed.map(|(key, count)| (key, *count)))
    }

    /// Adds a row. An immediate row must come before or after all other absent rows of its queue.
    pub(super) fn add(&mut self, key: QueueKey, row: &Row) {
        let Some(sequence) = row.sequence.filter(|_| row.due_at == Millis(0)) else {
            return self.delayed.entry(key).or_default().add(row);
        };
        let empty = || Backlog { count: Count::default(), next: u64::MAX, last: 0, readable: 0 };
        let backlog = self.immediate.entry(key).or_insert_with(empty);
        // A scan can read a row before its commit is reported.
        if !(backlog.next..=backlog.last).contains(&sequence) {
            backlog.count.add(row);
        }
        if sequence < backlog.next {
            backlog.next = sequence;
            backlog.readable = 0;
        }
        backlog.last = backlog.last.max(sequence);
    }

    /// Forgets the rows that a scan will find again.
    pub(super) fn begin_scan(&mut self, includes_immediate: bool) {
        self.delayed_before = Some(std::mem::take(&mut self.delayed));
        self.immediate_before = includes_immediate.then(|| std::mem::take(&mut self.immediate));
    }

    pub(super) fn end_scan(&mut self) {
        self.delayed_before = None;
        self.immediate_before = None;
    }

    /// Starts a read at the lowest position of a queue that wants rows, and returns that position. The read also serves
    /// the queues at later positions, whose rows may lie in between.
    pub(super) fn begin_read(&mut self, wants_rows: impl Fn(&QueueKey) -> bool) -> Option<u64> {
        let wanting = self.immediate.iter().filter(|(key, _)| wants_rows(key));
        let start = wanting.map(|(_, backlog)| backlog.next).min()?;
        for backlog in self.immediate.values_mut() {
            backlog.readable = if backlog.next >= start { backlog.last } else { 0 };
        }
        Some(start)
    }

    /// Returns true if a row of the current read is the next one of its queue, and is no longer absent.
    pub(super) fn take(&mut self, key: &QueueKey, row: &Row, fits: bool) -> bool {
        let sequence = row.sequence.unwrap_or_default();
        let is_next = |it: &&mut Backlog| (it.next..=it.readable).contains(&sequence);
        let Some(backlog) = self.immediate.get_mut(key).filter(is_next) else { return false };
        if fits {
            backlog.next = sequence + 1;
            backlog.count.remove_oldest(row);
        } else {
            backlog.next = sequence;
            backlog.readable = 0;
        }
        fits
    }

    /// Ends a read that has returned all rows up to the sequence number `end`.
    pub(super) fn end_read(&mut self, end: u64) {
        self.immediate.retain(|_, backlog| {
            backlog.next = backlog.next.max(end.min(backlog.readable) + 1);
            backlog.next <= backlog.last
        });
    }
}
