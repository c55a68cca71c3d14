//! The cluster view: a node's local copy of the committed cluster metadata. Both planes read it.
//!
//! The control plane publishes a new `Arc<ClusterView>` on a watch channel after each change that it applies. The data
//! plane reads the latest view, and never waits for consensus to route a call.

use std::{collections::HashMap, sync::Arc};

use crate::{
    actor_id::ActorId,
    definition::{Kind, TypeDefinition},
    evolution::Evolutions,
    number::{Epoch, NodeId},
    queries::Queries,
    quota::Quotas,
    shard::{ShardId, shard_of},
};

/// One version of the cluster metadata.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    /// The version of this view, which increases with each change.
    pub version: u64,
    /// The cluster's id, a UUID generated at bootstrap. Empty until the first membership is known.
    pub cluster_id: String,
    /// The node that holds this copy.
    pub node: NodeId,
    /// The leader of the control plane, if one is known.
    pub leader: Option<NodeId>,
    /// The control plane's term.
    pub term: u64,
    /// The nodes, sorted by id.
    pub nodes: Vec<NodeView>,
    /// The names of the systems, sorted.
    pub systems: Vec<Arc<str>>,
    /// The types, sorted by system and name.
    pub types: Vec<Arc<TypeView>>,
    /// The position in `types` of each (system, type).
    pub index: TypeIndex,
    /// The quotas of the systems.
    pub quotas: Arc<Quotas>,
    /// Schemas, compatibility policies and rollouts of the types.
    pub evolutions: Arc<Evolutions>,
    /// False while any member is too old to support schema histories.
    pub supports_schema_history: bool,
    /// True while any member runs release 0.1.0-rc.1 (26fb2f1). That release includes the whole argument in the
    /// fingerprint of each call that a turn makes, so the other nodes must do the same.
    pub fingerprints_arguments: bool,
    /// True while a member does not support Raft command version 12. Such a node compares JSON arguments byte by byte,
    /// and would drop named timers from an actor's row.
    pub before_version_12: bool,
    /// The indexes, declared queries, projections and log settings of the types.
    pub queries: Arc<Queries>,
    /// True while a member does not support Raft command version 13. Such a node would not maintain indexes, and would
    /// drop the position of the log from an actor's row.
    pub before_version_13: bool,
    /// True while a member does not support Raft command version 14. Such a node cannot store releases or the status of a
    /// projection, would drop the next generation from an actor's row, and rejects changes over the payload limit.
    pub before_version_14: bool,
    /// True while a member does not support Raft command version 15. Such a node would repeat a step that is still
    /// running, and cannot read the late results in a journal.
    pub before_version_15: bool,
}

/// An index that finds a type by system and name without allocating a key.
#[derive(Clone, Debug, Default)]
pub struct TypeIndex(HashMap<Arc<str>, HashMap<Arc<str>, usize>>);

/// One node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeView {
    /// The node's id.
    pub id: NodeId,
    /// The address of the node's gateway, as host:port.
    pub address: String,
    /// The address at which other nodes reach the node, as host:port. Empty on a standalone node.
    pub peer_address: String,
    /// True if the node is a Raft voter.
    pub voter: bool,
    /// The node's committed state.
    pub state: NodeState,
}

/// The state of a node in the cluster metadata.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize,
)]
pub enum NodeState {
    /// The node is serving.
    #[default]
    Up,
    /// The node is moving its shards to other nodes and receives no new ones.
    Draining,
    /// The node's lease has expired, and the node owns no shards.
    Down,
}

/// One registered type.
#[derive(Debug, PartialEq, Eq)]
pub struct TypeView {
    /// The type's id. A cluster never reuses an id.
    pub id: u32,
    /// Its system.
    pub system: Arc<str>,
    /// Its name.
    pub name: Arc<str>,
    /// The type's definition.
    pub definition: TypeDefinition,
    /// The hash of its descriptor set; empty if it has none.
    pub descriptor_hash: Arc<str>,
    /// The descriptor set; empty if it has none.
    pub descriptor_set: Arc<[u8]>,
    /// The owner of each shard.
    pub shards: Arc<[ShardOwner]>,
}

