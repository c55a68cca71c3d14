//! The broadcast scan: delivers the messages that a shard has recorded to its actors, one message at a time and in key
//! order. A pure state machine.
//!
//! Each message has a row in the store with a *cursor*: the actor key up to which all actors have received the message.
//! The state in this module is discarded when the shard's epoch ends, and the next owner resumes after the stored
//! cursor. It may call some actors a second time. Those actors return their stored outcome instead of running the
//! action again.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
};

use callboard_types::{
    Tick, limits,
    planted::{self, Bug},
};

use crate::call::ScanStep;

/// The number of actors that receive the message between two writes of the cursor.
const ADVANCE_EVERY: usize = 128;
/// The initial and maximum delay before a failed delivery is retried, in milliseconds.
const RETRY_MS: (u64, u64) = (100, 10_000);
/// The number of message rows per read.
pub const ROWS_PAGE: usize = 16;
/// The number of actor keys per read.
pub const KEYS_PAGE: usize = 256;

/// A recorded message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageRow<M> {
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
pub enum ScanEffect<M> {
    /// Read the rows after this sequence number, and pass them to [`Scanner::on_rows`].
    Rows(u64),
    /// Count the actions that subscribe to the message, and pass the number to [`Scanner::on_begun`].
    Begin(M),
    /// Read the actor keys after this one, and pass them to [`Scanner::on_keys`].
    Keys(u64, String),
    /// Deliver the message to an actor, and pass the result to [`Scanner::on_ended`].
    Deliver(ScanStep, Arc<str>, M),
    /// Write the message's cursor, and pass the result to [`Scanner::on_written`].
    Advance(u64, String, String),
    /// Mark the message as done in the store, and pass the result to [`Scanner::on_written`].
    Done(u64, String),
    /// Notify these actors that the message will not be sent to them again, because the stored cursor has passed their
    /// keys. They can then remove the delivery markers that protect them from duplicates.
    Confirm(M, Vec<Arc<str>>),
}

/// Runs the broadcast scans of one shard in one epoch.
#[derive(Debug)]
pub struct Scanner<M> {
    rows: VecDeque<MessageRow<M>>,
    /// The sequence number of the last row that was read.
    read_until: u64,
    reading: bool,
    /// True if the store may have unread rows.
    more: bool,
    current: Option<Scan<M>>,
    scans: u64,
    /// The ids of the messages that have been read and are not done yet.
    known: HashSet<String>,
}

#[derive(Debug)]
struct Scan<M> {
    row: MessageRow<M>,
    number: u64,
    /// The number of subscribed actions, or `None` until it is known.
    actions: Option<u8>,
    /// The last key that was read.
    read_until: String,
    keys_end: bool,
    reading: bool,
    /// The actors with pending deliveries, in key order.
    actors: VecDeque<PendingActor>,
    /// The position in the scan of the first pending actor.
    first: u64,
    /// The actors after the cursor that have received the message.
    passed: Vec<Arc<str>>,
    /// The number of actors at the start of `passed` that are covered by the cursor that is being written.
    written: usize,
    writing: bool,
    done: bool,
    retry_at: Tick,
}

/// An actor with pending deliveries of the current message.
#[derive(Debug)]
struct PendingActor {
    key: Arc<str>,
    /// A bit set of the actions that have not completed.
    left: u64,
    /// A bit set of the actions that must be called or retried.
    to_send: u64,
    not_before: Tick,
    failures: u32,
}

// === impl Scanner ===

