//! Tracks the memory that the node's work uses, and decides when to shed load as it approaches `limits.memory`.
//!
//! Large buffers track themselves. [`Budget::hold`] wraps a buffer and adds its size to the usage. The size is
//! subtracted again when the last clone of the buffer is dropped. A call's argument is therefore counted once, whether
//! it is in a mailbox, in the forwarding queue or on its way to a host.
//!
//! Small items are not tracked individually. Once per tick, each component estimates their total size from their number
//! and reports the change with [`Budget::adjust`]. A small call therefore never updates the budget itself. The budget
//! takes no locks.

use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};

use bytes::Bytes;
use callboard_types::{CallError, ErrorKind, limits};

use crate::metrics;

/// A category of tracked memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryCategory {
    /// Call arguments in mailboxes, at hosts and in the forwarding queue.
    Calls,
    /// Replies that are being sent to callers.
    Replies,
    /// Actor states in memory or being written to the store.
    States,
    /// Data other than states that commits write.
    Commits,
    /// Channel messages.
    Messages,
    /// The in-memory index of accepted calls that wait in the store.
    Backlog,
    /// Other small items, estimated from their number.
    Small,
}

impl MemoryCategory {
    /// All categories.
    pub const ALL: [Self; 7] = [
        Self::Calls,
        Self::Replies,
        Self::States,
        Self::Commits,
        Self::Messages,
        Self::Backlog,
        Self::Small,
    ];

    /// Returns the category's label in metrics.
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

/// The memory budget of one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Counters>);

#[derive(Debug)]
struct Counters {
    limit: u64,
    parts: [AtomicI64; MemoryCategory::ALL.len()],
}

/// Tracked bytes, which are subtracted from the budget when dropped.
struct TrackedBytes {
    data: Bytes,
    part: MemoryCategory,
    counters: Arc<Counters>,
}

impl AsRef<[u8]> for TrackedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for TrackedBytes {
    fn drop(&mut self) {
        self.counters.add(self.part, -weight(&self.data));
    }
}

/// A guard that counts a number of bytes against the budget until it is dropped.
#[derive(Debug)]
pub struct MemoryReservation {
    bytes: i64,
    part: MemoryCategory,
    counters: Arc<Counters>,
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.counters.add(self.part, -self.bytes);
    }
}

fn weight(data: &Bytes) -> i64 {
    i64::try_from(data.len()).unwrap_or(i64::MAX)
}

