//! The clients that subscribe to channels on this node.
//!
//! One lock protects the rings. It is taken per message, never per call. A subscriber is notified when a message
//! arrives and reads it from the ring at its own pace.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
};

use callboard_types::{CallError, ClusterClock, ErrorKind, limits};
use tokio::sync::Notify;

use crate::channels::{
    machine_ring::Next,
    machine_rings::{Channel, Rings, StartAt, channel},
    message::Publication,
    token::ResumeToken,
};

/// The node's channel buffers and subscribed clients. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Subscribers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// Distinguishes this process's resume tokens from those of other processes.
    incarnation: u64,
    clock: ClusterClock,
    state: Mutex<State>,
    ended: AtomicBool,
}

#[derive(Debug)]
struct State {
    rings: Rings,
    waiting: HashMap<Channel, Vec<(u64, Arc<Notify>)>>,
    subscribers: usize,
    next_id: u64,
}

/// One subscribed client. Dropping it unsubscribes.
#[derive(Debug)]
pub struct Subscriber {
    shared: Arc<Shared>,
    id: u64,
    positions: Vec<(Channel, u64)>,
    /// True if an unknown number of messages was lost before the subscription started.
    lost: bool,
    notify: Arc<Notify>,
    token: ResumeToken,
}

/// An item that a subscriber receives.
#[derive(Debug)]
pub enum SubscriptionItem {
    /// The subscriber missed this many messages, or an unknown number if 0.
    Missed(u64),
    /// A message, with the token to resume after it.
    Message(Arc<Publication>, ResumeToken),
}

// === impl Subscribers ===

impl Subscribers {
    /// Creates an empty set of subscribers.
    #[must_use]
    pub fn new(clock: ClusterClock) -> Self {
        let state = State {
            rings: Rings::new(clock.now()),
            waiting: HashMap::new(),
            subscribers: 0,
            next_id: 0,
        };
        let (_, incarnation) = uuid::Uuid::now_v7().as_u64_pair();
        let state = Mutex::new(state);
        let ended = AtomicBool::new(false);
        Self(Arc::new(Shared { incarnation, clock, state, ended }))
    }

    /// Buffers a message and notifies its subscribers. Returns false if it is a duplicate.
    pub fn publish(&self, message: &Arc<Publication>) -> bool {
        let mut state = self.0.lock();
        let is_new = state.rings.insert(message, self.0.clock.now());
        if is_new && !state.waiting.is_empty() {
            let listening = state.waiting.get(&channel(&message.system, &message.channel));
            listening.into_iter().flatten().for_each(|(_, news)| news.notify_one());
        }
        is_new
    }

    /// Returns the shards, as (type id, number), that have not pushed the message to their active actors yet, and marks
    /// them as pushed.
    pub fn mark_pushed(&self, message: &Publication, shards: &[(u32, u32)]) -> Vec<(u32, u32)> {
        self.0.lock().rings.mark_pushed(message, shards)
    }

    /// Returns the buffered message with this id on a channel.
    #[must_use]
    pub fn find(&self, system: &str, name: &str, id: &str) -> Option<Arc<Publication>> {
        self.0.lock().rings.find(&channel(system, name), id).cloned()
    }

    /// Subscribes to channels, starting after the resume token or with the next message.
    ///
    /// # Errors
    /// Returns `MailboxFull` if the node has too many subscribers, or `ShuttingDown` if it is stopping.
    pub fn subscribe(
        &self,
        system: &str,
        channels: &[String],
        resume: Option<ResumeToken>,
    ) -> Result<Subscriber, CallError> {
        let now = self.0.clock.now();
        let mut guard = self.0.lock();
        if self.0.ended.load(Ordering::Acquire) {
            return Err(stopping());
        }
        let state = &mut *guard;
        if state.subscribers >= limits::SUBSCRIBERS_MAX {
            let text = "this node has reached its limit of subscriptions. Try another node, or retry later";
            let error = CallError::new(ErrorKind::MailboxFull, text).retry_after(1_000);
            return Err(error.with("limit", limits::SUBSCRIBERS_MAX));
        }
        let from = match resume {
            None => StartAt::Now,
            Some(token) if token.incarnation == self.0.incarnation => {
                StartAt::Sequence(token.sequence)
            }
            Some(token) => StartAt::Time(token.at),
        };
        state.subscribers += 1;
        state.next_id += 1;
        let id = state.next_id;
        let notify = Arc::new(Notify::new());
        let mut positions = Vec::with_capacity(channels.len());
        let mut lost = false;
        for name in channels {
            let key = channel(system, name);
            if positions.iter().any(|(known, _)| *known == key) {
                continue;
            }
            let (place, missing) = state.rings.subscribe(&key, from, now);
            lost |= missing;
            state.waiting.entry(Arc::clone(&key)).or_default().push((id, Arc::clone(&notify)));
            positions.push((key, place));
        }
        // Create a token for the starting position, so that the subscriber can resume even if it disconnects before its
        // first message.
        let start = ResumeToken {
            incarnation: self.0.incarnation,
            sequence: state.rings.sequence(),
            at: now,
        };
        let token = resume.unwrap_or(start);
        Ok(Subscriber { shared: Arc::clone(&self.0), id, positions, lost, notify, token })
    }

    /// Ends all subscriptions, because the node is stopping.
    pub fn end(&self) {
        self.0.ended.store(true, Ordering::Release);
        let state = self.0.lock();
        state.waiting.values().flatten().for_each(|(_, news)| news.notify_one());
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code panics while it holds the rings' lock")
    }
}

