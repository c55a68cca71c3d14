//! Reads a shard's outbox rows from the store, and merges them with newly committed rows. A scan reads the due rows
//! page by page.

use std::{collections::VecDeque, sync::Arc};

use callboard_types::{ActorId, Epoch, Millis, Tick, limits};
use hashbrown::{HashMap, HashSet};

use super::{
    Deliveries, Effect, FailedDelivery, MEMORY_BYTES_MAX, Now, Page, QUEUE_ROWS_MAX,
    ROWS_BYTES_MAX, ROWS_HELD_MAX, Row, State, StoredRow, Tally, TargetQueue, due_tick,
    refills::{RECHECK_MS, REFILL_BELOW_PERCENT},
    target_queues::QueueKey,
    undecodable,
};
use crate::{
    catalog::TypeShard,
    deliveries::{Item, dead_letter::Origin},
};

/// The initial and maximum delay before an outbox is read again because its rows did not fit into memory, in
/// milliseconds.
const SCAN_PAUSE_MS: (u64, u64) = (250, 30_000);
/// The maximum interval between checks of shards that have future rows, in milliseconds.
const CHECK_INTERVAL_MS: u64 = 1_000;
/// The maximum number of new rows that are buffered during a scan. If more arrive, another scan follows.
const BUFFERED_MAX: usize = 4_096;

/// The state of one shard's outbox.
#[derive(Debug)]
pub(super) struct Shard {
    pub(super) epoch: Epoch,
    system: Arc<str>,
    actor_type: Arc<str>,
    /// The rows that are in memory or being deleted.
    known: HashSet<u64>,
    /// The rows that were deleted since the current scan began. A page that was read before the deletion may still
    /// contain them.
    deleted: HashSet<u64>,
    /// The queues that have rows only in the store.
    absent: HashMap<QueueKey, Absent>,
    /// True if the last scan has seen all due rows.
    is_counted: bool,
    scan: Option<OutboxScan>,
    /// When the next row becomes due.
    next_due: Option<Millis>,
    /// When to read the rows that did not fit into memory.
    again_at: Tick,
    pause_ms: u64,
}

/// The rows of one queue that are only in the store.
#[derive(Debug, Default)]
struct Absent {
    rows: usize,
    tally: Tally,
}

impl Absent {
    fn add(&mut self, row: &Row) {
        self.rows += 1;
        self.tally.add(Tally::of([row]));
    }
}

/// A scan in progress.
#[derive(Debug)]
struct OutboxScan {
    number: u64,
    until: Millis,
    /// The rows that were committed during the scan.
    buffered: VecDeque<(QueueKey, Row)>,
    /// The absent queues from before the scan, which estimate their sizes until the scan has counted them again.
    absent_before: HashMap<QueueKey, Absent>,
    /// True if another scan must follow.
    again: bool,
    /// True if the scan has loaded any rows into memory.
    loaded_rows: bool,
}

impl Shard {
    pub(super) fn new(epoch: Epoch, system: Arc<str>, actor_type: Arc<str>) -> Self {
        Self {
            epoch,
            system,
            actor_type,
            known: HashSet::new(),
            deleted: HashSet::new(),
            absent: HashMap::new(),
            is_counted: false,
            scan: None,
            next_due: None,
            again_at: Tick::NEVER,
            pause_ms: SCAN_PAUSE_MS.0,
        }
    }

    /// Records that a row has left memory. It may still be in the store unless `deleted` is true.
    pub(super) fn forget(&mut self, sequence: u64, deleted: bool) {
        self.known.remove(&sequence);
        if deleted && self.scan.is_some() {
            self.deleted.insert(sequence);
        }
    }

    /// Keeps scans from loading a row. Returns false if the row is already in memory or being deleted.
    pub(super) fn remember(&mut self, sequence: u64) -> bool {
        self.known.insert(sequence)
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.scan.is_some()
    }

    /// Returns the numbers of rows that are not in their queues. A queue may occur several times.
    pub(super) fn unqueued_rows(&self) -> impl Iterator<Item = (&QueueKey, usize)> {
        let buffered = self.scan.iter().flat_map(|scan| &scan.buffered).map(|(key, _)| (key, 1));
        self.last_counted().iter().map(|(key, absent)| (key, absent.rows)).chain(buffered)
    }

