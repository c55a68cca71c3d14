//! Schema history, compatibility policy and rollout of an actor type. These types are part of Raft commands, so
//! changing a field requires a new command.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use crate::{definition::TypeDefinition, rollout::Rollout};

/// The evolution of each actor type, by type id. A missing entry means the default.
pub type Evolutions = BTreeMap<u32, Arc<Evolution>>;

/// The versioning data that the cluster stores for a type in addition to its definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evolution {
    /// The breaking changes that registration rejects.
    pub policy: Policy,
    /// The assignment of actors to host versions.
    pub rollout: Rollout,
    /// The schemas that hosts have registered.
    pub history: SchemaHistory,
}

/// Which breaking changes are rejected. Each level also rejects everything that the previous level rejects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Policy {
    /// Rejects nothing.
    None,
    /// Rejects changes that would cause encoded messages to be misread.
    #[default]
    Wire,
    /// Also rejects changes to names or to the JSON form.
    Json,
    /// Also rejects removals.
    Strict,
}

/// The schemas that a type's hosts have registered, each identified by a fingerprint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaHistory {
    /// A counter that is incremented with each change, so that concurrent updates from two nodes cannot overwrite each
    /// other.
    pub revision: u64,
    /// The fingerprints of the accepted schemas, oldest first.
    pub schemas: Vec<u64>,
    /// The fingerprint of the schema that takes precedence when schemas conflict.
    pub current: u64,
    /// The interface of the current schema, plus the actions that only other schemas have.
    pub interface: Interface,
}

/// The mapping from a type's state and actions to the messages in its descriptors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interface {
    /// Full name of the service; empty if there is none.
    pub service: String,
    /// Full name of the state's message; empty for JSON.
    pub state_type: String,
    /// The state's version; 0 for none.
    pub state_version: u32,
    /// The actions by name.
    pub actions: BTreeMap<String, Signature>,
    /// The actions, fields and enum values that the current schema has removed but other schemas still use. Fields and
    /// enum values are listed by full name.
    pub removed: BTreeSet<String>,
}

/// The request and reply types of an action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    /// Full name of the request message; empty for JSON.
    pub input_type: String,
    /// Full name of the reply message; empty for JSON.
    pub output_type: String,
    /// True if the action replies with a stream.
    pub streaming: bool,
}

/// The types of one registration that share a descriptor set.
#[derive(Clone, Debug, Default)]
pub struct TypeGroup {
    /// Each type with its updated schema history.
    pub types: Vec<(TypeDefinition, SchemaHistory)>,
    /// The descriptor set, or empty to keep the registered one.
    pub descriptor_set: Vec<u8>,
}

impl Policy {
    /// Returns the name that the command line uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Wire => "wire",
            Self::Json => "json",
            Self::Strict => "strict",
        }
    }
}

impl SchemaHistory {
    /// Returns the schema's position, which is higher for newer schemas. Returns `None` if the schema is not in the
    /// history.
    #[must_use]
    pub fn rank(&self, schema: u64) -> Option<usize> {
        self.schemas.iter().position(|known| *known == schema)
    }
}

impl Interface {
    /// Builds the interface of a definition. Definitions do not record the state's version or which actions stream, so
    /// those fields get defaults.
    #[must_use]
    pub fn of(definition: &TypeDefinition) -> Self {
        let actions = definition.actions.iter().map(|(name, action)| {
            let input_type = action.input_type.clone();
            let output_type = action.output_type.clone();
            (name.clone(), Signature { input_type, output_type, streaming: false })
        });
        Self {
            service: definition.service.clone(),
            state_type: definition.state_type.clone(),
            actions: actions.collect(),
            ..Self::default()
        }
    }

    /// Copies the service name into `definition`. Also copies the message types of each action that is in both this
    /// interface and the definition.
    pub fn apply_to(&self, definition: &mut TypeDefinition) {
        definition.service.clone_from(&self.service);
        for (name, action) in &mut definition.actions {
            if let Some(signature) = self.actions.get(name) {
                action.input_type.clone_from(&signature.input_type);
                action.output_type.clone_from(&signature.output_type);
            }
        }
    }
}
