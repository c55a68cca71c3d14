//! Connects a node to its cluster: opens the store, builds the control plane's options, and checks that the store
//! belongs to the cluster.

use std::{sync::Arc, time::Duration};

use callboard_control_plane::{
    ControlPlane, FirstStart, Handle, OpenedControlPlane, Options, Seeds,
    store_probe::{self, MATCH_TIMEOUT},
};
use callboard_statestore::{
    StateStore,
    encrypted::{Encrypted, Keys},
};
use callboard_statestore_sql::{LiveStore, SharedOptions, SqlStore, SqliteOptions};
use callboard_transport::peer::PeerIdentity;
use callboard_types::NodeId;
use tokio::sync::watch;

use super::{
    Addresses, Background, Error, StoreMonitor, config_error, lan::Lan, store_monitor::mark_file,
};
use crate::{
    Config, VERSION,
    discovery::{Discovery, PeerSource},
};

/// How long a starting node waits for its database. Machines that boot together become ready in any order.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between attempts to reach the store.
const STORE_PAUSE: Duration = Duration::from_millis(500);

/// Reads the node's encryption keys.
pub(crate) fn encryption_keys(config: &Config) -> Result<Keys, Error> {
    config.store.read_encryption_keys().map_err(|error| config_error(&error))
}

/// Opens the state store and checks that the node has the keys that it was encrypted with. Waits if the database is not
/// available yet.
pub(crate) async fn open_store(config: &Config) -> Result<SqlStore, Error> {
    let keys = encryption_keys(config)?;
    let store = connect_store(config).await?;
    match retry_while_unavailable(|| Encrypted::check(&store, &keys)).await {
        Ok(()) => Ok(store),
        Err(error) => {
            store.close().await;
            Err(error.into())
        }
    }
}

pub(crate) fn sqlite_options(config: &Config) -> Result<SqliteOptions, Error> {
    let mut options = match config.store.url.as_str() {
        "" => SqliteOptions::new(&config.node.data),
        url => SqliteOptions::from_url(url)?,
    };
    options.concurrent_queries = config.limits.concurrent_queries;
    Ok(options)
}

pub(super) fn shared_options(config: &Config) -> SharedOptions {
    let mut options = SharedOptions::new(&config.store.url);
    options.lease = Duration::from_millis(config.cluster.lease_ms);
    options.concurrent_queries = config.limits.concurrent_queries;
    options.max_connections = config.store.max_connections;
    options
}

async fn connect_store(config: &Config) -> Result<SqlStore, Error> {
    if !config.store.is_shared() {
        return Ok(SqlStore::open_sqlite(sqlite_options(config)?).await?);
    }
    let options = shared_options(config);
    Ok(retry_while_unavailable(|| SqlStore::open_shared(options.clone())).await?)
}

/// Retries a startup step while the database is unavailable. A failover can happen during any step.
pub(crate) async fn retry_while_unavailable<
    T,
    Step: Future<Output = Result<T, callboard_statestore::Error>>,
>(
    step: impl Fn() -> Step,
) -> Result<T, callboard_statestore::Error> {
    let until = tokio::time::Instant::now() + STORE_TIMEOUT;
    let mut last_logged = String::new();
    loop {
        // An attempt has no timeout, because it may be running a migration.
        let why = match step().await {
            Err(callboard_statestore::Error::Unavailable(why)) => why,
            done => return done,
        };
        if tokio::time::Instant::now() >= until {
            return Err(callboard_statestore::Error::Refused(format!(
                "{why}. Gave up after {} s; start or repair the database, or correct store.url",
                STORE_TIMEOUT.as_secs()
            )));
        }
        if why != last_logged {
            tracing::warn!(%why, "the state store is not available yet; retrying");
            super::startup::report(&format!(
                "opening the state store; the last attempt failed: {why}"
            ));
            last_logged = why;
        }
        tokio::time::sleep(STORE_PAUSE).await;
    }
}

