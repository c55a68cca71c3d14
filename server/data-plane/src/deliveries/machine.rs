//! The delivery state machine of one worker. It takes outbox rows, starts delivery attempts and handles their results.
//! It uses no clock and no I/O.
//!
//! Rows wait in *target queues*, one per source and target. The head of a queue is retried until it completes, and then
//! the next row follows. Queues do not block each other. While its deliveries succeed, a queue also sends a *window* of
//! later rows, which the target runs only after their predecessors.
//!
//! Newly committed rows are passed in from memory. Other rows must be read from the store. A *scan* reads a shard's due
//! rows page by page. A scan starts when the node acquires the shard, and when a delayed row becomes due.
//!
//! If a row does not fit into memory, its queue is marked as *absent*. An absent queue takes no newly committed rows,
//! because they would overtake the row that was left in the store. It reads its rows later, from its own position.

mod absent;
mod backoff;
mod confirms;
mod dead_letter_counts;
mod deletions;
mod depth;
mod discard;
mod flights;
mod messages;
mod outbox_scan;
mod refills;
mod shard;
mod target_queues;
mod usage;
mod waiting;
mod window;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use callboard_types::{
    ActorId, CallError, Epoch, Millis, Tick, limits,
    planted::{self, Bug},
};

use self::{
    confirms::ConfirmationBatches,
    dead_letter_counts::DeadLetterCounts,
    deletions::{Deletion, Deletions},
    flights::{Flight, Flights},
    refills::Refills,
    shard::{Scope, Shard},
    target_queues::{NextStep, QueueKey, Row, State, TargetQueue, TargetQueues},
    usage::RowUsage,
    window::{Follower, Status},
};
pub use self::{
    confirms::{CONFIRM_BATCH_DELAY_MS, CONFIRM_BATCH_MAX, CONFIRMS_PENDING_MAX},
    depth::OutboxDepth,
    flights::ATTEMPTS_MAX,
    messages::{Attempt, Effect, FailedDelivery, Now, Page, StoredRow},
    usage::{MEMORY_BYTES_MAX, MEMORY_ROWS_MAX, ROWS_BYTES_MAX, ROWS_HELD_MAX},
    waiting::{Tally, Waiting},
};
use super::{
    Output,
    confirm::Confirmation,
    dead_letter::Origin,
    result::{self, DeliveryResult},
};
use crate::{activity::Activity, call::Outcome, catalog::TypeShard};

/// The maximum number of rows of one target queue in memory.
const QUEUE_ROWS_MAX: usize = 256;

/// The pending deliveries of one worker's shards.
#[derive(Debug)]
pub struct Deliveries {
    queues: TargetQueues,
    shards: BTreeMap<TypeShard, Shard>,
    ready: VecDeque<usize>,
    /// The queues whose head is waiting for a retry, by retry time.
    pauses: BTreeSet<(Tick, usize)>,
    /// Delayed outputs that have no outbox row, by due time and number.
    later: BTreeMap<(Millis, u64), (QueueKey, Row)>,
    /// The queues that may be able to send more followers.
    open_windows: BTreeSet<usize>,
    /// The shards with a queue that may need more of its absent rows.
    running_low: BTreeSet<TypeShard>,
    flights: Flights,
    deletions: Deletions,
    confirms: ConfirmationBatches,
    pub(crate) dead_letters: DeadLetterCounts,
    stored: RowUsage,
    memory: RowUsage,
    delayed_outputs: u64,
    scans: u64,
    /// When the shards must next be checked for due scans.
    next_check: Tick,
    /// The earliest time at which stalled queues are shortened again.
    next_trim: Tick,
    refills: Refills,
    paused: bool,
    closing: bool,
}

impl Default for Deliveries {
    fn default() -> Self {
        Self::with_memory_limit(u64::MAX)
    }
}

