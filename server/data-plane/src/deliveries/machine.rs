//! The delivery state machine of one worker. It takes outbox rows, starts delivery attempts and handles their results.
//! It uses no clock and no I/O.
//!
//! Rows wait in *target queues*, one per source and target. The head of a queue is retried until it completes, and then
//! the next row follows. Queues do not block each other.
//!
//! Newly committed rows are passed in from memory. Other rows must be read from the store. A *scan* reads a shard's due
//! rows page by page. A scan starts when the node acquires the shard, when a delayed row becomes due, and
//! after rows did not fit into memory.
//!
//! If a row does not fit into memory, its queue is marked as *absent*. An absent queue takes no newly committed rows,
//! because they would overtake the row that was left in the store.

mod backoff;
mod confirms;
mod dead_letter_counts;
mod depth;
mod discard;
mod messages;
mod outbox_scan;
mod refills;
mod target_queues;
mod waiting;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use callboard_types::{
    ActorId, CallError, Epoch, ErrorKind, Millis, Tick, limits,
    planted::{self, Bug},
};
use hashbrown::HashMap;

use self::{
    confirms::ConfirmationBatches,
    dead_letter_counts::DeadLetterCounts,
    outbox_scan::Shard,
    refills::Refills,
    target_queues::{QueueKey, Row, State, TargetQueue, TargetQueues},
};
pub use self::{
    confirms::{CONFIRM_BATCH_DELAY_MS, CONFIRM_BATCH_MAX, CONFIRMS_PENDING_MAX},
    depth::OutboxDepth,
    messages::{Attempt, Effect, FailedDelivery, Now, Page, StoredRow},
    waiting::{Tally, Waiting},
};
use super::{
    Item, Output,
    confirm::Confirmation,
    dead_letter::Origin,
    result::{self, DeliveryResult, UNKNOWN_TARGET_TIMEOUT_MS},
};
use crate::{activity::Activity, call::Outcome, catalog::TypeShard};

/// The maximum number of outbox rows that one worker holds in memory.
pub const ROWS_HELD_MAX: usize = 16_384;
/// The maximum total size of those rows in bytes. The effective maximum is lower if `limits.memory` is small.
pub const ROWS_BYTES_MAX: usize = 64 * 1_024 * 1_024;
/// The maximum number of memory-only side effects per worker. These come from volatile and snapshot actors, which write
/// no outbox rows. A turn fails if it would exceed the limit.
pub const MEMORY_ROWS_MAX: usize = 65_536;
/// The maximum total size of the memory-only side effects in bytes. The effective maximum is lower if `limits.memory`
/// is small.
pub const MEMORY_BYTES_MAX: usize = 128 * 1_024 * 1_024;
/// The maximum number of rows of one target queue in memory.
const QUEUE_ROWS_MAX: usize = 256;
/// The age in milliseconds above which an item is *restamped*: its attempts use the current time as their creation
/// time. The target would otherwise reject the call as too old.
const RESTAMP_AGE_MS: i64 = limits::OUTCOME_WINDOW_MS / 2;
/// The age in milliseconds above which a confirmation reports that the item may have been restamped. It is less than
/// [`RESTAMP_AGE_MS`], because an earlier attempt may have come from a node whose clock was ahead.
const RESTAMPED_AGE_MS: i64 = limits::OUTCOME_WINDOW_MS / 4;

/// A completed row whose deletion is being committed.
#[derive(Debug)]
struct PendingDeletion {
    place: TypeShard,
    epoch: Epoch,
    sequence: u64,
    dead: bool,
    bytes: usize,
    confirm: Option<(ActorId, Confirmation)>,
}

