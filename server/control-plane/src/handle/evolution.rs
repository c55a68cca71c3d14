//! Schemas, compatibility policies and rollouts of types.

use callboard_types::{CallError, evolution::TypeGroup};

use super::Handle;
use crate::machine::{
    Command,
    command::{ChangeEvolution, TypesEvolved, TypesOfferedWith},
};

impl Handle {
    /// [`register_types`](Self::register_types), with the history of each type's schemas.
    ///
    /// # Errors
    /// As there; `DescriptorChanged` if a history was made from a view that is no longer the newest.
    pub async fn evolve_types(
        &self,
        system: &str,
        groups: Vec<TypeGroup>,
    ) -> Result<u64, CallError> {
        let groups = groups.into_iter().map(|group| {
            let (types, histories) = group.types.into_iter().unzip();
            (
                TypesOfferedWith::new(self.registration(system, types, &group.descriptor_set)),
                histories,
            )
        });
        let command = Command::TypesEvolved(TypesEvolved { groups: groups.collect() });
        self.propose_unless_so(command).await
    }

    /// Changes the policy or the rollout of a type. This node's view shows it afterwards.
    pub(crate) async fn change_evolution(&self, change: ChangeEvolution) -> Result<(), CallError> {
        let command = Command::ChangeEvolution(change);
        self.proposer.check_admitted(&command)?;
        self.proposer.propose(&command).await.map(drop)
    }
}
