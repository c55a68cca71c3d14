//! How a type changes over its deploys. All of it is part of commands: changing a field needs a new one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use crate::{definition::TypeDefinition, rollout::Rollout};

/// By type id. A type that is not in it has the default.
pub type Evolutions = BTreeMap<u32, Arc<Evolution>>;

/// What the cluster knows of a type beside its definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evolution {
    /// What registration refuses.
    pub policy: Policy,
    /// Which version of the hosts runs which actors.
    pub rollout: Rollout,
    /// What hosts registered so far.
    pub history: SchemaHistory,
}

/// Which breaking changes are refused. Each refuses what the one before it does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Policy {
    /// None.
    None,
    /// Those after which encoded messages are misread.
    #[default]
    Wire,
    /// Those that change names or the JSON form.
    Json,
    /// Removals.
    Strict,
}

/// The schemas of a type: what its hosts' protos say, each known by a fingerprint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaHistory {
    /// Rises by one with each change, so that two nodes cannot overwrite each other's.
    pub revision: u64,
    /// Those that were admitted, oldest first.
    pub schemas: Vec<u64>,
    /// The one that counts where they contradict each other.
    pub current: u64,
    /// That of the current one, with the actions that only others have.
    pub interface: Interface,
}

/// Where a type meets its descriptors.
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
    /// Actions, and full names of fields and enum values, that are described only for the sake of other schemas.
    pub removed: BTreeSet<String>,
}

/// What an action takes and returns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    /// Full name of the request message; empty for JSON.
    pub input_type: String,
    /// Full name of the reply message; empty for JSON.
    pub output_type: String,
    /// True if it answers with a stream.
    pub streaming: bool,
}

/// The types of one registration that share a descriptor set.
#[derive(Clone, Debug, Default)]
pub struct TypeGroup {
    /// Each with its history as it is to be.
    pub types: Vec<(TypeDefinition, SchemaHistory)>,
    /// Empty if what is registered stays.
    pub descriptor_set: Vec<u8>,
}

impl Policy {
    /// As the command line writes it.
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
    /// Higher for newer schemas; `None` for one that was not admitted, or is forgotten.
    #[must_use]
    pub fn rank(&self, schema: u64) -> Option<usize> {
        self.schemas.iter().position(|known| *known == schema)
    }
}

impl Interface {
    /// What a definition says, which knows neither the state's version nor which actions stream.
    #[must_use]
    pub fn of(definition: &TypeDefinition) -> Self {
        let actions = definition.actions.iter().map(|(name, action)| {
            let (input_type, output_type) = (action.input_type.clone(), action.output_type.clone());
            (name.clone(), Signature { input_type, output_type, streaming: false })
        });
        Self {
            service: definition.service.clone(),
            state_type: definition.state_type.clone(),
            actions: actions.collect(),
            ..Self::default()
        }
    }

    /// Gives a definition this service, and these messages for the actions that both have.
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