impl<M: Clone> Scanner<M> {
    /// Creates a scanner whose first step reads the shard's rows.
    #[must_use]
    pub fn new() -> Self {
        Self {
            rows: VecDeque::new(),
            read_until: 0,
            reading: false,
            more: true,
            current: None,
            scans: 0,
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

    /// Returns true if a retry is pending, and the scanner is not waiting for the store.
    #[must_use]
    pub fn waits_for_retry(&self) -> bool {
        let waits = |scan: &Scan<M>| !scan.reading && !scan.writing && scan.retry_at != Tick::NEVER;
        self.current.as_ref().is_some_and(waits)
    }

    /// Returns when the next retry is due.
    #[must_use]
    pub fn retry_at(&self) -> Tick {
        self.current.as_ref().map_or(Tick::NEVER, |scan| scan.retry_at)
    }

    /// Ends all retry delays, and makes the next ones short again.
    pub fn retry_now(&mut self) {
        for pending in self.current.iter_mut().flat_map(|scan| &mut scan.actors) {
            (pending.not_before, pending.failures) = (Tick(0), 0);
        }
    }

    /// Handles a page of rows. `last` is the last sequence number that was read, `more` is true if further rows may
    /// exist, and `rows` are the rows whose message could be decoded.
    pub fn on_rows(&mut self, (last, more): (u64, bool), rows: Vec<MessageRow<M>>) {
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
        if let Some(scan) = &mut self.current {
            scan.actions = Some(u8::try_from(actions.min(64)).unwrap_or(64));
        }
    }

    /// Handles a page of keys for the scan with this number. A page with fewer than [`KEYS_PAGE`] keys is the last one.
    pub fn on_keys(&mut self, number: u64, keys: Vec<String>) {
        let Some(scan) = self.current.as_mut().filter(|scan| scan.number == number) else { return };
        scan.reading = false;
        scan.keys_end = keys.len() < KEYS_PAGE;
        let action_mask = match scan.actions.unwrap_or(0) {
            64.. => u64::MAX,
            actions => (1 << actions) - 1,
        };
        if let Some(last) = keys.last() {
            scan.read_until.clone_from(last);
        }
        let pending = |key: String| PendingActor {
            key: key.into(),
            left: action_mask,
            to_send: action_mask,
            not_before: Tick(0),
            failures: 0,
        };
        scan.actors.extend(keys.into_iter().map(pending));
    }

    /// Handles the result of a delivery, which is either final or must be retried.
    pub fn on_ended(&mut self, step: ScanStep, is_final: bool, now: Tick) {
        let Some(scan) = self.current.as_mut().filter(|scan| scan.number == step.scan) else {
            return;
        };
        let at = step.actor.checked_sub(scan.first).and_then(|at| usize::try_from(at).ok());
        let Some(pending) = at.and_then(|at| scan.actors.get_mut(at)) else { return };
        let bit = 1 << step.action;
        if is_final {
            pending.left &= !bit;
        } else {
            let pause = RETRY_MS.0.saturating_mul(1 << pending.failures.min(10)).min(RETRY_MS.1);
            pending.failures += 1;
            pending.to_send |= bit;
            pending.not_before = now.plus_millis(pause);
            scan.retry_at = scan.retry_at.min(pending.not_before);
        }
        while let Some(first) = scan.actors.pop_front_if(|first| first.left == 0) {
            scan.first += 1;
            scan.passed.push(first.key);
        }
    }

    /// Handles the result of writing a scan's cursor or completion. The write is repeated unless `durable` is true.
    pub fn on_written(&mut self, number: u64, durable: bool, effects: &mut Vec<ScanEffect<M>>) {
        let Some(scan) = self.current.as_mut().filter(|scan| scan.number == number) else { return };
        scan.writing = false;
        if !durable {
            scan.done = false;
            return;
        }
        let behind: Vec<Arc<str>> = scan.passed.drain(..scan.written).collect();
        if !behind.is_empty() {
            effects.push(ScanEffect::Confirm(scan.row.message.clone(), behind));
        }
        if scan.done
            && let Some(scan) = self.current.take()
        {
            self.known.remove(&scan.row.id);
        }
    }

    /// Appends the next operations to `effects`. `deliveries` is the number of deliveries that may still be started,
    /// and is decremented for each one that this step starts.
    pub fn step(&mut self, now: Tick, deliveries: &mut usize, effects: &mut Vec<ScanEffect<M>>) {
        if self.current.is_none() {
            self.begin_next(effects);
        }
        if let Some(scan) = &mut self.current {
            scan.step(now, deliveries, effects);
        }
        if self.more && !self.reading && self.rows.is_empty() {
            (self.more, self.reading) = (false, true);
            effects.push(ScanEffect::Rows(self.read_until));
        }
    }

    fn begin_next(&mut self, effects: &mut Vec<ScanEffect<M>>) {
        let Some(row) = self.rows.pop_front() else { return };
        self.scans += 1;
        effects.push(ScanEffect::Begin(row.message.clone()));
        self.current = Some(Scan {
            number: self.scans,
            actions: None,
            read_until: row.cursor.clone(),
            keys_end: false,
            reading: false,
            actors: VecDeque::new(),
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

impl<M: Clone> Default for Scanner<M> {
    fn default() -> Self {
        Self::new()
    }
}

// === impl Scan ===

impl<M: Clone> Scan<M> {
    /// Advances the scan: reads more keys, starts deliveries, and saves the cursor or the scan's completion.
    fn step(&mut self, now: Tick, deliveries: &mut usize, effects: &mut Vec<ScanEffect<M>>) {
        match self.actions {
            None => return,
            // The type has no subscription left.
            Some(0) => self.keys_end = true,
            Some(_) => {}
        }
        let has_capacity =
            self.actors.len() + KEYS_PAGE <= limits::BROADCAST_DELIVERIES_MAX + KEYS_PAGE / 2;
        if !self.keys_end && !self.reading && has_capacity {
            self.reading = true;
            effects.push(ScanEffect::Keys(self.number, self.read_until.clone()));
        }
        self.deliver(now, deliveries, effects);
        if self.writing || self.done {
            return;
        }
        let planted_early_end = planted::is(Bug::ScanDoneEarly);
        let ended = self.keys_end && (self.actors.is_empty() || planted_early_end);
        if ended {
            (self.writing, self.done, self.written) = (true, true, self.passed.len());
            effects.push(ScanEffect::Done(self.number, self.row.id.clone()));
        } else if self.passed.len() >= ADVANCE_EVERY
            && let Some(last) = self.passed.last()
        {
            (self.writing, self.written) = (true, self.passed.len());
            effects.push(ScanEffect::Advance(self.number, self.row.id.clone(), last.to_string()));
        }
    }

    fn deliver(&mut self, now: Tick, deliveries: &mut usize, effects: &mut Vec<ScanEffect<M>>) {
        self.retry_at = Tick::NEVER;
        for (pending, actor) in self.actors.iter_mut().zip(self.first..) {
            if pending.to_send == 0 {
                continue;
            }
            if pending.not_before > now {
                self.retry_at = self.retry_at.min(pending.not_before);
                continue;
            }
            while pending.to_send != 0 && *deliveries > 0 {
                let action = pending.to_send.trailing_zeros();
                pending.to_send &= pending.to_send - 1;
                *deliveries -= 1;
                let action = u8::try_from(action).expect("a bit index is below 64");
                let step = ScanStep { scan: self.number, actor, action };
                effects.push(ScanEffect::Deliver(
                    step,
                    Arc::clone(&pending.key),
                    self.row.message.clone(),
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests;
