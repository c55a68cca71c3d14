//! The command that marks a down node as up again.

use callboard_types::NodeId;
use serde::{Deserialize, Serialize};

use crate::machine::Machine;

/// Marks a down node as up again. This happens when a node's lease expired although its process kept running. When the
/// node was marked as down, it lost its shards and its eligibility, so it must report its hosted types again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeUp {
    /// The node.
    pub node: NodeId,
    /// The node's incarnation id. The command has no effect if another incarnation has started or the node is already
    /// up.
    pub incarnation: u64,
}

impl NodeUp {
    pub(super) fn run(self, machine: &mut Machine) -> bool {
        let Some(member) = machine.members.get_mut(&self.node) else {
            return false;
        };
        if member.up || member.incarnation != self.incarnation || self.incarnation == 0 {
            return false;
        }
        member.up = true;
        machine.reassign_all_orphans();
        true
    }
}
