//! Tracks how long each node has been down, as observed by this node. Performs no I/O.

use std::{collections::BTreeMap, time::Duration};

use callboard_types::{NodeId, NodeState, NodeView, Tick};

/// The time at which each down node was first observed to be down.
#[derive(Debug, Default)]
pub(super) struct Absences(BTreeMap<NodeId, Tick>);

// === impl DownNodes ===

impl Absences {
    /// Updates the tracker from the committed node states.
    pub(super) fn seen(&mut self, nodes: &[NodeView], now: Tick) {
        let is_down =
            |id: &NodeId| nodes.iter().any(|node| node.id == *id && node.state == NodeState::Down);
        self.0.retain(|node, _| is_down(node));
        for node in nodes.iter().filter(|node| node.state == NodeState::Down) {
            self.0.entry(node.id).or_insert(now);
        }
    }

    /// Returns true if the node has been down for at least `timeout`.
    pub(super) fn lasts(&self, node: NodeId, patience: Duration, now: Tick) -> bool {
        let patience = u64::try_from(patience.as_micros()).unwrap_or(u64::MAX);
        self.0.get(&node).is_some_and(|since| now.micros_since(*since) >= patience)
    }

    /// Returns a node that has been down for at least `timeout`, if any.
    pub(super) fn longest(&self, patience: Duration, now: Tick) -> Option<NodeId> {
        self.0.keys().copied().find(|node| self.lasts(*node, patience, now))
    }

    /// Returns a node that has been down for at least `timeout`, and its successor: a running node that joined later
    /// and has the same peer address. Never returns a voter, because a voter can be removed only after another node has
    /// taken its vote.
    pub(super) fn succeeded(
        &self,
        nodes: &[NodeView],
        patience: Duration,
        now: Tick,
    ) -> Option<(NodeId, NodeId)> {
        let gone = nodes.iter().filter(|node| !node.voter && !node.peer_address.is_empty());
        gone.filter(|node| self.lasts(node.id, patience, now)).find_map(|gone| {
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

    const PATIENCE: Duration = Duration::from_millis(100);

    fn node(id: u64, address: &str, voter: bool, state: NodeState) -> NodeView {
        let (id, peer_address) = (NodeId(id), address.to_owned());
        NodeView { id, address: String::new(), peer_address, voter, state }
    }

    #[test]
    fn a_node_is_away_from_when_it_went_down_until_it_is_back() {
        let mut absences = Absences::default();
        let (up, down) =
            (node(3, "c:1", true, NodeState::Up), node(3, "c:1", true, NodeState::Down));
        let at = |millis| Tick(0).plus_millis(millis);
        absences.seen(std::slice::from_ref(&down), at(0));
        absences.seen(std::slice::from_ref(&down), at(50));
        assert_eq!(absences.longest(PATIENCE, at(99)), None);
        assert_eq!(absences.longest(PATIENCE, at(100)), Some(NodeId(3)));
        absences.seen(&[up], at(100));
        absences.seen(&[down], at(101));
        assert!(!absences.lasts(NodeId(3), PATIENCE, at(200)), "the timer restarts");
    }

    #[test]
    fn whoever_came_later_to_the_same_address_succeeds_a_node_that_stays_away_and_votes_no_more() {
        let after = |nodes: &[NodeView], millis| {
            let mut absences = Absences::default();
            absences.seen(nodes, Tick(0));
            absences.succeeded(nodes, PATIENCE, Tick(0).plus_millis(millis))
        };
        let gone = |voter| node(3, "c:1", voter, NodeState::Down);
        let (first, new) =
            (node(1, "a:1", true, NodeState::Up), node(4, "c:1", true, NodeState::Up));
        let nodes = [first.clone(), gone(false), new.clone()];
        assert_eq!(after(&nodes, 100), Some((NodeId(3), NodeId(4))));
        assert_eq!(after(&nodes, 99), None, "it may have moved");
        assert_eq!(after(&[first.clone(), gone(true), new], 100), None, "it still votes");
        let elsewhere = node(4, "d:1", true, NodeState::Up);
        assert_eq!(after(&[first, gone(false), elsewhere], 100), None, "it may come back");
    }
}
