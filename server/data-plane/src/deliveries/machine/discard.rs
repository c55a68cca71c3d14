//! Discards side effects for a purge, an operator or a replaced timer. They may be delayed, queued, paused, in flight
//! or only in the store.
//!
//! An attempt in flight cannot be taken back. It is not repeated, and the purge of its target drops it.

use std::collections::{BTreeSet, VecDeque};

use callboard_types::{ActorId, CallError, ErrorKind, Millis};

use super::{Deliveries, Effect, Now, Row, State};
use crate::{catalog::TypeShard, deliveries::Item};

impl Deliveries {
    /// Iterates over the source, due time and item of each side effect that has no outbox row.
    pub fn unstored(&self) -> impl Iterator<Item = (&ActorId, Millis, &Item)> {
        let queues = self.queues.iter().map(|(_, queue)| queue).filter(|queue| !queue.key.stored);
        let queued = queues.flat_map(|queue| queue.rows.iter().map(|row| (&queue.key, row)));
        let delayed = self.later.values().map(|(key, row)| (key, row));
        queued.chain(delayed).map(|(key, row)| (&key.source, row.due_at, &row.item))
    }

    /// Discards the matching side effects that have no outbox row.
    pub fn discard_unstored(
        &mut self,
        matches: impl Fn(&ActorId, &Item) -> bool,
        now: Now,
        fx: &mut Vec<Effect>,
    ) {
        for (_, (_, row)) in
            self.later.extract_if(.., |_, (key, row)| matches(&key.source, &row.item))
        {
            self.memory.remove(row.bytes);
        }
        let unstored = self.queues.iter().filter(|(_, queue)| !queue.key.stored);
        for (queue, source) in unstored.map(|(at, queue)| (at, queue.source())).collect::<Vec<_>>()
        {
            self.discard_in(queue, |row| matches(&source, &row.item), now, fx);
        }
    }

    /// Deletes outbox rows without delivering them. Does nothing unless the shard is open.
    pub fn discard_rows(
        &mut self,
        place: TypeShard,
        sequences: &BTreeSet<u64>,
        now: Now,
        fx: &mut Vec<Effect>,
    ) {
        let matches = |row: &Row| row.sequence.is_some_and(|it| sequences.contains(&it));
        for queue in self.queues.of_shard(place) {
            self.discard_in(queue, matches, now, fx);
        }
        for sequence in sequences {
            // A row counts as known until it is deleted, so that no scan loads it meanwhile.
            if self.shards.get_mut(&place).is_some_and(|shard| shard.remember(*sequence)) {
                self.stored.add(0);
                self.delete_row(place, (*sequence, 0), None, None, fx);
            }
        }
        self.recount_absent(place, now);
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
            target_queue.rows[0].is_discarded = true;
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
        let ticket = self.deletions.last_ticket + 1;
        self.complete_paused(queue, now, fx);
        Some((ticket, request_id))
    }

    fn complete_paused(&mut self, queue: usize, now: Now, fx: &mut Vec<Effect>) {
        let target_queue = self.queues.get_mut(queue);
        if let State::Paused(at) = target_queue.state {
            target_queue.state = State::Idle;
            self.pauses.remove(&(at, queue));
            self.drop_head(queue, now, fx);
        }
    }

    /// Deletes a head that is not in flight, without delivering it.
    fn drop_head(&mut self, queue: usize, now: Now, fx: &mut Vec<Effect>) {
        self.complete_head(queue, None, now, fx);
        self.next_head(queue, now, fx);
    }

    /// Discards the attempt or the delay of a head that has become the reply to a run, and sends that reply.
    pub(super) fn send_answer(&mut self, queue: usize) {
        let target_queue = self.queues.get_mut(queue);
        target_queue.forget_head();
        match std::mem::replace(&mut target_queue.state, State::Ready) {
            State::InFlight(ticket) => self.flights.ignore(ticket),
            State::Paused(at) => drop(self.pauses.remove(&(at, queue))),
            State::Ready | State::Idle => return,
        }
        self.ready.push_back(queue);
    }

    /// Discards the matching rows of a queue. A matching row that is in flight is dropped when its attempt ends.
    fn discard_in(
        &mut self,
        queue: usize,
        matches: impl Fn(&Row) -> bool,
        now: Now,
        fx: &mut Vec<Effect>,
    ) {
        let text = "the call was discarded, because its actor was purged";
        let discarded = Err(CallError::new(ErrorKind::OutcomeUnknown, text));
        let mut has_new_head = false;
        for (at, row) in self.queues.get_mut(queue).rows.iter_mut().enumerate() {
            has_new_head |= matches(row) && row.answer(&discarded) && at == 0;
        }
        if has_new_head {
            self.send_answer(queue);
        }
        // The row of an awaited call stays until its run has the error.
        let matches = |row: &Row| row.answered.is_none() && matches(row);
        let target_queue = self.queues.get_mut(queue);
        if !target_queue.rows.iter().any(&matches) {
            return;
        }
        let tail = target_queue.rows.split_off(target_queue.window.len() + 1);
        target_queue.rows.iter_mut().for_each(|row| row.is_discarded |= matches(row));
        let (discarded, kept): (VecDeque<_>, VecDeque<_>) = tail.into_iter().partition(&matches);
        target_queue.rows.extend(kept);
        let place = target_queue.key.place;
        match target_queue.state {
            _ if !target_queue.rows.front().is_some_and(&matches) => {}
            State::InFlight(_) => {}
            State::Paused(_) => self.complete_paused(queue, now, fx),
            State::Ready | State::Idle => {
                target_queue.state = State::Idle;
                self.ready.retain(|other| *other != queue);
                self.drop_head(queue, now, fx);
            }
        }
        for row in discarded {
            if let Some(sequence) = row.sequence {
                self.delete_row(place, (sequence, row.bytes), None, None, fx);
            } else {
                self.memory.remove(row.bytes);
            }
        }
    }
}
