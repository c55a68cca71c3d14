//! The command that adds a joining node to the cluster.

use callboard_types::{CallError, ErrorKind, NodeId};
use serde::{Deserialize, Serialize};

use crate::machine::{Machine, Member, NODES_MAX, limit_reached, member::check_commands};

/// Assigns a node id to a joining node. Repeating the command for the same data directory keeps the id that was already
/// assigned; see [`Machine::node_of_data_dir`]. The node counts as down until it reports that it has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllocateNode {
    /// The id of the node's data directory: a UUID generated when the directory was created.
    pub data_dir_id: String,
    /// The `host:port` of the node's gateway.
    pub address: String,
    /// The `host:port` at which other nodes reach this node.
    pub peer_address: String,
    /// The lowest command version that the node supports.
    pub commands_min: u32,
    /// The highest command version that the node supports.
    pub commands_max: u32,
}

impl AllocateNode {
    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        if self.data_dir_id.is_empty() {
            return Err(CallError::new(
                ErrorKind::InvalidArgument,
                "the join request has no data directory id",
            ));
        }
        let commands = (self.commands_min, self.commands_max);
        check_commands(commands, machine.cluster_version)?;
        if let Some(node) = machine.node_of_data_dir(&self.data_dir_id) {
            return Ok(machine.update_joined(node, &self.address, &self.peer_address, commands));
        }
        if machine.members.len() >= NODES_MAX {
            return Err(limit_reached("nodes", NODES_MAX));
        }
        let member = Member {
            address: self.address.into(),
            peer_address: self.peer_address.into(),
            data_dir_id: self.data_dir_id.into(),
            incarnation: 0,
            up: false,
            draining: false,
            commands,
        };
        machine.add_member(NodeId(machine.next_node_id), member);
        Ok(true)
    }
}

impl Machine {
    /// Updates the addresses and command versions of a node that repeats its join before its first start. After the
    /// first start, only `NodeStarted` changes them. Returns true if anything changed.
    fn update_joined(
        &mut self,
        node: NodeId,
        address: &str,
        peer_address: &str,
        commands: (u32, u32),
    ) -> bool {
        let Some(member) = self.members.get_mut(&node).filter(|member| member.incarnation == 0)
        else {
            return false;
        };
        let before = member.clone();
        member.address = address.into();
        member.peer_address = peer_address.into();
        member.commands = commands;
        *member != before
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::command::{
        Command, RemoveNode,
        fixtures::{allocate, cluster},
    };
    use callboard_types::NodeState;

    #[test]
    fn a_repeated_join_gets_the_same_id_and_a_removed_id_is_never_reused() {
        let mut machine = cluster(1);
        assert!(machine.apply(allocate("two")).changed);
        assert!(!machine.apply(allocate("two")).changed, "the same data directory");
        assert!(machine.apply(allocate("three")).changed);
        assert_eq!(machine.node_of_data_dir("two"), Some(NodeId(2)));
        assert_eq!(machine.node_of_data_dir("three"), Some(NodeId(3)));
        assert_eq!(machine.member(NodeId(3)).expect("in").state(), NodeState::Down);

        assert!(machine.apply(Command::RemoveNode(RemoveNode { node: NodeId(3) })).changed);
        assert!(machine.apply(allocate("four")).changed);
        assert_eq!(machine.node_of_data_dir("four"), Some(NodeId(4)));
    }

    #[test]
    fn a_node_that_cannot_apply_the_clusters_commands_is_refused() {
        let mut machine = cluster(1);
        for (commands_min, commands_max) in [(1, 1), (3, 9), (2, 1)] {
            let before = machine.clone();
            let command = AllocateNode {
                data_dir_id: "f".into(),
                address: "a:1".into(),
                peer_address: "a:2".into(),
                commands_min,
                commands_max,
            };
            machine.apply(Command::AllocateNode(command)).outcome.expect_err("refused");
            assert_eq!(machine, before);
        }
    }
}