/// The number and size of rows in memory, which count against the limits.
#[derive(Debug, Default)]
struct RowUsage {
    rows: usize,
    bytes: usize,
}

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
    /// Maps the ticket of each attempt in flight to its queue, or to `None` if the queue has been dropped.
    flights: HashMap<u64, Option<usize>>,
    deletions: HashMap<u64, PendingDeletion>,
    confirms: ConfirmationBatches,
    pub(crate) dead_letters: DeadLetterCounts,
    stored: RowUsage,
    memory: RowUsage,
    /// The size limits in bytes for outbox rows and for memory-only outputs.
    bytes_max: (usize, usize),
    tickets: u64,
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
        Self {
            queues: TargetQueues::default(),
            shards: BTreeMap::new(),
            ready: VecDeque::new(),
            pauses: BTreeSet::new(),
            later: BTreeMap::new(),
            flights: HashMap::new(),
            deletions: HashMap::new(),
            confirms: ConfirmationBatches::default(),
            dead_letters: DeadLetterCounts::default(),
            stored: RowUsage::default(),
            memory: RowUsage::default(),
            bytes_max: (ROWS_BYTES_MAX, MEMORY_BYTES_MAX),
            tickets: 0,
            scans: 0,
            next_check: Tick::NEVER,
            next_trim: Tick::default(),
            refills: Refills::default(),
            paused: false,
            closing: false,
        }
    }
}

