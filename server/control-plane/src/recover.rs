//! Rebuilds a lost control plane, either from a backup of the cluster metadata or only from the epochs in the state
//! store.
//!
//! The recovered cluster gets a new id, which replaces the old one in the state store. Both the store and the new nodes
//! therefore reject any node of the lost control plane that reappears. Those nodes must join with empty data directories.

use std::{collections::BTreeMap, sync::Arc};

use callboard_types::{Epoch, Millis, NodeId, ShardId};
use openraft::{BasicNode, impls::leader_id_adv::LeaderId};
use serde::{Deserialize, Serialize};

use crate::{
    Error, FirstStart, Options,
    identity::Identity,
    machine::{
        COMMAND_VERSIONS, Command, Machine,
        command::{AllocateNode, EpochRaise, NodesDown, RaiseEpochs, RemoveNode, SetQueries},
    },
    raft::{
        codec,
        snapshot_store::SnapshotStore,
        state_machine::{State, decode_snapshot},
        types::{LogId, Membership},
    },
};

/// The format number of a [`Backup`].
const BACKUP_FORMAT: u8 = 1;
/// The first field of a backup, which distinguishes it from other files.
const MAGIC: &str = "callboard control plane backup";

/// The encryption context that a backup is bound to.
pub const ENCRYPTION_CONTEXT: &str = "backup";

/// The contents of a backup. The encoded form ends with a checksum.
#[derive(Serialize, Deserialize)]
struct Backup {
    magic: String,
    cluster_id: String,
    /// The creation time in Unix milliseconds, by the clock of the node that created the backup.
    taken_at: i64,
    /// The encoded snapshot of the state, with its checksum.
    state: Vec<u8>,
}

/// A summary of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupInfo {
    /// The id of the cluster that was backed up.
    pub cluster_id: String,
    /// The creation time, by the clock of the node that created the backup.
    pub taken_at: Millis,
    /// The version of the cluster view in the backup.
    pub view_version: u64,
    /// The number of actor types in the backup.
    pub types: usize,
}

/// How restored cluster metadata relates to the state store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// They may come from different moments, so indexes are rebuilt and projections are marked.
    Unknown,
    /// They come from the same moment, but the store has no index entries.
    WithoutIndexes,
    /// Both are exactly as the node had them.
    Exact,
}

/// A copy of the cluster metadata at one point in time.
#[derive(Debug)]
pub struct MetadataSnapshot(pub(crate) State);

impl MetadataSnapshot {
    /// Returns true if no schedule has changed or fired since the `earlier` copy was taken.
    #[must_use]
    pub fn has_schedules_of(&self, earlier: &Self) -> bool {
        self.0.schedules_version == earlier.0.schedules_version
    }

    /// Marks the projections in this copy that may not match a snapshot of the state store taken since `earlier`.
    pub fn mark_changed_projections(&mut self, earlier: &Self) {
        for command in SetQueries::after_backup(&earlier.0.machine, &self.0.machine) {
            self.0.machine.apply(command);
        }
    }

    /// Resets the schedules in this copy to their state in `earlier`: occurrences that have fired since then become due
    /// again, and schedules created since then are kept. The copy is then consistent with any snapshot of the state
    /// store that was taken between the two copies.
    pub fn rewind_schedules(&mut self, earlier: &Self) {
        self.0.machine.rewind_schedules(&earlier.0.machine);
    }
}

/// Returns a new id for a cluster that is recovered from the cluster `former`. It keeps the last group of the UUID, so
/// that backups and databases from before and after a recovery are still recognised as [related](are_related).
#[must_use]
pub fn successor_id(former: &str) -> String {
    let new_id = uuid::Uuid::now_v7().to_string();
    let (time, _) = new_id.rsplit_once('-').expect("a UUID has five groups");
    format!("{time}-{}", lineage(former))
}

/// Returns true if two clusters are the same, or descend from the same cluster by restores and recoveries.
#[must_use]
pub fn are_related(one: &str, other: &str) -> bool {
    lineage(one) == lineage(other)
}

fn lineage(cluster_id: &str) -> &str {
    cluster_id.rsplit_once('-').map_or(cluster_id, |(_, last)| last)
}

/// Encodes a state as a backup.
pub(crate) fn backup(state: &State) -> Vec<u8> {
    let backup = Backup {
        magic: MAGIC.into(),
        cluster_id: state.machine.cluster_id().into(),
        taken_at: Millis::now().0,
        state: state.encode_snapshot(),
    };
    codec::encode_checksummed_as(BACKUP_FORMAT, &backup)
}

/// Verifies a backup and returns its summary.
///
/// # Errors
/// [`Error::Backup`] if the data is damaged, was written by a newer version, or is not a backup.
pub fn inspect(bytes: &[u8]) -> Result<BackupInfo, Error> {
    let (backup, machine, version) = read(bytes)?;
    Ok(BackupInfo {
        cluster_id: backup.cluster_id,
        taken_at: Millis(backup.taken_at),
        view_version: version,
        types: machine.types().count(),
    })
}

