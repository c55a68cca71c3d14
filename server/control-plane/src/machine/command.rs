//! Defines the commands of the replicated state machine, one per file, and dispatches them.
//!
//! Commands are stored in Raft logs and sent between nodes of adjacent versions, so never reorder or change a variant.
//! To change what a command does, add a variant at the end, or introduce a new format for the whole encoding (see
//! `raft::codec`). A variant can be removed only if no log contains it. Leave a [`Retired`] placeholder, so that its
//! index is never reused.
//!
//! The validation rules of a command are part of its meaning, because nodes that validate a command differently end up
//! in different states. Changing a limit therefore also needs a new variant.

mod allocate_node;
mod bootstrap_cluster;
mod change_access;
mod change_evolution;
mod change_quota;
mod change_schedules;
mod create_system;
mod hosted_changed;
mod node_started;
mod node_up;
mod nodes_down;
mod plan_moves;
mod raise_epochs;
mod register_types;
mod released;
mod remove_node;
mod remove_type;
mod set_cluster_version;
mod set_node_state;
mod set_queries;
mod types_annotated;
mod types_evolved;
mod types_offered;
mod types_offered_with;

use callboard_types::CallError;
use serde::{Deserialize, Serialize};

pub use allocate_node::AllocateNode;
pub use bootstrap_cluster::BootstrapCluster;
pub use change_access::{AccessChange, ChangeAccess};
pub use change_evolution::{ChangeEvolution, EvolutionChange};
pub use change_quota::ChangeQuota;
pub use change_schedules::ChangeSchedules;
pub(super) use change_schedules::no_system;
pub use create_system::CreateSystem;
pub use hosted_changed::HostedChanged;
pub use node_started::NodeStarted;
pub use node_up::NodeUp;
pub use nodes_down::NodesDown;
pub use plan_moves::{Move, PlanMoves};
pub use raise_epochs::{EPOCH_MAX, EpochRaise, RaiseEpochs};
pub use register_types::{DescriptorSet, RegisterTypes};
pub use released::{Release, Released};
pub use remove_node::RemoveNode;
pub use remove_type::RemoveType;
pub use set_cluster_version::SetClusterVersion;
pub use set_node_state::SetNodeState;
pub use set_queries::{SetFeatures, SetQueries, SetTrackedQueries};
pub use types_annotated::TypesAnnotated;
pub use types_evolved::TypesEvolved;
pub use types_offered::TypesOffered;
pub use types_offered_with::TypesOfferedWith;

use super::Machine;

/// A placeholder that reserves the variant index of a removed command. It has no values, so decoding it always fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retired {}

/// The command version that adds API keys and access rules.
pub(crate) const ACCESS_VERSION: u32 = 9;
/// The command version that adds quotas.
pub(super) const QUOTAS_VERSION: u32 = 10;
/// The command version that adds schema histories, compatibility policies and rollouts.
pub(crate) const EVOLUTION_VERSION: u32 = 11;
/// The command version that adds annotations of types, placeholders in rules, and the roles for channels and schedules.
pub(crate) const ANNOTATIONS_VERSION: u32 = 12;
/// The command version that adds indexes, declared queries, projections and logs.
pub(crate) const QUERIES_VERSION: u32 = 13;
/// The command version that adds the releases of a type and the status of a projection.
pub(crate) const TRACKING_VERSION: u32 = 14;
/// The command version of the nodes that know workflow format 2. It adds no command.
pub(crate) const DETACHED_STEPS_VERSION: u32 = 15;

