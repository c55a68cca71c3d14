//! Target queues, each of which holds the rows of one source for one target, in order.

use std::collections::{BTreeSet, VecDeque};

use callboard_types::{ActorId, ErrorKind, Millis, Tick, limits, shard::key_hash};
use callboard_workflow::MESSAGE_ACTION;
use hashbrown::HashMap;
use slab::Slab;

use super::{Attempt, Now, backoff, window::Window};
use crate::{
    call::{Outcome, id_hash},
    catalog::TypeShard,
    deliveries::{
        Item, SEQUENCED_AGE_MAX_MS, awaited,
        confirm::Confirmation,
        result::{self, DeliveryResult, UNKNOWN_TARGET_TIMEOUT_MS},
    },
};

/// How long an attempt may run before its queue counts as stalled, in milliseconds.
const STALLED_AFTER_MS: u64 = 1_000;
/// The age in milliseconds above which an item is *restamped*: its attempts use the current time as their creation
/// time. The target would otherwise reject the call as too old.
const RESTAMP_AGE_MS: i64 = limits::OUTCOME_WINDOW_MS / 2;
/// The age in milliseconds above which a confirmation reports that the item may have been restamped. It is less than
/// [`RESTAMP_AGE_MS`], because an earlier attempt may have come from a node whose clock was ahead.
const RESTAMPED_AGE_MS: i64 = limits::OUTCOME_WINDOW_MS / 4;

/// Identifies a target queue.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct QueueKey {
    pub(super) place: TypeShard,
    /// True if the queue's rows are outbox rows in the store.
    pub(super) stored: bool,
    pub(super) source: ActorId,
    target: Target,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Target {
    Actor(ActorId),
    Channel(String),
}

impl QueueKey {
    pub(super) fn new(place: TypeShard, source: &ActorId, stored: bool, item: &Item) -> Self {
        let target = match item {
            Item::Call(call) => Target::Actor(call.target.clone()),
            Item::Broadcast(broadcast) => Target::Channel(broadcast.channel.clone()),
        };
        Self { place, stored, source: source.clone(), target }
    }

    /// Returns true if the queue holds outbox rows of the actor with this key.
    pub(super) fn is_from(&self, place: TypeShard, actor: &str) -> bool {
        self.stored && self.place == place && *self.source.key == *actor
    }

    /// Returns the target actor, or else the channel.
    pub(super) fn target(&self) -> Result<&ActorId, &str> {
        match &self.target {
            Target::Actor(actor) => Ok(actor),
            Target::Channel(channel) => Err(channel),
        }
    }

    pub(super) fn target_name(&self) -> String {
        match &self.target {
            Target::Actor(actor) => format!("{}/{}", actor.actor_type, actor.key),
            Target::Channel(channel) => format!("#{channel}"),
        }
    }
}

/// An item to deliver.
#[derive(Debug)]
pub(super) struct Row {
    /// The sequence number in the shard's outbox, or `None` if the item is only in memory.
    pub(super) sequence: Option<u64>,
    pub(super) due_at: Millis,
    pub(super) item: Item,
    pub(super) bytes: usize,
    /// The stored call, if it has ended and `item` is the reply to the workflow that waits for it.
    pub(super) answered: Option<Item>,
    /// True if the row is a timer that was replaced or cancelled, or a call that was discarded. It is not retried.
    pub(super) is_discarded: bool,
}

impl Row {
    pub(super) fn new(sequence: Option<u64>, due_at: Millis, item: Item) -> Self {
        Self { sequence, due_at, bytes: item.size(), item, answered: None, is_discarded: false }
    }

    /// Returns true if the row is an immediate tell for which nobody waits. Only such rows are sent ahead.
    pub(super) fn is_plain_tell(&self, now: Now) -> bool {
        let is_recent = self.item.created_at().plus(SEQUENCED_AGE_MAX_MS) > now.real_wall();
        let is_tell = matches!(&self.item, Item::Call(call) if call.hops.is_empty());
        is_tell && is_recent && self.due_at == Millis(0) && self.item.can_expire()
    }

    /// Replaces an awaited call with the reply to its run. Returns false if no reply is needed.
    pub(super) fn answer(&mut self, outcome: &Outcome) -> bool {
        let Some(reply) = awaited::reply_of_sender(&self.item, outcome) else { return false };
        self.answered = Some(std::mem::replace(&mut self.item, reply));
        true
    }

    /// Returns the confirmation that the target needs once the row is deleted.
    pub(super) fn confirmation(&self, now: Millis) -> Option<(ActorId, Confirmation)> {
        let Item::Call(call) = self.answered.as_ref().unwrap_or(&self.item) else { return None };
        let restamped = call.created_at.plus(RESTAMPED_AGE_MS) < now;
        let confirmed = || Confirmation { request_id: call.request_id.clone(), restamped };
        // The messages of workflows are idempotent, and leave no marker.
        (call.action != MESSAGE_ACTION).then(|| (call.target.clone(), confirmed()))
    }
}

