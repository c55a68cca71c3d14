//! How much memory the node's work fills, in bytes, and what gives way when that gets near `limits.memory`.
//!
//! Whatever comes from outside or from the store carries its weight with it: [`Budget::hold`] gives back the same bytes,
//! and takes their weight off when the last copy is gone, wherever that is. So nobody keeps accounts, and a call weighs
//! the same in a mailbox, in custody and on its way to a host. What is too small for that is counted by number, once per
//! tick, by those who hold it ([`Budget::note`]). Nothing here locks, and a small call touches nothing of it.

use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};

use bytes::Bytes;
use callboard_types::{CallError, ErrorKind, limits};

use crate::metrics;

/// What the memory is filled with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Arguments of calls: in mailboxes, at hosts, in custody.
    Calls,
    /// Replies on their way to callers.
    Replies,
    /// States of actors in memory, and on their way to the store.
    States,
    /// What commits write beside states.
    Commits,
    /// Messages of channels.
    Messages,
    /// What is known in memory of accepted calls that are in the store.
    Backlog,
    /// What is counted by number beside that.
    Small,
}

impl Part {
    /// Every part.
    pub const ALL: [Self; 7] = [
        Self::Calls,
        Self::Replies,
        Self::States,
        Self::Commits,
        Self::Messages,
        Self::Backlog,
        Self::Small,
    ];

    /// Its name in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Calls => "calls",
            Self::Replies => "replies",
            Self::States => "states",
            Self::Commits => "commits",
            Self::Messages => "messages",
            Self::Backlog => "backlog",
            Self::Small => "small",
        }
    }
}

/// The memory of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Held>);

#[derive(Debug)]
struct Held {
    limit: u64,
    parts: [AtomicI64; Part::ALL.len()],
}

/// Bytes that take their weight off when they go.
struct Weighed {
    data: Bytes,
    part: Part,
    of: Arc<Held>,
}

