//! Tracks which subscribed shards and which nodes still need a message. A pure state machine.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use callboard_types::{ClusterView, NodeId, NodeState, TypeView, limits, settings::Deliver};

/// A shard in the message's system, as (type name, shard number).
pub type Target = (Arc<str>, u32);

/// The recipients of a message on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parcel {
    /// The node's shards that have not recorded the message yet, or that must push it to their active actors.
    pub shards: BTreeMap<Arc<str>, Vec<u32>>,
}

/// The fan-out progress of one message.
#[derive(Debug, Default)]
pub struct Plan {
    /// The shards that have recorded the message.
    recorded: HashSet<Target>,
    /// The shards that were sent the message for their active actors. This happens at most once.
    pushed: HashSet<Target>,
    /// The nodes that have received the message.
    heard: BTreeSet<NodeId>,
    /// The number of shards that must still record the message, as of the last round.
    missing: usize,
    /// The number of live nodes that have not received the message, as of the last round.
    deaf: usize,
    /// The number of subscribed types, as of the last round.
    types: u32,
}

/// Returns the number of types and of shards that subscribe to a channel.
#[must_use]
pub fn audience(view: &ClusterView, system: &str, channel: &str) -> (u32, usize) {
    let listening = listening(view, system, channel);
    listening.fold((0, 0), |(types, shards), (found, ..)| (types + 1, shards + found.shards.len()))
}

/// Returns true if a fan-out to this many shards exceeds the limit.
#[must_use]
pub fn is_too_wide(shards: usize) -> bool {
    shards > limits::BROADCAST_SHARDS_MAX
}

/// Iterates over the subscribed types. The two flags are true if a subscription of the type delivers to every actor,
/// and to active actors only.
fn listening<'a>(
    view: &'a ClusterView,
    system: &'a str,
    channel: &'a str,
) -> impl Iterator<Item = (&'a Arc<TypeView>, bool, bool)> {
    let of_system = view.types.iter().filter(move |found| *found.system == *system);
    of_system.filter_map(move |found| {
        let all = found.definition.settings.subscriptions.iter();
        let (mut every, mut active) = (false, false);
        for one in all.filter(|one| one.channel == channel) {
            every |= one.deliver == Deliver::Every;
            active |= one.deliver == Deliver::Active;
        }
        (every || active).then_some((found, every, active))
    })
}

// === impl FanOutPlan ===

impl Plan {
    /// Returns the recipients on each node for the next round. Every live node is included until it has received the
    /// message.
    pub fn round(
        &mut self,
        view: &ClusterView,
        system: &str,
        channel: &str,
    ) -> BTreeMap<NodeId, Parcel> {
        let mut parcels: BTreeMap<NodeId, Parcel> = BTreeMap::new();
        (self.missing, self.deaf, self.types) = (0, 0, 0);
        for node in &view.nodes {
            if node.state != NodeState::Down && !self.heard.contains(&node.id) {
                self.deaf += 1;
                parcels.entry(node.id).or_default();
            }
        }
        for (found, every, active) in listening(view, system, channel) {
            self.types += 1;
            for (owner, number) in found.shards.iter().zip(0_u32..) {
                let target = (Arc::clone(&found.name), number);
                let records = every && !self.recorded.contains(&target);
                self.missing += usize::from(records);
                if owner.node == NodeId::ZERO {
                    continue;
                }
                // Push only once, even if that fails, because a second push could deliver the message twice.
                let pushes = active && self.pushed.insert(target);
                if records || pushes {
                    let parcel = parcels.entry(owner.node).or_default();
                    parcel.shards.entry(Arc::clone(&found.name)).or_default().push(number);
                }
            }
        }
        parcels
    }

    /// Records that a node has received the message and that the given shards have recorded it.
    pub fn took(&mut self, node: NodeId, recorded: impl IntoIterator<Item = Target>) {
        self.deaf -= usize::from(self.heard.insert(node) && self.deaf > 0);
        for target in recorded {
            let fresh = self.recorded.insert(target);
            self.missing -= usize::from(fresh && self.missing > 0);
        }
    }

    /// Returns the number of subscribed types.
    #[must_use]
    pub fn types(&self) -> u32 {
        self.types
    }

    /// Returns the number of shards that must still record the message.
    #[must_use]
    pub fn missing(&self) -> usize {
        self.missing
    }

    /// Returns the number of live nodes that have not received the message.
    #[must_use]
    pub fn deaf(&self) -> usize {
        self.deaf
    }
}
