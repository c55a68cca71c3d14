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
pub enum Heard {
    /// The renewal may be confirmed once a majority has confirmed, after its arrival, that this node is the leader. The
    /// confirmation must carry at least the commit index of that moment.
    Counts,
    /// The node is being declared down, and a confirmation might arrive too late to be revoked. Its renewals are
    /// accepted again after that change is committed.
    TooLate,
    /// The node is down, unknown or in another incarnation, or this node is not the leader.
    Unwatched,
}

/// The lease tracker, which records each node's latest renewal. Every node has one, but only the leader uses it.
#[derive(Clone, Debug)]
pub struct Keeper {
    timings: Timings,
    elected: Option<Tick>,
    watched: BTreeMap<NodeId, Watched>,
}

#[derive(Clone, Copy, Debug)]
struct Watched {
    life: u64,
    heard: Tick,
    /// True once the lease has expired. It stays true until the state machine marks the node as down.
    declared: bool,
}

impl Keeper {
    /// Creates an inactive tracker.
    #[must_use]
    pub fn new(timings: Timings) -> Self {
        Self { timings, elected: None, watched: BTreeMap::new() }
    }

    /// Starts tracking after this node wins an election. Earlier renewals are discarded, and every node gets a full
    /// lease. Read `now` after the election was won.
    pub fn elected(&mut self, now: Tick) {
        self.elected = Some(now);
        self.watched.clear();
    }

    /// Stops tracking after this node loses the leadership.
    pub fn deposed(&mut self) {
        self.elected = None;
        self.watched.clear();
    }

    /// Handles a pause of the leader's process, during which renewals may have gone unread. Every node gets a full
    /// lease, except nodes already declared down, because that change may commit at any moment.
    pub fn paused(&mut self, now: Tick) {
        for watched in self.watched.values_mut().filter(|watched| !watched.declared) {
            watched.heard = watched.heard.max(now);
        }
    }

    /// Sets the nodes that are up or draining, with their incarnations. Call it after each change of the state machine.
    /// New nodes get a full lease.
    pub fn members(&mut self, now: Tick, up: impl IntoIterator<Item = (NodeId, u64)>) {
        if self.elected.is_none() {
            return;
        }
        let mut before = std::mem::take(&mut self.watched);
        for (node, life) in up {
            let known = before.remove(&node).filter(|watched| watched.life == life);
            let watched = known.unwrap_or(Watched { life, heard: now, declared: false });
            self.watched.insert(node, watched);
        }
    }

    /// Records a received renewal.
    pub fn heard(&mut self, node: NodeId, life: u64, now: Tick) -> Heard {
        match self.watched.get_mut(&node).filter(|watched| watched.life == life) {
            None => Heard::Unwatched,
            Some(Watched { declared: true, .. }) => Heard::TooLate,
            Some(watched) => {
                watched.heard = watched.heard.max(now);
                Heard::Counts
            }
        }
    }

    /// Returns the nodes whose leases have certainly expired, so that they can be declared down. Every call returns
    /// them again until the state machine marks them as down, because the proposal may be lost.
    pub fn due(&mut self, now: Tick) -> Vec<(NodeId, u64)> {
        let awaited = match planted::is(Bug::NoTakeoverWait) {
            true => self.timings.awaited() / 4,
            false => self.timings.awaited(),
        };
        for watched in self.watched.values_mut() {
            watched.declared |= now.micros_since(watched.heard) >= awaited;
        }
        let due = self.watched.iter().filter(|(_, watched)| watched.declared);
        due.map(|(node, watched)| (*node, watched.life)).collect()
    }

    /// Returns when to call [`LeaseTracker::expired`] again if no renewal arrives, or [`Tick::NEVER`] if no lease is
    /// running.
    #[must_use]
    pub fn wake_at(&self) -> Tick {
        let waiting = self.watched.values().filter(|watched| !watched.declared);
        let ends = waiting.map(|it| Tick(it.heard.0.saturating_add(self.timings.awaited())));
        ends.min().unwrap_or(Tick::NEVER)
    }
}
