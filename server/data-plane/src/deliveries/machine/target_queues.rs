//! Target queues, each of which holds the rows of one source for one target, in order.

use std::collections::{BTreeSet, VecDeque};

use callboard_types::{ActorId, ErrorKind, Millis, Tick, shard::key_hash};
use callboard_workflow::MESSAGE_ACTION;
use hashbrown::HashMap;
use slab::Slab;

use super::RESTAMPED_AGE_MS;
use crate::{
    call::Outcome,
    catalog::TypeShard,
    deliveries::{Item, awaited, confirm::Confirmation},
};

/// How long an attempt may run before its queue counts as stalled, in milliseconds.
const STALLED_AFTER_MS: u64 = 1_000;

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
}

impl Row {
    pub(super) fn new(sequence: Option<u64>, due_at: Millis, item: Item) -> Self {
        Self { sequence, due_at, bytes: item.size(), item, answered: None }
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
    /// True if the head is a timer that was replaced or cancelled, or a call that was discarded. It is not retried.
    pub(super) is_head_replaced: bool,
}

impl TargetQueue {
    pub(super) fn source(&self) -> ActorId {
        self.key.source.clone()
    }

    /// Resets everything that is known about the head, and returns its number of attempts.
    pub(super) fn forget_head(&mut self) -> u32 {
        self.first_tried = None;
        self.failures = 0;
        self.failure = None;
        self.has_head_failed = false;
        self.is_head_replaced = false;
        std::mem::take(&mut self.attempts)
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
            is_head_replaced: false,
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

    /// Removes all outbox rows except the head from the stalled queues, and returns them.
    pub(super) fn take_stalled_tails(&mut self, now: Tick) -> Vec<(QueueKey, VecDeque<Row>)> {
        let queues = self.all.iter_mut().map(|(_, queue)| queue);
        queues
            .filter(|queue| queue.key.stored && queue.rows.len() > 1 && queue.is_stalled(now))
            .map(|queue| (queue.key.clone(), queue.rows.split_off(1)))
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
