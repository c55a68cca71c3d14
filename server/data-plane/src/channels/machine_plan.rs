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
pub struct NodeTargets {
    /// The node's shards that have not recorded the message yet, or that must push it to their active actors.
    pub shards: BTreeMap<Arc<str>, Vec<u32>>,
}

/// The fan-out progress of one message.
#[derive(Debug, Default)]
pub struct FanOutPlan {
    /// The shards that have recorded the message.
    recorded: HashSet<Target>,
    /// The shards that were sent the message for their active actors. This happens at most once.
    pushed: HashSet<Target>,
    /// The nodes that have received the message.
    reached: BTreeSet<NodeId>,
    /// The number of shards that must still record the message, as of the last round.
    missing: usize,
    /// The number of live nodes that have not received the message, as of the last round.
    unreached_nodes: usize,
    /// The number of subscribed types, as of the last round.
    types: u32,
}

/// Returns the number of types and of shards that subscribe to a channel.
#[must_use]
pub fn count_subscribers(view: &ClusterView, system: &str, channel: &str) -> (u32, usize) {
    let listening = subscribed_types(view, system, channel);
    listening.fold((0, 0), |(types, shards), (found, ..)| (types + 1, shards + found.shards.len()))
}

/// Returns true if a fan-out to this many shards exceeds the limit.
#[must_use]
pub fn is_too_wide(shards: usize) -> bool {
    shards > limits::BROADCAST_SHARDS_MAX
}

/// Iterates over the types that subscribe to a channel, as `(type, every, active)`. `every` is true if the type has a
/// subscription for all of its actors. `active` is true if it has a subscription for its active actors only.
fn subscribed_types<'a>(
    view: &'a ClusterView,
    system: &'a str,
    channel: &'a str,
) -> impl Iterator<Item = (&'a Arc<TypeView>, bool, bool)> {
    let of_system = view.types.iter().filter(move |found| *found.system == *system);
    of_system.filter_map(move |found| {
        let subscriptions = found.definition.settings.subscriptions.iter();
        let mut has_every = false;
        let mut active = false;
        for one in subscriptions.filter(|one| one.channel == channel) {
            has_every |= one.deliver == Deliver::Every;
            active |= one.deliver == Deliver::Active;
        }
        (has_every || active).then_some((found, has_every, active))
    })
}

// === impl FanOutPlan ===

impl FanOutPlan {
    /// Returns the recipients on each node for the next round. Every live node is included until it has received the
    /// message.
    pub fn round(
        &mut self,
        view: &ClusterView,
        system: &str,
        channel: &str,
    ) -> BTreeMap<NodeId, NodeTargets> {
        let mut by_node: BTreeMap<NodeId, NodeTargets> = BTreeMap::new();
        (self.missing, self.unreached_nodes, self.types) = (0, 0, 0);
        for node in &view.nodes {
            if node.state != NodeState::Down && !self.reached.contains(&node.id) {
                self.unreached_nodes += 1;
                by_node.entry(node.id).or_default();
            }
        }
        for (actor_type, to_all_actors, to_active_actors) in subscribed_types(view, system, channel)
        {
            self.types += 1;
            for (owner, number) in actor_type.shards.iter().zip(0_u32..) {
                let target = (Arc::clone(&actor_type.name), number);
                let records = to_all_actors && !self.recorded.contains(&target);
                self.missing += usize::from(records);
                if owner.node == NodeId::ZERO {
                    continue;
                }
                // Push only once, even if that fails, because a second push could deliver the message twice.
                let pushes = to_active_actors && self.pushed.insert(target);
                if records || pushes {
                    let targets = by_node.entry(owner.node).or_default();
                    targets.shards.entry(Arc::clone(&actor_type.name)).or_default().push(number);
                }
            }
        }
        by_node
    }

    /// Records that a node has received the message and that the given shards have recorded it.
    pub fn on_received(&mut self, node: NodeId, recorded: impl IntoIterator<Item = Target>) {
        self.unreached_nodes -= usize::from(self.reached.insert(node) && self.unreached_nodes > 0);
        for target in recorded {
            let is_new = self.recorded.insert(target);
            self.missing -= usize::from(is_new && self.missing > 0);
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
    pub fn unreached_nodes(&self) -> usize {
        self.unreached_nodes
    }
}
