//! The command that registers a host's actor types with their internal actions and JSON schemas.

use callboard_types::{CallError, ErrorKind, annotations::Annotations};
use serde::{Deserialize, Serialize};

use super::TypesEvolved;
use crate::machine::Machine;

/// A [`TypesEvolved`] registration plus annotations. The annotations are a separate field because the encoding of a
/// definition does not include them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypesAnnotated {
    /// The registration. A group without schema histories leaves the histories of its types unchanged.
    pub types: TypesEvolved,
    /// The annotations of each type, in the order of the groups.
    pub annotations: Vec<Annotations>,
}

impl TypesAnnotated {
    /// Creates the command by moving the annotations out of the definitions.
    #[must_use]
    pub fn new(mut types: TypesEvolved) -> Self {
        let definitions = types.definitions_mut();
        let annotations = definitions.map(|one| std::mem::take(&mut one.annotations)).collect();
        Self { types, annotations }
    }

    pub(super) fn run(mut self, machine: &mut Machine) -> Result<bool, CallError> {
        if self.annotations.len() != self.types.definitions_mut().count() {
            let text = "a registration must have annotations for each of its types";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        for (definition, annotations) in self.types.definitions_mut().zip(self.annotations) {
            definition.annotations = annotations;
        }
        self.types.run(machine)
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::{Action, TypeDefinition};

    use super::*;
    use crate::{
        machine::{
            Command,
            command::fixtures::{cluster, counter, offer, offer_with, view},
            stored::Stored,
        },
        raft::codec,
    };

    fn with_close(internal: bool) -> TypeDefinition {
        let mut definition = counter(1);
        definition.actions.insert("close".into(), Action::default());
        definition.annotations.internal.extend(internal.then(|| "close".to_owned()));
        definition
    }

    /// Returns the command as a follower receives it, after encoding and decoding.
    fn annotated(definition: TypeDefinition) -> Command {
        let Command::TypesOfferedWith(offered) = offer_with(1, vec![definition]) else {
            unreachable!()
        };
        let types = TypesEvolved { groups: vec![(offered, Vec::new())] };
        let command = Command::TypesAnnotated(TypesAnnotated::new(types));
        codec::decode(&codec::encode(&command)).expect("a command")
    }

    #[test]
    fn an_action_stays_internal_until_a_host_registers_it_as_public() {
        let is_internal = |machine: &Machine| {
            view(machine, "Counter").definition.annotations.internal.contains("close")
        };
        let mut machine = cluster(1);
        assert!(machine.apply(annotated(with_close(true))).changed);
        assert!(is_internal(&Stored::from(&machine).into()));
        assert!(machine.apply(offer(1, vec![counter(1)])).changed);
        assert!(is_internal(&machine), "a host without the action does not make it public");
        assert!(machine.apply(offer(1, vec![with_close(false)])).changed);
        assert!(!is_internal(&machine));
        assert!(!cluster(2).admits(&annotated(with_close(true))), "older nodes would ignore it");
    }
}
