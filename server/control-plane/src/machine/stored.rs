//! The state machine as plain data without shared parts, ready to be written to a snapshot.

use std::{collections::BTreeMap, sync::Arc};

use callboard_types::{
    Access, Amounts, Millis, NodeId, ShardOwner, TypeDefinition, TypeSettings, TypeView,
    access::{ApiKey, Rule},
    annotations::Annotations,
    evolution::Evolutions,
    queries::Queries,
};
use serde::{Deserialize, Serialize};

use super::{
    Machine, Member, TypeRecord,
    schedules::{Schedules, stored::StoredSchedules},
};

/// The parts of a state machine. The encoding of each part is frozen, so new data needs a new part.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    pub(crate) core: StoredCore,
    /// The settings of the types that have any, by type id. An encoded definition does not include them.
    pub(crate) settings: Vec<(u32, TypeSettings)>,
    pub(crate) schedules: StoredSchedules,
    /// The ids of completed schedule requests, each with its time.
    pub(crate) requests: Vec<(Millis, u128)>,
    pub(crate) keys: Vec<ApiKey>,
    pub(crate) rules: Vec<Rule>,
    /// The quotas, by system.
    pub(crate) quotas: Vec<(String, Amounts)>,
    pub(crate) evolutions: Evolutions,
    /// The annotations of the types that have any, by type id.
    pub(crate) annotations: Vec<(u32, Annotations)>,
    pub(crate) queries: Queries,
}

