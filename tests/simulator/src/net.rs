//! The network between nodes and the store. It decides each message's delay, and whether the message arrives.

use std::collections::{BTreeMap, BTreeSet};

use crate::rng::Rng;

/// A sender or recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Endpoint {
    /// A node.
    Node(usize),
    /// The store.
    Store,
}

/// The current state of the network.
#[derive(Clone, Debug)]
pub(crate) struct Net {
    /// The links that are cut, as (from, to).
    pub(crate) cut: BTreeSet<(Endpoint, Endpoint)>,
    /// The message loss rate, per thousand.
    pub(crate) loss: u64,
    /// The maximum message delay, in microseconds.
    pub(crate) delay: u64,
    /// The nodes whose commits are delayed, by up to [`LATE`].
    pub(crate) late: BTreeSet<usize>,
    /// The nodes that receive log entries late, each with the time at which that ends.
    pub(crate) lagging: BTreeMap<usize, u64>,
    /// The nodes that lose half of the store's responses.
    pub(crate) lossy_store: BTreeSet<usize>,
}

/// The maximum delay of an ordinary message.
pub(crate) const DELAY: u64 = 3_000;
/// The maximum delay of a late log entry.
pub(crate) const LAG: u64 = 1_500_000;
/// The maximum delay of a late commit, which is longer than a takeover.
pub(crate) const LATE: u64 = 5_000_000;

impl Default for Net {
    fn default() -> Self {
        Self {
            cut: BTreeSet::new(),
            loss: 0,
            delay: DELAY,
            late: BTreeSet::new(),
            lagging: BTreeMap::new(),
            lossy_store: BTreeSet::new(),
        }
    }
}

impl Net {
    /// Returns a message's delay, or `None` if the message is lost.
    pub(crate) fn travel(&self, from: Endpoint, to: Endpoint, rng: &mut Rng) -> Option<u64> {
        if from == to {
            return Some(1);
        }
        if self.cut.contains(&(from, to)) {
            return None;
        }
        match (from, to) {
            (Endpoint::Store, Endpoint::Node(node))
                if self.lossy_store.contains(&node) && rng.chance(500) =>
            {
                None
            }
            (Endpoint::Store, _) | (_, Endpoint::Store) => Some(rng.between(300, DELAY)),
            _ if rng.chance(self.loss) => None,
            _ => Some(rng.between(100, self.delay)),
        }
    }

    /// Cuts or restores a link in both directions.
    pub(crate) fn set(&mut self, a: Endpoint, b: Endpoint, cut: bool) {
        for way in [(a, b), (b, a)] {
            if cut {
                self.cut.insert(way);
            } else {
                self.cut.remove(&way);
            }
        }
    }
}