impl Deliveries {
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
            return self.begin_scan(place, now, fx);
        }
        self.close(place);
        self.shards.insert(place, Shard::new(epoch, system, actor_type));
        self.begin_scan(place, now, fx);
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
        self.deletions.retain(|_, ending| {
            let stays = ending.place != place;
            if !stays {
                self.stored.rows -= 1;
                self.stored.bytes -= ending.bytes;
            }
            stays
        });
    }

    /// Reads a shard's rows again, because it is unknown which of them were committed.
    pub fn reload(&mut self, place: TypeShard, now: Now, fx: &mut Vec<Effect>) {
        self.begin_scan(place, now, fx);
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
        self.memory.rows >= MEMORY_ROWS_MAX || self.memory.bytes >= self.bytes_max.1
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
        pause.min(due).min(self.confirms.due())
    }

    /// Reports the pending deliveries to the test clock.
    #[must_use]
    pub fn activity(&self, now: Now) -> Activity {
        let is_sending = !self.flights.is_empty() || !self.ready.is_empty();
        let uses_store = !self.deletions.is_empty() || self.shards.values().any(Shard::is_scanning);
        let next_due = (self.shards.values().map(|shard| shard.next_scan_at(now)))
            .fold(self.next_due_in_memory(now), Tick::min);
        Activity {
            unfinished: (is_sending || uses_store)
                .then(|| "side effects are being delivered".into()),
            next_due: next_due.minus_millis(now.offset_ms),
            progress: self.tickets,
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
            self.memory.rows += 1;
            self.memory.bytes += row.bytes;
            if row.due_at > now.wall {
                self.tickets += 1;
                self.later.insert((row.due_at, self.tickets), (key, row));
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
        self.check_shards(now, fx);
        if !self.paused {
            self.send(now.tick, fx);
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
        while self.flights.len() < limits::DELIVERIES_IN_FLIGHT_MAX
            && let Some(queue) = self.ready.pop_front()
        {
            if self.closing && self.queues.get(queue).key.stored {
                skipped.push(queue);
                continue;
            }
            self.tickets += 1;
            let ticket = self.tickets;
            let target_queue = self.queues.get_mut(queue);
            (target_queue.state, target_queue.sent_at) = (State::InFlight(ticket), now);
            self.flights.insert(ticket, Some(queue));
            fx.push(Effect::Send { ticket });
        }
        skipped.into_iter().rev().for_each(|queue| self.ready.push_front(queue));
    }

    /// Returns the data for the attempt with this ticket. Returns `None` if the ticket is not in
    /// flight, or if its queue has been dropped or is empty.
    ///
    /// An item that is at least `RESTAMP_AGE_MS` old, or dated in the future, is sent with the
    /// current time as its creation time. The target could otherwise reject it.
    #[must_use]
    pub fn attempt(&self, ticket: u64, now: Now) -> Option<Attempt<'_>> {
        let queue = self.queues.get((*self.flights.get(&ticket)?)?);
        let row = queue.rows.front()?;
        let item_time = row.item.created_at();
        let wall = now.real_wall();
        let is_recent = item_time.plus(RESTAMP_AGE_MS) > wall && item_time <= wall;
        let created_at = if is_recent { item_time } else { wall };
        Some(Attempt { source: queue.source(), item: &row.item, created_at, tries: queue.failures })
    }

    // === attempt results ===

    /// Handles the result of an attempt.
    pub fn on_result(&mut self, ticket: u64, outcome: &Outcome, now: Now, fx: &mut Vec<Effect>) {
        let Some(queue) = self.flights.remove(&ticket).flatten() else { return };
        let target_queue = self.queues.get_mut(queue);
        target_queue.attempts += 1;
        target_queue.failure = outcome.as_ref().err().map(|error| error.kind);
        let first_tried = *target_queue.first_tried.get_or_insert(now.tick);
        let row = target_queue.rows.front().expect("a queue with an attempt has a head");
        let result = match (&row.item, outcome) {
            _ if target_queue.is_head_replaced => DeliveryResult::Delivered,
            (Item::Call(call), Err(error)) if call.is_final_error(error) => DeliveryResult::Dead,
            _ => result::classify(outcome),
        };
        let bytes = row.bytes;
        let since = row.item.created_at().max(row.due_at);
        let too_old =
            since.plus(limits::DELIVERY_AGE_MAX_MS) < now.real_wall() && row.item.can_expire();
        let within_timeout = now.tick < first_tried.plus_millis(UNKNOWN_TARGET_TIMEOUT_MS);
        let place = target_queue.key.place;
        let mut policy_pause = None;
        target_queue.has_head_failed = matches!(result, DeliveryResult::ByPolicy(_));
        if let DeliveryResult::ByPolicy(policy) = result {
            target_queue.failures += 1;
            let retry_after_ms = outcome.as_ref().err().map_or(0, |error| error.retry_after_ms);
            let pause = policy.pause_after(target_queue.failures);
            policy_pause = pause.map(|pause| pause.max(u64::from(retry_after_ms)));
        }
        let retries = match result {
            DeliveryResult::ByPolicy(_) => {
                policy_pause.is_some() || self.dead_letters.refuses(place)
            }
            DeliveryResult::Delivered => false,
            DeliveryResult::Dead | DeliveryResult::Rejected => self.dead_letters.refuses(place),
            DeliveryResult::Again => !too_old || self.dead_letters.refuses(place),
            DeliveryResult::AgainUntilTimeout => within_timeout || self.dead_letters.refuses(place),
        };
        let target_queue = self.queues.get_mut(queue);
        if retries && !planted::is(Bug::RowDeletedEarly) {
            let longest = backoff::longest_ms(outcome, bytes, self.pauses.len());
            let pause = policy_pause
                .unwrap_or_else(|| backoff::pause_ms(target_queue.attempts, longest, ticket));
            let at = now.tick.plus_millis(pause);
            target_queue.state = State::Paused(at);
            self.pauses.insert((at, queue));
            return;
        }
        if target_queue.rows[0].answer(outcome) {
            return self.send_answer(queue);
        }
        let error = outcome.as_ref().err().filter(|_| result != DeliveryResult::Delivered).cloned();
        self.complete_head(queue, error, now, fx);
    }

    /// Stops retrying a timer that its actor has replaced or cancelled, so that it does not block the actor's later
    /// timers. The timer is identified by its sequence number and request id.
    ///
    /// Only the head of the queue is checked. A timer further back is sent as usual, and the actor ignores it.
    pub fn drop_timer(
        &mut self,
        place: TypeShard,
        actor: &ActorId,
        (sequence, has_id): (u64, impl Fn(&str) -> bool),
        now: Now,
        fx: &mut Vec<Effect>,
    ) {
        let Some(queue) = self.queues.of_timers(place, actor) else { return };
        let target_queue = self.queues.get_mut(queue);
        // Check the id too, because the timer's row may have been deleted long ago and a restored store can reuse its
        // sequence number.
        let is_timer = target_queue.rows.front().is_some_and(|row| has_id(row.item.id()));
        if is_timer && target_queue.has_head(place, sequence) {
            target_queue.is_head_replaced = true;
            self.complete_paused(queue, now, fx);
        }
    }

    /// Cancels a call that is waiting for a retry after its action failed, and deletes its row. Returns the ticket of
    /// the [`Effect::DeleteRow`] and the call's request id.
    ///
    /// Returns `None` and cancels nothing in two cases:
    ///
    /// - The row is in any other state, so the call may already have been applied.
    /// - The call belongs to a pipe, a forward or a workflow, so a caller is waiting for its outcome.
    pub fn cancel_retry(
        &mut self,
        place: TypeShard,
        sequence: u64,
        now: Now,
        fx: &mut Vec<Effect>,
    ) -> Option<(u64, String)> {
        let queue = self.pauses.iter().map(|(_, queue)| *queue).find(|queue| {
            let queue = self.queues.get(*queue);
            queue.has_head_failed && queue.has_head(place, sequence)
        })?;
        let item = &self.queues.get(queue).rows.front()?.item;
        let request_id = match item {
            Item::Call(call) if call.hops.is_empty() && item.can_expire() => {
                call.request_id.clone()
            }
            Item::Call(_) | Item::Broadcast(_) => return None,
        };
        self.complete_paused(queue, now, fx);
        Some((self.tickets, request_id))
    }

    fn complete_paused(&mut self, queue: usize, now: Now, fx: &mut Vec<Effect>) {
        let target_queue = self.queues.get_mut(queue);
        if let State::Paused(at) = target_queue.state {
            target_queue.state = State::Idle;
            self.pauses.remove(&(at, queue));
            self.complete_head(queue, None, now, fx);
        }
    }

    /// Completes the head of a queue. `error` is set if the delivery was abandoned.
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
        if target_queue.rows.is_empty() {
            self.remove_empty_queue(queue, now);
        } else {
            target_queue.state = State::Ready;
            self.ready.push_back(queue);
        }
        let Some(sequence) = row.sequence else {
            self.memory.rows -= 1;
            self.memory.bytes -= row.bytes;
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
        let confirm = row.confirmation(now.real_wall());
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
        self.tickets += 1;
        let ticket = self.tickets;
        let is_dead = dead.is_some();
        // A dead letter may be retried, so its target must keep the delivery marker.
        let confirm = confirm.filter(|_| !is_dead);
        let ending = PendingDeletion { place, epoch, sequence, dead: is_dead, bytes, confirm };
        self.deletions.insert(ticket, ending);
        fx.push(Effect::DeleteRow { ticket, place, epoch, sequence, dead });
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
        let Some(ending) = self.deletions.remove(&ticket) else { return };
        let PendingDeletion { place, epoch, sequence, dead, bytes, confirm } = ending;
        if durable.is_none() && !dead {
            let retry = PendingDeletion { place, epoch, sequence, dead, bytes, confirm };
            self.deletions.insert(ticket, retry);
            return fx.push(Effect::DeleteRow { ticket, place, epoch, sequence, dead: None });
        }
        self.stored.rows -= 1;
        self.stored.bytes -= bytes;
        if let Some(shard) = self.shards.get_mut(&place) {
            shard.forget(sequence, durable.is_some());
        }
        if durable.is_none() {
            return self.begin_scan(place, now, fx);
        }
        if let Some((target, confirmed)) = confirm {
            fx.push(Effect::Confirm { target, confirmed });
        }
    }

    /// Drops a queue and its rows, and ignores its attempt in flight. The queue must not be in the ready list.
    fn drop_queue(&mut self, queue: usize) {
        let TargetQueue { rows, state, key, .. } = self.queues.remove(queue);
        match state {
            State::InFlight(ticket) => drop(self.flights.insert(ticket, None)),
            State::Paused(at) => drop(self.pauses.remove(&(at, queue))),
            State::Ready | State::Idle => {}
        }
        let usage = if key.stored { &mut self.stored } else { &mut self.memory };
        usage.rows -= rows.len();
        usage.bytes -= rows.iter().map(|row| row.bytes).sum::<usize>();
    }
}

/// Converts a wall-clock time to the monotonic clock, assuming that the wall clock does not jump.
fn due_tick(now: Now, due: Millis) -> Tick {
    let wait = u64::try_from(due.0.saturating_sub(now.wall.0)).unwrap_or(0);
    now.tick.plus_millis(wait)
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

#[cfg(test)]
mod tests;