/// The state of a queue's head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The queue is empty.
    Idle,
    /// The head is waiting for an in-flight slot.
    Ready,
    /// An attempt with this ticket is in flight.
    InFlight(u64),
    /// The head is waiting until this time for a retry.
    Paused(Tick),
}

/// What happens to a queue's head after an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    Delivered,
    /// It is retried after this many milliseconds.
    Retry(u64),
    Abandon,
}

/// The ordered rows of one source for one target.
#[derive(Debug)]
pub(super) struct TargetQueue {
    pub(super) key: QueueKey,
    pub(super) rows: VecDeque<Row>,
    pub(super) state: State,
    /// The number of attempts for the head.
    pub(super) attempts: u32,
    /// The number of times that the head's action has failed.
    pub(super) failures: u32,
    /// The error of the head's last attempt.
    pub(super) failure: Option<ErrorKind>,
    /// When the latest attempt started.
    pub(super) sent_at: Tick,
    /// When the head was first attempted.
    pub(super) first_tried: Option<Tick>,
    /// True if the action itself failed in the last attempt. For a durable target, this proves that the call has not
    /// been applied.
    pub(super) has_head_failed: bool,
    pub(super) window: Window,
}

impl TargetQueue {
    pub(super) fn source(&self) -> ActorId {
        self.key.source.clone()
    }

    /// Returns the data for the attempt of the head or a follower.
    ///
    /// An item that is at least `RESTAMP_AGE_MS` old, or dated in the future, is sent with the
    /// current time as its creation time. The target could otherwise reject it.
    pub(super) fn attempt(&self, ticket: u64, now: Now) -> Option<Attempt<'_>> {
        let at = self.window.row_of(ticket).unwrap_or(0);
        let row = self.rows.get(at)?;
        let item_time = row.item.created_at();
        let wall = now.real_wall();
        let is_recent = item_time.plus(RESTAMP_AGE_MS) > wall && item_time <= wall;
        let created_at = if is_recent { item_time } else { wall };
        Some(Attempt {
            source: self.source(),
            item: &row.item,
            created_at,
            tries: if at == 0 { self.failures } else { 0 },
            after: at.checked_sub(1).map_or(0, |before| id_hash(self.rows[before].item.id())),
            sequence: row.sequence.filter(|_| row.is_plain_tell(now)).unwrap_or(0),
            wants_window: at == 0 && self.rows.len() > 1,
        })
    }

    /// Resets everything that is known about the head, and returns its number of attempts.
    pub(super) fn forget_head(&mut self) -> u32 {
        self.first_tried = None;
        self.failures = 0;
        self.failure = None;
        self.has_head_failed = false;
        std::mem::take(&mut self.attempts)
    }

    /// Records the result of the head's attempt, and decides what follows. `paused` is the number of queues that wait for a
    /// retry. `must_keep` returns true if no dead letter can be stored.
    pub(super) fn on_head_result(
        &mut self,
        (ticket, outcome): (u64, &Outcome),
        now: Now,
        paused: usize,
        must_keep: impl FnOnce() -> bool,
    ) -> NextStep {
        self.attempts += 1;
        self.failure = outcome.as_ref().err().map(|error| error.kind);
        let first_tried = *self.first_tried.get_or_insert(now.tick);
        let row = self.rows.front().expect("a queue with an attempt has a head");
        let result = match (&row.item, outcome) {
            _ if row.is_discarded => DeliveryResult::Delivered,
            (Item::Call(call), Err(error)) if call.is_final_error(error) => DeliveryResult::Dead,
            _ => result::classify(outcome),
        };
        self.window.on_result(result == DeliveryResult::Delivered);
        self.has_head_failed = matches!(result, DeliveryResult::ByPolicy(_));
        let retries = match result {
            DeliveryResult::Delivered => return NextStep::Delivered,
            DeliveryResult::ByPolicy(policy) => {
                self.failures += 1;
                let retry_after_ms = outcome.as_ref().err().map_or(0, |error| error.retry_after_ms);
                if let Some(pause_ms) = policy.pause_after(self.failures) {
                    return NextStep::Retry(pause_ms.max(u64::from(retry_after_ms)));
                }
                false
            }
            DeliveryResult::Dead | DeliveryResult::Rejected => false,
            DeliveryResult::Again => {
                let since = row.item.created_at().max(row.due_at);
                since.plus(limits::DELIVERY_AGE_MAX_MS) >= now.real_wall() || !row.item.can_expire()
            }
            DeliveryResult::AgainUntilTimeout => {
                now.tick < first_tried.plus_millis(UNKNOWN_TARGET_TIMEOUT_MS)
            }
        };
        if !retries && !must_keep() {
            return NextStep::Abandon;
        }
        let longest_ms = backoff::longest_ms(outcome, row.bytes, paused);
        NextStep::Retry(backoff::pause_ms(self.attempts, longest_ms, ticket))
    }

    /// Returns the size of the next row, if it may be sent ahead now.
    pub(super) fn next_follower(&self, now: Now) -> Option<usize> {
        let next = self.rows.get(self.window.len() + 1)?;
        let can_follow = matches!(self.state, State::InFlight(_))
            && self.window.fits(next.bytes)
            && self.rows[self.window.len()].is_plain_tell(now)
            && next.is_plain_tell(now)
            && !next.is_discarded;
        can_follow.then_some(next.bytes)
    }

    /// Returns true if the head has needed a retry, or its attempt is slow.
    pub(super) fn is_stalled(&self, now: Tick) -> bool {
        let is_running = matches!(self.state, State::InFlight(_));
        self.attempts > 0 || (is_running && now.millis_after(self.sent_at) > STALLED_AFTER_MS)
    }

    /// Returns true if a new host of this type may let the head succeed.
    pub(super) fn may_need(&self, hosted: &str) -> bool {
        !self.has_head_failed
            || matches!(&self.key.target, Target::Actor(actor) if *actor.actor_type == *hosted)
    }

    /// Returns true if the head is the row with this shard and sequence number.
    pub(super) fn has_head(&self, place: TypeShard, sequence: u64) -> bool {
        self.key.place == place
            && self.rows.front().is_some_and(|row| row.sequence == Some(sequence))
    }
}