/// Builds the control plane options that do not depend on the node's identity.
pub(crate) fn base_options(config: &Config, address: String) -> Result<Options, Error> {
    let cluster = &config.cluster;
    let millis = Duration::from_millis;
    let mut options = Options::new(&config.node.data, address);
    options.version = VERSION.to_owned();
    options.heartbeat = millis(cluster.heartbeat());
    options.election = (millis(cluster.election_min_ms), millis(cluster.election_max_ms));
    options.lease = millis(cluster.lease_ms);
    options.lease_margin = millis(cluster.lease_margin_ms);
    options.renewal = millis(cluster.renewal());
    options.host_grace = millis(cluster.host_grace_ms);
    options.remove_down_after =
        (cluster.remove_down_after_s > 0).then(|| Duration::from_secs(cluster.remove_down_after_s));
    options.voters_max = cluster.voters_max;
    options.schedules_per_system = config.limits.schedules_per_system;
    options.cipher = Arc::new(encryption_keys(config)?);
    Ok(options)
}

/// Starts discovery, and builds the control plane options of this node. `identity` is set if the node is configured for
/// a cluster.
pub(super) async fn control_options(
    config: &Config,
    bound: Addresses,
    identity: Option<&PeerIdentity>,
    store: &SqlStore,
    background: &mut Background,
) -> Result<Options, Error> {
    let lan = Lan::discover(config, bound, identity, background).await?;
    let (address, peer_address) = bound.advertised(config, lan.ip);
    let mut options = base_options(config, address)?;
    if let Some(identity) = identity {
        options.peer = identity.clone();
        options.peer_address = peer_address;
        options.first_start = first_start(config, store, lan).await?;
    }
    Ok(options)
}

/// Returns true if the data directory does not belong to a member of a cluster yet.
pub(crate) fn is_new(config: &Config) -> bool {
    // The control plane writes this file only after the node has become a member.
    !config.node.data.join("control/identity.json").exists()
}

/// Parses `cluster.peers`.
pub(super) fn peer_sources(config: &Config) -> Result<Vec<PeerSource>, Error> {
    config.cluster.peers.iter().map(|peer| peer.parse().map_err(Error::Failed)).collect()
}

/// Decides whether a node with an empty data directory creates a cluster or joins one. The node never creates a cluster
/// if its store already belongs to a cluster.
async fn first_start(config: &Config, store: &SqlStore, lan: Lan) -> Result<FirstStart, Error> {
    let store_cluster_id = retry_while_unavailable(|| store.cluster_id()).await?;
    let is_new = is_new(config);
    let sources = peer_sources(config)?;
    if sources.is_empty() {
        if let (Some(cluster), true) = (store_cluster_id, is_new) {
            return Err(Error::Cluster(format!(
                "the database belongs to cluster {cluster}, so this node cannot create a new cluster on it. To create \
                 a new cluster, use an empty database. To join that cluster, use --join. If that cluster has lost \
                 all its data directories, see \"Recover from a lost majority\" in docs/cluster.md"
            )));
        }
        return Ok(FirstStart::Bootstrap);
    }
    let discovery = Discovery::new(sources);
    let (found, seen) = watch::channel(discovery.resolve().await);
    // The task ends when the control plane drops the receiver.
    tokio::spawn(discovery.run(found));
    let seeds = Seeds::watched(seen).and(lan.seeds);
    let count = config.cluster.bootstrap_expect;
    if count == 0 {
        return Ok(FirstStart::Join { seeds });
    }
    if let (Some(cluster), true) = (&store_cluster_id, is_new) {
        tracing::warn!(
            "the database belongs to cluster {cluster}, so this node will only join that cluster; to create a new \
             cluster, use an empty database"
        );
        return Ok(FirstStart::Join { seeds });
    }
    Ok(FirstStart::Expect { count, seeds })
}

