//! The command that changes the compatibility policy or the rollout of a type.

use std::{collections::BTreeMap, sync::Arc};

use callboard_types::{
    CallError, ErrorKind,
    evolution::{Evolution, Policy},
    rollout::{Keys, Rollout},
};
use serde::{Deserialize, Serialize};

use crate::machine::{EVOLUTIONS_BYTES_MAX, Machine, limit_reached};

/// An operator's change to the compatibility policy or the rollout of one type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeEvolution {
    /// The system.
    pub system: String,
    /// The name of the actor type.
    pub name: String,
    /// The change to apply.
    pub change: EvolutionChange,
}

/// A change to a type's compatibility policy or rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EvolutionChange {
    /// Sets the policy.
    Policy(Policy),
    /// Replaces the rollout weights, given as a percentage for each version.
    Weights(BTreeMap<String, u32>),
    /// Pins actors to a version.
    Pin(Keys, String),
    /// Removes a pin.
    Unpin(Keys),
    /// Removes all weights and pins.
    ClearRollout,
}

impl ChangeEvolution {
    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        let (id, before) = machine.evolution_of(&self.system, &self.name)?;
        let mut next = Evolution::clone(&before);
        match self.change {
            EvolutionChange::Policy(policy) => next.policy = policy,
            EvolutionChange::Weights(percents) => next.rollout.set_weights(&percents)?,
            EvolutionChange::Pin(keys, version) => next.rollout.pin(keys, version)?,
            EvolutionChange::Unpin(keys) => next.rollout.unpin(&keys),
            EvolutionChange::ClearRollout => next.rollout = Rollout::default(),
        }
        machine.set_evolutions(Vec::from_iter((next != *before).then_some((id, next))))
    }
}

impl Machine {
    /// Returns the id of a type and its evolution state (policy, schema history and rollout).
    pub(super) fn evolution_of(
        &self,
        system: &str,
        name: &str,
    ) -> Result<(u32, Arc<Evolution>), CallError> {
        let Some(record) = self.systems.get(system).and_then(|types| types.get(name)) else {
            let text = format!(
                "no host registered type {name} in system {system}; start a host of the type, or check the type's \
                 name"
            );
            return Err(CallError::new(ErrorKind::UnknownType, text));
        };
        Ok((record.view.id, self.evolutions.get(&record.view.id).cloned().unwrap_or_default()))
    }

    /// Stores the given evolution states by type id. Stores none of them if the total would exceed the size limit.
    /// Returns true if `changed` is not empty.
    pub(super) fn set_evolutions(
        &mut self,
        changed: Vec<(u32, Evolution)>,
    ) -> Result<bool, CallError> {
        if changed.is_empty() {
            return Ok(false);
        }
        let mut evolutions = BTreeMap::clone(&self.evolutions);
        evolutions.extend(changed.into_iter().map(|(id, evolution)| (id, Arc::new(evolution))));
        if evolutions.values().map(|evolution| estimated_bytes(evolution)).sum::<usize>()
            > EVOLUTIONS_BYTES_MAX
        {
            return Err(limit_reached(
                "bytes of schema histories and rollouts",
                EVOLUTIONS_BYTES_MAX,
            ));
        }
        self.evolutions = Arc::new(evolutions);
        Ok(true)
    }
}

/// Estimates the size in a snapshot of the parts of an [`Evolution`] that can be large.
fn estimated_bytes(Evolution { rollout, history, .. }: &Evolution) -> usize {
    let interface = &history.interface;
    let actions =
        interface.actions.iter().flat_map(|(name, it)| [name, &it.input_type, &it.output_type]);
    let pins = rollout.pins().iter().flat_map(|(keys, version)| [&keys.key, version]);
    let names = actions.chain(pins).chain(&interface.removed);
    names.chain([&interface.service, &interface.state_type]).map(|name| name.len() + 2).sum()
}