/// All target queues of a worker.
#[derive(Debug, Default)]
pub(super) struct TargetQueues {
    all: Slab<TargetQueue>,
    by_key: HashMap<QueueKey, usize>,
    /// The queues of outbox rows, as (shard, hash of the source's key, queue).
    by_source: BTreeSet<(TypeShard, u64, usize)>,
}

impl TargetQueues {
    /// Returns the index of the queue for a key, creating the queue if necessary.
    pub(super) fn get_or_create(&mut self, key: QueueKey) -> usize {
        if let Some(queue) = self.by_key.get(&key) {
            return *queue;
        }
        let queue = self.all.insert(TargetQueue {
            key: key.clone(),
            rows: VecDeque::new(),
            state: State::Idle,
            attempts: 0,
            failures: 0,
            failure: None,
            sent_at: Tick::NEVER,
            first_tried: None,
            has_head_failed: false,
            window: Window::default(),
        });
        if key.stored {
            self.by_source.insert((key.place, key_hash(&key.source.key), queue));
        }
        self.by_key.insert(key, queue);
        queue
    }

    pub(super) fn find(&self, key: &QueueKey) -> Option<&TargetQueue> {
        self.by_key.get(key).map(|queue| &self.all[*queue])
    }

    /// Returns the queue of an actor's stored calls to itself, which include its timers.
    pub(super) fn of_timers(&self, place: TypeShard, actor: &ActorId) -> Option<usize> {
        let source = actor.clone();
        let target = Target::Actor(actor.clone());
        self.by_key.get(&QueueKey { place, stored: true, source, target }).copied()
    }

    /// Iterates over the queues of one actor's outbox rows.
    pub(super) fn of_source(
        &self,
        place: TypeShard,
        actor: &str,
    ) -> impl Iterator<Item = &TargetQueue> {
        let hash = key_hash(actor);
        let entries = self.by_source.range((place, hash, 0)..=(place, hash, usize::MAX));
        entries.map(|(.., queue)| &self.all[*queue]).filter(move |it| it.key.is_from(place, actor))
    }

    /// Removes the outbox rows that have not been sent from the stalled queues, and returns them.
    pub(super) fn take_stalled_tails(&mut self, now: Tick) -> Vec<(QueueKey, VecDeque<Row>)> {
        let queues = self.all.iter_mut().map(|(_, queue)| queue);
        queues
            .filter(|queue| {
                queue.key.stored
                    && queue.rows.len() > queue.window.len() + 1
                    && queue.is_stalled(now)
            })
            .map(|queue| (queue.key.clone(), queue.rows.split_off(queue.window.len() + 1)))
            .collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &TargetQueue)> {
        self.all.iter()
    }

    pub(super) fn get(&self, queue: usize) -> &TargetQueue {
        &self.all[queue]
    }

    pub(super) fn get_mut(&mut self, queue: usize) -> &mut TargetQueue {
        &mut self.all[queue]
    }

    pub(super) fn remove(&mut self, index: usize) -> TargetQueue {
        let queue = self.all.remove(index);
        self.by_source.remove(&(queue.key.place, key_hash(&queue.key.source.key), index));
        self.by_key.remove(&queue.key);
        queue
    }

    /// Returns the queues of a shard's outbox rows.
    pub(super) fn of_shard(&self, place: TypeShard) -> Vec<usize> {
        let entries = self.by_source.range((place, 0, 0)..=(place, u64::MAX, usize::MAX));
        entries.map(|(.., queue)| *queue).collect()
    }
}
