//! Computes how many voters a cluster can lose before it stops. If it can lose none, also produces advice for the
//! operator. This module performs no I/O.

use callboard_types::{NodeState, NodeView};

/// The fault tolerance of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tolerance {
    /// The number of voters that the cluster can lose, in any combination, and still have a majority.
    pub(crate) losses: usize,
    /// Advice for the operator. Empty if the cluster tolerates a loss or has only one node.
    pub(crate) advice: String,
    /// Whether the tolerance will change without operator action.
    pub(crate) outlook: Outlook,
}

/// The expected change in a cluster's fault tolerance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Outlook {
    /// The tolerance will not change by itself.
    #[default]
    Steady,
    /// The cluster will tolerate a loss once its new nodes become voters.
    Recovering,
    /// No leader has confirmed a majority, so the cluster has stopped or is holding an election.
    Unconfirmed,
}

impl Tolerance {
    /// Computes the tolerance of a cluster with these nodes. Pass unresponsive nodes as down. `has_leader` is true if a
    /// leader responds and a majority follows it.
    #[must_use]
    pub(crate) fn of(nodes: &[NodeView], has_leader: bool) -> Self {
        if nodes.len() < 2 {
            return Self::default();
        }
        // A newer node at the same address proves that the older one has stopped, even before its lease expires.
        let is_replaced = |node: &NodeView| {
            nodes.iter().any(|later| later.id > node.id && later.peer_address == node.peer_address)
        };
        let is_up = |node: &&NodeView| node.state != NodeState::Down && !is_replaced(node);
        let (up, down): (Vec<&NodeView>, Vec<&NodeView>) =
            nodes.iter().filter(|node| node.voter).partition(is_up);
        let majority = (up.len() + down.len()) / 2 + 1;
        if !has_leader || up.len() < majority {
            return Self::none(Outlook::Unconfirmed, "wait before you stop another node");
        }
        if up.len() > majority {
            return Self { losses: up.len() - majority, ..Self::default() };
        }
        let learners = nodes.iter().filter(|node| !node.voter && node.state == NodeState::Up);
        let learners: Vec<&NodeView> = learners.filter(is_up).collect();
        if !learners.is_empty() && up.len() + learners.len() > 2 {
            let advice =
                format!("wait until {} can vote before you stop another node", names(&learners));
            return Self::none(Outlook::Recovering, &advice);
        }
        let join = up.first().map_or("", |node| &node.peer_address);
        let join = format!("`callboard serve --join {join}`");
        Self::none(
            Outlook::Steady,
            &match down.as_slice() {
                [] => format!("start one more node: {join}"),
                down => format!(
                    "start {} again, or replace it with a new node that has an empty data directory: {join}. If a \
                     node will not return, remove it: `callboard cluster remove {}`",
                    names(down),
                    down[0].id
                ),
            },
        )
    }

    fn none(outlook: Outlook, advice: &str) -> Self {
        Self { losses: 0, advice: advice.to_owned(), outlook }
    }
}

fn names(nodes: &[&NodeView]) -> String {
    let names = nodes.iter().map(|node| format!("node {} ({})", node.id, node.address));
    names.collect::<Vec<_>>().join(" and ")
}

#[cfg(test)]
mod tests {
    use callboard_types::NodeId;

    use super::*;

    const UP: (bool, bool) = (true, true);
    const DOWN: (bool, bool) = (true, false);
    const LEARNER: (bool, bool) = (false, true);

    /// Builds nodes from pairs of (is a voter, is running).
    fn nodes(nodes: &[(bool, bool)]) -> Vec<NodeView> {
        let node = |(id, (voter, up)): (u64, &(bool, bool))| NodeView {
            id: NodeId(id),
            address: format!("n{id}:7070"),
            peer_address: format!("n{id}:7072"),
            voter: *voter,
            state: if *up { NodeState::Up } else { NodeState::Down },
        };
        (1..).zip(nodes).map(node).collect()
    }

    fn tolerance(members: &[(bool, bool)]) -> Tolerance {
        Tolerance::of(&nodes(members), true)
    }

    #[test]
    fn a_cluster_stops_when_no_majority_of_its_voters_is_left() {
        assert_eq!(tolerance(&[UP; 3]), Tolerance { losses: 1, ..Tolerance::default() });
        assert_eq!(tolerance(&[UP; 5]).losses, 2);
        assert_eq!(tolerance(&[UP, UP, DOWN, UP, UP]).losses, 1);
        assert_eq!(tolerance(&[UP]), Tolerance::default(), "a single node needs no advice");
        let one_left = tolerance(&[UP, DOWN, UP]);
        assert_eq!(one_left.losses, 0);
        for part in ["start node 2 (n2:7070) again", "callboard serve --join n1:7072"] {
            assert!(one_left.advice.contains(part), "{}", one_left.advice);
        }
        let two = tolerance(&[UP, LEARNER]);
        assert!(two.losses == 0 && two.advice.contains("one more node"), "{two:?}");
    }

    #[test]
    fn no_loss_is_tolerated_until_a_new_node_votes() {
        let mut replaced = nodes(&[UP, UP, UP, LEARNER]);
        replaced[3].peer_address = replaced[0].peer_address.clone();
        for waiting in [Tolerance::of(&replaced, true), tolerance(&[UP, DOWN, UP, LEARNER])] {
            assert!(waiting.losses == 0 && waiting.outlook == Outlook::Recovering, "{waiting:?}");
            assert!(waiting.advice.starts_with("wait until node 4 "), "{waiting:?}");
        }
        assert_eq!(tolerance(&[UP, LEARNER, LEARNER]).outlook, Outlook::Recovering);
    }

    #[test]
    fn no_loss_is_tolerated_unless_a_leader_confirms_a_majority() {
        for stopped in [Tolerance::of(&nodes(&[UP; 3]), false), tolerance(&[UP, DOWN, DOWN])] {
            assert!(stopped.losses == 0 && stopped.outlook == Outlook::Unconfirmed);
        }
    }
}
