//! The ring buffers of all channels on a node, under a shared memory limit, and their subscriber counts. A pure state
//! machine.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use callboard_types::{Millis, limits};

use super::{
    machine_ring::{Next, Ring, RingEntry},
    message::Publication,
};

/// How far a subscription is rewound when it resumes with a token from another node, in milliseconds. The rewind is
/// needed because nodes receive a message at different times, and their clocks differ. As a result, the subscriber may
/// get some messages twice.
const OVERLAP_MS: i64 = 10_000;
/// The eviction queue is compacted when it is longer than `2 * buffered messages + ORDER_SLACK`.
const ORDER_SLACK: usize = 1_024;

/// A channel, as (system, channel name).
pub type Channel = Arc<(Arc<str>, Arc<str>)>;

/// Builds the key of a channel.
#[must_use]
pub fn channel(system: &str, channel: &str) -> Channel {
    Arc::new((system.into(), channel.into()))
}

/// The starting point of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartAt {
    /// Start with the next message that is published.
    Now,
    /// Resume after a message from this node, identified by this node's sequence number.
    Sequence(u64),
    /// Resume after a message from another node, identified by its arrival time on that node's clock.
    Time(Millis),
}

#[derive(Debug)]
struct ChannelState {
    ring: Ring,
    subscribers: usize,
    /// When a message last arrived, or a subscriber last joined or left.
    used_at: Millis,
}

/// The ring buffers of all channels on a node.
#[derive(Debug)]
pub struct Rings {
    channels: HashMap<Channel, ChannelState>,
    /// The eviction queue: all messages in arrival order. Entries for messages that are already evicted are skipped.
    order: VecDeque<(u64, Millis, Channel)>,
    messages: usize,
    bytes: usize,
    /// The sequence number of the newest message.
    sequence: u64,
    /// When the node started to receive messages, or 0 until the cluster time is known.
    since: Millis,
    /// The sequence number and time of the newest message in any ring that has been removed. If a channel's ring is
    /// created again, a subscriber that resumes from before this point may have missed messages.
    forgotten: (u64, Millis),
}

// === impl Rings ===

impl Rings {
    /// Creates an empty set of rings.
    #[must_use]
    pub fn new(now: Millis) -> Self {
        Self {
            channels: HashMap::new(),
            order: VecDeque::new(),
            messages: 0,
            bytes: 0,
            sequence: 0,
            since: now,
            forgotten: (0, Millis(0)),
        }
    }

    /// Returns the sequence number of the newest message.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Adds a message. Returns false if it is a duplicate.
    pub fn insert(&mut self, publication: &Arc<Publication>, now: Millis) -> bool {
        self.record_start_time(now);
        let channel = channel(&publication.system, &publication.channel);
        self.evict_unused_channels(&channel);
        let sequence = self.sequence + 1;
        let entry = self.get_or_create(&channel);
        let before = entry.ring.end() - entry.ring.begin();
        let Some(grown) = entry.ring.insert(publication, sequence, now) else { return false };
        entry.used_at = now;
        let after = entry.ring.end() - entry.ring.begin();
        self.sequence = sequence;
        self.messages = self.messages + to_usize(after) - to_usize(before);
        self.bytes = self.bytes.saturating_add_signed(grown);
        self.order.push_back((sequence, now, channel));
        self.evict(now);
        true
    }

    /// Returns the shards that have not been sent a buffered message yet. See [`Ring::mark_pushed`].
    pub fn mark_pushed(
        &mut self,
        publication: &Publication,
        shards: &[(u32, u32)],
    ) -> Vec<(u32, u32)> {
        let channel = channel(&publication.system, &publication.channel);
        self.channels
            .get_mut(&channel)
            .map_or_else(Vec::new, |kept| kept.ring.mark_pushed(&publication.id, shards))
    }

    /// Returns the buffered message with this id on a channel.
    #[must_use]
    pub fn find(&self, channel: &Channel, id: &str) -> Option<&Arc<Publication>> {
        self.channels.get(channel)?.ring.find(id)
    }

    /// Adds a subscriber. Returns its position, and whether it may have missed an unknown number of messages.
    pub fn subscribe(&mut self, channel: &Channel, from: StartAt, now: Millis) -> (u64, bool) {
        self.record_start_time(now);
        self.evict_unused_channels(channel);
        let since = self.since;
        let entry = self.get_or_create(channel);
        entry.subscribers += 1;
        entry.used_at = now;
        let ring = &entry.ring;
        let (gone, gone_at) = ring.evicted_until();
        match from {
            StartAt::Now => (ring.end(), false),
            StartAt::Sequence(sequence) => (ring.after(sequence), gone > sequence),
            StartAt::Time(at) => {
                (ring.since(at.plus(-OVERLAP_MS)), at < since || at < gone_at || since == Millis(0))
            }
        }
    }

