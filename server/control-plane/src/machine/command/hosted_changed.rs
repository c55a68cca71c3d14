//! The command that records which types have a host on a node. It never takes shards from a live node.

use callboard_types::NodeId;
use serde::{Deserialize, Serialize};

use crate::machine::Machine;

/// Changes the types for which one node is eligible to own shards. The node sends a batch of updates whenever its
/// eligibility changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostedChanged {
    /// The node.
    pub node: NodeId,
    /// The updates, as (system, type, whether a host of the type is connected to the node). Unknown types are skipped,
    /// because the command may have been built from a different version of the cluster view.
    pub types: Vec<(String, String, bool)>,
}

impl HostedChanged {
    /// Applies the updates. A live node that lost its last host keeps its shards until the planner moves them. Shards
    /// without a live owner are reassigned immediately.
    pub(super) fn run(self, machine: &mut Machine) -> bool {
        if machine.member(self.node).is_none() {
            return false;
        }
        let mut changed = false;
        for (system, name, hosted) in self.types {
            let record = machine
                .systems
                .get_mut(system.as_str())
                .and_then(|types| types.get_mut(name.as_str()));
            let Some(record) = record else {
                continue;
            };
            changed |= if hosted {
                record.eligible.insert(self.node)
            } else {
                record.eligible.remove(&self.node)
            };
            changed |= record.reassign_orphans(&machine.members);
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use crate::machine::command::fixtures::{
        cluster, counter, down, epochs, hosted_changed, offer, owners,
    };

    #[test]
    fn losing_the_last_host_changes_no_owner_by_itself() {
        let mut machine = cluster(2);
        machine.apply(offer(1, vec![counter(2)]));
        assert!(machine.apply(hosted_changed(2, true)).changed);
        assert!(machine.apply(hosted_changed(1, false)).changed);
        assert_eq!((owners(&machine), epochs(&machine)), (vec![1, 1], vec![1, 1]));
        assert!(!machine.apply(hosted_changed(1, false)).changed);
        assert!(!machine.apply(hosted_changed(9, true)).changed, "no such node");
    }

    #[test]
    fn unowned_shards_go_to_the_first_node_that_is_up() {
        let mut machine = cluster(2);
        machine.apply(offer(1, vec![counter(2)]));
        machine.apply(down(&[(1, 1), (2, 2)]));
        assert_eq!(owners(&machine), [1, 1], "all are down");
        machine.apply(hosted_changed(1, true));
        assert_eq!(epochs(&machine), [1, 1], "a down node gets no shards");
    }
}