/// Opens the control plane's files. Fails if the store does not belong to the data directory's cluster, so that such a
/// node never votes.
pub(super) async fn open_control_plane(
    mut options: Options,
    store: &SqlStore,
    monitor: &Arc<StoreMonitor>,
) -> Result<OpenedControlPlane, Error> {
    options.store = Some(Arc::clone(monitor) as _);
    let stored = retry_while_unavailable(|| store.cluster_id()).await?;
    let has_used_store = !options.peer_address.is_empty() && mark_file::exists(&options.data_dir);
    let opened = ControlPlane::open(options).await?;
    match (stored, opened.cluster_id()) {
        (Some(stored), Some(ours)) if stored != ours => {
            return Err(Error::Cluster(store_probe::wrong_cluster(&stored, ours)));
        }
        (None, Some(ours)) if has_used_store => {
            return Err(Error::Cluster(store_probe::unnamed_store(ours)));
        }
        (Some(stored), None) => super::startup::report(&format!(
            "the database belongs to cluster {stored}, and no node of that cluster has admitted this node yet. To \
             create a new cluster, use an empty database. To join that cluster, start its nodes, and check \
             cluster.peers and cluster.secret"
        )),
        _ => super::startup::report(
            "waiting for the cluster: finding peers, joining, or electing a leader",
        ),
    }
    Ok(opened)
}

/// Starts the control plane, and binds the store to its cluster. Also returns the store for the data plane.
pub(super) async fn join(
    config: &Config,
    opened: OpenedControlPlane,
    store: &Arc<LiveStore>,
    monitor: &StoreMonitor,
) -> Result<(ControlPlane, Handle, Arc<dyn StateStore>), Error> {
    let (control, handle) = super::rejoin::start_control_plane(config, opened).await?;
    super::startup::report("checking that the state store belongs to this cluster");
    match bind_store(config, store, monitor, control.cluster_id(), &handle).await {
        Ok(state) => Ok((control, handle, state)),
        Err(error) => {
            control.shutdown().await;
            Err(error)
        }
    }
}

/// Checks that the store belongs to the cluster. The first node writes the cluster id to the store. Later nodes must
/// find it there, or they would store their actors in a separate database.
///
/// Returns the store for the data plane, which encrypts data if the node has encryption keys.
async fn bind_store(
    config: &Config,
    live: &Arc<LiveStore>,
    monitor: &StoreMonitor,
    cluster: &str,
    control: &Handle,
) -> Result<Arc<dyn StateStore>, Error> {
    /// The id of the node that created the cluster.
    const FOUNDER: NodeId = NodeId(1);
    let store = live.current();

    // If the cluster has any actor types, the cluster id must already be in the store. The reason is that hosts can
    // register types only at a node that has passed this check.
    let has_served = !control.view().borrow().types.is_empty();
    let may_write_cluster_id = control.node() == FOUNDER && !has_served;
    // Time during which the database is unavailable does not count towards the timeout. Otherwise an outage would be
    // reported as a wrong `store.url`.
    let mut waited = Duration::ZERO;
    while !may_write_cluster_id && retry_while_unavailable(|| store.cluster_id()).await?.is_none() {
        if has_served || waited >= MATCH_TIMEOUT {
            return Err(Error::Cluster(store_probe::unnamed_store(cluster)));
        }
        tokio::time::sleep(STORE_PAUSE).await;
        waited += STORE_PAUSE;
    }
    let is_new = retry_while_unavailable(|| store.cluster_id()).await?.is_none();
    retry_while_unavailable(|| store.bind_cluster(cluster)).await?;
    let keys = encryption_keys(config)?;
    let encrypted =
        retry_while_unavailable(|| Encrypted::open(Arc::clone(live) as _, keys.clone())).await?;
    monitor.start(config, cluster, control.node(), is_new).await?;
    Ok(Arc::new(encrypted))
}
