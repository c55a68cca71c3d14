//! A node's lease: its time-limited right to serve the shards that it owns.
//!
//! The control plane extends the lease with every renewal that a quorum confirms. The data plane checks the lease
//! immediately before it sends a reply that is not backed by a commit, such as the reply to a read. Both planes run in
//! one process, so times are the process's own [`Tick`]s.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use crate::{
    clock::{ClusterClock, Tick},
    planted::{self, Bug},
};

/// A lease that the control plane extends and other components read. Cheap to clone; reading takes no lock.
///
/// While a lease is expired, the node's shards may move to other nodes and back, which makes the state in its memory
/// stale. When the lease is granted again, it therefore records the current version of the cluster view. A component
/// must apply that version before it serves again: see [`is_valid_for`](Self::is_valid_for).
#[derive(Clone, Debug)]
pub struct Lease(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The tick at which the lease expires.
    end: AtomicU64,
    /// The version of the cluster view when the lease was last granted after having expired.
    version: AtomicU64,
    /// The cluster clock, which is set by each lease renewal.
    clock: ClusterClock,
}

impl Lease {
    /// Returns a lease that was never granted. It is invalid until it is extended.
    #[must_use]
    pub fn lapsed() -> Self {
        Self::until(0)
    }

    /// Returns a lease that never expires, for a standalone node, which no other node can replace.
    #[must_use]
    pub fn unlimited() -> Self {
        Self::until(u64::MAX)
    }

    fn until(end: u64) -> Self {
        Self::new(end, ClusterClock::own())
    }

    fn new(end: u64, clock: ClusterClock) -> Self {
        Self(Arc::new(Inner { end: AtomicU64::new(end), version: AtomicU64::new(0), clock }))
    }

    /// Returns a new lease with the same expiry and a different clock. Use it only during construction: existing clones
    /// are not updated.
    #[must_use]
    pub fn with_clock(self, clock: ClusterClock) -> Self {
        Self::new(self.ends_at().0, clock)
    }

    /// Extends the lease until a tick. Never shortens it.
    pub fn extend_to(&self, end: Tick) {
        self.0.end.fetch_max(end.0, Ordering::AcqRel);
    }

    /// Extends the lease, like [`extend_to`](Self::extend_to). Must not be called concurrently.
    ///
    /// If the lease had expired by `now`, it becomes valid only for readers that have applied the cluster view
    /// `version`. Otherwise `version` is ignored, because no other node can have taken the shards.
    pub fn grant(&self, end: Tick, now: Tick, version: u64) {
        if now.0 >= self.0.end.load(Ordering::Acquire) {
            // Store the version first, so that a reader that sees the new expiry also sees the version.
            self.0.version.store(version, Ordering::Release);
        }
        self.extend_to(end);
    }

    /// Gives a lease that never expires an end.
    pub fn limit_to(&self, end: Tick) {
        let _was_limited =
            self.0.end.compare_exchange(u64::MAX, end.0, Ordering::AcqRel, Ordering::Acquire);
    }

    /// Ends the lease immediately, for example because a newer incarnation of the node has started.
    pub fn revoke(&self) {
        self.0.end.store(0, Ordering::Release);
    }

    /// Returns true if the lease is valid at `now`. Read the clock immediately before the operation that needs the
    /// lease. To serve from memory, use [`is_valid_for`](Self::is_valid_for).
    #[must_use]
    pub fn is_valid_at(&self, now: Tick) -> bool {
        now.0 < self.0.end.load(Ordering::Acquire) || planted::is(Bug::LeaseNotChecked)
    }

    /// Returns true if the lease is valid at `now` for a reader that has applied this view version. A reader with an
    /// older view could serve stale state from shards that were lost and regained while the lease was expired.
    #[must_use]
    pub fn is_valid_for(&self, now: Tick, version: u64) -> bool {
        // Load the expiry first, because `grant` stores the matching version before it stores the expiry.
        let is_unexpired = now.0 < self.0.end.load(Ordering::Acquire);
        is_unexpired && version >= self.0.version.load(Ordering::Acquire)
            || planted::is(Bug::LeaseNotChecked)
    }

    /// Returns the cluster clock, which lease renewals set.
    #[must_use]
    pub fn clock(&self) -> &ClusterClock {
        &self.0.clock
    }

    /// Returns the current expiry of the lease.
    #[must_use]
    pub fn ends_at(&self) -> Tick {
        Tick(self.0.end.load(Ordering::Acquire))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_valid_until_it_expires_and_is_never_shortened() {
        let lease = Lease::lapsed();
        assert!(!lease.is_valid_at(Tick(0)));
        lease.extend_to(Tick(100));
        lease.extend_to(Tick(50));
        assert!(lease.is_valid_at(Tick(99)) && !lease.is_valid_at(Tick(100)));
        lease.revoke();
        assert!(!lease.is_valid_at(Tick(1)));
        assert!(Lease::unlimited().is_valid_at(Tick::now()));
    }

    #[test]
    fn a_regained_lease_is_valid_only_with_the_view_of_its_grant() {
        let lease = Lease::lapsed();
        lease.grant(Tick(100), Tick(10), 5);
        assert!(lease.is_valid_for(Tick(50), 5) && !lease.is_valid_for(Tick(50), 4));
        lease.grant(Tick(200), Tick(99), 8);
        assert!(lease.is_valid_for(Tick(150), 5), "an extension without a gap keeps the version");
        lease.grant(Tick(300), Tick(200), 9);
        assert!(!lease.is_valid_for(Tick(250), 8) && lease.is_valid_for(Tick(250), 9));
        assert!(lease.is_valid_at(Tick(250)));
        lease.revoke();
        lease.grant(Tick(300), Tick(260), 10);
        assert!(!lease.is_valid_for(Tick(270), 9) && lease.is_valid_for(Tick(270), 10));
        assert!(Lease::unlimited().is_valid_for(Tick::now(), 0));
    }
}
