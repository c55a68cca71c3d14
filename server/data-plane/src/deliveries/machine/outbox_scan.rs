//! Reads a shard's outbox rows from the store, and merges them with newly committed rows. A *scan* reads the due rows page
//! by page. A queue with a backlog instead reads one page from its position, whenever it runs low.

use std::collections::VecDeque;

use callboard_types::{CallError, ErrorKind, Millis, Tick, limits};

use super::{
    Deliveries, Effect, FailedDelivery, Now, Page, QUEUE_ROWS_MAX, Row, State, StoredRow,
    TargetQueue, due_tick,
    refills::{RECHECK_MS, REFILL_BELOW_PERCENT},
    shard::{SCAN_PAUSE_MS, Scope, Shard},
    target_queues::QueueKey,
};
use crate::{
    catalog::TypeShard,
    deliveries::{Item, dead_letter::Origin},
};

/// The maximum interval between checks of shards that have future rows, in milliseconds.
const CHECK_INTERVAL_MS: u64 = 1_000;
/// The maximum number of rows in memory for a queue that is making progress, while memory is plentiful. It covers a full
/// window and the time of a read.
const FLOWING_ROWS_MAX: usize = 2_048;

impl Deliveries {
    /// Starts a scan of a shard's due rows.
    pub(super) fn begin_scan(
        &mut self,
        place: TypeShard,
        scope: Scope,
        now: Now,
        fx: &mut Vec<Effect>,
    ) {
        let Some(shard) = self.shards.get_mut(&place) else { return };
        if let Some(scan) = &mut shard.scan {
            scan.again = true;
            return;
        }
        self.scans += 1;
        let after = shard.begin_scan(self.scans, scope, now.wall);
        fx.push(Effect::Read { place, number: self.scans, after, until: now.wall });
    }

    /// Loads a shard's absent rows with the least reading. Only a full scan can replace queues that wait in a full memory.
    fn refill(&mut self, place: TypeShard, now: Now, fx: &mut Vec<Effect>) {
        let has_space = !self.stored.is_at(REFILL_BELOW_PERCENT);
        let Some(shard) = self.shards.get_mut(&place) else { return };
        shard.again_at = Tick::NEVER;
        if !has_space || shard.needs_recount || !shard.absent.has_few_positions() {
            self.begin_scan(place, Scope::All, now, fx);
        } else if shard.absent.has_delayed() {
            self.begin_scan(place, Scope::Delayed, now, fx);
        } else {
            self.read_ahead(place, now, fx);
        }
    }

    /// Reads the next page for the shard's queues that are running low. The end of every scan and read calls this again.
    pub(super) fn read_ahead(&mut self, place: TypeShard, now: Now, fx: &mut Vec<Effect>) {
        let has_space = !self.stored.is_at(REFILL_BELOW_PERCENT);
        let is_plentiful = self.stored.is_plentiful();
        let Some(shard) = self.shards.get_mut(&place).filter(|it| !it.is_reading()) else { return };
        let wants_rows = |key: &QueueKey| {
            self.queues.find(key).is_none_or(|it| has_space && is_low(it, is_plentiful, now))
        };
        if shard.absent.has_few_positions()
            && let Some(start) = shard.absent.begin_read(wants_rows)
        {
            if has_space {
                self.scans += 1;
                shard.read = Some(self.scans);
                let after = (Millis(0), start - 1);
                return fx.push(Effect::Read {
                    place,
                    number: self.scans,
                    after,
                    until: Millis(0),
                });
            }
            shard.again_at = shard.again_at.min(now.tick.plus_millis(shard.pause_ms));
        }
        if !shard.absent.is_empty() {
            shard.again_at = shard.again_at.min(now.tick.plus_millis(SCAN_PAUSE_MS.1));
        }
        let next = shard.next_scan_at(now);
        self.schedule_check(next, now);
    }

    /// Requests more rows for a queue whose head has just completed, if it is running low.
    pub(super) fn top_up(&mut self, queue: usize, now: Now) {
        let queue = self.queues.get(queue);
        let has_more = |shard: &Shard| shard.absent.has_position(&queue.key);
        if is_low(queue, self.stored.is_plentiful(), now)
            && !self.stored.is_at(REFILL_BELOW_PERCENT)
            && self.shards.get(&queue.key.place).is_some_and(has_more)
        {
            self.running_low.insert(queue.key.place);
        }
    }