/// The members, systems, types and shards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredCore {
    cluster_id: String,
    pub(crate) cluster_version: u32,
    members: Vec<StoredMember>,
    next_node_id: u64,
    next_type_id: u32,
    systems: Vec<StoredSystem>,
    descriptors: Vec<(String, Vec<u8>)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredMember {
    node: NodeId,
    address: String,
    peer_address: String,
    folder_id: String,
    incarnation: u64,
    up: bool,
    draining: bool,
    commands: (u32, u32),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredSystem {
    name: String,
    types: Vec<StoredType>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredType {
    id: u32,
    definition: TypeDefinition,
    descriptor_hash: String,
    shards: Vec<ShardOwner>,
    /// The moving shards, as (shard, destination). An encoded owner does not include the destination.
    moves: Vec<(u32, NodeId)>,
    eligible: Vec<NodeId>,
}

impl From<&Machine> for Stored {
    fn from(machine: &Machine) -> Self {
        let default = TypeSettings::default();
        let configured = machine.types().filter(|view| view.definition.settings != default);
        let annotated = machine.types().filter(|view| !view.definition.annotations.is_empty());
        let quotas = machine.quotas.iter();
        Self {
            core: machine.into(),
            settings: configured.map(|it| (it.id, it.definition.settings.clone())).collect(),
            schedules: (&machine.schedules).into(),
            requests: machine.schedules.requests(),
            keys: machine.access.keys().cloned().collect(),
            rules: machine.access.rules().map(|rule| Rule::clone(rule)).collect(),
            quotas: quotas.map(|(system, limits)| (system.to_string(), *limits)).collect(),
            evolutions: Evolutions::clone(&machine.evolutions),
            queries: Queries::clone(&machine.queries),
            annotations: annotated.map(|it| (it.id, it.definition.annotations.clone())).collect(),
        }
    }
}

impl From<&Machine> for StoredCore {
    fn from(machine: &Machine) -> Self {
        let systems = machine.systems.iter().map(|(name, types)| StoredSystem {
            name: name.to_string(),
            types: types.values().map(StoredType::from).collect(),
        });
        let descriptors = machine.descriptors.iter();
        Self {
            cluster_id: machine.cluster_id.to_string(),
            cluster_version: machine.cluster_version,
            members: machine.members().map(StoredMember::from).collect(),
            next_node_id: machine.next_node_id,
            next_type_id: machine.next_type_id,
            systems: systems.collect(),
            descriptors: descriptors.map(|(hash, set)| (hash.to_string(), set.to_vec())).collect(),
        }
    }
}

impl From<(NodeId, &Member)> for StoredMember {
    fn from((node, member): (NodeId, &Member)) -> Self {
        Self {
            node,
            address: member.address.to_string(),
            peer_address: member.peer_address.to_string(),
            folder_id: member.data_dir_id.to_string(),
            incarnation: member.incarnation,
            up: member.up,
            draining: member.draining,
            commands: member.commands,
        }
    }
}

impl From<StoredMember> for Member {
    fn from(stored: StoredMember) -> Self {
        Self {
            address: stored.address.into(),
            peer_address: stored.peer_address.into(),
            data_dir_id: stored.folder_id.into(),
            incarnation: stored.incarnation,
            up: stored.up,
            draining: stored.draining,
            commands: stored.commands,
        }
    }
}

impl From<&TypeRecord> for StoredType {
    fn from(record: &TypeRecord) -> Self {
        let moving = (0_u32..).zip(&*record.view.shards).filter(|(_, shard)| shard.is_moving());
        Self {
            id: record.view.id,
            definition: record.view.definition.clone(),
            descriptor_hash: record.view.descriptor_hash.to_string(),
            shards: record.view.shards.to_vec(),
            moves: moving.map(|(number, shard)| (number, shard.moving_to)).collect(),
            eligible: record.eligible.iter().copied().collect(),
        }
    }
}

impl From<Stored> for Machine {
    fn from(stored: Stored) -> Self {
        let Stored { core, keys, rules, quotas, evolutions, .. } = stored;
        let mut annotations: BTreeMap<u32, Annotations> = stored.annotations.into_iter().collect();
        let mut settings: BTreeMap<u32, TypeSettings> = stored.settings.into_iter().collect();
        let schedules = Schedules::from(stored.schedules).with_requests(stored.requests);
        let descriptors: BTreeMap<Arc<str>, Arc<[u8]>> =
            core.descriptors.into_iter().map(|(hash, set)| (hash.into(), set.into())).collect();
        let mut systems = BTreeMap::new();
        for system in core.systems {
            let name: Arc<str> = system.name.into();
            let records: BTreeMap<Arc<str>, TypeRecord> = system
                .types
                .into_iter()
                .map(|mut stored| {
                    stored.definition.settings = settings.remove(&stored.id).unwrap_or_default();
                    stored.definition.annotations =
                        annotations.remove(&stored.id).unwrap_or_default();
                    let record = stored.into_record(&name, &descriptors);
                    (Arc::clone(&record.view.name), record)
                })
                .collect();
            systems.insert(name, records);
        }
        Self {
            cluster_id: core.cluster_id.into(),
            cluster_version: core.cluster_version,
            members: core.members.into_iter().map(|one| (one.node, one.into())).collect(),
            next_node_id: core.next_node_id,
            systems,
            descriptors,
            next_type_id: core.next_type_id,
            schedules,
            evolutions: Arc::new(evolutions),
            queries: Arc::new(stored.queries),
            access: Arc::new(Access::new(keys, rules)),
            quotas: Arc::new(
                quotas.into_iter().map(|(name, limits)| (name.into(), limits)).collect(),
            ),
        }
    }
}

impl StoredType {
    fn into_record(
        self,
        system: &Arc<str>,
        descriptors: &BTreeMap<Arc<str>, Arc<[u8]>>,
    ) -> TypeRecord {
        let (descriptor_hash, descriptor_set) =
            descriptors.get_key_value(self.descriptor_hash.as_str()).map_or_else(
                || ("".into(), Arc::new([]) as _),
                |(hash, set)| (Arc::clone(hash), Arc::clone(set)),
            );
        let mut shards = self.shards;
        for (number, to) in self.moves {
            if let Some(shard) = shards.get_mut(number as usize) {
                shard.moving_to = to;
            }
        }
        let view = TypeView {
            id: self.id,
            system: Arc::clone(system),
            name: self.definition.name.as_str().into(),
            definition: self.definition,
            descriptor_hash,
            descriptor_set,
            shards: shards.into(),
        };
        TypeRecord { view: Arc::new(view), eligible: self.eligible.into_iter().collect() }
    }
}

#[cfg(test)]
mod tests;