/// A change to the cluster metadata, replicated through the Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The reserved index of a removed single-node command.
    Retired0(Retired),
    /// The reserved index of a removed single-node command.
    Retired1(Retired),
    /// Creates a system (a group of actors).
    CreateSystem(CreateSystem),
    /// Registers a host's actor types.
    RegisterTypes(RegisterTypes),
    /// The reserved index of a removed single-node command.
    Retired4(Retired),
    /// The reserved index of a removed single-node command.
    Retired5(Retired),

    // The following variants need command version 2.
    /// Sets the cluster id and adds the first node.
    BootstrapCluster(BootstrapCluster),
    /// Adds a joining node and assigns its node id.
    AllocateNode(AllocateNode),
    /// Records that a node's process has started.
    NodeStarted(NodeStarted),
    /// Marks nodes whose leases have expired as down.
    NodesDown(NodesDown),
    /// Marks a down node as up after it has made contact again.
    NodeUp(NodeUp),
    /// Starts or cancels the draining of a node.
    SetNodeState(SetNodeState),
    /// Removes a node from the cluster.
    RemoveNode(RemoveNode),
    /// Asks shard owners to release shards to other nodes.
    PlanMoves(PlanMoves),
    /// Records that an owner has released shards.
    Released(Released),
    /// Registers a host's actor types without taking shards from a live node.
    TypesOffered(TypesOffered),
    /// Records which types have a host on a node, without taking shards from a live node.
    HostedChanged(HostedChanged),
    /// Raises shard epochs above the epochs recorded in the store.
    RaiseEpochs(RaiseEpochs),
    /// Raises the cluster's command version, which enables newer commands.
    SetClusterVersion(SetClusterVersion),

    // The following variants need command version 3.
    /// Registers a host's actor types together with their settings.
    TypesOfferedWith(TypesOfferedWith),
    /// Changes schedules.
    ChangeSchedules(ChangeSchedules),

    // The following variants need command version 5.
    /// Removes an actor type.
    RemoveType(RemoveType),

    // The following variants need command version 9.
    /// Changes API keys and access rules.
    ChangeAccess(ChangeAccess),

    // The following variants need command version 10.
    /// Sets or removes the quota of a system.
    ChangeQuota(ChangeQuota),

    // The following variants need command version 11.
    /// Registers a host's actor types together with their schema histories.
    TypesEvolved(TypesEvolved),
    /// Changes the compatibility policy or the rollout of a type.
    ChangeEvolution(ChangeEvolution),

    // The following variants need command version 12.
    /// Registers a host's actor types together with their internal actions and JSON schemas.
    TypesAnnotated(TypesAnnotated),

    // The following variants need command version 13.
    /// Replaces the indexes, declared queries, projection and log settings of a type.
    SetQueries(SetQueries),

    // The following variants need command version 14.
    /// Does the same as `SetQueries`, and also replaces the type's releases and the status of its projection.
    SetTrackedQueries(SetTrackedQueries),
    /// Does the same as `SetTrackedQueries`, and also replaces the type's tools and the settings of its call history.
    SetFeatures(SetFeatures),
}

