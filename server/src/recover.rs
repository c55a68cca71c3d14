//! Rebuilds a lost control plane from the state store, in the data directory of one node.
//!
//! The recovered cluster gets a new id, so that nodes of the old cluster are locked out whether they still run or start
//! again. With the new id in the store, they can claim no shard, and they exit at their next check of the store. Every
//! shard is then fenced: its epoch is incremented, with no owner. A node that is still running can then commit nothing.
//!
//! The new control plane must assign each shard with an even higher epoch, or the store rejects the assignment. This
//! applies whether or not the shard's type was in a backup.

use std::{io, path::Path, sync::Arc};

use async_recursion::async_recursion as boxed;
use callboard_control_plane::{
    ControlPlane, FirstStart,
    machine::command::EPOCH_MAX,
    recover::{Consistency, ENCRYPTION_CONTEXT, are_related, inspect, successor_id},
};
use callboard_statestore::{ClaimResult, ShardClaim, StateStore as _};
use callboard_statestore_sql::SqlStore;
use callboard_types::{Cipher as _, Epoch, NodeId, ShardId};

use crate::{
    Config,
    node::{self, Error},
};

/// The result of a recovery.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The id of the new cluster, which the store now records.
    pub cluster_id: String,
    /// The id of the cluster that it replaces.
    pub former_cluster_id: String,
    /// The id of the node that owns the data directory.
    pub node: u64,
    /// The number of shards that have an epoch in the store.
    pub shards: usize,
}

/// The number of shards claimed per batch.
const BATCH: usize = 1_000;

/// Rebuilds the control plane of the node that `config` describes. Its data directory must be empty, except for a
/// SQLite store. `backup` is an optional backup of the cluster metadata.
///
/// # Errors
/// Fails if:
///
/// * the data directory is in use;
/// * the backup is damaged;
/// * the store belongs to no cluster, or to a different cluster than the backup;
/// * the directory, the backup or the store is inaccessible.
///
/// If the inputs are rejected, the directory and the store are unchanged.
#[boxed]
pub async fn run(config: &Config, backup: Option<Vec<u8>>) -> Result<Recovered, Error> {
    check_data_directory(&config.node.data, config.store.is_shared())?;
    let opened = backup.map(|sealed| open_backup(config, sealed)).transpose()?;
    let (backup, made_of) = opened.unzip();
    let store = node::open_store(config).await?;
    let recovered = rebuild(config, backup, made_of, &store).await;
    store.close().await;
    recovered
}

/// Decrypts and validates a backup of the cluster metadata. Returns it with the id of its cluster.
pub(crate) fn open_backup(config: &Config, sealed: Vec<u8>) -> Result<(Vec<u8>, String), Error> {
    let backup = node::encryption_keys(config)?.open(ENCRYPTION_CONTEXT, sealed);
    let backup =
        backup.map_err(|error| Error::Backup(format!("failed to read the backup: {error}")))?;
    let made_of = inspect(&backup)?.cluster_id;
    Ok((backup, made_of))
}

/// Rejects a data directory that another node may have used. Unless `must_be_empty` is set, the directory may contain
/// the node's own SQLite database.
pub(crate) fn check_data_directory(data: &Path, must_be_empty: bool) -> Result<(), Error> {
    let directory = data.display();
    if data.join("control/identity.json").exists() {
        return Err(Error::Cluster(format!(
            "{directory} already has a control plane; start the node with `callboard serve`, or use an empty directory"
        )));
    }
    let unreadable = |error| Error::Cluster(format!("{directory} cannot be read: {error}"));
    let entries = match std::fs::read_dir(data) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(unreadable)?,
    };
    for entry in entries {
        let name = entry.map_err(unreadable)?.file_name();
        // These entries do not count: a `control` directory whose setup never completed (it has no identity file), the
        // temporary files of this restore, and the `lost+found` of an ext4 volume.
        if must_be_empty
            && name != "control"
            && name != crate::backup::RESTORE_FOLDER
            && name != "lost+found"
        {
            let name = name.display();
            return Err(Error::Cluster(format!("{directory} is not empty: it contains {name}")));
        }
    }
    Ok(())
}

fn check_epochs(stored: &[(ShardId, Epoch)]) -> Result<(), Error> {
    if let Some((shard, epoch)) = stored.iter().find(|(_, epoch)| *epoch >= EPOCH_MAX) {
        return Err(Error::Cluster(format!(
            "the store has the impossibly high epoch {epoch} for shard {shard}; its row in shard_fence is damaged"
        )));
    }
    Ok(())
}