    /// Sets `since` the first time that the cluster time is known. Messages that arrived before then count as older
    /// than any time from which a subscriber can resume.
    fn record_start_time(&mut self, now: Millis) {
        if self.since == Millis(0) {
            self.since = now;
        }
    }

    fn get_or_create(&mut self, channel: &Channel) -> &mut ChannelState {
        let forgotten = self.forgotten;
        self.channels.entry(Arc::clone(channel)).or_insert_with(|| ChannelState {
            ring: Ring::new(forgotten),
            subscribers: 0,
            used_at: Millis(0),
        })
    }

    /// Removes a subscriber.
    pub fn unsubscribe(&mut self, channel: &Channel, now: Millis) {
        if let Some(kept) = self.channels.get_mut(channel) {
            kept.subscribers -= 1;
            kept.used_at = now;
        }
    }

    /// Returns the next item for a subscriber of a channel. See [`Ring::next`].
    #[must_use]
    pub fn next(&self, channel: &Channel, place: u64) -> Next<'_> {
        self.channels.get(channel).map_or(Next::Nothing, |kept| kept.ring.next(place))
    }

    /// Returns the position of the oldest buffered message of a channel.
    #[must_use]
    pub fn begin(&self, channel: &Channel) -> u64 {
        self.channels.get(channel).map_or(0, |kept| kept.ring.begin())
    }

    /// Evicts the messages that exceed the age or memory limit.
    pub fn evict(&mut self, now: Millis) {
        let oldest = now.plus(-limits::CHANNEL_RING_AGE_MS);
        while let Some((sequence, at, channel)) = self.order.front()
            && (*at < oldest || self.bytes > limits::CHANNEL_RINGS_BYTES_MAX)
        {
            if let Some(kept) = self.channels.get_mut(channel)
                && kept.ring.first().is_some_and(|first| first.sequence == *sequence)
            {
                self.bytes -= kept.ring.drop_first();
                self.messages -= 1;
            }
            self.order.pop_front();
        }
        // Compact the eviction queue once most of its entries are stale, and remove the unused channels.
        if self.order.len() > 2 * self.messages + ORDER_SLACK {
            let kept = &self.channels;
            self.order.retain(|(sequence, _, channel)| {
                let first = kept.get(channel).and_then(|kept| kept.ring.first());
                first.is_some_and(|first: &RingEntry| first.sequence <= *sequence)
            });
            let forgotten = &mut self.forgotten;
            self.channels.retain(|_, kept| {
                let stays = kept.subscribers > 0 || !kept.ring.is_empty() || kept.used_at >= oldest;
                if !stays {
                    *forgotten = kept.ring.evicted_until().max(*forgotten);
                }
                stays
            });
        }
    }

    /// Removes the least recently used rings without subscribers if the limit on channels is reached.
    fn evict_unused_channels(&mut self, channel: &Channel) {
        if self.channels.len() < limits::CHANNEL_RINGS_MAX || self.channels.contains_key(channel) {
            return;
        }
        let mut unused: Vec<(Millis, Channel)> = (self.channels.iter())
            .filter(|(_, kept)| kept.subscribers == 0)
            .map(|(channel, kept)| (kept.used_at, Arc::clone(channel)))
            .collect();
        unused.sort_by_key(|(used_at, _)| *used_at);
        // Remove several at once, so that this does not run for every new channel.
        unused.truncate(limits::CHANNEL_RINGS_MAX / 10);
        for (_, channel) in unused {
            let Some(mut kept) = self.channels.remove(&channel) else { continue };
            while !kept.ring.is_empty() {
                self.bytes -= kept.ring.drop_first();
                self.messages -= 1;
            }
            self.forgotten = self.forgotten.max(kept.ring.evicted_until());
        }
    }
}

