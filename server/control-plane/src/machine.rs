//! The cluster metadata, as a pure replicated state machine: `apply(Command) -> Applied`.
//!
//! Every node applies the same commands in the same order and so has the same state. Nothing here reads a clock,
//! generates a random number or iterates in an order that differs between processes: commands carry times and ids. The
//! `raft` module owns the node's only instance and calls it from one task.

pub mod command;
pub mod member;
pub mod placement;
pub mod schedules;
pub mod stored;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use callboard_types::{
    Access, CallError, ErrorKind, NodeId, Quotas, TypeView, evolution::Evolutions, queries::Queries,
};
pub use command::Command;
pub use member::Member;

use member::Members;
use schedules::{ChangeResult, Schedules};

/// The lowest and highest command version that this release can apply. See [`Command::needs_version`].
pub const COMMAND_VERSIONS: (u32, u32) = (1, 15);

/// The maximum number of nodes. Every node keeps all of them in memory, with a connection to each.
pub const NODES_MAX: usize = 1_000;
/// The maximum number of systems. Their list must fit in one message.
pub const SYSTEMS_MAX: usize = 10_000;
/// The maximum number of types. Every node keeps all of them in memory and in each snapshot.
pub const TYPES_MAX: usize = 20_000;
/// The maximum size of one type definition, in bytes. The limit allows for 256 actions with 128-byte names and two
/// message names each.
pub const DEFINITION_BYTES_MAX: usize = 256 * 1024;
/// The maximum total size of all definitions, shard tables and descriptor sets. Every node keeps them in memory, and a
/// snapshot of them must fit the limit for transfers between nodes.
pub const REGISTERED_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The maximum total size of all schema histories and rollouts, which are also kept in memory and in snapshots.
pub const EVOLUTIONS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The system that exists from the start.
pub const DEFAULT_SYSTEM: &str = "default";

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// True if the state changed. A rejected command changes nothing.
    pub changed: bool,
    /// `Ok`, or the reason why the command was rejected.
    pub outcome: Result<(), CallError>,
    /// The result of each change in a schedule command. The proposer cannot read these from the cluster view, because
    /// views do not contain schedules.
    pub results: Vec<ChangeResult>,
}

/// The replicated state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Machine {
    cluster_id: Arc<str>,
    /// The newest command version that may be proposed; see [`Command::needs_version`].
    cluster_version: u32,
    members: Members,
    /// The next node id, higher than every id ever assigned. 0 before the first node.
    next_node_id: u64,
    systems: BTreeMap<Arc<str>, BTreeMap<Arc<str>, TypeRecord>>,
    /// The descriptor sets by hash. Each is stored once, and is removed with the last type that uses it.
    descriptors: BTreeMap<Arc<str>, Arc<[u8]>>,
    next_type_id: u32,
    schedules: Schedules,
    /// The API keys and access rules. Shared with views until they change.
    access: Arc<Access>,
    /// The quotas, including those of systems that do not exist yet. Shared with views until they change.
    quotas: Arc<Quotas>,
    /// Schemas, compatibility policies and rollouts of the types. Shared with views until they change.
    evolutions: Arc<Evolutions>,
    /// Indexes, declared queries, projections and log settings of the types. Shared with views until they change.
    queries: Arc<Queries>,
}

/// One registered type.
#[derive(Clone, Debug, PartialEq, Eq)]
struct TypeRecord {
    /// The type as it appears in cluster views. All views share this value until the type changes.
    view: Arc<TypeView>,
    /// The nodes to which a host of the type is connected.
    eligible: BTreeSet<NodeId>,
}

// === impl Applied ===

impl Applied {
    /// Returns the result of a successful command.
    #[must_use]
    pub fn done(changed: bool) -> Self {
        Self { changed, outcome: Ok(()), results: Vec::new() }
    }

    /// Returns the result of a rejected command.
    #[must_use]
    pub fn refused(error: CallError) -> Self {
        Self { changed: false, outcome: Err(error), results: Vec::new() }
    }
}

// === impl Machine ===

impl Machine {
    /// Applies one command.
    pub fn apply(&mut self, command: Command) -> Applied {
        if let Command::ChangeSchedules(changes) = command {
            return changes.run(self);
        }
        match command.run(self) {
            Ok(changed) => Applied::done(changed),
            Err(error) => Applied::refused(error),
        }
    }

    /// Returns the cluster's id, which is empty before the bootstrap.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Replaces the cluster's id, in a copy of the metadata from which a cluster is recovered.
    pub(crate) fn rename(&mut self, cluster_id: &str) {
        self.cluster_id = cluster_id.into();
    }

    /// Returns true if a node has or once had this id.
    #[must_use]
    pub fn has_issued(&self, node: NodeId) -> bool {
        (1..self.next_node_id).contains(&node.0)
    }