// === impl Subscriber ===

impl Subscriber {
    /// Returns the resume token for the start of the subscription.
    #[must_use]
    pub fn token(&self) -> ResumeToken {
        self.token
    }

    /// Waits for the next item.
    ///
    /// # Errors
    /// Returns `ShuttingDown` when the node is stopping.
    pub async fn next(&mut self) -> Result<SubscriptionItem, CallError> {
        loop {
            if self.shared.ended.load(Ordering::Acquire) {
                return Err(stopping());
            }
            if let Some(item) = self.take() {
                return Ok(item);
            }
            // `Notify` stores a permit, so a message that arrived since the check is not missed.
            self.notify.notified().await;
        }
    }

    /// Takes the oldest unread message across all subscribed channels, so that a resume token covers every earlier
    /// message.
    fn take(&mut self) -> Option<SubscriptionItem> {
        if std::mem::take(&mut self.lost) {
            return Some(SubscriptionItem::Missed(0));
        }
        let state = self.shared.lock();
        let mut first: Option<(usize, &crate::channels::machine_ring::RingEntry)> = None;
        for (at, (channel, place)) in self.positions.iter_mut().enumerate() {
            match state.rings.next(channel, *place) {
                Next::Nothing => {}
                Next::Missed(count) => {
                    *place = state.rings.begin(channel);
                    return Some(SubscriptionItem::Missed(count));
                }
                Next::Message(entry) => {
                    if first.is_none_or(|(_, best)| entry.sequence < best.sequence) {
                        first = Some((at, entry));
                    }
                }
            }
        }
        let (at, entry) = first?;
        let token = ResumeToken {
            incarnation: self.shared.incarnation,
            sequence: entry.sequence,
            at: entry.at,
        };
        let message = Arc::clone(&entry.message);
        drop(state);
        self.positions[at].1 += 1;
        Some(SubscriptionItem::Message(message, token))
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let now = self.shared.clock.now();
        let mut guard = self.shared.lock();
        let state = &mut *guard;
        state.subscribers -= 1;
        for (channel, _) in &self.positions {
            state.rings.unsubscribe(channel, now);
            if let Some(listening) = state.waiting.get_mut(channel) {
                listening.retain(|(id, _)| *id != self.id);
                if listening.is_empty() {
                    state.waiting.remove(channel);
                }
            }
        }
    }
}

fn stopping() -> CallError {
    CallError::new(
        ErrorKind::ShuttingDown,
        "the node is shutting down. Subscribe at another node, with the newest resume token",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::{Metadata, Payload};

    fn message(on: &str, id: u64) -> Arc<Publication> {
        Arc::new(Publication {
            id: id.to_string(),
            system: "default".into(),
            channel: on.into(),
            payload: Payload::default(),
            metadata: Metadata::new(),
            source: None,
            published_at: callboard_types::Millis(0),
        })
    }

    async fn id(subscriber: &mut Subscriber) -> (String, ResumeToken) {
        match subscriber.next().await {
            Ok(SubscriptionItem::Message(message, token)) => (message.id.clone(), token),
            other => panic!("not a message: {other:?}"),
        }
    }

    #[tokio::test]
    async fn token_covers_all_earlier_messages_on_all_channels() {
        let node = Subscribers::new(ClusterClock::own());
        let both = ["a".to_owned(), "b".to_owned()];
        let mut subscriber = node.subscribe("default", &both, None).expect("room");
        for number in 0..6 {
            node.publish(&message(&both[number as usize % 2], number));
        }
        let mut token = subscriber.token();
        for number in 0..4 {
            let (got, after) = id(&mut subscriber).await;
            assert_eq!(got, number.to_string());
            token = after;
        }
        drop(subscriber);
        let mut again = node.subscribe("default", &both, Some(token)).expect("room");
        assert_eq!(id(&mut again).await.0, "4");
        assert_eq!(id(&mut again).await.0, "5");
        node.publish(&message("a", 6));
        assert_eq!(id(&mut again).await.0, "6");
        drop(again);
        assert!(node.0.lock().waiting.is_empty());
    }

    #[tokio::test]
    async fn another_node_replays_recent_messages() {
        let one = Subscribers::new(ClusterClock::own());
        let two = Subscribers::new(ClusterClock::own());
        let news = ["news".to_owned()];
        let subscriber = one.subscribe("default", &news, None).expect("room");
        let token = subscriber.token();
        two.publish(&message("news", 1));
        let mut moved = two.subscribe("default", &news, Some(token)).expect("room");
        assert_eq!(id(&mut moved).await.0, "1");
        let old = ResumeToken { at: callboard_types::Millis(1), ..token };
        let mut late = two.subscribe("default", &news, Some(old)).expect("room");
        assert!(matches!(late.next().await, Ok(SubscriptionItem::Missed(0))));
        assert_eq!(id(&mut late).await.0, "1");
    }

    #[tokio::test]
    async fn streams_end_when_the_node_stops() {
        let node = Subscribers::new(ClusterClock::own());
        let news = ["news".to_owned()];
        let mut subscriber = node.subscribe("default", &news, None).expect("room");
        let (item, ()) = tokio::join!(subscriber.next(), async { node.end() });
        assert_eq!(item.expect_err("it ends").kind, ErrorKind::ShuttingDown);
        assert!(node.subscribe("default", &news, None).is_err());
    }
}
