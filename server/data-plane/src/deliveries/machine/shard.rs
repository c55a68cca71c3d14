//! The state of one shard's outbox: which rows are in memory, and which reads are in progress or due.

use std::{collections::VecDeque, sync::Arc};

use callboard_types::{ActorId, Epoch, Millis, Tick};
use hashbrown::HashSet;

use super::{Now, QueueKey, Row, absent::AbsentRows, due_tick};

/// The initial and maximum delay before an outbox is read again because its rows did not fit into memory, in
/// milliseconds.
pub(super) const SCAN_PAUSE_MS: (u64, u64) = (250, 30_000);
/// The maximum number of new rows that are buffered during a scan. If more arrive, a full scan follows.
const BUFFERED_MAX: usize = 4_096;

/// The due rows that a scan reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    All,
    Delayed,
}

#[derive(Debug)]
pub(super) struct Shard {
    pub(super) epoch: Epoch,
    system: Arc<str>,
    actor_type: Arc<str>,
    /// The rows that are in memory or being deleted.
    known: HashSet<u64>,
    /// The rows that were deleted during the current scan or read. A page that was read before the deletion may still
    /// contain them.
    deleted: HashSet<u64>,
    pub(super) absent: AbsentRows,
    /// True if the last scan has seen all due rows.
    is_counted: bool,
    /// True if absent rows may have been discarded, so that only a full scan can count them.
    pub(super) needs_recount: bool,
    pub(super) scan: Option<OutboxScan>,
    /// The number of the read from a position that is in progress. It never overlaps a scan.
    pub(super) read: Option<u64>,
    /// When the next row becomes due.
    pub(super) next_due: Option<Millis>,
    /// When to read the rows that did not fit into memory.
    pub(super) again_at: Tick,
    pub(super) pause_ms: u64,
}

/// A scan in progress.
#[derive(Debug)]
pub(super) struct OutboxScan {
    pub(super) number: u64,
    pub(super) until: Millis,
    /// The rows that were committed during the scan.
    pub(super) buffered: VecDeque<(QueueKey, Row)>,
    /// True if a full scan must follow.
    pub(super) again: bool,
    /// True if the scan has loaded any rows into memory.
    pub(super) loaded_rows: bool,
}

impl OutboxScan {
    pub(super) fn buffer(&mut self, key: QueueKey, row: Row) {
        // After an overflow, the next scan reads this row and all later ones.
        self.again |= self.buffered.len() >= BUFFERED_MAX;
        if !self.again {
            self.buffered.push_back((key, row));
        }
    }

    /// Drops the buffered rows that the remaining pages will return, so that a long scan does not overflow.
    pub(super) fn on_page_end(&mut self, after: (Millis, u64)) {
        let position = |row: &Row| (row.due_at, row.sequence.unwrap_or_default());
        self.buffered.retain(|(_, row)| row.due_at != Millis(0) || position(row) <= after);
    }
}

impl Shard {
    pub(super) fn new(epoch: Epoch, system: Arc<str>, actor_type: Arc<str>) -> Self {
        Self {
            epoch,
            system,
            actor_type,
            known: HashSet::new(),
            deleted: HashSet::new(),
            absent: AbsentRows::default(),
            is_counted: false,
            needs_recount: false,
            scan: None,
            read: None,
            next_due: None,
            again_at: Tick::NEVER,
            pause_ms: SCAN_PAUSE_MS.0,
        }
    }

    /// Creates a shard whose outbox is known to be empty.
    pub(super) fn empty(epoch: Epoch, system: Arc<str>, actor_type: Arc<str>) -> Self {
        Self { is_counted: true, ..Self::new(epoch, system, actor_type) }
    }

    /// Starts a scan, and returns the position after which it reads. The page of a read in progress will be ignored.
    pub(super) fn begin_scan(&mut self, number: u64, scope: Scope, until: Millis) -> (Millis, u64) {
        let buffered = VecDeque::new();
        self.scan = Some(OutboxScan { number, until, buffered, again: false, loaded_rows: false });
        self.absent.begin_scan(scope == Scope::All);
        self.end_read();
        self.next_due = None;
        if scope == Scope::Delayed {
            return (Millis(1), 0);
        }
        self.needs_recount = false;
        self.again_at = Tick::NEVER;
        (Millis(i64::MIN), 0)
    }

    /// Ends the scan, and returns it with the buffered rows that still exist.
    pub(super) fn end_scan(&mut self, next_due: Option<Millis>) -> Option<OutboxScan> {
        let mut scan = self.scan.take()?;
        self.absent.end_scan();
        self.next_due = next_due;
        self.is_counted = !scan.again;
        self.pause_ms = if scan.loaded_rows || self.absent.is_empty() {
            SCAN_PAUSE_MS.0
        } else {
            (self.pause_ms * 2).min(SCAN_PAUSE_MS.1)
        };
        let deleted = std::mem::take(&mut self.deleted);
        scan.buffered.retain(|(_, row)| row.sequence.is_none_or(|it| !deleted.contains(&it)));
        Some(scan)
    }

    pub(super) fn end_read(&mut self) {
        self.read = None;
        self.deleted.clear();
    }

    /// Records that a row has left memory. It may still be in the store unless `deleted` is true.
    pub(super) fn forget(&mut self, sequence: u64, deleted: bool) {
        self.known.remove(&sequence);
        if deleted && self.is_reading() {
            self.deleted.insert(sequence);
        }
    }

    /// Keeps scans from loading a row. Returns false if the row is already in memory or being deleted.
    pub(super) fn remember(&mut self, sequence: u64) -> bool {
        self.known.insert(sequence)
    }

    /// Returns true if a row must not be loaded, because it is in memory or has been deleted.
    pub(super) fn has_seen(&self, sequence: u64) -> bool {
        self.known.contains(&sequence) || self.deleted.contains(&sequence)
    }

    pub(super) fn is_reading(&self) -> bool {
        self.scan.is_some() || self.read.is_some()
    }

    /// Returns the numbers of rows that are not in their queues. A queue may occur several times.
    pub(super) fn unqueued_rows(&self) -> impl Iterator<Item = (&QueueKey, usize)> {
        let buffered = self.scan.iter().flat_map(|scan| &scan.buffered).map(|(key, _)| (key, 1));
        self.absent.counts().map(|(key, count)| (key, count.rows)).chain(buffered)
    }

    pub(super) fn has_uncounted_rows(&self) -> bool {
        !self.is_counted || self.scan.as_ref().is_some_and(|scan| scan.again)
    }

    /// Returns when the shard needs its next scan.
    pub(super) fn next_scan_at(&self, now: Now) -> Tick {
        self.next_row_at(now).min(self.refill_at())
    }

    pub(super) fn next_row_at(&self, now: Now) -> Tick {
        self.next_due.filter(|_| !self.is_reading()).map_or(Tick::NEVER, |due| due_tick(now, due))
    }

    pub(super) fn refill_at(&self) -> Tick {
        if self.is_reading() { Tick::NEVER } else { self.again_at }
    }

    pub(super) fn source(&self, key: &str) -> ActorId {
        ActorId {
            system: Arc::clone(&self.system),
            actor_type: Arc::clone(&self.actor_type),
            key: key.into(),
        }
    }
}
