//! The command that removes a node from the cluster.

use std::collections::BTreeMap;

use callboard_types::{CallError, ErrorKind, NodeId};
use serde::{Deserialize, Serialize};

use crate::machine::Machine;

/// Removes a node from the cluster. Its node id is never reused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveNode {
    /// The node, which must be down or own no shards. Removing an unknown node has no effect.
    pub node: NodeId,
}

impl RemoveNode {
    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        let node = self.node;
        let Some(member) = machine.members.get(&node) else {
            return Ok(false);
        };
        if machine.members.len() == 1 {
            return Err(CallError::new(
                ErrorKind::InvalidArgument,
                "the last node of a cluster cannot be removed; delete its data directory instead",
            ));
        }
        if member.up {
            let shards = machine.shards_of(node);
            if shards > 0 {
                let text = format!(
                    "node {node} is up and owns {shards} shards, so it cannot be removed. Either drain the node \
                     and wait until it owns no shards, or stop the node and wait until it is marked as down"
                );
                return Err(CallError::new(ErrorKind::InvalidArgument, text).with("shards", shards));
            }
        }
        machine.members.remove(&node);
        for record in machine.systems.values_mut().flat_map(BTreeMap::values_mut) {
            record.eligible.remove(&node);
        }
        machine.reassign_all_orphans();
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::command::{
        Command,
        fixtures::{cluster, counter, down, moves, offer, owners, view},
    };

    #[test]
    fn only_a_node_that_owns_nothing_or_is_down_can_be_removed() {
        let mut machine = cluster(3);
        machine.apply(offer(1, vec![counter(2)]));
        let remove = |node| Command::RemoveNode(RemoveNode { node: NodeId(node) });
        machine.apply(remove(1)).outcome.expect_err("it owns shards");
        machine.apply(moves(&machine, &[(0, 2)]));
        assert!(machine.apply(remove(2)).changed, "it owns nothing");
        assert!(
            !view(&machine, "Counter").shards[0].is_moving(),
            "the target of the move was removed"
        );
        assert!(!machine.apply(remove(2)).changed);
        machine.apply(down(&[(1, 1)]));
        assert!(machine.apply(remove(1)).changed);
        assert_eq!(owners(&machine), [3, 3]);
        machine.apply(remove(3)).outcome.expect_err("it is the last node");
    }
}
