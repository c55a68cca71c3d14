//! The clocks and the lease status, read once per round so that all components see the same values.

use callboard_types::{Lease, Millis, Tick};

/// The conditions under which the current round runs.
#[derive(Debug)]
pub(super) struct Round {
    /// The monotonic time at the start of the round.
    pub(super) now: Tick,
    /// The cluster time at the start of the round.
    pub(super) wall: Millis,
    /// An upper bound of the cluster time, plus the test clock's offset.
    pub(super) latest: Millis,
    /// The test clock's offset in milliseconds. It is 0 in production.
    pub(super) offset_ms: u64,
    /// Whether the node held its lease at the start of the round.
    pub(super) leased: bool,
    /// Whether the store was known to belong to this cluster at the start of the round.
    pub(super) store_leased: bool,
    /// Whether the node is shutting down and rejects new calls.
    pub(super) draining: bool,
    lease: Lease,
    store_lease: Lease,
}

impl Round {
    pub(super) fn new(lease: Lease, store_lease: Lease) -> Self {
        let now = Tick::now();
        let wall = lease.clock().now();
        Self {
            now,
            wall,
            latest: wall,
            offset_ms: 0,
            leased: lease.is_valid_for(now, 0),
            store_leased: store_lease.is_valid_at(now),
            draining: false,
            lease,
            store_lease,
        }
    }

    /// Reads the lease and the cluster time. Returns true if the node has just regained its lease.
    ///
    /// Each lease grant names a version of the cluster view. After a gap in the lease, the worker must apply that
    /// version before it treats the lease as valid. A shard may have moved to another node and back during the gap, and
    /// the worker would otherwise serve it at its old epoch.
    pub(super) fn refresh(&mut self, view_version: u64) -> bool {
        let was_leased = self.leased;
        self.leased = self.lease.is_valid_for(self.now, view_version);
        self.store_leased = self.store_lease.is_valid_at(self.now);
        // Read the cluster time after the lease, because a node that holds a lease has also received the cluster time.
        self.wall = self.lease.clock().at_after(self.now, self.wall);
        self.latest = self.lease.clock().latest_at(self.now).max(self.wall);
        self.leased && !was_leased
    }

    /// Reads the test clock's offset. Returns the milliseconds that the clock has skipped since the previous round.
    pub(super) fn refresh_offset(&mut self) -> u64 {
        let before = std::mem::replace(&mut self.offset_ms, self.lease.clock().offset_ms());
        self.offset_ms - before
    }

    /// Returns the monotonic time plus the test clock's offset, for retry delays.
    pub(super) fn advanced_now(&self) -> Tick {
        self.now.plus_millis(self.offset_ms)
    }

    /// Returns the cluster time plus the test clock's offset, for due times.
    pub(super) fn advanced_wall(&self) -> Millis {
        self.wall.advanced(self.offset_ms)
    }

    /// Checks the lease against the current time, for output that is about to leave the node.
    pub(super) fn lease_is_valid(&self, view_version: u64) -> bool {
        self.lease.is_valid_for(Tick::now(), view_version)
    }

    /// Returns true if the worker must not start work on its own initiative.
    pub(super) fn is_paused(&self) -> bool {
        self.draining || !self.leased
    }

    /// Converts a monotonic time to cluster time, in Unix microseconds.
    pub(super) fn micros_at(&self, tick: Tick) -> i64 {
        let now = Tick::now();
        let micros = self.lease.clock().micros_at(now).unwrap_or(self.wall.0 * 1_000);
        micros.saturating_sub_unsigned(now.micros_since(tick))
    }

    #[cfg(test)]
    pub(super) fn set_lease(&mut self, lease: Lease) {
        self.lease = lease;
    }
}