impl Counters {
    fn add(&self, part: MemoryCategory, bytes: i64) {
        self.parts[part as usize].fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Budget {
    /// Creates a budget with a limit in bytes.
    #[must_use]
    pub fn new(limit: u64) -> Self {
        Self(Arc::new(Counters { limit, parts: Default::default() }))
    }

    /// Returns the same bytes, counted against the budget until their last copy is dropped. Small buffers are not
    /// counted.
    #[must_use]
    pub fn hold(&self, part: MemoryCategory, data: Bytes) -> Bytes {
        if data.len() < limits::MEMORY_WEIGHED_BYTES_MIN {
            return data;
        }
        self.0.add(part, weight(&data));
        Bytes::from_owner(TrackedBytes { data, part, counters: Arc::clone(&self.0) })
    }

    /// Counts a number of bytes, however small, until the returned guard is dropped.
    #[must_use]
    pub fn reserve(&self, part: MemoryCategory, bytes: usize) -> MemoryReservation {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.0.add(part, bytes);
        MemoryReservation { bytes, part, counters: Arc::clone(&self.0) }
    }

    /// Adjusts a category's usage by `change` bytes.
    pub fn adjust(&self, part: MemoryCategory, change: i64) {
        self.0.add(part, change);
    }

    /// Returns a category's usage in bytes.
    #[must_use]
    pub fn used_by(&self, part: MemoryCategory) -> u64 {
        u64::try_from(self.0.parts[part as usize].load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// Returns the total usage in bytes.
    ///
    /// The index of the backlog (accepted calls that wait in the store) is counted only up to its share of the limit.
    /// If a very large index were counted in full, no memory would be left to run the calls and shrink the backlog.
    #[must_use]
    pub fn used(&self) -> u64 {
        let counted = |part| match part {
            MemoryCategory::Backlog => self.used_by(part).min(self.backlog_limit()),
            _ => self.used_by(part),
        };
        MemoryCategory::ALL.into_iter().map(counted).sum()
    }

    fn backlog_limit(&self) -> u64 {
        self.0.limit / 100 * limits::MEMORY_BACKLOG_PERCENT
    }

    /// Returns true if the backlog cannot take more accepted calls.
    #[must_use]
    pub fn backlog_is_full(&self) -> bool {
        self.used_by(MemoryCategory::Backlog) >= self.backlog_limit()
    }

    /// Returns the limit in bytes.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.0.limit
    }

    /// Returns true if the usage is at least `percent` of the limit.
    #[must_use]
    pub fn is_at(&self, percent: u64) -> bool {
        self.used() >= self.0.limit / 100 * percent
    }

    /// Returns the number of bytes by which the usage exceeds `percent` of the limit.
    #[must_use]
    pub fn above(&self, percent: u64) -> u64 {
        self.used().saturating_sub(self.0.limit / 100 * percent)
    }

    /// Returns the number of bytes that are available below `percent` of the limit.
    #[must_use]
    pub fn below(&self, percent: u64) -> u64 {
        (self.0.limit / 100 * percent).saturating_sub(self.used())
    }

    /// Checks that there is enough memory to admit new work from clients.
    ///
    /// # Errors
    /// Returns `MailboxFull` with a retry delay.
    pub fn admit(&self) -> Result<(), CallError> {
        if self.is_at(limits::MEMORY_REFUSES_PERCENT) { Err(self.full()) } else { Ok(()) }
    }

    /// Returns the error for work that is rejected because memory is full.
    #[must_use]
    pub fn full(&self) -> CallError {
        self.refusal(
            "the node has reached limits.memory; nothing was done. Retry later, or try another node",
        )
    }

    /// Returns the error for a call that is rejected because the backlog is full.
    #[must_use]
    pub fn full_backlog(&self) -> CallError {
        self.refusal(
            "the node's backlog of accepted calls has reached its share of limits.memory; the call was not \
                 accepted. Retry later",
        )
    }

    fn refusal(&self, text: &str) -> CallError {
        metrics::memory_refused();
        CallError::new(ErrorKind::MailboxFull, text)
            .with("limit", self.0.limit)
            .retry_after(limits::MEMORY_RETRY_MS)
    }

    /// Publishes the usage and the limit as metrics.
    pub fn report(&self) {
        for part in MemoryCategory::ALL {
            metrics::memory(part.name(), self.used_by(part));
        }
        metrics::memory_limit(self.0.limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BIG: usize = limits::MEMORY_WEIGHED_BYTES_MIN;

    #[test]
    fn bytes_are_counted_until_their_last_copy_is_dropped() {
        let budget = Budget::new(1_000_000);
        let data = budget.hold(MemoryCategory::Calls, vec![7; BIG].into());
        let copy = data.clone();
        let slice = data.slice(1..9);
        assert_eq!(
            (budget.used(), budget.used_by(MemoryCategory::Calls)),
            (BIG as u64, BIG as u64)
        );
        drop((data, copy));
        assert_eq!(budget.used(), BIG as u64);
        assert_eq!(*slice, [7; 8]);
        drop(slice);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn full_node_rejects_with_a_retry_delay_until_memory_is_freed() {
        let budget = Budget::new(BIG as u64 * 10);
        let held: Vec<Bytes> =
            (0..10).map(|_| budget.hold(MemoryCategory::States, vec![0; BIG].into())).collect();
        let error = budget.admit().expect_err("refused");
        assert_eq!(error.kind, ErrorKind::MailboxFull);
        assert!(error.retry_after_ms > 0 && error.message.contains("limits.memory"), "{error}");
        drop(held);
        budget.admit().expect("memory is available again");
    }

    #[test]
    fn oversized_backlog_leaves_memory_for_running_its_calls() {
        let budget = Budget::new(1_000_000);
        assert!(!budget.backlog_is_full());
        budget.adjust(MemoryCategory::Backlog, 5_000_000);
        assert!(budget.backlog_is_full());
        assert!(budget.below(limits::MEMORY_STORES_PERCENT) > 0);
        budget.admit().expect("other work is still admitted");
    }
}
