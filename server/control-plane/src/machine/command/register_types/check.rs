//! Validates a registration of actor types.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use callboard_types::{CallError, ErrorKind, Kind, TypeDefinition, limits};

use super::RegisterTypes;
use crate::machine::{
    DEFINITION_BYTES_MAX, Machine, REGISTERED_BYTES_MAX, TYPES_MAX, TypeRecord, limit_reached,
};

/// The maximum size of one shard's owner record in a snapshot, in bytes.
const SHARD_BYTES: usize = 20;
/// The maximum size of a definition excluding its names, in bytes.
const FIXED_BYTES: usize = 64;

impl RegisterTypes {
    /// Validates the registration and returns the definitions as they will be stored. Any invalid part rejects the
    /// whole registration.
    pub(super) fn check(&self, machine: &Machine) -> Result<Vec<TypeDefinition>, CallError> {
        let Some(known) = machine.systems.get(self.system.as_str()) else {
            return Err(CallError::new(
                ErrorKind::UnknownSystem,
                format!(
                    "there is no system \"{}\"; create it first, or register the types in an existing system",
                    self.system.escape_debug()
                ),
            ));
        };
        if self.types.is_empty() || self.types.len() > limits::REGISTER_TYPES_MAX {
            return Err(CallError::new(
                ErrorKind::InvalidArgument,
                format!(
                    "a registration must contain 1 to {} types; this one has {}",
                    limits::REGISTER_TYPES_MAX,
                    self.types.len()
                ),
            ));
        }
        self.check_descriptors(machine)?;
        let mut seen = BTreeSet::new();
        let mut normalized = Vec::with_capacity(self.types.len());
        for definition in &self.types {
            if !seen.insert(definition.name.as_str()) {
                return Err(CallError::new(
                    ErrorKind::InvalidArgument,
                    format!("type {} appears twice in one registration", definition.name),
                ));
            }
            normalized.push(check_type(known, definition)?);
        }
        let new = seen.iter().filter(|name| !known.contains_key(**name)).count();
        let count: usize = machine.systems.values().map(BTreeMap::len).sum();
        if count + new > TYPES_MAX {
            return Err(limit_reached("types", TYPES_MAX));
        }
        self.check_budget(machine, known, &normalized)?;
        Ok(normalized)
    }

    fn check_descriptors(&self, machine: &Machine) -> Result<(), CallError> {
        let Some(set) = &self.descriptor_set else {
            return Ok(());
        };
        if set.bytes.len() > limits::DESCRIPTOR_SET_BYTES_MAX {
            return Err(CallError::new(
                ErrorKind::InvalidArgument,
                format!(
                    "a descriptor set may have at most {} bytes; this one has {}. Register only the files \
                         that the types need",
                    limits::DESCRIPTOR_SET_BYTES_MAX,
                    set.bytes.len()
                ),
            ));
        }
        // Without this check, a hash collision could attach one host's descriptors to another system's types.
        if machine.descriptors.get(set.hash.as_str()).is_some_and(|known| **known != *set.bytes) {
            return Err(CallError::new(
                ErrorKind::InvalidArgument,
                "this protobuf descriptor set has the same hash as a different set that is already registered; \
                 change a comment in one of the .proto files and register again",
            ));
        }
        Ok(())
    }

    /// Checks the total size of all registrations, which must fit in every node's memory. For simplicity, data that
    /// this registration would replace still counts toward the total.
    fn check_budget(
        &self,
        machine: &Machine,
        known: &BTreeMap<Arc<str>, TypeRecord>,
        normalized: &[TypeDefinition],
    ) -> Result<(), CallError> {
        let new =
            normalized.iter().filter(|definition| !known.contains_key(definition.name.as_str()));
        let new: usize = new.map(stored_bytes).sum();
        let set = self.descriptor_set.as_ref();
        let set = set.filter(|set| !machine.descriptors.contains_key(set.hash.as_str()));
        let added_bytes = new + set.map_or(0, |set| set.bytes.len());
        if added_bytes == 0 {
            // The common case: another host has already registered the same types.
            return Ok(());
        }
        let sets: usize = machine.descriptors.values().map(|set| set.len()).sum();
        let definitions: usize = machine.types().map(|view| stored_bytes(&view.definition)).sum();
        if sets + definitions + added_bytes > REGISTERED_BYTES_MAX {
            return Err(limit_reached("bytes of definitions", REGISTERED_BYTES_MAX));
        }
        Ok(())
    }
}

/// Validates one definition and checks that it is compatible with the type registered under the same name.
fn check_type(
    known: &BTreeMap<Arc<str>, TypeRecord>,
    definition: &TypeDefinition,
) -> Result<TypeDefinition, CallError> {
    let mut normalized = definition.clone();
    let registered = known.get(definition.name.as_str()).map(|record| &record.view);
    if let Some(view) = registered {
        // The shard count cannot change, or lookups of stored actors would go to the wrong shard.
        normalized.shards = view.definition.shards;
    } else if normalized.kind == Kind::Named {
        normalized.shards = 1;
    } else if let Some(pool) = normalized.settings.pool {
        // Each pool instance gets its own shard, so that the instances spread across the nodes.
        normalized.shards = pool.max;
    }
    normalized.validate()?;
    if definition_bytes(&normalized) > DEFINITION_BYTES_MAX {
        let text = format!(
            "the definition of type {} takes {} bytes, which exceeds the limit of {DEFINITION_BYTES_MAX}",
            normalized.name,
            definition_bytes(&normalized)
        );
        return Err(
            CallError::new(ErrorKind::InvalidArgument, text).with("limit", DEFINITION_BYTES_MAX)
        );
    }
    if let Some(view) = registered {
        let has_action = |action: &str| definition.actions.contains_key(action);
        normalized.annotations.keep_internal(&view.definition.annotations, has_action);
    }
    match registered.and_then(|view| view.definition.conflict_with(&normalized)) {
        Some(conflict) => {
            Err(CallError::new(ErrorKind::IncompatibleType, conflict)
                .with("type", &definition.name))
        }
        None => Ok(normalized),
    }
}

/// Estimates the size of a type in a snapshot.
fn stored_bytes(definition: &TypeDefinition) -> usize {
    definition_bytes(definition) + definition.annotations.size()
}

/// Estimates the size of a type excluding its annotations, which have their own limit.
fn definition_bytes(definition: &TypeDefinition) -> usize {
    let actions = definition
        .actions
        .iter()
        .map(|(name, action)| name.len() + action.input_type.len() + action.output_type.len() + 8);
    let names = definition.name.len() + definition.state_type.len() + definition.service.len();
    let settings = &definition.settings;
    let timers = settings.timers.iter().map(|timer| timer.action.len() + 8);
    let subscriptions =
        settings.subscriptions.iter().map(|one| one.channel.len() + one.action.len() + 8);
    let settings = timers.sum::<usize>() + subscriptions.sum::<usize>();
    names
        + actions.sum::<usize>()
        + settings
        + definition.shards as usize * SHARD_BYTES
        + FIXED_BYTES
}