    /// Returns the number and age of each queue's rows that are only in the store.
    pub(super) fn absent_tallies(&self) -> impl Iterator<Item = (&QueueKey, Tally)> {
        self.last_counted().iter().map(|(key, absent)| (key, absent.tally))
    }

    fn last_counted(&self) -> &HashMap<QueueKey, Absent> {
        self.scan.as_ref().map_or(&self.absent, |scan| &scan.absent_before)
    }

    pub(super) fn has_uncounted_rows(&self) -> bool {
        !self.is_counted || self.scan.as_ref().is_some_and(|scan| scan.again)
    }

    /// Returns when the shard needs its next scan.
    pub(super) fn next_scan_at(&self, now: Now) -> Tick {
        self.next_row_at(now).min(self.refill_at())
    }

    fn next_row_at(&self, now: Now) -> Tick {
        self.next_due.filter(|_| !self.is_scanning()).map_or(Tick::NEVER, |due| due_tick(now, due))
    }

    pub(super) fn refill_at(&self) -> Tick {
        if self.is_scanning() { Tick::NEVER } else { self.again_at }
    }

    fn source(&self, key: &str) -> ActorId {
        ActorId {
            system: Arc::clone(&self.system),
            actor_type: Arc::clone(&self.actor_type),
            key: key.into(),
        }
    }
}

impl Deliveries {
    /// Creates a delivery machine for a worker with a memory budget of `bytes`.
    #[must_use]
    pub fn with_memory_limit(bytes: u64) -> Self {
        let share = |parts: u64| usize::try_from(bytes / parts).unwrap_or(usize::MAX);
        let bytes_max = (ROWS_BYTES_MAX.min(share(8)), MEMORY_BYTES_MAX.min(share(4)));
        Self { bytes_max, ..Self::default() }
    }

    /// Starts a scan over a shard's rows from the beginning.
    pub(super) fn begin_scan(&mut self, place: TypeShard, now: Now, fx: &mut Vec<Effect>) {
        let Some(shard) = self.shards.get_mut(&place) else { return };
        if let Some(scan) = &mut shard.scan {
            scan.again = true;
            return;
        }
        self.scans += 1;
        let number = self.scans;
        let until = now.wall;
        shard.scan = Some(OutboxScan {
            number,
            until,
            buffered: VecDeque::new(),
            absent_before: std::mem::take(&mut shard.absent),
            again: false,
            loaded_rows: false,
        });
        shard.again_at = Tick::NEVER;
        shard.next_due = None;
        shard.deleted.clear();
        fx.push(Effect::Read { place, number, after: (Millis(i64::MIN), 0), until });
    }

    /// Starts the scans that are due.
    pub(super) fn check_shards(&mut self, now: Now, fx: &mut Vec<Effect>) {
        if self.next_check > now.tick {
            return;
        }
        let is_saturated = self.flights.len() + self.ready.len() > limits::DELIVERIES_IN_FLIGHT_MAX;
        let has_space = !self.is_memory_at(REFILL_BELOW_PERCENT);
        if is_saturated && let Some(place) = self.refills.start(&self.shards, has_space, now.tick) {
            self.begin_scan(place, now, fx);
        }
        let due = |shard: &Shard| {
            shard.next_row_at(now) <= now.tick || (!is_saturated && shard.refill_at() <= now.tick)
        };
        let places: Vec<TypeShard> =
            self.shards.iter().filter(|(_, shard)| due(shard)).map(|(place, _)| *place).collect();
        for place in places {
            self.begin_scan(place, now, fx);
        }
        let checks = self.shards.values().map(|shard| shard.next_scan_at(now)).min();
        self.next_check = Tick::NEVER;
        let at = checks.unwrap_or(Tick::NEVER);
        self.schedule_check(
            if at <= now.tick { now.tick.plus_millis(RECHECK_MS) } else { at },
            now,
        );
    }

    /// Schedules a check of the shards. Due times use the wall clock, which may jump, so a long wait is split into
    /// short ones.
    fn schedule_check(&mut self, at: Tick, now: Now) {
        if at != Tick::NEVER {
            self.next_check = self.next_check.min(at).min(now.tick.plus_millis(CHECK_INTERVAL_MS));
        }
    }

