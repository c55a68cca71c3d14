//! The command that removes an actor type.

use std::sync::Arc;

use callboard_types::{CallError, ErrorKind, NodeId};
use serde::{Deserialize, Serialize};

use crate::machine::Machine;

/// Removes a type from its system, which frees the name for reuse. The proposer must first make sure that the store has
/// no data of the type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveType {
    /// The system.
    pub system: String,
    /// The name of the type. Removing an unknown type has no effect.
    pub name: String,
    /// The proposing node, which has checked that it has no host of the type. The type is removed even if this node is
    /// still listed as eligible for it, because the last node that had a host stays listed indefinitely.
    pub node: NodeId,
}

impl RemoveType {
    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        let Self { system, name, node } = self;
        let Some(types) = machine.systems.get_mut(system.as_str()) else {
            return Ok(false);
        };
        let Some(record) = types.get(name.as_str()) else {
            return Ok(false);
        };
        if let Some(other) = record.eligible.iter().find(|other| **other != node) {
            let text = format!(
                "node {other} has a host of type {name}, or was the last node to have such a host; nothing was \
                 removed. Stop the hosts of the type, and send the removal request to node {other}"
            );
            let address = machine.members.get(other).map(|member| member.address().to_string());
            let error = CallError::new(ErrorKind::IncompatibleType, text).with("node", other);
            return Err(error.with("address", address.unwrap_or_default()));
        }
        Arc::make_mut(&mut machine.evolutions).remove(&record.view.id);
        Arc::make_mut(&mut machine.queries).remove(&record.view.id);
        types.remove(name.as_str());
        machine.drop_unused_descriptors();
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::command::{
        Command,
        fixtures::{cluster, counter, offer, owners, view},
    };

    #[test]
    fn the_name_of_a_removed_type_can_be_reused() {
        let mut machine = cluster(1);
        machine.apply(offer(1, vec![counter(2)]));
        let before = view(&machine, "Counter").id;
        let remove = |node| {
            let system = "default".to_owned();
            let name = "Counter".to_owned();
            let node = NodeId(node);
            Command::RemoveType(RemoveType { system, name, node })
        };
        let error = machine.apply(remove(2)).outcome.expect_err("another node may have a host");
        assert_eq!(error.metadata["address"], "a:1");
        assert!(machine.apply(remove(1)).changed);
        assert!(!machine.apply(remove(1)).changed, "a repeated removal has no effect");
        assert!(machine.apply(offer(1, vec![counter(3)])).changed);
        assert_eq!(owners(&machine), [1; 3]);
        assert!(view(&machine, "Counter").id > before, "the new type has a new id");
    }
}
