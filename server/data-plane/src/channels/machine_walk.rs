//! The broadcast scan: delivers the messages that a shard has recorded to its actors, one message at a time and in key
//! order. A pure state machine.
//!
//! The rows in the store record the remaining work, and no state here outlives an epoch. An actor at or before the
//! durable cursor is never called again. The next owner may call an actor after the cursor again, and the stored
//! outcome then deduplicates the call.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
};

use callboard_types::{
    Tick, limits,
    planted::{self, Bug},
};

use crate::call::Stop;

/// The cursor is written each time this many more actors have received the message.
const ADVANCE_EVERY: usize = 128;
/// The initial and maximum delay before a failed delivery is retried, in milliseconds.
const RETRY_MS: (u64, u64) = (100, 10_000);
/// The number of message rows per read.
pub const ROWS_PAGE: usize = 16;
/// The number of actor keys per read.
pub const KEYS_PAGE: usize = 256;

/// A recorded message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row<M> {
    /// The message's id within the shard.
    pub id: String,
    /// The message's sequence number within the shard.
    pub sequence: u64,
    /// Actors up to and including this key have received the message.
    pub cursor: String,
    /// The message.
    pub message: M,
}

/// An operation that the worker must execute for the scanner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask<M> {
    /// Read the rows after this sequence number, and pass them to [`Scanner::on_rows`].
    Rows(u64),
    /// Count the actions that subscribe to the message, and pass the number to [`Scanner::on_begun`].
    Begin(M),
    /// Read the actor keys after this one, and pass them to [`Scanner::on_keys`].
    Keys(u64, String),
    /// Deliver the message to an actor, and pass the result to [`Scanner::on_ended`].
    Deliver(Stop, Arc<str>, M),
    /// Write the message's cursor, and pass the result to [`Scanner::on_written`].
    Advance(u64, String, String),
    /// Mark the message as done in the store, and pass the result to [`Scanner::on_written`].
    Done(u64, String),
    /// Confirm the deliveries to these actors. The durable cursor has passed them, so their markers are not needed.
    Confirm(M, Vec<Arc<str>>),
}

/// Runs the broadcast scans of one shard in one epoch.
#[derive(Debug)]
pub struct Walker<M> {
    rows: VecDeque<Row<M>>,
    /// The sequence number of the last row that was read.
    read_until: u64,
    reading: bool,
    /// True if the store may have unread rows.
    more: bool,
    current: Option<Walk<M>>,
    walks: u64,
    /// The ids of the messages that have been read and are not done yet.
    known: HashSet<String>,
}

#[derive(Debug)]
struct Walk<M> {
    row: Row<M>,
    number: u64,
    /// The number of subscribed actions, or `None` until it is known.
    actions: Option<u8>,
    /// The last key that was read.
    read_until: String,
    keys_end: bool,
    reading: bool,
    /// The actors with pending deliveries, in key order.
    stops: VecDeque<Way>,
    /// The position in the scan of the first pending actor.
    first: u64,
    /// The actors after the cursor that have received the message.
    passed: Vec<Arc<str>>,
    /// How many of `passed` the cursor write in progress covers.
    written: usize,
    writing: bool,
    done: bool,
    retry_at: Tick,
}

/// An actor with pending deliveries of the current message.
#[derive(Debug)]
struct Way {
    key: Arc<str>,
    /// A bit set of the actions that have not completed.
    left: u64,
    /// A bit set of the actions that must be called or retried.
    to_ask: u64,
    not_before: Tick,
    failures: u32,
}

// === impl Scanner ===

impl<M: Clone> Walker<M> {
    /// Creates a scanner whose first step reads the shard's rows.
    #[must_use]
    pub fn new() -> Self {
        Self {
            rows: VecDeque::new(),
            read_until: 0,
            reading: false,
            more: true,
            current: None,
            walks: 0,
            known: HashSet::new(),
        }
    }

    /// Notes that a message was recorded, possibly as a duplicate, so the rows must be read again.
    pub fn on_recorded(&mut self) {
        self.more = true;
    }