    /// Adds a newly committed row.
    pub(super) fn add_committed_row(
        &mut self,
        place: TypeShard,
        key: QueueKey,
        row: Row,
        now: Now,
    ) {
        let Some(shard) = self.shards.get_mut(&place) else { return };
        // A scan can read a row before its commit is reported.
        if row.sequence.is_some_and(|sequence| shard.known.contains(&sequence)) {
            return;
        }
        if let Some(scan) = &mut shard.scan {
            if scan.buffered.len() < BUFFERED_MAX && !scan.again {
                scan.buffered.push_back((key, row));
            } else {
                // The next scan reads this row and all later ones.
                scan.again = true;
            }
            return;
        }
        if row.due_at > now.wall {
            let due = row.due_at;
            shard.next_due = Some(shard.next_due.map_or(due, |next| next.min(due)));
            return self.schedule_check(due_tick(now, due), now);
        }
        self.admit(place, key, row, now);
    }

    /// Adds a row to its queue and returns true. Returns false if memory is full, or if an earlier row of the queue is
    /// only in the store.
    fn admit(&mut self, place: TypeShard, key: QueueKey, row: Row, now: Now) -> bool {
        let is_long = |queue: &TargetQueue| {
            queue.rows.len() >= QUEUE_ROWS_MAX
                || (self.is_memory_at(50) && queue.is_stalled(now.tick))
        };
        let is_blocked = self.queues.find(&key).is_some_and(is_long)
            || self.shards.get(&place).is_none_or(|shard| shard.absent.contains_key(&key));
        if !is_blocked && self.is_memory_at(100) {
            self.trim_stalled_queues(now);
        }
        let has_capacity =
            !is_blocked && (!self.is_memory_at(100) || self.evict_paused_queue(&key, now));
        let Some(shard) = self.shards.get_mut(&place) else { return false };
        if !has_capacity {
            // A queue starts a scan when it becomes empty. Topping it up earlier would read a long backlog over and over.
            let is_queued = is_blocked && self.queues.find(&key).is_some();
            let at = now.tick.plus_millis(if is_queued { SCAN_PAUSE_MS.1 } else { shard.pause_ms });
            shard.absent.entry(key).or_default().add(&row);
            shard.again_at = shard.again_at.min(at);
            self.schedule_check(at, now);
            return false;
        }
        shard.known.extend(row.sequence);
        self.stored.rows += 1;
        self.stored.bytes += row.bytes;
        self.append(key, row);
        true
    }

    /// Frees memory by dropping the queue whose retry is furthest away. Its rows stay in the store. Returns false if
    /// there is no such queue.
    fn evict_paused_queue(&mut self, but: &QueueKey, now: Now) -> bool {
        let mut waiting = self.pauses.iter().rev().map(|(_, queue)| *queue);
        let candidate = waiting.find(|queue| {
            let key = &self.queues.get(*queue).key;
            key.stored && key != but
        });
        let Some(queue) = candidate else { return false };
        let key = self.queues.get(queue).key.clone();
        let rows = std::mem::take(&mut self.queues.get_mut(queue).rows);
        self.drop_queue(queue);
        self.leave_in_store(key, &rows, now);
        true
    }

    /// Frees the rows that wait behind stalled heads, so that a few slow targets cannot keep all others out of memory.
    fn trim_stalled_queues(&mut self, now: Now) {
        if now.tick < self.next_trim {
            return;
        }
        self.next_trim = now.tick.plus_millis(SCAN_PAUSE_MS.0);
        for (key, rows) in self.queues.take_stalled_tails(now.tick) {
            self.leave_in_store(key, &rows, now);
        }
    }

    /// Records that rows of a queue have left memory, and schedules the scan that reads them again.
    fn leave_in_store(&mut self, key: QueueKey, rows: &VecDeque<Row>, now: Now) {
        self.stored.rows -= rows.len();
        self.stored.bytes -= rows.iter().map(|row| row.bytes).sum::<usize>();
        let Some(shard) = self.shards.get_mut(&key.place) else { return };
        rows.iter().filter_map(|row| row.sequence).for_each(|it| shard.forget(it, false));
        let at = now.tick.plus_millis(shard.pause_ms);
        shard.again_at = shard.again_at.min(at);
        let absent = shard.absent.entry(key).or_default();
        rows.iter().for_each(|row| absent.add(row));
        self.schedule_check(at, now);
    }

    /// Schedules a scan that counts the rows outside of memory again, because some of them may have been discarded.
    pub(super) fn recount_absent(&mut self, place: TypeShard, now: Now) {
        let Some(shard) = self.shards.get_mut(&place) else { return };
        if !shard.absent.is_empty() {
            let at = now.tick.plus_millis(SCAN_PAUSE_MS.0);
            shard.again_at = shard.again_at.min(at);
            self.schedule_check(at, now);
        }
    }