/// Revokes every shard from its owner by incrementing its epoch. Returns the new epochs.
async fn fence(
    store: &SqlStore,
    stored: Vec<(ShardId, Epoch)>,
) -> Result<Vec<(ShardId, Epoch)>, Error> {
    check_epochs(&stored)?;
    // No node has id 0, so this claim cannot be mistaken for a node's claim.
    let unowned = |(shard, epoch): (ShardId, Epoch)| ShardClaim {
        shard,
        epoch: epoch.next(),
        node: NodeId::ZERO,
    };
    let claims: Vec<ShardClaim> = stored.into_iter().map(unowned).collect();
    for batch in claims.chunks(BATCH) {
        let answers = store.claim(batch).await?;
        if answers.iter().any(|answer| matches!(answer, ClaimResult::Lost { .. })) {
            return Err(Error::Cluster(
                "a node is still running and has just claimed a shard; stop every node, then try again"
                    .to_owned(),
            ));
        }
    }
    Ok(claims.into_iter().map(|claim| (claim.shard, claim.epoch)).collect())
}

async fn rebuild(
    config: &Config,
    backup: Option<Vec<u8>>,
    made_of: Option<String>,
    store: &SqlStore,
) -> Result<Recovered, Error> {
    store.check_restore_finished().await?;
    let Some(cluster_id) = store.cluster_id().await? else {
        return Err(Error::Cluster(
            "the store does not belong to a cluster, so there is nothing to recover. Restore the database \
                 first and set store.url to the restored database; a backup includes the store only if it was created \
                 with --full"
                .to_owned(),
        ));
    };
    if let Some(made_of) = made_of.filter(|made_of| !are_related(made_of, &cluster_id)) {
        return Err(Error::Cluster(format!(
            "the backup is from cluster {made_of}, but the state store belongs to cluster {cluster_id}"
        )));
    }
    // Reject unusable inputs before the old cluster is locked out.
    node::Secrets::load(config).map_err(|error| node::config_error(&error))?;
    check_epochs(&store.highest_epochs().await?)?;
    let successor = successor_id(&cluster_id);
    store.replace_cluster(&cluster_id, &successor).await?;
    wait_for_old_nodes(config).await;
    create_control_plane(config, Metadata::Separate(backup), cluster_id, successor, store).await
}

/// Waits until no node of the old cluster answers reads from memory, even if it cannot see the store's new id.
pub(crate) async fn wait_for_old_nodes(config: &Config) {
    if config.store.is_shared() {
        tokio::time::sleep(std::time::Duration::from_millis(node::STORE_LEASE_MS)).await;
    }
}

/// The cluster metadata from which a control plane is created.
pub(crate) enum Metadata {
    /// It comes from the same moment as the store.
    Exact(Vec<u8>),
    /// Like `Exact`, but the store has no index entries.
    OfFullBackup(Vec<u8>),
    /// It may be older than the store, or is lost.
    Separate(Option<Vec<u8>>),
}

/// Creates the control plane of the cluster `cluster_id`, for a store that no other cluster can use.
pub(crate) async fn create_control_plane(
    config: &Config,
    metadata: Metadata,
    former_cluster_id: String,
    cluster_id: String,
    store: &SqlStore,
) -> Result<Recovered, Error> {
    let epochs = fence(store, store.highest_epochs().await?).await?;
    let shards = epochs.len();
    let advertised = |given: &str, bound: std::net::SocketAddr| match given {
        "" => bound.to_string(),
        given => given.to_owned(),
    };
    let listen = &config.listen;
    let address = advertised(&listen.advertise, listen.gateway);
    let peer = match config.is_clustered() {
        true => advertised(&listen.advertise_peer, listen.peer),
        false => String::new(),
    };
    let secrets = node::Secrets::load(config).map_err(|error| node::config_error(&error))?;
    let mut options = node::base_options(config, address)?;
    if let Some(secrets) = secrets {
        (options.peer, options.peer_address) = (secrets.identity(), peer);
    }
    let (backup, consistency) = match metadata {
        Metadata::OfFullBackup(backup) => (Some(backup), Consistency::WithoutIndexes),
        Metadata::Exact(backup) => (Some(backup), Consistency::Exact),
        Metadata::Separate(backup) => (backup, Consistency::Unknown),
    };
    options.first_start = FirstStart::Recover {
        consistency,
        cluster_id: cluster_id.clone(),
        backup: backup.map(Arc::from),
        epochs,
    };
    // Start the control plane once, to verify that it works before the operator starts the node.
    let (control, handle) = ControlPlane::start(options).await?;
    let recovered = Recovered { cluster_id, former_cluster_id, node: handle.node().0, shards };
    control.shutdown().await;
    Ok(recovered)
}
