//! The command that registers a host's actor types with their schema histories.

use callboard_types::{
    CallError, ErrorKind, TypeDefinition,
    evolution::{Evolution, SchemaHistory},
};
use serde::{Deserialize, Serialize};

use super::TypesOfferedWith;
use crate::machine::Machine;

/// Several [`TypesOfferedWith`] registrations, applied atomically. The proposer has already checked and merged the
/// descriptors. The state machine rejects the command if another registration has changed a schema history since the
/// proposer read that history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypesEvolved {
    /// The groups of types that share descriptors. Each group has one schema history per type, in the same order. A
    /// history is either the current one or its next revision.
    pub groups: Vec<(TypesOfferedWith, Vec<SchemaHistory>)>,
}

impl TypesEvolved {
    pub(super) fn definitions_mut(&mut self) -> impl Iterator<Item = &mut TypeDefinition> {
        self.groups.iter_mut().flat_map(|(offered, _)| &mut offered.registration.types)
    }

    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        // Work on a copy, so that an error in any group leaves the state unchanged.
        let mut next = machine.clone();
        let mut changed = false;
        let mut evolved = Vec::new();
        for (offered, histories) in self.groups {
            let system = offered.registration.system.clone();
            let names: Vec<String> =
                offered.registration.types.iter().map(|it| it.name.clone()).collect();
            changed |= offered.run(&mut next)?;
            for (name, history) in names.iter().zip(histories) {
                let (id, before) = next.evolution_of(&system, name)?;
                if history == before.history {
                    continue;
                }
                if history.revision != before.history.revision + 1 {
                    let text =
                        format!("another host registered type {name} at the same time; try again");
                    return Err(CallError::new(ErrorKind::DescriptorChanged, text));
                }
                let policy = before.policy;
                let rollout = before.rollout.clone();
                evolved.push((id, Evolution { policy, rollout, history }));
            }
        }
        changed |= next.set_evolutions(evolved)?;
        *machine = next;
        Ok(changed)
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::NodeId;

    use super::*;
    use crate::machine::command::{
        Command, RemoveType,
        fixtures::{cluster, counter, offer_with},
    };

    fn evolved(revision: u64, schema: u32) -> Command {
        let definition = TypeDefinition { mailbox_limit: schema, ..counter(1) };
        let Command::TypesOfferedWith(offered) = offer_with(1, vec![definition]) else {
            unreachable!()
        };
        let history =
            SchemaHistory { revision, current: schema.into(), ..SchemaHistory::default() };
        Command::TypesEvolved(TypesEvolved { groups: vec![(offered, vec![history])] })
    }

    #[test]
    fn a_second_registration_based_on_the_same_revision_is_rejected() {
        let mut machine = cluster(1);
        assert!(machine.apply(evolved(1, 7)).changed);
        let before = machine.clone();
        assert_eq!(machine.apply(evolved(1, 7)).outcome, Ok(()), "a repetition");
        let error = machine
            .apply(evolved(1, 8))
            .outcome
            .expect_err("it would overwrite the first registration");
        assert_eq!((error.kind, &machine), (ErrorKind::DescriptorChanged, &before));
        assert!(machine.apply(evolved(2, 8)).changed);
        let remove =
            RemoveType { system: "default".into(), name: "Counter".into(), node: NodeId(1) };
        machine.apply(Command::RemoveType(remove));
        assert!(machine.evolutions().is_empty(), "the history is removed with its type");
    }
}
