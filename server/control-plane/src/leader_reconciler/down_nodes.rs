//! Tracks how long each node has been down, as observed by this node. Performs no I/O.

use std::{collections::BTreeMap, time::Duration};

use callboard_types::{NodeId, NodeState, NodeView, Tick};

/// The time at which each down node was first observed to be down.
#[derive(Debug, Default)]
pub(super) struct DownNodes(BTreeMap<NodeId, Tick>);

// === impl DownNodes ===

impl DownNodes {
    /// Updates the tracker from the committed node states.
    pub(super) fn update(&mut self, nodes: &[NodeView], now: Tick) {
        let is_down =
            |id: &NodeId| nodes.iter().any(|node| node.id == *id && node.state == NodeState::Down);
        self.0.retain(|node, _| is_down(node));
        for node in nodes.iter().filter(|node| node.state == NodeState::Down) {
            self.0.entry(node.id).or_insert(now);
        }
    }

    /// Returns true if the node has been down for at least `timeout`.
    pub(super) fn is_down_for(&self, node: NodeId, timeout: Duration, now: Tick) -> bool {
        let timeout = u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX);
        self.0.get(&node).is_some_and(|since| now.micros_since(*since) >= timeout)
    }

    /// Returns a node that has been down for at least `timeout`, if any.
    pub(super) fn any_down_for(&self, timeout: Duration, now: Tick) -> Option<NodeId> {
        self.0.keys().copied().find(|node| self.is_down_for(*node, timeout, now))
    }

    /// Finds a node that has been replaced, and returns it with its successor. The node must have been down for at
    /// least `timeout`. Its successor is a running node that joined later and has the same peer address.
    ///
    /// Voters are skipped, because a voter can be removed only after another node has become a voter in its place.
    pub(super) fn find_replaced(
        &self,
        nodes: &[NodeView],
        timeout: Duration,
        now: Tick,
    ) -> Option<(NodeId, NodeId)> {
        let gone = nodes.iter().filter(|node| !node.voter && !node.peer_address.is_empty());
        gone.filter(|node| self.is_down_for(node.id, timeout, now)).find_map(|gone| {
            let succeeds = |node: &&NodeView| {
                node.id > gone.id
                    && node.state != NodeState::Down
                    && node.peer_address == gone.peer_address
            };
            nodes.iter().find(succeeds).map(|successor| (gone.id, successor.id))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(100);

    fn node(id: u64, address: &str, voter: bool, state: NodeState) -> NodeView {
        let id = NodeId(id);
        let peer_address = address.to_owned();
        NodeView { id, address: String::new(), peer_address, voter, state }
    }

    #[test]
    fn a_node_is_away_from_when_it_went_down_until_it_is_back() {
        let mut absences = DownNodes::default();
        let up = node(3, "c:1", true, NodeState::Up);
        let down = node(3, "c:1", true, NodeState::Down);
        let at = |millis| Tick(0).plus_millis(millis);
        absences.update(std::slice::from_ref(&down), at(0));
        absences.update(std::slice::from_ref(&down), at(50));
        assert_eq!(absences.any_down_for(TIMEOUT, at(99)), None);
        assert_eq!(absences.any_down_for(TIMEOUT, at(100)), Some(NodeId(3)));
        absences.update(&[up], at(100));
        absences.update(&[down], at(101));
        assert!(!absences.is_down_for(NodeId(3), TIMEOUT, at(200)), "the timer restarts");
    }

    #[test]
    fn a_later_node_at_the_same_address_replaces_a_down_node_that_is_not_a_voter() {
        let after = |nodes: &[NodeView], millis| {
            let mut absences = DownNodes::default();
            absences.update(nodes, Tick(0));
            absences.find_replaced(nodes, TIMEOUT, Tick(0).plus_millis(millis))
        };
        let gone = |voter| node(3, "c:1", voter, NodeState::Down);
        let first = node(1, "a:1", true, NodeState::Up);
        let new = node(4, "c:1", true, NodeState::Up);
        let nodes = [first.clone(), gone(false), new.clone()];
        assert_eq!(after(&nodes, 100), Some((NodeId(3), NodeId(4))));
        assert_eq!(after(&nodes, 99), None, "it may have moved");
        assert_eq!(after(&[first.clone(), gone(true), new], 100), None, "it still votes");
        let elsewhere = node(4, "d:1", true, NodeState::Up);
        assert_eq!(after(&[first, gone(false), elsewhere], 100), None, "it may come back");
    }
}