impl Command {
    /// Applies the command to `machine`. Returns true if the state changed.
    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        match self {
            Self::CreateSystem(command) => command.run(machine),
            Self::RegisterTypes(command) => command.run(machine),
            Self::BootstrapCluster(command) => command.run(machine),
            Self::AllocateNode(command) => command.run(machine),
            Self::NodeStarted(command) => command.run(machine),
            Self::NodesDown(command) => Ok(command.run(machine)),
            Self::NodeUp(command) => Ok(command.run(machine)),
            Self::SetNodeState(command) => command.run(machine),
            Self::RemoveNode(command) => command.run(machine),
            Self::PlanMoves(command) => Ok(command.run(machine)),
            Self::Released(command) => Ok(command.run(machine)),
            Self::TypesOffered(command) => command.run(machine),
            Self::HostedChanged(command) => Ok(command.run(machine)),
            Self::RaiseEpochs(command) => command.run(machine),
            Self::SetClusterVersion(command) => command.run(machine),
            Self::TypesOfferedWith(command) => command.run(machine),
            Self::ChangeSchedules(command) => Ok(command.run(machine).changed),
            Self::RemoveType(command) => command.run(machine),
            Self::ChangeAccess(command) => command.run(machine),
            Self::ChangeQuota(command) => command.run(machine),
            Self::TypesEvolved(command) => command.run(machine),
            Self::ChangeEvolution(command) => command.run(machine),
            Self::TypesAnnotated(command) => command.run(machine),
            Self::SetQueries(command) => command.run(machine),
            Self::SetTrackedQueries(command) => command.run(machine),
            Self::SetFeatures(command) => command.run(machine),
        }
    }

    /// Returns the command version that nodes must support to apply this command. The leader proposes the command only
    /// if the cluster has reached that version; see [`Machine::admits`].
    #[must_use]
    pub fn needs_version(&self) -> u32 {
        match self {
            Self::Retired0(none)
            | Self::Retired1(none)
            | Self::Retired4(none)
            | Self::Retired5(none) => match *none {},
            Self::CreateSystem(_) | Self::RegisterTypes(_) => 1,
            Self::BootstrapCluster(_)
            | Self::AllocateNode(_)
            | Self::NodeStarted(_)
            | Self::NodesDown(_)
            | Self::NodeUp(_)
            | Self::SetNodeState(_)
            | Self::RemoveNode(_)
            | Self::PlanMoves(_)
            | Self::Released(_)
            | Self::TypesOffered(_)
            | Self::HostedChanged(_)
            | Self::RaiseEpochs(_)
            | Self::SetClusterVersion(_) => 2,
            Self::TypesOfferedWith(_) => 3,
            Self::ChangeSchedules(command) => command.needs_version(),
            Self::RemoveType(_) => 5,
            Self::ChangeAccess(command) if command.is_extended() => ANNOTATIONS_VERSION,
            Self::ChangeAccess(_) => ACCESS_VERSION,
            Self::ChangeQuota(_) => QUOTAS_VERSION,
            Self::TypesEvolved(_) | Self::ChangeEvolution(_) => EVOLUTION_VERSION,
            Self::TypesAnnotated(_) => ANNOTATIONS_VERSION,
            Self::SetQueries(_) => QUERIES_VERSION,
            Self::SetTrackedQueries(_) | Self::SetFeatures(_) => TRACKING_VERSION,
        }
    }

    /// Returns the command's name for logs and metrics.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Retired0(none)
            | Self::Retired1(none)
            | Self::Retired4(none)
            | Self::Retired5(none) => match *none {},
            Self::CreateSystem(_) => "create_system",
            Self::RegisterTypes(_) => "register_types",
            Self::BootstrapCluster(_) => "bootstrap_cluster",
            Self::AllocateNode(_) => "allocate_node",
            Self::NodeStarted(_) => "node_started",
            Self::NodesDown(_) => "nodes_down",
            Self::NodeUp(_) => "node_up",
            Self::SetNodeState(_) => "set_node_state",
            Self::RemoveNode(_) => "remove_node",
            Self::PlanMoves(_) => "plan_moves",
            Self::Released(_) => "released",
            Self::TypesOffered(_) => "types_offered",
            Self::HostedChanged(_) => "hosted_changed",
            Self::RaiseEpochs(_) => "raise_epochs",
            Self::SetClusterVersion(_) => "set_cluster_version",
            Self::TypesOfferedWith(_) => "types_offered_with",
            Self::ChangeSchedules(_) => "change_schedules",
            Self::RemoveType(_) => "remove_type",
            Self::ChangeAccess(_) => "change_access",
            Self::ChangeQuota(_) => "change_quota",
            Self::TypesEvolved(_) => "types_evolved",
            Self::ChangeEvolution(_) => "change_evolution",
            Self::TypesAnnotated(_) => "types_annotated",
            Self::SetQueries(_) | Self::SetTrackedQueries(_) | Self::SetFeatures(_) => {
                "set_queries"
            }
        }
    }
}

#[cfg(test)]
mod tests;

#[cfg(test)]
pub(super) mod fixtures {
    use callboard_types::{Action, Epoch, NodeId, TypeDefinition, TypeView};

    use super::*;

    /// Returns a single-node cluster that supports only command version 1.
    pub(in crate::machine) fn machine() -> Machine {
        named("a:1", 1)
    }

    fn named(address: &str, commands_max: u32) -> Machine {
        let mut machine = Machine::default();
        let bootstrap = BootstrapCluster {
            cluster_id: "c".into(),
            node: NodeId(1),
            data_dir_id: "folder 1".into(),
            address: address.into(),
            peer_address: "a1:2".into(),
            commands_min: 1,
            commands_max,
        };
        assert!(machine.apply(Command::BootstrapCluster(bootstrap)).changed);
        machine
    }

    /// Returns a type with one action.
    pub(in crate::machine) fn counter(shards: u32) -> TypeDefinition {
        let mut definition = TypeDefinition::new("Counter");
        definition.shards = shards;
        definition.actions.insert("Add".into(), Action::default());
        definition
    }

    /// Returns the command with which a host on `node` registers `types` in the default system.
    pub(in crate::machine) fn register(node: u64, types: Vec<TypeDefinition>) -> Command {
        Command::RegisterTypes(RegisterTypes {
            system: crate::machine::DEFAULT_SYSTEM.into(),
            node: NodeId(node),
            types,
            descriptor_set: None,
        })
    }

