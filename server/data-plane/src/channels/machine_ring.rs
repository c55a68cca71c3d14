//! A ring buffer of one channel's recent messages, for the clients that subscribe on this node. A pure state machine.
//!
//! Each subscriber has its own position in the ring, so messages are not copied per subscriber. The oldest messages are
//! evicted when the ring is full. A subscriber that had not read them yet learns how many it missed.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
};

use callboard_types::{Millis, limits};

use super::message::Publication;

/// A message in a ring.
#[derive(Debug)]
pub struct RingEntry {
    /// The message's sequence number among all messages that the node has received.
    pub sequence: u64,
    /// When the message arrived, by this node's clock.
    pub at: Millis,
    /// The message.
    pub message: Arc<Publication>,
    /// The shards whose active actors were sent the message, as (type id, shard number).
    pushed: HashSet<(u32, u32)>,
    bytes: usize,
}

/// The newest messages of a channel.
#[derive(Debug, Default)]
pub struct Ring {
    entries: VecDeque<RingEntry>,
    /// The sequence numbers of the buffered messages, by message id.
    ids: HashMap<String, u64>,
    bytes: usize,
    /// The number of messages that have been evicted.
    evicted: u64,
    /// The sequence number and arrival time of the last evicted message.
    evicted_until: (u64, Millis),
}

/// The next item for a subscriber.
#[derive(Debug)]
pub enum Next<'a> {
    /// No new message is available.
    Nothing,
    /// This many messages were evicted before the subscriber read them.
    Missed(u64),
    /// The next message.
    Message(&'a RingEntry),
}

// === impl Ring ===

impl Ring {
    /// Creates an empty ring. The channel may have had a ring before, whose messages are gone. `evicted_until` is an
    /// upper bound on the sequence number and arrival time of those messages.
    #[must_use]
    pub fn new(evicted_until: (u64, Millis)) -> Self {
        Self { evicted_until, ..Self::default() }
    }

    /// Adds a message and evicts the oldest ones if the ring is full. Returns the change in size in bytes, or `None` if
    /// the message is a duplicate.
    pub fn insert(
        &mut self,
        message: &Arc<Publication>,
        sequence: u64,
        at: Millis,
    ) -> Option<isize> {
        if self.ids.contains_key(&message.id) {
            return None;
        }
        let before = self.bytes;
        let bytes = message.size();
        self.bytes += bytes;
        self.ids.insert(message.id.clone(), sequence);
        let message = Arc::clone(message);
        self.entries.push_back(RingEntry { sequence, at, message, pushed: HashSet::new(), bytes });
        while self.entries.len() > limits::CHANNEL_RING_MESSAGES_MAX
            || self.bytes > limits::CHANNEL_RING_BYTES_MAX
        {
            self.drop_first();
        }
        Some(self.bytes.cast_signed() - before.cast_signed())
    }

    /// Evicts the oldest message and returns its size.
    pub fn drop_first(&mut self) -> usize {
        let Some(first) = self.entries.pop_front() else { return 0 };
        self.ids.remove(&first.message.id);
        self.evicted += 1;
        self.evicted_until = (first.sequence, first.at);
        self.bytes -= first.bytes;
        first.bytes
    }

    /// Returns the shards among `shards` that have not been sent the message yet, and marks them as sent. Returns none
    /// if the message is not in the ring.
    pub fn mark_pushed(&mut self, id: &str, shards: &[(u32, u32)]) -> Vec<(u32, u32)> {
        let Some(sequence) = self.ids.get(id) else { return Vec::new() };
        let Ok(at) = self.entries.binary_search_by_key(sequence, |heard| heard.sequence) else {
            return Vec::new();
        };
        let pushed = &mut self.entries[at].pushed;
        shards.iter().copied().filter(|shard| pushed.insert(*shard)).collect()
    }

    /// Returns the buffered message with this id.
    #[must_use]
    pub fn find(&self, id: &str) -> Option<&Arc<Publication>> {
        let sequence = self.ids.get(id)?;
        let at = self.entries.binary_search_by_key(sequence, |heard| heard.sequence).ok()?;
        Some(&self.entries[at].message)
    }

    /// Returns the oldest buffered message.
    #[must_use]
    pub fn first(&self) -> Option<&RingEntry> {
        self.entries.front()
    }

    /// Returns the sequence number and arrival time of the last evicted message, or zeros if there is none.
    #[must_use]
    pub fn evicted_until(&self) -> (u64, Millis) {
        self.evicted_until
    }

    /// Returns the position for a subscriber that wants only future messages.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.evicted + self.entries.len() as u64
    }

    /// Returns the position for a subscriber that has all messages up to `sequence`.
    #[must_use]
    pub fn after(&self, sequence: u64) -> u64 {
        self.evicted + self.entries.partition_point(|heard| heard.sequence <= sequence) as u64
    }

    /// Returns the position for a subscriber that wants the messages that arrived at or after `at`.
    #[must_use]
    pub fn since(&self, at: Millis) -> u64 {
        self.evicted + self.entries.partition_point(|heard| heard.at < at) as u64
    }

    /// Returns the next item for a subscriber at this position. After a message, the subscriber advances by one. After
    /// missed messages, it continues at [`begin`](Self::begin).
    #[must_use]
    pub fn next(&self, position: u64) -> Next<'_> {
        if position < self.evicted {
            return Next::Missed(self.evicted - position);
        }
        let at = usize::try_from(position - self.evicted).unwrap_or(usize::MAX);
        self.entries.get(at).map_or(Next::Nothing, Next::Message)
    }

    /// Returns the position of the oldest buffered message.
    #[must_use]
    pub fn begin(&self) -> u64 {
        self.evicted
    }

    /// Iterates over the sizes of the buffered messages.
    #[cfg(test)]
    pub(super) fn sizes(&self) -> impl Iterator<Item = usize> + '_ {
        self.entries.iter().map(|heard| heard.bytes)
    }

    /// Returns true if no message is buffered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}