    /// Returns the number of messages that are known to be pending.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.known.len()
    }

    /// Returns true if there is nothing to do.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.rows.is_empty() && self.current.is_none() && !self.reading && !self.more
    }

    /// Returns true if the scanner has no message in memory and no read in progress.
    #[must_use]
    pub fn is_unread(&self) -> bool {
        self.rows.is_empty() && self.current.is_none() && !self.reading
    }

    /// Returns when the next retry is due.
    #[must_use]
    pub fn retry_at(&self) -> Tick {
        self.current.as_ref().map_or(Tick::NEVER, |walk| walk.retry_at)
    }

    /// Handles a page of rows. `last` is the last sequence number that was read, `more` is true if further rows may
    /// exist, and `rows` are the rows whose message could be decoded.
    pub fn on_rows(&mut self, (last, more): (u64, bool), rows: Vec<Row<M>>) {
        self.reading = false;
        self.more |= more;
        self.read_until = self.read_until.max(last);
        for row in rows {
            if self.known.insert(row.id.clone()) {
                self.rows.push_back(row);
            }
        }
    }

    /// Sets the number of actions that subscribe to the current message.
    pub fn on_begun(&mut self, actions: usize) {
        if let Some(walk) = &mut self.current {
            walk.actions = Some(u8::try_from(actions.min(64)).unwrap_or(64));
        }
    }

    /// Handles a page of keys for the scan with this number. A page with fewer than [`KEYS_PAGE`] keys is the last one.
    pub fn on_keys(&mut self, number: u64, keys: Vec<String>) {
        let Some(walk) = self.current.as_mut().filter(|walk| walk.number == number) else { return };
        walk.reading = false;
        walk.keys_end = keys.len() < KEYS_PAGE;
        let all = match walk.actions.unwrap_or(0) {
            64.. => u64::MAX,
            actions => (1 << actions) - 1,
        };
        if let Some(last) = keys.last() {
            walk.read_until.clone_from(last);
        }
        let way = |key: String| Way {
            key: key.into(),
            left: all,
            to_ask: all,
            not_before: Tick(0),
            failures: 0,
        };
        walk.stops.extend(keys.into_iter().map(way));
    }

    /// Handles the result of a delivery, which is either final or must be retried.
    pub fn on_ended(&mut self, stop: Stop, for_good: bool, now: Tick) {
        let Some(walk) = self.current.as_mut().filter(|walk| walk.number == stop.walk) else {
            return;
        };
        let at = stop.actor.checked_sub(walk.first).and_then(|at| usize::try_from(at).ok());
        let Some(way) = at.and_then(|at| walk.stops.get_mut(at)) else { return };
        let bit = 1 << stop.action;
        if for_good {
            way.left &= !bit;
        } else {
            let pause = RETRY_MS.0.saturating_mul(1 << way.failures.min(10)).min(RETRY_MS.1);
            way.failures += 1;
            way.to_ask |= bit;
            way.not_before = now.plus_millis(pause);
            walk.retry_at = walk.retry_at.min(way.not_before);
        }
        while let Some(first) = walk.stops.pop_front_if(|first| first.left == 0) {
            walk.first += 1;
            walk.passed.push(first.key);
        }
    }

    /// Handles the result of a scan's write. If it is not known to be durable, it is written again.
    pub fn on_written(&mut self, number: u64, durable: bool, asks: &mut Vec<Ask<M>>) {
        let Some(walk) = self.current.as_mut().filter(|walk| walk.number == number) else { return };
        walk.writing = false;
        if !durable {
            walk.done = false;
            return;
        }
        let behind: Vec<Arc<str>> = walk.passed.drain(..walk.written).collect();
        if !behind.is_empty() {
            asks.push(Ask::Confirm(walk.row.message.clone(), behind));
        }
        if walk.done
            && let Some(walk) = self.current.take()
        {
            self.known.remove(&walk.row.id);
        }
    }

    /// Appends the next operations to `effects`. Starts at most `deliveries` deliveries, and subtracts the number that
    /// it started.
    pub fn step(&mut self, now: Tick, deliveries: &mut usize, asks: &mut Vec<Ask<M>>) {
        if self.current.is_none() {
            self.begin_next(asks);
        }
        if let Some(walk) = &mut self.current {
            walk.step(now, deliveries, asks);
        }
        if self.more && !self.reading && self.rows.is_empty() {
            (self.more, self.reading) = (false, true);
            asks.push(Ask::Rows(self.read_until));
        }
    }

    fn begin_next(&mut self, asks: &mut Vec<Ask<M>>) {
        let Some(row) = self.rows.pop_front() else { return };
        self.walks += 1;
        asks.push(Ask::Begin(row.message.clone()));
        self.current = Some(Walk {
            number: self.walks,
            actions: None,
            read_until: row.cursor.clone(),
            keys_end: false,
            reading: false,
            stops: VecDeque::new(),
            first: 0,
            passed: Vec::new(),
            written: 0,
            writing: false,
            done: false,
            retry_at: Tick::NEVER,
            row,
        });
    }
}

impl<M: Clone> Default for Walker<M> {
    fn default() -> Self {
        Self::new()
    }
}

// === impl Scan ===

impl<M: Clone> Walk<M> {
    fn step(&mut self, now: Tick, deliveries: &mut usize, asks: &mut Vec<Ask<M>>) {
        match self.actions {
            None => return,
            // The type has no subscription left.
            Some(0) => self.keys_end = true,
            Some(_) => {}
        }
        let room = self.stops.len() + KEYS_PAGE <= limits::BROADCAST_STOPS_MAX + KEYS_PAGE / 2;
        if !self.keys_end && !self.reading && room {
            self.reading = true;
            asks.push(Ask::Keys(self.number, self.read_until.clone()));
        }
        self.deliver(now, deliveries, asks);
        if self.writing || self.done {
            return;
        }
        let early = planted::is(Bug::WalkDoneEarly);
        let ended = self.keys_end && (self.stops.is_empty() || early);
        if ended {
            (self.writing, self.done, self.written) = (true, true, self.passed.len());
            asks.push(Ask::Done(self.number, self.row.id.clone()));
        } else if self.passed.len() >= ADVANCE_EVERY
            && let Some(last) = self.passed.last()
        {
            (self.writing, self.written) = (true, self.passed.len());
            asks.push(Ask::Advance(self.number, self.row.id.clone(), last.to_string()));
        }
    }

    fn deliver(&mut self, now: Tick, deliveries: &mut usize, asks: &mut Vec<Ask<M>>) {
        self.retry_at = Tick::NEVER;
        for (way, actor) in self.stops.iter_mut().zip(self.first..) {
            if way.to_ask == 0 {
                continue;
            }
            if way.not_before > now {
                self.retry_at = self.retry_at.min(way.not_before);
                continue;
            }
            while way.to_ask != 0 && *deliveries > 0 {
                let action = way.to_ask.trailing_zeros();
                way.to_ask &= way.to_ask - 1;
                *deliveries -= 1;
                let action = u8::try_from(action).expect("a bit index is below 64");
                let stop = Stop { walk: self.number, actor, action };
                asks.push(Ask::Deliver(stop, Arc::clone(&way.key), self.row.message.clone()));
            }
        }
    }
}

#[cfg(test)]
mod tests;