    /// Starts the scans that are due.
    pub(super) fn check_shards(&mut self, now: Now, fx: &mut Vec<Effect>) {
        if self.next_check > now.tick {
            return;
        }
        let is_saturated =
            self.flights.heads() + self.ready.len() > limits::DELIVERIES_IN_FLIGHT_MAX;
        let has_space = !self.stored.is_at(REFILL_BELOW_PERCENT);
        if is_saturated && let Some(place) = self.refills.start(&self.shards, has_space, now.tick) {
            self.refill(place, now, fx);
        }
        let due = self.shards.iter().filter(|(_, shard)| shard.next_scan_at(now) <= now.tick);
        for place in due.map(|(place, _)| *place).collect::<Vec<_>>() {
            if !is_saturated && self.shards[&place].refill_at() <= now.tick {
                self.refill(place, now, fx);
            }
            if self.shards[&place].next_row_at(now) <= now.tick {
                self.begin_scan(place, Scope::Delayed, now, fx);
            }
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
        if row.sequence.is_some_and(|sequence| shard.has_seen(sequence)) {
            return;
        }
        if let Some(scan) = &mut shard.scan {
            return scan.buffer(key, row);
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
        let is_blocked = self.is_long(&key, now)
            || self.shards.get(&place).is_none_or(|shard| shard.absent.contains(&key));
        if !is_blocked && self.stored.is_at(100) {
            self.trim_stalled_queues(now);
        }
        let has_capacity =
            !is_blocked && (!self.stored.is_at(100) || self.evict_paused_queue(&key, now));
        let Some(shard) = self.shards.get_mut(&place) else { return false };
        if !has_capacity {
            // A queue in memory requests its rows itself, when it runs low.
            let is_queued = is_blocked && self.queues.find(&key).is_some();
            let at = now.tick.plus_millis(if is_queued { SCAN_PAUSE_MS.1 } else { shard.pause_ms });
            shard.absent.add(key, &row);
            shard.again_at = shard.again_at.min(at);
            self.schedule_check(at, now);
            return false;
        }
        shard.remember(row.sequence.unwrap_or_default());
        self.stored.add(row.bytes);
        self.append(key, row);
        true
    }

    /// Returns true if a queue may not hold more rows in memory.
    fn is_long(&self, key: &QueueKey, now: Now) -> bool {
        let is_plentiful = self.stored.is_plentiful();
        self.queues.find(key).is_some_and(|queue| {
            queue.rows.len() >= rows_max(queue, is_plentiful)
                || (!is_plentiful && queue.is_stalled(now.tick))
        })
    }

    /// Frees memory by dropping the queue whose retry is furthest away. Its rows stay in the store. Returns false if
    /// there is no such queue.
    fn evict_paused_queue(&mut self, but: &QueueKey, now: Now) -> bool {
        let mut waiting = self.pauses.iter().rev().map(|(_, queue)| *queue);
        let candidate = waiting.find(|queue| {
            let TargetQueue { key, window, .. } = self.queues.get(*queue);
            key.stored && key != but && window.len() == 0
        });
        let Some(queue) = candidate else { return false };
        let key = self.queues.get(queue).key.clone();
        let rows = std::mem::take(&mut self.queues.get_mut(queue).rows);
        self.drop_queue(queue);
        self.leave_in_store(&key, &rows, now);
        true
    }

    /// Frees the rows that wait behind stalled heads, so that a few slow targets cannot keep all others out of memory.
    fn trim_stalled_queues(&mut self, now: Now) {
        if now.tick < self.next_trim {
            return;
        }
        self.next_trim = now.tick.plus_millis(SCAN_PAUSE_MS.0);
        for (key, rows) in self.queues.take_stalled_tails(now.tick) {
            self.leave_in_store(&key, &rows, now);
        }
    }

    /// Records that rows of a queue have left memory, and schedules the scan that reads them again.
    fn leave_in_store(&mut self, key: &QueueKey, rows: &VecDeque<Row>, now: Now) {
        rows.iter().for_each(|row| self.stored.remove(row.bytes));
        let Some(shard) = self.shards.get_mut(&key.place) else { return };
        rows.iter().filter_map(|row| row.sequence).for_each(|it| shard.forget(it, false));
        let at = now.tick.plus_millis(shard.pause_ms);
        shard.again_at = shard.again_at.min(at);
        rows.iter().rev().for_each(|row| shard.absent.add(key.clone(), row));
        self.schedule_check(at, now);
    }

    /// Schedules a scan that counts the rows outside of memory again, because some of them may have been discarded.
    pub(super) fn recount_absent(&mut self, place: TypeShard, now: Now) {
        let Some(shard) = self.shards.get_mut(&place) else { return };
        if !shard.absent.is_empty() {
            shard.needs_recount = true;
            let at = now.tick.plus_millis(SCAN_PAUSE_MS.0);
            shard.again_at = shard.again_at.min(at);
            self.schedule_check(at, now);
        }
    }

    /// Removes an empty queue. If it has more rows in the store, they are read immediately.
    pub(super) fn remove_empty_queue(&mut self, queue: usize, now: Now) {
        self.open_windows.remove(&queue);
        let queue = self.queues.remove(queue);
        debug_assert!(!matches!(queue.state, State::Paused(_)), "a paused queue has a head");
        if let Some(shard) = self.shards.get_mut(&queue.key.place)
            && queue.key.stored
            && shard.absent.contains(&queue.key)
        {
            shard.again_at = shard.again_at.min(now.tick);
            self.schedule_check(now.tick, now);
        }
    }

    /// Handles a page of a shard's rows.
    pub fn read(&mut self, place: TypeShard, page: Page, now: Now, fx: &mut Vec<Effect>) {
        if self.shards.get(&place).is_some_and(|shard| shard.read == Some(page.number)) {
            return self.on_read_ahead(place, page, now);
        }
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
        if page.more
            && let Some(scan) = self.shards.get_mut(&place).and_then(|it| it.scan.as_mut())
        {
            scan.on_page_end(after);
            return fx.push(Effect::Read { place, number, after, until });
        }
        self.end_scan(place, page.next_due, now, fx);
    }

    /// Queues the rows of a page that was read from a position.
    fn on_read_ahead(&mut self, place: TypeShard, page: Page, now: Now) {
        let end = page.rows.last().filter(|_| page.more).map_or(u64::MAX, |row| row.sequence);
        for StoredRow { key, sequence, due_at, item } in page.rows {
            let Some(shard) = self.shards.get(&place).filter(|it| !it.has_seen(sequence)) else {
                continue;
            };
            // Every absent row was decoded when it was counted, so a corrupt row is left to the next scan.
            let Ok(item) = Item::decode(&item) else { continue };
            let key = QueueKey::new(place, &shard.source(&key), true, &item);
            let row = Row::new(Some(sequence), due_at, item);
            let fits = !self.stored.is_at(100) && !self.is_long(&key, now);
            if let Some(shard) = self.shards.get_mut(&place)
                && shard.absent.take(&key, &row, fits)
            {
                shard.remember(sequence);
                self.stored.add(row.bytes);
                self.append(key, row);
            }
        }
        let Some(shard) = self.shards.get_mut(&place) else { return };
        shard.absent.end_read(end);
        shard.end_read();
        // The next read starts after the due scans, so that a backlog does not delay timers.
        self.running_low.insert(place);
        let next = shard.next_scan_at(now);
        self.schedule_check(next, now);
    }

    /// Queues a row that a scan has read, unless the row is already known or deleted.
    fn read_row(&mut self, place: TypeShard, row: StoredRow, now: Now, fx: &mut Vec<Effect>) {
        let Some(shard) = self.shards.get_mut(&place) else { return };
        if shard.has_seen(row.sequence) {
            return;
        }
        let StoredRow { key, sequence, due_at, item } = row;
        let source = shard.source(&key);
        match Item::decode(&item) {
            Ok(item) => {
                let row = Row::new(Some(sequence), due_at, item);
                let queue = QueueKey::new(place, &source, true, &row.item);
                // Replacing one waiting queue with another is no progress, so the scans still slow down.
                let fits = !self.stored.is_at(100);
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
                shard.remember(sequence);
                let bytes = item.len();
                self.stored.add(bytes);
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
        let Some(scan) = shard.end_scan(next_due) else { return };
        for (key, row) in scan.buffered {
            self.add_committed_row(place, key, row, now);
        }
        if scan.again {
            return self.begin_scan(place, Scope::All, now, fx);
        }
        self.read_ahead(place, now, fx);
    }
}

fn rows_max(queue: &TargetQueue, is_plentiful: bool) -> usize {
    if is_plentiful && queue.window.is_flowing { FLOWING_ROWS_MAX } else { QUEUE_ROWS_MAX }
}

fn is_low(queue: &TargetQueue, is_plentiful: bool, now: Now) -> bool {
    !queue.is_stalled(now.tick) && queue.rows.len() <= rows_max(queue, is_plentiful) / 2
}

/// Returns the dead-letter error for a row that cannot be decoded.
fn undecodable(why: &str) -> CallError {
    CallError::new(
        ErrorKind::InvalidArgument,
        format!(
            "failed to decode the outbox row ({why}): it is corrupt or was written by a later version. It \
                 was not delivered"
        ),
    )
}