impl Deliveries {
    /// Creates a delivery machine for a worker with a memory budget of `bytes`.
    #[must_use]
    pub fn with_memory_limit(bytes: u64) -> Self {
        let budget = usize::try_from(bytes).unwrap_or(usize::MAX);
        Self {
            queues: TargetQueues::default(),
            shards: BTreeMap::new(),
            ready: VecDeque::new(),
            pauses: BTreeSet::new(),
            later: BTreeMap::new(),
            open_windows: BTreeSet::new(),
            running_low: BTreeSet::new(),
            flights: Flights::default(),
            deletions: Deletions::default(),
            confirms: ConfirmationBatches::default(),
            dead_letters: DeadLetterCounts::default(),
            stored: RowUsage::of_stored(budget),
            memory: RowUsage::of_memory_only(budget),
            delayed_outputs: 0,
            scans: 0,
            next_check: Tick::NEVER,
            next_trim: Tick::default(),
            refills: Refills::default(),
            paused: false,
            closing: false,
        }
    }

    // === shards ===

    /// Starts serving a shard in this epoch and reads its rows. `system` and `actor_type` identify the shard's actors.
    pub fn open(
        &mut self,
        place: TypeShard,
        epoch: Epoch,
        (system, actor_type): (Arc<str>, Arc<str>),
        now: Now,
        fx: &mut Vec<Effect>,
    ) {
        if self.shards.get(&place).is_some_and(|shard| shard.epoch == epoch) {
            // The shard was claimed again. The rows in memory are still valid, but the store may have more.
            return self.begin_scan(place, Scope::All, now, fx);
        }
        self.close(place);
        self.shards.insert(place, Shard::new(epoch, system, actor_type));
        self.begin_scan(place, Scope::All, now, fx);
    }

    /// Starts serving a shard without rows. Scans run one at a time, so those of empty shards would delay all timers.
    pub fn open_empty(
        &mut self,
        place: TypeShard,
        epoch: Epoch,
        (system, actor_type): (Arc<str>, Arc<str>),
    ) {
        self.close(place);
        self.shards.insert(place, Shard::empty(epoch, system, actor_type));
    }

    /// Stops serving a shard. Its next owner delivers its rows.
    pub fn close(&mut self, place: TypeShard) {
        if self.shards.remove(&place).is_none() {
            return;
        }
        self.dead_letters.forget(place);
        let queues: BTreeSet<usize> = self.queues.of_shard(place).into_iter().collect();
        self.ready.retain(|queue| !queues.contains(queue));
        queues.into_iter().for_each(|queue| self.drop_queue(queue));
        self.deletions.close(place).for_each(|deletion| self.stored.remove(deletion.bytes));
    }

    /// Reads a shard's rows again, because it is unknown which of them were committed.
    pub fn reload(&mut self, place: TypeShard, now: Now, fx: &mut Vec<Effect>) {
        self.begin_scan(place, Scope::All, now, fx);
    }

    /// Pauses or resumes attempts. No attempts are made while the node has no lease.
    pub fn pause(&mut self, paused: bool) {
        self.paused = paused;
    }

    /// Prepares for shutdown. Outbox rows are left to the next owner. Memory-only side effects are still attempted,
    /// because they would be lost otherwise.
    pub fn shut_down(&mut self) {
        self.closing = true;
    }

    /// Retries the waiting queues now, because a host of this type has connected. A failed action of another type keeps
    /// its delay, so that a sink that reconnects often does not use up its attempts.
    pub fn retry_all(&mut self, hosted: &str) {
        let may_succeed = |(_, queue): &(Tick, usize)| self.queues.get(*queue).may_need(hosted);
        for (_, queue) in self.pauses.extract_if(.., may_succeed).collect::<Vec<_>>() {
            self.queues.get_mut(queue).state = State::Ready;
            self.ready.push_back(queue);
        }
    }

    // === pending rows ===