    /// Returns the nodes and their gateway addresses, sorted by id.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &Arc<str>)> {
        self.members.iter().map(|(id, member)| (*id, member.address()))
    }

    /// Returns the members, sorted by id.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &Member)> {
        self.members.iter().map(|(id, member)| (*id, member))
    }

    /// Returns the member with this id.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.get(&node)
    }

    /// Returns the node whose data directory has this id.
    #[must_use]
    pub fn node_of_data_dir(&self, data_dir_id: &str) -> Option<NodeId> {
        let entry = self.members.iter().find(|(_, member)| *member.data_dir_id == *data_dir_id);
        entry.map(|(id, _)| *id)
    }

    /// Returns the committed cluster version: the newest command version that every node supports.
    #[must_use]
    pub fn cluster_version(&self) -> u32 {
        self.cluster_version
    }

    /// Returns true if the cluster version is high enough for this command. The check is made only before proposing; a
    /// committed command is always applied. A standalone node allows every command.
    #[must_use]
    pub fn admits(&self, command: &Command) -> bool {
        self.admits_version(command.needs_version())
    }

    /// Like [`admits`](Self::admits), for all commands of a version.
    #[must_use]
    pub fn admits_version(&self, version: u32) -> bool {
        version <= self.cluster_version || self.members.len() <= 1
    }

    /// Returns the type with this id.
    #[must_use]
    pub fn type_by_id(&self, id: u32) -> Option<&Arc<TypeView>> {
        self.types().find(|view| view.id == id)
    }

    /// Returns, for each type id, the nodes that have a host of the type. Nodes that are down are excluded.
    pub fn eligibility(&self) -> impl Iterator<Item = (u32, &BTreeSet<NodeId>)> {
        let records = self.systems.values().flat_map(BTreeMap::values);
        records.map(|record| (record.view.id, &record.eligible))
    }

    /// Returns how many shards the node owns.
    #[must_use]
    pub fn shards_of(&self, node: NodeId) -> usize {
        let shards = self.types().flat_map(|view| view.shards.iter());
        shards.filter(|shard| shard.node == node).count()
    }

    /// Returns the names of the systems, sorted.
    pub fn systems(&self) -> impl Iterator<Item = &Arc<str>> {
        self.systems.keys()
    }

    /// Returns true if the system exists.
    #[must_use]
    pub fn has_system(&self, name: &str) -> bool {
        self.systems.contains_key(name)
    }

    /// Returns all types, sorted by system and name.
    pub fn types(&self) -> impl Iterator<Item = &Arc<TypeView>> {
        self.systems.values().flat_map(BTreeMap::values).map(|record| &record.view)
    }

    /// Returns the types that are recorded as having a host on the node, as (system, type).
    pub fn hosted_by(&self, node: NodeId) -> impl Iterator<Item = (Arc<str>, Arc<str>)> {
        self.systems
            .values()
            .flat_map(BTreeMap::values)
            .filter(move |record| record.eligible.contains(&node))
            .map(|record| (Arc::clone(&record.view.system), Arc::clone(&record.view.name)))
    }

    /// Returns the schedules of all systems.
    #[must_use]
    pub fn schedules(&self) -> &Schedules {
        &self.schedules
    }

    /// Resets the schedules to their state in `earlier`. Used on a copy of the metadata that is about to become a
    /// backup; see [`Schedules::rewind`].
    pub(crate) fn rewind_schedules(&mut self, earlier: &Self) {
        self.schedules.rewind(&earlier.schedules);
    }

    /// Returns the API keys and access rules.
    #[must_use]
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// Returns the quotas.
    #[must_use]
    pub fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }

    /// Returns the schemas, compatibility policies and rollouts of the types.
    #[must_use]
    pub fn evolutions(&self) -> &Arc<Evolutions> {
        &self.evolutions
    }

    /// Returns the indexes, declared queries, projections and log settings of the types.
    #[must_use]
    pub fn queries(&self) -> &Arc<Queries> {
        &self.queries
    }
}

// === impl TypeRecord ===

impl TypeRecord {
    /// Reassigns the shards whose owner has no host. Returns true if any moved.
    fn place(&mut self) -> bool {
        let placed = placement::legacy::assign(&self.view.shards, &self.eligible, self.view.id);
        let moved = *placed != *self.view.shards;
        if moved {
            let mut view = TypeView::clone_of(&self.view);
            view.shards = placed.into();
            self.view = Arc::new(view);
        }
        moved
    }
}

/// Copies a [`TypeView`] for modification. Views are meant to be immutable, so the type does not implement `Clone`.
trait CloneView {
    fn clone_of(view: &TypeView) -> TypeView;
}

impl CloneView for TypeView {
    fn clone_of(view: &TypeView) -> TypeView {
        TypeView {
            id: view.id,
            system: Arc::clone(&view.system),
            name: Arc::clone(&view.name),
            definition: view.definition.clone(),
            descriptor_hash: Arc::clone(&view.descriptor_hash),
            descriptor_set: Arc::clone(&view.descriptor_set),
            shards: Arc::clone(&view.shards),
        }
    }
}

fn limit_reached(what: &str, max: usize) -> CallError {
    CallError::new(
        ErrorKind::InvalidArgument,
        format!("the cluster has reached its limit of {max} {what}; retrying will not help"),
    )
    .with("limit", max)
}