impl AsRef<[u8]> for Weighed {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Weighed {
    fn drop(&mut self) {
        self.of.add(self.part, -weight(&self.data));
    }
}

/// So many bytes, counted until it is dropped.
#[derive(Debug)]
pub struct Weight {
    bytes: i64,
    part: Part,
    of: Arc<Held>,
}

impl Drop for Weight {
    fn drop(&mut self) {
        self.of.add(self.part, -self.bytes);
    }
}

fn weight(data: &Bytes) -> i64 {
    i64::try_from(data.len()).unwrap_or(i64::MAX)
}

impl Held {
    fn add(&self, part: Part, bytes: i64) {
        self.parts[part as usize].fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Budget {
    /// A budget of so many bytes.
    #[must_use]
    pub fn new(limit: u64) -> Self {
        Self(Arc::new(Held { limit, parts: Default::default() }))
    }

    /// The same bytes, counted for as long as anybody has them.
    #[must_use]
    pub fn hold(&self, part: Part, data: Bytes) -> Bytes {
        if data.len() < limits::MEMORY_WEIGHED_BYTES_MIN {
            return data;
        }
        self.0.add(part, weight(&data));
        Bytes::from_owner(Weighed { data, part, of: Arc::clone(&self.0) })
    }

    /// Counts bytes, however few, for as long as the result is kept.
    #[must_use]
    pub fn weigh(&self, part: Part, bytes: usize) -> Weight {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.0.add(part, bytes);
        Weight { bytes, part, of: Arc::clone(&self.0) }
    }

    /// What somebody holds has changed by so many bytes.
    pub fn note(&self, part: Part, change: i64) {
        self.0.add(part, change);
    }

    /// How many bytes a part has.
    #[must_use]
    pub fn of(&self, part: Part) -> u64 {
        u64::try_from(self.0.parts[part as usize].load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// How many bytes are held. A backlog counts up to its share only: one that is larger could not be worked off if it left
    /// no room for the calls themselves.
    #[must_use]
    pub fn held(&self) -> u64 {
        let counted = |part| match part {
            Part::Backlog => self.of(part).min(self.backlog_limit()),
            _ => self.of(part),
        };
        Part::ALL.into_iter().map(counted).sum()
    }

    fn backlog_limit(&self) -> u64 {
        self.0.limit / 100 * limits::MEMORY_BACKLOG_PERCENT
    }

    /// True if no more accepted calls may be left in the store.
    #[must_use]
    pub fn backlog_is_full(&self) -> bool {
        self.of(Part::Backlog) >= self.backlog_limit()
    }

    /// How many bytes may be held.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.0.limit
    }

    /// True if so many hundredths of the limit are held.
    #[must_use]
    pub fn is_at(&self, percent: u64) -> bool {
        self.held() >= self.0.limit / 100 * percent
    }

    /// How many bytes more than so many hundredths of the limit are held.
    #[must_use]
    pub fn above(&self, percent: u64) -> u64 {
        self.held().saturating_sub(self.0.limit / 100 * percent)
    }

    /// How many bytes there is room for below so many hundredths of the limit.
    #[must_use]
    pub fn below(&self, percent: u64) -> u64 {
        (self.0.limit / 100 * percent).saturating_sub(self.held())
    }

    /// Says whether there is room for new work from outside.
    ///
    /// # Errors
    /// `MailboxFull` with the time to wait.
    pub fn admit(&self) -> Result<(), CallError> {
        if self.is_at(limits::MEMORY_REFUSES_PERCENT) { Err(self.full()) } else { Ok(()) }
    }

    /// Why work is refused.
    #[must_use]
    pub fn full(&self) -> CallError {
        self.refusal(
            "the node's memory is as full as limits.memory allows; nothing was done. Retry it later, or at another node",
        )
    }

    /// Why a call is not accepted that would wait in the store.
    #[must_use]
    pub fn full_backlog(&self) -> CallError {
        self.refusal(
            "as many accepted calls wait at the node as limits.memory allows; this one was not accepted. Retry it later",
        )
    }

    fn refusal(&self, text: &str) -> CallError {
        metrics::memory_refused();
        CallError::new(ErrorKind::MailboxFull, text)
            .with("limit", self.0.limit)
            .retry_after(limits::MEMORY_RETRY_MS)
    }

    /// Shows what is held.
    pub fn report(&self) {
        for part in Part::ALL {
            metrics::memory(part.name(), self.of(part));
        }
        metrics::memory_limit(self.0.limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BIG: usize = limits::MEMORY_WEIGHED_BYTES_MIN;

    #[test]
    fn bytes_weigh_until_their_last_copy_is_gone() {
        let budget = Budget::new(1_000_000);
        let data = budget.hold(Part::Calls, vec![7; BIG].into());
        let (copy, slice) = (data.clone(), data.slice(1..9));
        assert_eq!((budget.held(), budget.of(Part::Calls)), (BIG as u64, BIG as u64));
        drop((data, copy));
        assert_eq!(budget.held(), BIG as u64);
        assert_eq!(*slice, [7; 8]);
        drop(slice);
        assert_eq!(budget.held(), 0);
    }

    #[test]
    fn a_full_node_refuses_with_the_time_to_wait_until_there_is_room() {
        let budget = Budget::new(BIG as u64 * 10);
        let held: Vec<Bytes> =
            (0..10).map(|_| budget.hold(Part::States, vec![0; BIG].into())).collect();
        let error = budget.admit().expect_err("refused");
        assert_eq!(error.kind, ErrorKind::MailboxFull);
        assert!(error.retry_after_ms > 0 && error.message.contains("limits.memory"), "{error}");
        drop(held);
        budget.admit().expect("there is room");
    }

    #[test]
    fn a_backlog_that_is_larger_than_the_memory_leaves_room_to_work_it_off() {
        let budget = Budget::new(1_000_000);
        assert!(!budget.backlog_is_full());
        budget.note(Part::Backlog, 5_000_000);
        assert!(budget.backlog_is_full());
        assert!(budget.below(limits::MEMORY_STORES_PERCENT) > 0);
        budget.admit().expect("other work goes on");
    }
}