fn to_usize(count: u64) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::call::{Metadata, Payload};

    fn publication(on: &str, id: u64, bytes: usize) -> Arc<Publication> {
        Arc::new(Publication {
            id: id.to_string(),
            system: "default".into(),
            channel: on.into(),
            payload: Payload { data: vec![0; bytes].into(), ..Payload::default() },
            metadata: Metadata::new(),
            source: None,
            published_at: Millis(0),
        })
    }

    /// Reads all items from a position. Returns the message ids, the number of missed messages and the new position.
    fn listen(rings: &Rings, on: &Channel, mut place: u64) -> (Vec<String>, u64, u64) {
        let mut ids = Vec::new();
        let mut missed = 0;
        loop {
            match rings.next(on, place) {
                Next::Nothing => return (ids, missed, place),
                Next::Missed(count) => {
                    missed += count;
                    place = rings.begin(on);
                }
                Next::Message(entry) => {
                    ids.push(entry.message.id.clone());
                    place += 1;
                }
            }
        }
    }

    #[test]
    fn slow_subscriber_learns_how_many_messages_it_missed() {
        let mut rings = Rings::new(Millis(0));
        let news = channel("default", "news");
        let (place, _) = rings.subscribe(&news, StartAt::Now, Millis(0));
        let most = limits::CHANNEL_RING_MESSAGES_MAX as u64;
        for id in 0..most + 10 {
            assert!(rings.insert(&publication("news", id, 1), Millis(1)));
        }
        let (ids, missed, _) = listen(&rings, &news, place);
        assert_eq!((ids.len() as u64, missed, ids[0].as_str()), (most, 10, "10"));
    }

    #[test]
    fn resuming_on_a_restarted_node_reports_possible_loss() {
        let news = channel("default", "news");
        let mut untold = Rings::new(Millis(0));
        assert!(untold.subscribe(&news, StartAt::Time(Millis(100_000)), Millis(0)).1);
        // The node learns the cluster time only after it has started.
        assert!(untold.subscribe(&news, StartAt::Time(Millis(100_000)), Millis(200_000)).1);
        assert!(!untold.subscribe(&news, StartAt::Time(Millis(200_001)), Millis(200_002)).1);
    }

    #[test]
    fn duplicate_message_is_ignored() {
        let mut rings = Rings::new(Millis(0));
        assert!(rings.insert(&publication("news", 1, 1), Millis(0)));
        assert!(!rings.insert(&publication("news", 1, 1), Millis(0)));
        assert!(rings.insert(&publication("sports", 1, 1), Millis(0)));
        let message = publication("news", 1, 1);
        assert_eq!(rings.mark_pushed(&message, &[(1, 0), (1, 1)]), [(1, 0), (1, 1)]);
        assert_eq!(rings.mark_pushed(&message, &[(1, 1), (1, 2)]), [(1, 2)]);
        assert_eq!(rings.mark_pushed(&publication("news", 2, 1), &[(1, 1)]), []);
    }

    #[test]
    fn resuming_replays_missed_messages_or_reports_their_loss() {
        let mut rings = Rings::new(Millis(0));
        let news = channel("default", "news");
        rings.insert(&publication("news", 1, 1), Millis(100_000));
        let token = (rings.sequence(), Millis(100_000));
        rings.insert(&publication("news", 2, 1), Millis(200_000));
        let (place, lost) = rings.subscribe(&news, StartAt::Sequence(token.0), Millis(200_000));
        assert_eq!((listen(&rings, &news, place).0, lost), (vec!["2".to_owned()], false));
        // A subscriber that resumes by time, as it does on another node, gets a few messages again.
        let (place, lost) = rings.subscribe(&news, StartAt::Time(token.1), Millis(200_000));
        assert_eq!((listen(&rings, &news, place).0.len(), lost), (2, false));
        // The token is older than the node.
        let mut young = Rings::new(Millis(150_000));
        assert!(young.subscribe(&news, StartAt::Time(token.1), Millis(200_000)).1);
        // Old messages have been evicted.
        rings.evict(Millis(200_001 + limits::CHANNEL_RING_AGE_MS));
        let now = Millis(200_001 + limits::CHANNEL_RING_AGE_MS);
        assert!(rings.subscribe(&news, StartAt::Sequence(token.0), now).1);
        assert!(rings.subscribe(&news, StartAt::Time(token.1), now).1);
        assert!(!rings.subscribe(&channel("default", "quiet"), StartAt::Sequence(token.0), now).1);
    }

    proptest! {
        /// For any sequence of messages, a subscriber receives each message once and in order, or it is counted as
        /// missed. The node never exceeds its memory limit.
        #[test]
        fn every_message_is_received_or_counted_as_missed(
            steps in prop::collection::vec((0_u8..3, 0_usize..1_000_000, any::<bool>()), 1..150),
        ) {
            let names = ["a", "b", "c"];
            let mut rings = Rings::new(Millis(0));
            let keys = names.map(|name| channel("default", name));
            let mut places = keys.each_ref().map(|key| rings.subscribe(key, StartAt::Now, Millis(0)).0);
            let mut got: [Vec<String>; 3] = Default::default();
            let mut missed = [0; 3];
            let mut published_on = [0_u64; 3];
            for (at, (on, bytes, reads)) in steps.into_iter().enumerate() {
                let on = usize::from(on);
                let now = Millis(i64::try_from(at).expect("few") * 5_000);
                rings.insert(&publication(names[on], at as u64, bytes), now);
                published_on[on] += 1;
                prop_assert!(rings.bytes <= limits::CHANNEL_RINGS_BYTES_MAX);
                if reads {
                    let (ids, lost, place) = listen(&rings, &keys[on], places[on]);
                    got[on].extend(ids);
                    missed[on] += lost;
                    places[on] = place;
                    prop_assert_eq!(got[on].len() as u64 + missed[on], published_on[on]);
                }
            }
            for ids in got {
                let numbers: Vec<u64> = ids.iter().filter_map(|id| id.parse().ok()).collect();
                prop_assert!(numbers.is_sorted_by(|a, b| a < b));
            }
            let bytes: usize = rings.channels.values().flat_map(|kept| kept.ring.sizes()).sum();
            prop_assert_eq!(rings.bytes, bytes);
        }
    }
}
