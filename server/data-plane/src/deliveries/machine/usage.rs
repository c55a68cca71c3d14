//! Limits the rows that one worker holds in memory.

/// The maximum number of outbox rows that one worker holds in memory.
pub const ROWS_HELD_MAX: usize = 16_384;
/// The maximum total size of those rows in bytes. The effective maximum is lower if `limits.memory` is small.
pub const ROWS_BYTES_MAX: usize = 64 * 1_024 * 1_024;
/// The maximum number of memory-only side effects per worker. These come from volatile and snapshot actors, which write
/// no outbox rows. A turn fails if it would exceed the limit.
pub const MEMORY_ROWS_MAX: usize = 65_536;
/// The maximum total size of the memory-only side effects in bytes. The effective maximum is lower if `limits.memory`
/// is small.
pub const MEMORY_BYTES_MAX: usize = 128 * 1_024 * 1_024;

/// The number and size of the rows of one kind, and their limits.
#[derive(Debug)]
pub(super) struct RowUsage {
    pub(super) rows: usize,
    pub(super) bytes: usize,
    rows_max: usize,
    pub(super) bytes_max: usize,
}

impl RowUsage {
    /// Counts the outbox rows of a worker that has a memory budget of `budget` bytes.
    pub(super) fn of_stored(budget: usize) -> Self {
        Self::new(ROWS_HELD_MAX, ROWS_BYTES_MAX.min(budget / 8))
    }

    /// Counts the memory-only side effects of such a worker.
    pub(super) fn of_memory_only(budget: usize) -> Self {
        Self::new(MEMORY_ROWS_MAX, MEMORY_BYTES_MAX.min(budget / 4))
    }

    fn new(rows_max: usize, bytes_max: usize) -> Self {
        Self { rows: 0, bytes: 0, rows_max, bytes_max }
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.rows += 1;
        self.bytes += bytes;
    }

    pub(super) fn remove(&mut self, bytes: usize) {
        self.rows -= 1;
        self.bytes -= bytes;
    }

    /// Returns true if so much memory is free that queues may read far ahead.
    pub(super) fn is_plentiful(&self) -> bool {
        !self.is_at(50)
    }

    /// Returns true if the rows have reached this percentage of either limit.
    pub(super) fn is_at(&self, percent: usize) -> bool {
        self.rows * 100 >= self.rows_max * percent || self.bytes * 100 >= self.bytes_max * percent
    }
}