/// The owner of a shard and its epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ShardOwner {
    /// The owner, or [`NodeId::ZERO`] if the shard is unassigned.
    pub node: NodeId,
    /// The shard's epoch, which is incremented each time the shard changes owner.
    pub epoch: Epoch,
    /// The node that receives the shard once the owner releases it, or [`NodeId::ZERO`] if no move is planned. The
    /// owner starts no new turns in a moving shard and releases it as soon as possible.
    ///
    /// This field is not serialized: snapshots store moves separately.
    #[serde(skip)]
    pub moving_to: NodeId,
}

impl ShardOwner {
    /// Creates an owner entry with no planned move.
    #[must_use]
    pub fn new(node: NodeId, epoch: Epoch) -> Self {
        Self { node, epoch, moving_to: NodeId::ZERO }
    }

    /// Returns true if the owner must release the shard.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        self.moving_to != NodeId::ZERO
    }
}

impl ClusterView {
    /// Finds a node.
    #[must_use]
    pub fn node_of(&self, id: NodeId) -> Option<&NodeView> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Finds a type.
    #[must_use]
    pub fn type_of(&self, system: &str, actor_type: &str) -> Option<&Arc<TypeView>> {
        self.position_of(system, actor_type).map(|at| &self.types[at])
    }

    /// Returns true if the type is registered and marks this action as internal.
    #[must_use]
    pub fn is_internal(&self, system: &str, actor_type: &str, action: &str) -> bool {
        let type_view = self.type_of(system, actor_type);
        type_view.is_some_and(|it| it.definition.annotations.internal.contains(action))
    }

    /// Returns the position of a type in `types`.
    #[must_use]
    pub fn position_of(&self, system: &str, actor_type: &str) -> Option<usize> {
        self.index.0.get(system)?.get(actor_type).copied()
    }

    /// Returns true if the system exists.
    #[must_use]
    pub fn has_system(&self, system: &str) -> bool {
        self.systems.binary_search_by(|name| name.as_ref().cmp(system)).is_ok()
    }

    /// Sorts the types and rebuilds the index. The publisher calls this at most once per version.
    pub fn set_types(&mut self, mut types: Vec<Arc<TypeView>>) {
        types.sort_by(|a, b| (&a.system, &a.name).cmp(&(&b.system, &b.name)));
        self.index = TypeIndex::default();
        for (at, view) in types.iter().enumerate() {
            let by_name = self.index.0.entry(Arc::clone(&view.system)).or_default();
            by_name.insert(Arc::clone(&view.name), at);
        }
        self.types = types;
    }
}

impl TypeView {
    /// Returns the shard of a key. For a pooled type, instance N belongs to shard N.
    ///
    /// # Panics
    /// If the type has no shards, which registration rules out.
    #[must_use]
    pub fn shard_of(&self, key: &str) -> u32 {
        let count = u32::try_from(self.shards.len()).expect("at most SHARDS_MAX shards");
        self.instance_of(key).unwrap_or_else(|| shard_of(key, count))
    }

    /// Returns the instance number if the type is a pool and the key is the canonical decimal number of one of its
    /// instances.
    #[must_use]
    pub fn instance_of(&self, key: &str) -> Option<u32> {
        if self.definition.kind != Kind::Pooled || (key.len() > 1 && key.starts_with('0')) {
            return None;
        }
        let digits = key.bytes().all(|byte| byte.is_ascii_digit());
        let number = key.parse().ok().filter(|_| digits)?;
        ((number as usize) < self.shards.len()).then_some(number)
    }

    /// Returns the shard for a precomputed [`key_hash`](crate::shard::key_hash). Not valid for pools.
    ///
    /// # Panics
    /// As [`shard_of`](Self::shard_of).
    #[must_use]
    pub fn shard_of_hash(&self, hash: u64) -> u32 {
        let shard = hash % self.shards.len() as u64;
        u32::try_from(shard).expect("at most SHARDS_MAX shards")
    }

    /// Returns the id of an actor of this type.
    #[must_use]
    pub fn actor_id(&self, key: &str) -> ActorId {
        ActorId {
            system: Arc::clone(&self.system),
            actor_type: Arc::clone(&self.name),
            key: key.into(),
        }
    }

    /// Returns the id of a shard of this type.
    #[must_use]
    pub fn shard_id(&self, number: u32) -> ShardId {
        ShardId { system: Arc::clone(&self.system), actor_type: Arc::clone(&self.name), number }
    }
}
