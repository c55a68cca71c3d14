//! The leader's side of leases.

use std::collections::BTreeMap;

use callboard_types::{
    NodeId, Tick,
    planted::{self, Bug},
};

use super::Timings;

/// The result of receiving a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum RenewalResult {
    /// The renewal may be confirmed, but first a majority must confirm that this node is still the leader. This
    /// leadership check (a quorum round) must start after the renewal arrived. The confirmation must carry a log index
    /// that is at least the commit index at the time of the round.
    Accepted,
    /// The leader has already decided to mark the node as down. The renewal must not be confirmed, or the node could
    /// keep serving after its shards are reassigned. Its renewals are accepted again after the decision is committed.
    TooLate,
    /// The sender is down or unknown, its incarnation is not the tracked one, or this node is not the leader.
    Untracked,
}

/// The lease tracker, which records each node's latest renewal. Every node has one, but only the leader uses it.
#[derive(Clone, Debug)]
pub struct LeaseTracker {
    timings: Timings,
    elected: Option<Tick>,
    tracked: BTreeMap<NodeId, TrackedLease>,
}

#[derive(Clone, Copy, Debug)]
struct TrackedLease {
    incarnation: u64,
    renewed_at: Tick,
    /// True once the lease has expired. It stays true until the state machine marks the node as down.
    declared_down: bool,
}

impl LeaseTracker {
    /// Creates an inactive tracker.
    #[must_use]
    pub fn new(timings: Timings) -> Self {
        Self { timings, elected: None, tracked: BTreeMap::new() }
    }

    /// Starts tracking after this node wins an election. Earlier renewals are discarded, and every node gets a full
    /// lease. Read `now` after the election was won.
    pub fn elected(&mut self, now: Tick) {
        self.elected = Some(now);
        self.tracked.clear();
    }

    /// Stops tracking after this node loses the leadership.
    pub fn on_leadership_lost(&mut self) {
        self.elected = None;
        self.tracked.clear();
    }

    /// Handles a pause of the leader's process, during which renewals may have gone unread. Every node's lease is
    /// restarted. Nodes that were already declared down are excluded, because the command that marks them as down may
    /// commit at any moment.
    pub fn on_pause(&mut self, now: Tick) {
        for tracked in self.tracked.values_mut().filter(|tracked| !tracked.declared_down) {
            tracked.renewed_at = tracked.renewed_at.max(now);
        }
    }

    /// Sets the nodes that are up or draining, with their incarnations. Call it after each change of the state machine.
    /// New nodes get a full lease.
    pub fn set_members(&mut self, now: Tick, up: impl IntoIterator<Item = (NodeId, u64)>) {
        if self.elected.is_none() {
            return;
        }
        let mut before = std::mem::take(&mut self.tracked);
        for (node, incarnation) in up {
            let existing =
                before.remove(&node).filter(|tracked| tracked.incarnation == incarnation);
            let tracked = existing.unwrap_or(TrackedLease {
                incarnation,
                renewed_at: now,
                declared_down: false,
            });
            self.tracked.insert(node, tracked);
        }
    }

    /// Records a received renewal.
    pub fn on_renewal(&mut self, node: NodeId, incarnation: u64, now: Tick) -> RenewalResult {
        match self.tracked.get_mut(&node).filter(|tracked| tracked.incarnation == incarnation) {
            None => RenewalResult::Untracked,
            Some(TrackedLease { declared_down: true, .. }) => RenewalResult::TooLate,
            Some(tracked) => {
                tracked.renewed_at = tracked.renewed_at.max(now);
                RenewalResult::Accepted
            }
        }
    }

    /// Returns the nodes whose leases have certainly expired, so that they can be declared down. Every call returns
    /// them again until the state machine marks them as down, because the proposal may be lost.
    pub fn expired(&mut self, now: Tick) -> Vec<(NodeId, u64)> {
        let awaited = match planted::is(Bug::NoTakeoverWait) {
            true => self.timings.wait_micros() / 4,
            false => self.timings.wait_micros(),
        };
        for tracked in self.tracked.values_mut() {
            tracked.declared_down |= now.micros_since(tracked.renewed_at) >= awaited;
        }
        let due = self.tracked.iter().filter(|(_, tracked)| tracked.declared_down);
        due.map(|(node, tracked)| (*node, tracked.incarnation)).collect()
    }

    /// Returns when to call [`LeaseTracker::expired`] again if no renewal arrives, or [`Tick::NEVER`] if no lease is
    /// running.
    #[must_use]
    pub fn wake_at(&self) -> Tick {
        let waiting = self.tracked.values().filter(|tracked| !tracked.declared_down);
        let ends =
            waiting.map(|it| Tick(it.renewed_at.0.saturating_add(self.timings.wait_micros())));
        ends.min().unwrap_or(Tick::NEVER)
    }
}
