//! Schemas, compatibility policies and rollouts of types.

use callboard_types::{CallError, evolution::TypeGroup};

use super::Handle;
use crate::machine::{
    Command,
    command::{ChangeEvolution, TypesAnnotated, TypesEvolved, TypesOfferedWith},
};

impl Handle {
    /// Like [`register_types`](Self::register_types), but also records each type's schema history.
    ///
    /// # Errors
    /// The errors of `register_types`, or `DescriptorChanged` if a history was built from an outdated view.
    pub async fn evolve_types(
        &self,
        system: &str,
        groups: Vec<TypeGroup>,
    ) -> Result<u64, CallError> {
        let mut is_annotated = false;
        let groups = groups.into_iter().map(|group| {
            let (mut types, histories): (Vec<_>, _) = group.types.into_iter().unzip();
            is_annotated |= self.retain_supported_annotations(&mut types);
            (
                TypesOfferedWith::new(self.registration(system, types, &group.descriptor_set)),
                histories,
            )
        });
        let types = TypesEvolved { groups: groups.collect() };
        let command = match is_annotated {
            true => Command::TypesAnnotated(TypesAnnotated::new(types)),
            false => Command::TypesEvolved(types),
        };
        self.propose_if_needed(command).await
    }

    /// Changes the policy or the rollout of a type. On return, this node's view contains the change.
    pub(crate) async fn change_evolution(&self, change: ChangeEvolution) -> Result<(), CallError> {
        let command = Command::ChangeEvolution(change);
        self.proposer.check_admitted(&command)?;
        self.proposer.propose(&command).await.map(drop)
    }
}