    /// Returns true if the memory-only side effects have reached their limit.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.memory.is_at(100)
    }

    /// Returns true if attempts, deletions or confirmations are pending, or a memory-only side effect is ready to send.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        let unsaved = |queue: &usize| !self.queues.get(*queue).key.stored;
        let waited_for = !self.flights.is_empty() || !self.deletions.is_empty();
        waited_for || !self.confirms.is_empty() || self.ready.iter().any(unsaved)
    }

    /// Returns the latest time at which [`poll`](Self::poll) must be called.
    #[must_use]
    pub fn next_wake(&self, now: Now) -> Tick {
        self.next_due_in_memory(now).min(self.next_check)
    }

    fn next_due_in_memory(&self, now: Now) -> Tick {
        let pause = self.pauses.first().map_or(Tick::NEVER, |(at, _)| *at);
        let first_due = self.later.first_key_value().map(|((due, _), _)| *due);
        let due = first_due.map_or(Tick::NEVER, |due| due_tick(now, due));
        pause.min(due).min(self.confirms.due()).min(self.deletions.next_retry())
    }

    /// Reports the pending deliveries to the test clock.
    #[must_use]
    pub fn activity(&self, now: Now) -> Activity {
        let is_sending = !self.flights.is_empty() || !self.ready.is_empty();
        let uses_store = !self.deletions.is_empty() || self.shards.values().any(Shard::is_reading);
        let next_due = (self.shards.values().map(|shard| shard.next_scan_at(now)))
            .fold(self.next_due_in_memory(now), Tick::min);
        Activity {
            unfinished: (is_sending || uses_store)
                .then(|| "side effects are being delivered".into()),
            next_due: next_due.minus_millis(now.offset_ms),
            progress: self.delayed_outputs + self.flights.last_ticket + self.deletions.last_ticket,
        }
    }

    /// Adds the outputs of a turn. They have outbox rows if `first_sequence` is set.
    pub fn add_outputs(
        &mut self,
        place: TypeShard,
        source: &ActorId,
        first_sequence: Option<u64>,
        outputs: Vec<Output>,
        now: Now,
    ) {
        let mut sequence = first_sequence;
        for Output { due_at, item } in outputs {
            let row = Row::new(sequence, due_at, item);
            let key = QueueKey::new(place, source, row.sequence.is_some(), &row.item);
            sequence = sequence.map(|sequence| sequence + 1);
            if row.sequence.is_some() {
                self.add_committed_row(place, key, row, now);
                continue;
            }
            self.memory.add(row.bytes);
            if row.due_at > now.wall {
                self.delayed_outputs += 1;
                self.later.insert((row.due_at, self.delayed_outputs), (key, row));
            } else {
                self.append(key, row);
            }
        }
    }

    fn append(&mut self, key: QueueKey, row: Row) {
        let queue = self.queues.get_or_create(key);
        let target_queue = self.queues.get_mut(queue);
        target_queue.rows.push_back(row);
        if target_queue.state == State::Idle {
            target_queue.state = State::Ready;
            self.ready.push_back(queue);
        } else if target_queue.window.is_open() {
            self.open_windows.insert(queue);
        }
    }

    /// Starts the attempts, scans and confirmations that are due, within the in-flight limit. Call it at the end of
    /// each round.
    pub fn poll(&mut self, now: Now, fx: &mut Vec<Effect>) {
        while let Some((at, queue)) = self.pauses.first().copied().filter(|(at, _)| *at <= now.tick)
        {
            self.pauses.remove(&(at, queue));
            self.queues.get_mut(queue).state = State::Ready;
            self.ready.push_back(queue);
        }
        while let Some(entry) = self.later.first_entry().filter(|entry| entry.key().0 <= now.wall) {
            let (key, row) = entry.remove();
            self.append(key, row);
        }
        self.deletions.retry_if_due(now.tick, fx);
        self.check_shards(now, fx);
        while let Some(place) = self.running_low.pop_first() {
            self.read_ahead(place, now, fx);
        }
        if !self.paused {
            self.send(now.tick, fx);
            self.send_followers(now, fx);
        }
        for (target, confirmed) in self.confirms.take(now.tick, self.closing) {
            fx.push(Effect::SendConfirmations { target, confirmed });
        }
    }

    /// Queues a confirmation for a target on another worker or node, to be sent in a batch. It is sent even if the
    /// source's shard moves meanwhile, because the row is already deleted.
    pub fn batch_confirmation(&mut self, target: ActorId, confirmed: Confirmation, now: Now) {
        self.confirms.add(target, confirmed, now.tick);
    }

    fn send(&mut self, now: Tick, fx: &mut Vec<Effect>) {
        let mut skipped = Vec::new();
        while self.flights.heads() < limits::DELIVERIES_IN_FLIGHT_MAX
            && let Some(queue) = self.ready.pop_front()
        {
            if self.closing && self.queues.get(queue).key.stored {
                skipped.push(queue);
                continue;
            }
            let ticket = self.flights.start(queue, false);
            let target_queue = self.queues.get_mut(queue);
            (target_queue.state, target_queue.sent_at) = (State::InFlight(ticket), now);
            self.open_windows.extend(target_queue.window.is_open().then_some(queue));
            fx.push(Effect::Send { ticket });
        }
        skipped.into_iter().rev().for_each(|queue| self.ready.push_front(queue));
    }

    fn send_followers(&mut self, now: Now, fx: &mut Vec<Effect>) {
        while let Some(queue) = self.open_windows.pop_first() {
            let target_queue = self.queues.get_mut(queue);
            while self.flights.has_follower_slot()
                && !(self.closing && target_queue.key.stored)
                && let Some(bytes) = target_queue.next_follower(now)
            {
                let ticket = self.flights.start(queue, true);
                target_queue.window.push(ticket, bytes);
                fx.push(Effect::Send { ticket });
            }
        }
    }

    /// Lets the queue of this attempt send up to `size` tells ahead. The default is none.
    pub fn allow_window(&mut self, ticket: u64, size: usize) {
        if let Some(queue) = self.flights.get(ticket).and_then(|flight| flight.queue) {
            self.queues.get_mut(queue).window.size_max = size;
        }
    }

    /// Returns the data for the attempt with this ticket. Returns `None` if the ticket is not in
    /// flight, or if its queue has been dropped or is empty.
    #[must_use]
    pub fn attempt(&self, ticket: u64, now: Now) -> Option<Attempt<'_>> {
        self.queues.get(self.flights.get(ticket)?.queue?).attempt(ticket, now)
    }

    // === attempt results ===

    /// Handles the result of an attempt.
    pub fn on_result(&mut self, ticket: u64, outcome: &Outcome, now: Now, fx: &mut Vec<Effect>) {
        let Some(Flight { queue: Some(queue), is_follower }) = self.flights.end(ticket) else {
            return;
        };
        let target_queue = self.queues.get_mut(queue);
        let is_returned = is_follower && result::classify(outcome) == DeliveryResult::Again;
        if let Some(row) = target_queue.window.row_of(ticket) {
            let status = if is_returned {
                Status::Returned
            } else {
                Status::Ended(Box::new(outcome.clone()))
            };
            target_queue.window.on_follower_result(row, status);
        } else if is_returned && !target_queue.rows[0].is_discarded {
            target_queue.window.on_result(false);
            target_queue.state = State::Ready;
            self.ready.push_back(queue);
        } else if self.on_head_result(queue, (ticket, outcome), now, fx) {
            self.next_head(queue, now, fx);
        }
    }

    /// Applies the result of a head's attempt. Returns true if the head has left its queue.
    fn on_head_result(
        &mut self,
        queue: usize,
        (ticket, outcome): (u64, &Outcome),
        now: Now,
        fx: &mut Vec<Effect>,
    ) -> bool {
        let target_queue = self.queues.get_mut(queue);
        let place = target_queue.key.place;
        let must_keep = || self.dead_letters.refuses(place);
        let next =
            target_queue.on_head_result((ticket, outcome), now, self.pauses.len(), must_keep);
        if let NextStep::Retry(pause_ms) = next
            && !planted::is(Bug::RowDeletedEarly)
        {
            let at = now.tick.plus_millis(pause_ms);
            target_queue.state = State::Paused(at);
            self.pauses.insert((at, queue));
            return false;
        }
        if target_queue.rows[0].answer(outcome) {
            self.send_answer(queue);
            return false;
        }
        let error = outcome.as_ref().err().filter(|_| next != NextStep::Delivered).cloned();
        self.complete_head(queue, error, now, fx);
        true
    }

    /// Continues with the rows behind a head that has left. A follower may already have its result.
    fn next_head(&mut self, queue: usize, now: Now, fx: &mut Vec<Effect>) {
        loop {
            let target_queue = self.queues.get_mut(queue);
            let Some(head) = target_queue.rows.front() else {
                return self.remove_empty_queue(queue, now);
            };
            match target_queue.window.pop() {
                Some(Follower { ticket, status: Status::InFlight, .. }) => {
                    target_queue.state = State::InFlight(ticket);
                    target_queue.sent_at = now.tick;
                    self.open_windows.insert(queue);
                    break;
                }
                Some(Follower { ticket, status: Status::Ended(outcome), .. }) => {
                    if !self.on_head_result(queue, (ticket, &outcome), now, fx) {
                        break;
                    }
                }
                _ if head.is_discarded => self.complete_head(queue, None, now, fx),
                _ => {
                    target_queue.state = State::Ready;
                    self.ready.push_back(queue);
                    break;
                }
            }
        }
        self.top_up(queue, now);
    }

    /// Removes the head of a queue, and deletes its row. `error` is set if the delivery was abandoned.
    fn complete_head(
        &mut self,
        queue: usize,
        error: Option<CallError>,
        now: Now,
        fx: &mut Vec<Effect>,
    ) {
        let target_queue = self.queues.get_mut(queue);
        let row = target_queue.rows.pop_front().expect("a queue with an attempt has a head");
        let attempts = target_queue.forget_head();
        let source = target_queue.source();
        let place = target_queue.key.place;
        let confirm = row.confirmation(now.real_wall());
        let Some(sequence) = row.sequence else {
            self.memory.remove(row.bytes);
            fx.extend(confirm.map(|(target, confirmed)| Effect::Confirm { target, confirmed }));
            if let Some(error) = error {
                fx.push(Effect::Lost { source, id: row.item.id().to_owned(), error });
            }
            return;
        };
        let dead = error.map(|error| {
            let item = row.item.encode();
            let due_at = row.due_at;
            let origin = Origin::Turn;
            Box::new(FailedDelivery { source, item, due_at, error, attempts, origin })
        });
        self.delete_row(place, (sequence, row.bytes), dead, confirm, fx);
    }

    /// Requests the deletion of a completed row, and the insertion of its dead letter if it has one.
    fn delete_row(
        &mut self,
        place: TypeShard,
        (sequence, bytes): (u64, usize),
        dead: Option<Box<FailedDelivery>>,
        confirm: Option<(ActorId, Confirmation)>,
        fx: &mut Vec<Effect>,
    ) {
        let Some(shard) = self.shards.get_mut(&place) else { return };
        let epoch = shard.epoch;
        if dead.is_some() {
            self.dead_letters.add(place);
        }
        let deletion = Deletion { place, epoch, sequence, is_dead: dead.is_some(), bytes };
        self.deletions.start(deletion, dead, confirm, fx);
    }

    /// Handles the commit result of a row's deletion. `durable` is `None` if the result is unknown.
    ///
    /// After an unknown result, the deletion is normally repeated. If it also inserted a dead letter, the shard is read
    /// again instead, to find out whether the row still exists.
    pub fn on_row_deleted(
        &mut self,
        ticket: u64,
        durable: Option<()>,
        now: Now,
        fx: &mut Vec<Effect>,
    ) {
        let ended = self.deletions.on_result(ticket, durable.is_some(), fx);
        let Some(Deletion { place, sequence, bytes, .. }) = ended else { return };
        self.stored.remove(bytes);
        if let Some(shard) = self.shards.get_mut(&place) {
            shard.forget(sequence, durable.is_some());
        }
        if durable.is_none() {
            self.begin_scan(place, Scope::All, now, fx);
        }
    }

    /// Handles a deletion that the store has rejected.
    pub fn on_deletion_rejected(&mut self, ticket: u64, now: Now, fx: &mut Vec<Effect>) {
        self.deletions.on_rejected(ticket, now.tick, fx);
    }

    /// Drops a queue and its rows, and ignores its attempt in flight. The queue must not be in the ready list.
    fn drop_queue(&mut self, queue: usize) {
        let TargetQueue { rows, state, key, mut window, .. } = self.queues.remove(queue);
        self.open_windows.remove(&queue);
        while let Some(follower) = window.pop() {
            self.flights.ignore(follower.ticket);
        }
        match state {
            State::InFlight(ticket) => self.flights.ignore(ticket),
            State::Paused(at) => drop(self.pauses.remove(&(at, queue))),
            State::Ready | State::Idle => {}
        }
        let usage = if key.stored { &mut self.stored } else { &mut self.memory };
        rows.iter().for_each(|row| usage.remove(row.bytes));
    }
}

/// Converts a wall-clock time to the monotonic clock, assuming that the wall clock does not jump.
fn due_tick(now: Now, due: Millis) -> Tick {
    let wait = u64::try_from(due.0.saturating_sub(now.wall.0)).unwrap_or(0);
    now.tick.plus_millis(wait)
}

#[cfg(test)]
mod tests;