/// Returns the state machine and the view version in a backup.
pub(crate) fn decode(bytes: &[u8]) -> Result<(Machine, u64), Error> {
    read(bytes).map(|(_, machine, version)| (machine, version))
}

fn read(bytes: &[u8]) -> Result<(Backup, Machine, u64), Error> {
    let unusable = |error: codec::CodecError| Error::Backup(error.to_string());
    let (format, body) = codec::split_checksummed(bytes).map_err(unusable)?;
    if format != BACKUP_FORMAT {
        return Err(unusable(codec::CodecError::UnknownFormat(format)));
    }
    let backup: Backup = codec::decode_body(body).map_err(unusable)?;
    if backup.magic != MAGIC {
        return Err(Error::Backup("the file is not a control plane backup".into()));
    }
    let (machine, version) = decode_snapshot(&backup.state).map_err(unusable)?;
    Ok((backup, machine, version))
}

/// Creates the files for the first node of a recovered control plane. Returns the node's identity.
pub(crate) fn prepare(
    options: &Options,
    folder_id: &str,
    snapshots: &SnapshotStore,
) -> Result<Identity, Error> {
    let FirstStart::Recover { cluster_id, backup, consistency, epochs } = &options.first_start
    else {
        return Err(Error::Options("recovery was not requested".into()));
    };
    if cluster_id.is_empty() {
        return Err(Error::Options("recovery needs a cluster id".into()));
    }
    let Some(backup) = backup else {
        // Without a backup, start with empty metadata. Hosts will register their actor types again, and each shard's
        // epoch is raised when the state store rejects the first attempt to claim it.
        return Ok(Identity::recovered(cluster_id.clone(), 1, true));
    };
    let (backup, mut machine, version) = read(backup)?;
    if !are_related(&backup.cluster_id, cluster_id) {
        return Err(Error::Backup(format!(
            "the backup was made of cluster {}, but the state store belongs to cluster {cluster_id}",
            backup.cluster_id
        )));
    }
    machine.rename(cluster_id);
    let (machine, node) = rebuild(machine, options, folder_id, epochs, *consistency)?;
    // Pretend that this node committed the whole state alone, in a term before any election of the new group.
    let log_id = LogId::new(LeaderId { term: 0, node_id: node.0 }, version + 1);
    let nodes = BTreeMap::from([(node.0, BasicNode::new(&options.peer_address))]);
    let members = openraft::Membership::new(vec![[node.0].into()], nodes)
        .map_err(|error| Error::Backup(error.to_string()))?;
    let membership = Membership::new(Some(log_id), members);
    let state = State::rebuilt(machine, membership, log_id);
    let encoded: Arc<[u8]> = state.encode_snapshot().into();
    snapshots
        .save(&state.meta(), &encoded)
        .map_err(|source| Error::DataDirectory { path: options.data_dir.clone(), source })?;
    Ok(Identity::recovered(cluster_id.clone(), node.0, false))
}

/// Removes the nodes of the lost control plane, adds this node, and raises every epoch above the stored epoch.
fn rebuild(
    mut machine: Machine,
    options: &Options,
    folder_id: &str,
    epochs: &[(ShardId, Epoch)],
    consistency: Consistency,
) -> Result<(Machine, NodeId), Error> {
    let lost: Vec<(NodeId, u64)> =
        machine.members().map(|(node, member)| (node, member.incarnation())).collect();
    let mut commands = vec![
        Command::NodesDown(NodesDown { nodes: lost.clone() }),
        Command::AllocateNode(AllocateNode {
            data_dir_id: folder_id.into(),
            address: options.address.clone(),
            peer_address: options.peer_address.clone(),
            commands_min: COMMAND_VERSIONS.0,
            commands_max: COMMAND_VERSIONS.1,
        }),
    ];
    commands.extend(lost.iter().map(|(node, _)| Command::RemoveNode(RemoveNode { node: *node })));
    let raised = epochs.iter().filter_map(|(shard, above)| {
        let mut types = machine.types();
        let actor_type =
            types.find(|it| it.system == shard.system && it.name == shard.actor_type)?;
        // Pass the stored epoch plus one, because `RaiseEpochs` skips a shard whose epoch equals `above`.
        Some(EpochRaise { type_id: actor_type.id, shard: shard.number, above: above.next() })
    });
    commands.push(Command::RaiseEpochs(RaiseEpochs { shards: raised.collect() }));
    let damage = (consistency == Consistency::Unknown)
        .then_some("a recovery has restored older metadata than the store's");
    if consistency != Consistency::Exact {
        commands.extend(SetQueries::after_restore(&machine, damage).map(|(_, command)| command));
    }
    for command in commands {
        machine.apply(command).outcome.map_err(|error| Error::Backup(error.message))?;
    }
    let node = machine.node_of_data_dir(folder_id).expect("the node was just added");
    Ok((machine, node))
}
