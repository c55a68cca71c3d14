//! Counts the side effects that are due and not delivered, for statistics. Changes for projections are left out, because
//! a projection reports its own lag.

use callboard_types::{ActorId, ErrorKind, Millis, limits::STUCK_AFTER_MS};
use hashbrown::HashMap;

use super::{Deliveries, Now, QueueKey, Row, State, TargetQueue};
use crate::deliveries::Item;

/// A number of waiting side effects, and when the oldest became due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of side effects.
    pub count: u64,
    /// When the oldest became due, or `None` if there are none.
    pub since: Option<Millis>,
}

impl Tally {
    pub(super) fn of<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Self {
        let mut tally = Self::default();
        for row in rows.into_iter().filter(|row| !row.item.is_change()) {
            tally.add(Self { count: 1, since: Some(row.item.created_at().max(row.due_at)) });
        }
        tally
    }

    /// Adds other side effects.
    pub fn add(&mut self, other: Self) {
        self.count += other.count;
        self.since = self.since.into_iter().chain(other.since).min();
    }

    /// Returns how long the oldest side effect has been due, in milliseconds.
    #[must_use]
    pub fn age_ms(self, wall: Millis) -> u64 {
        self.since.and_then(|since| u64::try_from(wall.0 - since.0).ok()).unwrap_or(0)
    }
}

/// The waiting side effects of one actor for one target.
#[derive(Debug)]
pub struct Waiting<'a> {
    key: &'a QueueKey,
    /// Their number and age, including those that are only in the store.
    pub tally: Tally,
    /// The next one to deliver, if it is in memory.
    pub head: Option<&'a Item>,
    /// The error of its last attempt.
    pub failure: Option<ErrorKind>,
    /// True if they are old, and no attempt is making progress.
    pub is_stuck: bool,
}

impl<'a> Waiting<'a> {
    /// Returns the id of the sending actor's type.
    #[must_use]
    pub fn type_id(&self) -> u32 {
        self.key.place.0
    }

    /// Returns the sending actor.
    #[must_use]
    pub fn source(&self) -> &'a ActorId {
        &self.key.source
    }

    /// Returns the target actor, or else the channel.
    ///
    /// # Errors
    /// Returns the channel if the side effects are broadcasts.
    pub fn target(&self) -> Result<&'a ActorId, &'a str> {
        self.key.target()
    }
}

impl Deliveries {
    /// Returns the waiting side effects for each pair of source and target, in any order.
    #[must_use]
    pub fn waiting(&self, now: Now) -> Vec<Waiting<'_>> {
        let mut tallies: HashMap<&QueueKey, Tally> = HashMap::new();
        let queued = self.queues.iter().map(|(_, queue)| (&queue.key, Tally::of(&queue.rows)));
        let stored = self.shards.values().flat_map(|shard| shard.absent.counts());
        let stored = stored.map(|(key, count)| (key, count.tally));
        for (key, tally) in queued.chain(stored).filter(|(_, tally)| tally.count > 0) {
            tallies.entry(key).or_default().add(tally);
        }
        let hangs = |queue: &TargetQueue| {
            let is_running = matches!(queue.state, State::InFlight(_));
            queue.attempts > 0
                || (is_running && now.tick.millis_after(queue.sent_at) >= STUCK_AFTER_MS)
        };
        let describe = |(key, tally): (_, Tally)| {
            let queue = self.queues.find(key);
            Waiting {
                key,
                tally,
                head: queue.and_then(|it| it.rows.front()).map(|row| &row.item),
                failure: queue.and_then(|it| it.failure),
                is_stuck: tally.age_ms(now.real_wall()) >= STUCK_AFTER_MS
                    && queue.is_none_or(hangs),
            }
        };
        tallies.into_iter().map(describe).collect()
    }
}
