//! The live reads of a node, by the topics and the times that can change their results.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

use callboard_proto::peer::v1::WatchCommitsResponse;
use callboard_types::Millis;
use tokio::sync::Notify;

use crate::commit_hints::{NARROW_BITS, Topic};

/// The second part of each key is the signal's address.
#[derive(Debug, Default)]
struct Signals {
    /// The topics are rotated, so that those with the same narrow form are adjacent.
    by_topic: BTreeMap<(u32, usize), Arc<Notify>>,
    by_time: BTreeMap<(Millis, usize), Arc<Notify>>,
}

#[derive(Debug, Default)]
pub(super) struct Wakeups {
    /// Only live reads take this lock, never calls or commits.
    signals: Mutex<Signals>,
    /// Notified when a live read registers.
    pub(super) needed: Notify,
}

/// What one live read waits for. Dropping it unsubscribes.
pub(super) struct Registration {
    wakeups: Arc<Wakeups>,
    signal: Arc<Notify>,
    topics: Vec<Topic>,
    time: Option<Millis>,
}

fn rotated(topic: Topic) -> u32 {
    topic.0.rotate_right(NARROW_BITS)
}

impl Registration {
    pub(super) fn new(wakeups: Arc<Wakeups>, signal: Arc<Notify>) -> Self {
        Self { wakeups, signal, topics: Vec::new(), time: None }
    }

    fn id(&self) -> usize {
        Arc::as_ptr(&self.signal).addr()
    }

    pub(super) fn set_topics(&mut self, topics: Vec<Topic>) {
        if topics == self.topics {
            return;
        }
        let mut signals = self.wakeups.signals();
        for topic in &self.topics {
            signals.by_topic.remove(&(rotated(*topic), self.id()));
        }
        for topic in &topics {
            signals.by_topic.insert((rotated(*topic), self.id()), Arc::clone(&self.signal));
        }
        self.topics = topics;
        self.wakeups.needed.notify_one();
    }

    /// Sets the time at which the read is woken. It is on the cluster's clock, including the test clock's offset.
    pub(super) fn set_time(&mut self, time: Option<Millis>) {
        if time.or(self.time).is_none() {
            return;
        }
        let id = self.id();
        let mut signals = self.wakeups.signals();
        if let Some(earlier) = std::mem::replace(&mut self.time, time) {
            signals.by_time.remove(&(earlier, id));
        }
        signals.by_time.extend(time.map(|time| ((time, id), Arc::clone(&self.signal))));
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.set_topics(Vec::new());
        self.set_time(None);
    }
}

impl Wakeups {
    fn signals(&self) -> MutexGuard<'_, Signals> {
        self.signals.lock().expect("no code panics while it holds the signals")
    }

    pub(super) fn is_unused(&self) -> bool {
        self.signals().by_topic.is_empty()
    }

    pub(super) fn wake(&self, hints: &WatchCommitsResponse) {
        if hints.missed {
            return self.wake_all();
        }
        let unknown_bits = if hints.is_wide { 0 } else { u32::MAX >> NARROW_BITS };
        let signals = self.signals();
        for first in hints.topics.iter().map(|it| rotated(Topic(*it))) {
            let woken = signals.by_topic.range((first, 0)..=(first | unknown_bits, usize::MAX));
            woken.for_each(|(_, signal)| signal.notify_one());
        }
    }

    pub(super) fn wake_topic(&self, topic: Topic) {
        self.wake(&WatchCommitsResponse { topics: vec![topic.0], missed: false, is_wide: true });
    }

    pub(super) fn wake_all(&self) {
        self.signals().by_topic.values().for_each(|signal| signal.notify_one());
    }

    /// Wakes the reads whose time has come.
    pub(super) fn wake_until(&self, now: Millis) {
        let mut signals = self.signals();
        while let Some(due) = signals.by_time.first_entry().filter(|it| it.key().0 <= now) {
            due.remove().notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::commit_hints::narrowed;

    #[test]
    fn a_narrow_hint_of_an_earlier_release_wakes_all_topics_that_it_may_stand_for() {
        let wakeups = Arc::<Wakeups>::default();
        let topics = [5, 5 + (3 << NARROW_BITS), 6];
        let mut reads = topics.map(|_| Registration::new(Arc::clone(&wakeups), Arc::default()));
        reads.iter_mut().zip(topics).for_each(|(read, topic)| read.set_topics(vec![Topic(topic)]));
        let woken = || reads.each_ref().map(|it| it.signal.notified().now_or_never().is_some());
        let hints = WatchCommitsResponse { topics: vec![topics[1]], missed: false, is_wide: true };
        wakeups.wake(&hints);
        assert_eq!(woken(), [false, true, false]);
        wakeups.wake(&narrowed(hints));
        assert_eq!(woken(), [true, true, false]);
    }
}