    pub(in crate::machine) fn view<'a>(machine: &'a Machine, name: &str) -> &'a TypeView {
        machine.types().find(|view| &*view.name == name).expect("registered")
    }

    /// Returns a cluster of nodes 1 to `nodes`. Each node's incarnation equals its node id.
    pub(in crate::machine) fn cluster(nodes: u64) -> Machine {
        let mut machine = named("a1:1", 2);
        for node in 1..=nodes {
            machine.apply(allocate(&format!("folder {node}")));
            assert!(machine.apply(start(node, 0, node)).changed);
        }
        machine
    }

    pub(in crate::machine) fn allocate(data_dir_id: &str) -> Command {
        Command::AllocateNode(AllocateNode {
            data_dir_id: data_dir_id.into(),
            address: "a:1".into(),
            peer_address: "a:2".into(),
            commands_min: 1,
            commands_max: 2,
        })
    }

    pub(in crate::machine) fn start(
        node: u64,
        previous_incarnation: u64,
        incarnation: u64,
    ) -> Command {
        started(node, previous_incarnation, incarnation, "a:1")
    }

    pub(in crate::machine) fn started(
        node: u64,
        previous_incarnation: u64,
        incarnation: u64,
        address: &str,
    ) -> Command {
        Command::NodeStarted(NodeStarted {
            node: NodeId(node),
            incarnation,
            previous_incarnation,
            address: address.into(),
            peer_address: "a:2".into(),
            commands_min: 1,
            commands_max: 2,
        })
    }

    pub(in crate::machine) fn down(nodes: &[(u64, u64)]) -> Command {
        let nodes = nodes.iter().map(|(node, incarnation)| (NodeId(*node), *incarnation)).collect();
        Command::NodesDown(NodesDown { nodes })
    }

    /// Like [`register`], but returns the multi-node command `TypesOffered`.
    pub(in crate::machine) fn offer(node: u64, types: Vec<TypeDefinition>) -> Command {
        let Command::RegisterTypes(registration) = register(node, types) else { unreachable!() };
        Command::TypesOffered(TypesOffered(registration))
    }

    /// Like [`offer`], but includes the settings of the types.
    pub(in crate::machine) fn offer_with(node: u64, types: Vec<TypeDefinition>) -> Command {
        let Command::RegisterTypes(registration) = register(node, types) else { unreachable!() };
        Command::TypesOfferedWith(TypesOfferedWith::new(registration))
    }

    pub(in crate::machine) fn hosted_changed(node: u64, hosted: bool) -> Command {
        let types = vec![("default".into(), "Counter".into(), hosted)];
        Command::HostedChanged(HostedChanged { node: NodeId(node), types })
    }

    /// Returns a command that plans moves of `Counter` shards, given as (shard, target node).
    pub(in crate::machine) fn moves(machine: &Machine, moves: &[(u32, u64)]) -> Command {
        let counter = view(machine, "Counter");
        let epoch =
            |shard: u32| counter.shards.get(shard as usize).map_or(Epoch::ZERO, |it| it.epoch);
        let planned = moves.iter().map(|(shard, to)| Move {
            type_id: counter.id,
            shard: *shard,
            epoch: epoch(*shard),
            to: NodeId(*to),
        });
        Command::PlanMoves(PlanMoves { moves: planned.collect() })
    }

    /// Returns a command that releases `Counter` shards at their current epochs.
    pub(in crate::machine) fn release(machine: &Machine, node: u64, shards: &[u32]) -> Command {
        let counter = view(machine, "Counter");
        let release = |shard: &u32| Release {
            type_id: counter.id,
            shard: *shard,
            epoch: counter.shards[*shard as usize].epoch,
        };
        let shards = shards.iter().map(release).collect();
        Command::Released(Released { node: NodeId(node), shards })
    }

    /// Returns the owner of each `Counter` shard.
    pub(in crate::machine) fn owners(machine: &Machine) -> Vec<u64> {
        view(machine, "Counter").shards.iter().map(|owner| owner.node.0).collect()
    }

    /// Returns the epoch of each `Counter` shard.
    pub(in crate::machine) fn epochs(machine: &Machine) -> Vec<u64> {
        view(machine, "Counter").shards.iter().map(|owner| owner.epoch.0).collect()
    }
}