    fn is_memory_at(&self, percent: usize) -> bool {
        self.stored.rows * 100 >= ROWS_HELD_MAX * percent
            || self.stored.bytes * 100 >= self.bytes_max.0 * percent
    }

    /// Removes an empty queue. If it has more rows in the store, they are read immediately.
    pub(super) fn remove_empty_queue(&mut self, queue: usize, now: Now) {
        let queue = self.queues.remove(queue);
        debug_assert!(!matches!(queue.state, State::Paused(_)), "a paused queue has a head");
        if let Some(shard) = self.shards.get_mut(&queue.key.place)
            && queue.key.stored
            && shard.absent.contains_key(&queue.key)
        {
            shard.again_at = shard.again_at.min(now.tick);
            self.schedule_check(now.tick, now);
        }
    }

    /// Handles a page of a shard's rows.
    pub fn read(&mut self, place: TypeShard, page: Page, now: Now, fx: &mut Vec<Effect>) {
        let awaited = |shard: &Shard| shard.scan.as_ref().map(|scan| (scan.number, scan.until));
        let Some((number, until)) = self.shards.get(&place).and_then(awaited) else { return };
        if number != page.number {
            return;
        }
        let mut after = (Millis(i64::MIN), 0);
        for row in page.rows {
            after = (row.due_at, row.sequence);
            self.read_row(place, row, now, fx);
        }
        if page.more {
            return fx.push(Effect::Read { place, number, after, until });
        }
        self.end_scan(place, page.next_due, now, fx);
    }

    /// Queues a row that a scan has read, unless the row is already known or deleted.
    fn read_row(&mut self, place: TypeShard, row: StoredRow, now: Now, fx: &mut Vec<Effect>) {
        let Some(shard) = self.shards.get_mut(&place) else { return };
        if shard.known.contains(&row.sequence) || shard.deleted.contains(&row.sequence) {
            return;
        }
        let StoredRow { key, sequence, due_at, item } = row;
        let source = shard.source(&key);
        match Item::decode(&item) {
            Ok(item) => {
                let row = Row::new(Some(sequence), due_at, item);
                let queue = QueueKey::new(place, &source, true, &row.item);
                // Replacing one waiting queue with another is no progress, so the scans still slow down.
                let fits = !self.is_memory_at(100);
                if self.admit(place, queue, row, now)
                    && fits
                    && let Some(scan) =
                        self.shards.get_mut(&place).and_then(|shard| shard.scan.as_mut())
                {
                    scan.loaded_rows = true;
                }
            }
            // The shard has reached the limit on dead letters, so the row stays in the outbox.
            Err(_) if self.dead_letters.refuses(place) => {}
            Err(why) => {
                // Make the row a dead letter, so that it does not block the others.
                shard.known.insert(sequence);
                let bytes = item.len();
                self.stored.rows += 1;
                self.stored.bytes += bytes;
                let error = undecodable(&why);
                let origin = Origin::Turn;
                let dead = FailedDelivery { source, item, due_at, error, attempts: 0, origin };
                self.delete_row(place, (sequence, bytes), Some(Box::new(dead)), None, fx);
            }
        }
    }

    /// Ends a scan, adds the rows that were committed during it, and schedules the next scan.
    fn end_scan(
        &mut self,
        place: TypeShard,
        next_due: Option<Millis>,
        now: Now,
        fx: &mut Vec<Effect>,
    ) {
        let Some(shard) = self.shards.get_mut(&place) else { return };
        let Some(scan) = shard.scan.take() else { return };
        shard.next_due = next_due;
        shard.is_counted = !scan.again;
        shard.pause_ms = if scan.loaded_rows || shard.absent.is_empty() {
            SCAN_PAUSE_MS.0
        } else {
            (shard.pause_ms * 2).min(SCAN_PAUSE_MS.1)
        };
        let deleted = std::mem::take(&mut shard.deleted);
        for (key, row) in scan.buffered {
            if row.sequence.is_none_or(|sequence| !deleted.contains(&sequence)) {
                self.add_committed_row(place, key, row, now);
            }
        }
        if scan.again {
            return self.begin_scan(place, now, fx);
        }
        let next = self.shards.get(&place).map_or(Tick::NEVER, |shard| shard.next_scan_at(now));
        self.schedule_check(next, now);
    }
}
