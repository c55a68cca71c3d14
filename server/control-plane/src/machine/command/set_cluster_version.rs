//! The command that raises the cluster's command version.

use callboard_types::{CallError, ErrorKind};
use serde::{Deserialize, Serialize};

use crate::machine::Machine;

/// Raises the highest command version that may be proposed. The version never decreases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetClusterVersion {
    /// The new version. Every node must support it.
    pub version: u32,
}

impl SetClusterVersion {
    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        if self.version <= machine.cluster_version {
            return Ok(false);
        }
        let behind =
            machine.members().find(|(_, member)| !member.commands().contains(&self.version));
        if let Some((node, member)) = behind {
            return Err(CallError::new(
                ErrorKind::InvalidArgument,
                format!(
                    "node {node} supports command versions {} to {}, but not {}; upgrade callboard on that \
                         node, or remove the node",
                    member.commands().start(),
                    member.commands().end(),
                    self.version
                ),
            ));
        }
        machine.cluster_version = self.version;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::command::{
        Command,
        fixtures::{allocate, cluster, machine, start},
    };

    #[test]
    fn the_cluster_version_rises_once_every_node_supports_it() {
        let mut machine = machine();
        let set = |version| Command::SetClusterVersion(SetClusterVersion { version });
        assert_eq!(machine.cluster_version(), 1, "the version of the first node");
        machine.apply(set(2)).outcome.expect_err("node 1 does not support it");
        assert!(machine.admits(&start(1, 0, 5)), "no other node has to support the command");
        assert!(machine.apply(start(1, 0, 5)).changed);
        assert!(machine.apply(set(2)).changed);
        assert!(!machine.apply(set(1)).changed, "the version never decreases");
        machine.apply(set(3)).outcome.expect_err("no node supports it");
        assert_eq!(machine.cluster_version(), 2);
    }

    #[test]
    fn a_command_that_not_every_node_knows_is_not_admitted() {
        let mut machine = machine();
        let command = allocate("three");
        assert_eq!(command.needs_version(), 2);
        assert!(machine.apply(allocate("two")).changed);
        assert!(!machine.admits(&command), "two nodes, and the cluster is at version 1");
        assert!(cluster(2).admits(&command));
    }
}
