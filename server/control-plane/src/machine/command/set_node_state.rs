//! The command that starts or cancels the draining of a node.

use callboard_types::{CallError, NodeId};
use serde::{Deserialize, Serialize};

use crate::machine::{Machine, member::no_such_node};

/// Starts or cancels the draining of a node. The node's shards are transferred by planned moves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetNodeState {
    /// The node.
    pub node: NodeId,
    /// True to move the node's shards away and assign it no new ones, until the node restarts or the drain is
    /// cancelled.
    pub draining: bool,
}

impl SetNodeState {
    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        let node = self.node;
        let member = machine.members.get_mut(&node).ok_or_else(|| no_such_node(node))?;
        let changed = member.draining != self.draining;
        member.draining = self.draining;
        Ok(changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::command::{
        Command, NodeUp,
        fixtures::{cluster, counter, down, hosted_changed, offer, owners, start},
    };
    use callboard_types::NodeState;

    #[test]
    fn a_draining_node_gets_no_new_shards() {
        let mut machine = cluster(3);
        machine.apply(offer(1, vec![counter(2)]));
        machine.apply(hosted_changed(2, true));
        machine.apply(hosted_changed(3, true));
        let drain = Command::SetNodeState(SetNodeState { node: NodeId(2), draining: true });
        assert!(machine.apply(drain.clone()).changed);
        assert!(!machine.apply(drain).changed);
        machine.apply(down(&[(1, 1)]));
        assert_eq!(owners(&machine), [3, 3]);
    }

    #[test]
    fn a_drain_outlasts_a_pause_and_ends_with_a_start() {
        let mut machine = cluster(2);
        let state = |machine: &Machine| machine.member(NodeId(2)).expect("in").state();
        machine.apply(Command::SetNodeState(SetNodeState { node: NodeId(2), draining: true }));
        machine.apply(down(&[(2, 2)]));
        assert_eq!(state(&machine), NodeState::Down);
        machine.apply(Command::NodeUp(NodeUp { node: NodeId(2), incarnation: 2 }));
        assert_eq!(state(&machine), NodeState::Draining);
        machine.apply(start(2, 2, 9));
        assert_eq!(state(&machine), NodeState::Up);
        let unknown_node = SetNodeState { node: NodeId(9), draining: true };
        machine.apply(Command::SetNodeState(unknown_node)).outcome.expect_err("no such node");
    }
}
