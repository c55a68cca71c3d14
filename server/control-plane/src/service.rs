//! Starts and stops a node's control plane.

mod open;

use std::{
    collections::BTreeMap, convert::Infallible, fmt, path::PathBuf, sync::Arc, time::Duration,
};

use async_recursion::async_recursion as boxed;
use callboard_transport::tasks::{OnError, OnShutdown, Tasks};
use callboard_types::{ClusterClock, Lease, NodeId, Tick};
use openraft::{
    BasicNode,
    async_runtime::watch::WatchReceiver,
    error::{InitializeError, RaftError},
};
use tokio::sync::watch;

use crate::{
    Error, Fatal, FirstStart, Handle, Options,
    confirm::Confirmer,
    first_start::JoiningNode,
    grpc::{membership::Membership, peer::PeerService},
    hosted::{EligibilityReconciler, HostedTypes},
    identity::Identity,
    incarnations::Incarnations,
    leader_reconciler::LeaderReconciler,
    machine::{COMMAND_VERSIONS, Command, command::BootstrapCluster},
    peer_context::{PeerContext, PeerHandlers},
    peers::Peers,
    propose::Proposer,
    raft::{
        self,
        file::CloseSignal,
        snapshot_trigger::SnapshotTrigger,
        state_machine::{Replicated, StateMachine},
        types::Raft,
    },
    renew::Renewals,
    reports::Reports,
    schedules::{Batcher, LateScanner, Schedules},
    startup::Startup,
    view::Publisher,
};

/// The subdirectory of the data directory that contains the control plane's files.
pub(crate) const DIRECTORY: &str = "control";
/// The timeout for the control plane to become ready at startup.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for background tasks to stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// A control plane that has opened its files but is not running yet. Its gRPC services can already be served, because
/// nodes must exchange their identities before they can form a cluster together.
pub struct OpenedControlPlane {
    options: Options,
    directory: PathBuf,
    peer_context: PeerContext,
    known: Option<Identity>,
    files: open::Files,
}

/// A running control plane. [`ControlPlane::shutdown`] stops it gracefully. Dropping it abandons its tasks.
#[derive(Debug)]
pub struct ControlPlane {
    handle: Handle,
    identity: Identity,
    peer_context: PeerContext,
    tasks: Tasks,
    /// The close signals of the log file and the snapshot file.
    closed: [CloseSignal; 2],
}

// === impl OpenedControlPlane ===

impl fmt::Debug for OpenedControlPlane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Opened").field("folder", &self.directory).finish_non_exhaustive()
    }
}

impl OpenedControlPlane {
    /// Returns the gRPC service for Raft traffic between nodes. It is served on the cluster listener.
    #[must_use]
    pub fn peer_service(&self) -> PeerService {
        PeerService::new(self.peer_context.clone())
    }

    /// Returns the gRPC service for cluster membership. It is served on the cluster listener.
    #[must_use]
    pub fn membership_service(&self) -> Membership {
        Membership::new(self.peer_context.clone(), self.options.timings())
    }

    /// Returns the id of the node's cluster, or `None` if the node is not a member yet.
    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        self.known.as_ref().map(|identity| identity.cluster_id.as_str())
    }

    /// Starts the control plane on the current runtime.
    ///
    /// What happens next depends on the node:
    ///
    /// * The cluster's only voter is ready when this returns. Its cluster view includes every committed entry, and its
    ///   lease is valid.
    /// * Any other member catches up in the background. Watch the cluster view to follow its progress.
    /// * A node that has no cluster yet waits indefinitely for one. The caller must serve the node's gRPC services
    ///   during that wait.
    ///
    /// # Errors
    /// The cluster rejects the node, or the log or snapshot is damaged; see [`Error`]. No task is left running after an
    /// error.
    #[boxed]
    pub async fn start(self) -> Result<(ControlPlane, Handle), Error> {
        let Self { options, directory, peer_context, known, files } = self;
        let config = raft::config(&options)?;
        let identity = match known {
            Some(identity) => identity,
            None => {
                let newcomer = JoiningNode { options: &options, peer_context: &peer_context };
                let identity = newcomer.resolve_identity().await?;
                let directory = directory.clone();
                let name = identity.clone();
                blocking(move || name.save(&directory)).await?;
                identity
            }
        };
        let peers = peer_context.peers().clone();
        peers.set_identity(&identity);
        let publisher = Publisher::new(NodeId(identity.node_id));
        let replicated = Replicated::default();
        let open::Files { incarnations, log, snapshots } = files;
        let closed = [log.closed(), snapshots.closed()];
        let snapshot_trigger = SnapshotTrigger::new(options.snapshot_entries);
        let state = Arc::clone(&replicated);
        let machine =
            StateMachine::new(state, snapshots, publisher.clone(), snapshot_trigger.clone());
        let raft = match Raft::new(identity.node_id, config, peers.clone(), log, machine).await {
            Ok(raft) => raft,
            Err(error) => {
                until_closed(closed).await;
                return Err(open::damaged(&directory, &error.to_string()));
            }
        };
        // A node without a peer address is unreachable for other nodes, so it is always a single-node cluster.
        let is_standalone = options.peer_address.is_empty();
        let clock = if is_standalone { ClusterClock::own() } else { ClusterClock::unsynced() };
        let proposer = Proposer { raft, replicated, publisher, peers, clock };
        // Box the future: it contains every part of the control plane, and callers keep it on their stacks.
        let running = ControlPlane::run(
            options,
            identity,
            peer_context,
            proposer,
            incarnations,
            closed,
            snapshot_trigger,
        );
        Box::pin(running).await
    }
}

// === impl ControlPlane ===

impl ControlPlane {
    /// Opens the data directory, without contacting other nodes.
    ///
    /// # Errors
    /// The data directory or the settings cannot be used; see [`Error`].
    #[boxed]
    pub async fn open(options: Options) -> Result<OpenedControlPlane, Error> {
        options.check()?;
        let directory = options.data_dir.join(DIRECTORY);
        let peers = Peers::new(options.peer.clone());
        let place = directory.clone();
        let recovery = options.clone();
        let (known, folder_id, files) = blocking(move || open::open(&place, &recovery)).await?;
        if let Some(identity) = &known {
            peers.set_identity(identity);
        }
        let joins_only = matches!(options.first_start, FirstStart::Join { .. });
        let peer_context = PeerContext::new(folder_id, peers, joins_only, options.store.clone());
        Ok(OpenedControlPlane { options, directory, peer_context, known, files })
    }

    /// Opens the data directory and starts the control plane. Use this if the node's services are not needed before it
    /// is a member: for a single node, or for a node that joins an existing cluster.
    ///
    /// # Errors
    /// See [`ControlPlane::open`] and [`OpenedControlPlane::start`].
    pub async fn start(options: Options) -> Result<(Self, Handle), Error> {
        Self::open(options).await?.start().await
    }

    async fn run(
        options: Options,
        identity: Identity,
        peer_context: PeerContext,
        proposer: Proposer,
        incarnations: Incarnations,
        closed: [CloseSignal; 2],
        snapshot_trigger: SnapshotTrigger,
    ) -> Result<(Self, Handle), Error> {
        let tasks = Tasks::new();
        let snapshots = snapshot_trigger.run(proposer.raft.clone());
        tasks.spawn("snapshots", OnError::Log, OnShutdown::Abort, snapshots);
        let (fatal_sender, fatal) = watch::channel(None);
        watch_raft(&tasks, &proposer, fatal_sender.clone());
        let (confirmer, rounds) = Confirmer::new(proposer.clone(), options.timings());
        tasks.spawn("lease rounds", OnError::Log, OnShutdown::Abort, rounds.run());
        let leader_reconciler =
            LeaderReconciler::new(options.clone(), proposer.clone(), confirmer.registry().clone());
        tasks.spawn("steward", OnError::Log, OnShutdown::Abort, leader_reconciler.run());
        let member = PeerHandlers { proposer: proposer.clone(), confirmer: confirmer.clone() };
        // A node without a peer address is always a single-node cluster, so its lease never has to expire.
        let lease =
            if options.peer_address.is_empty() { Lease::unlimited() } else { Lease::lapsed() };
        let lease = lease.with_clock(proposer.clock.clone());
        let reports = Reports::default();
        let (batcher, batches) = Batcher::new(proposer.clone());
        tasks.spawn("schedules", OnError::Log, OnShutdown::Abort, batches.run());
        let schedules =
            Schedules::new(NodeId(identity.node_id), proposer.clone(), batcher, &options);
        let handle = Handle {
            node: NodeId(identity.node_id),
            proposer: proposer.clone(),
            hosted: HostedTypes::default(),
            reports: reports.clone(),
            confirmer: confirmer.clone(),
            lease: lease.clone(),
            timings: options.timings(),
            schedules: schedules.clone(),
            fatal,
            cipher: Arc::clone(&options.cipher),
            store: options.store.clone(),
            observed: Arc::default(),
        };
        let incarnation = incarnations.own();
        let renewals = Renewals::new(
            incarnation,
            lease,
            options.clone(),
            proposer.clone(),
            confirmer,
            fatal_sender.clone(),
        );
        peer_context.set_committed_state(proposer.clone(), incarnations.clone());
        let startup = Startup {
            incarnations,
            options: options.clone(),
            proposer: proposer.clone(),
            peer_context: peer_context.clone(),
        };
        let plane = Self { handle: handle.clone(), identity, peer_context, tasks, closed };
        let becoming = plane.become_ready(&options, member, startup, renewals, fatal_sender);
        let ready = tokio::time::timeout(READY_TIMEOUT, becoming).await;
        if let Err(error) = ready.unwrap_or(Err(Error::NotReady(READY_TIMEOUT.as_secs()))) {
            plane.shutdown().await;
            return Err(error);
        }
        let reconciler = EligibilityReconciler {
            node: handle.node,
            grace: options.host_grace,
            hosted: handle.hosted.clone(),
            proposer: proposer.clone(),
        };
        let spawn = |name, task| plane.tasks.spawn(name, OnError::Log, OnShutdown::Abort, task);
        spawn("eligibility", futures::FutureExt::boxed(reconciler.run()));
        spawn("late occurrences", futures::FutureExt::boxed(LateScanner(schedules).run()));
        spawn("reports", futures::FutureExt::boxed(reports.run(handle.node, proposer)));
        Ok((plane, handle))
    }

    /// Returns the cluster's id.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    /// Shuts down gracefully: stops accepting commands, flushes the last writes to disk, and closes the files.
    #[boxed]
    pub async fn shutdown(self) {
        if !self.tasks.shutdown(SHUTDOWN_TIMEOUT).await {
            tracing::warn!("control plane background tasks did not stop in time");
        }
        // This fails only if the Raft core panicked, which has already been logged.
        let _ = self.handle.proposer.raft.shutdown().await;
        until_closed(self.closed).await;
    }

    /// Initializes a new cluster if necessary, and registers this node's incarnation. Initialization is safe to repeat
    /// after an interrupted start. If this node is the only voter, its incarnation is registered when this returns.
    /// Other nodes register in the background once there is a leader.
    async fn become_ready(
        &self,
        options: &Options,
        member: PeerHandlers,
        startup: Startup,
        mut renewals: Renewals,
        fatal_sender: watch::Sender<Option<Fatal>>,
    ) -> Result<(), Error> {
        let raft = &self.handle.proposer.raft;
        let fatal = |error: &dyn std::error::Error| Error::Fatal(Fatal::Failed(error.to_string()));
        if self.identity.founder {
            let members = [(self.identity.node_id, BasicNode::new(&options.peer_address))];
            match raft.initialize(BTreeMap::from(members)).await {
                // `NotAllowed` means that an earlier start already initialized Raft.
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
                Err(error) => return Err(fatal(&error)),
            }
        }
        // Query the Raft core directly, because the membership in the metrics can lag behind.
        let voters = raft
            .with_raft_state(|state| state.membership_state.effective().voter_ids().collect())
            .await;
        let voters: Vec<u64> = voters.map_err(|error| fatal(&error))?;
        // Check with the peers before taking part in Raft. A node must not take part if its data directory is a stale
        // copy that lacks its earlier votes and acknowledgements.
        let round = startup.greet_peers().await?;
        self.peer_context.open(member);
        if voters == [self.identity.node_id] {
            raft.runtime_config().elect(true);
            raft.trigger().elect(false).await.map_err(|error| fatal(&error))?;
            raft.wait_for_recovery(Some(READY_TIMEOUT)).await.map_err(|error| fatal(&error))?;
            self.bootstrap_cluster(options, &startup).await?;
            startup.begin(round).await?;
            renewals.renew_until_valid().await?;
            // Raft's tick only drives heartbeats and elections. A standalone node needs neither, and the tick would be most
            // of its idle CPU time.
            raft.runtime_config().tick(!options.peer_address.is_empty());
            self.tasks.spawn("lease", OnError::Log, OnShutdown::Abort, renewals.run());
            return Ok(());
        }
        self.tasks.spawn("lease", OnError::Log, OnShutdown::Abort, async move {
            match startup.begin(round).await {
                Ok(()) => renewals.run().await,
                Err(fatal) => {
                    tracing::error!(%fatal, "this node is not a member of its cluster");
                    fatal_sender.send_replace(Some(fatal));
                    Ok(())
                }
            }
        });
        Ok(())
    }

    /// Commits the cluster's first command, which sets the cluster id, unless that is already done.
    async fn bootstrap_cluster(&self, options: &Options, startup: &Startup) -> Result<(), Error> {
        let cluster_id = self.identity.cluster_id.clone();
        let has_cluster_id =
            self.handle.proposer.replicated.read().machine.cluster_id() == cluster_id;
        if has_cluster_id {
            return Ok(());
        }
        let command = Command::BootstrapCluster(BootstrapCluster {
            cluster_id,
            node: self.handle.node,
            data_dir_id: startup.peer_context.data_dir_id().into(),
            address: options.address.clone(),
            peer_address: options.peer_address.clone(),
            commands_min: COMMAND_VERSIONS.0,
            commands_max: COMMAND_VERSIONS.1,
        });
        let proposed = self.handle.proposer.propose(&command).await;
        proposed.map(|_| ()).map_err(|error| Error::Fatal(Fatal::Failed(error.to_string())))
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Fatal::Failed(error.to_string()))?
}

/// Waits until the files are closed, so that the data directory can be opened again.
async fn until_closed(files: [CloseSignal; 2]) {
    let closed = futures::future::join_all(files.map(CloseSignal::wait));
    if tokio::time::timeout(SHUTDOWN_TIMEOUT, closed).await.is_err() {
        tracing::warn!("the control plane's log or snapshot is still in use");
    }
}

/// Spawns a task that publishes the current leader, and reports a fatal error if openraft stops.
fn watch_raft(tasks: &Tasks, proposer: &Proposer, fatal_sender: watch::Sender<Option<Fatal>>) {
    let mut metrics = proposer.raft.metrics();
    let publisher = proposer.publisher.clone();
    let token = tasks.token();
    tasks.spawn("leadership", OnError::Log, OnShutdown::Abort, async move {
        let mut lost_at = None;
        loop {
            {
                let metrics = metrics.borrow_watched();
                let leader = metrics.current_leader.map(NodeId);
                match (leader, lost_at) {
                    (None, None) => lost_at = Some(Tick::now()),
                    (Some(_), Some(since)) => {
                        crate::metrics::leader_found(Tick::now().micros_since(since));
                        lost_at = None;
                    }
                    _ => {}
                }
                publisher.publish_leader(leader, metrics.current_term);
                if let Err(error) = &metrics.running_state {
                    tracing::error!(%error, "consensus stopped; the node must exit");
                    fatal_sender.send_replace(Some(Fatal::Failed(format!(
                        "{error}. Restart the node; if it stops again, check the node's log output to see which \
                         file is damaged"
                    ))));
                }
            }
            if metrics.changed().await.is_err() {
                if !token.is_cancelled() {
                    fatal_sender.send_if_modified(|fatal| {
                        let first = fatal.is_none();
                        fatal.get_or_insert(Fatal::Failed("consensus stopped unexpectedly. Restart the node".into()));
                        first
                    });
                }
                return Ok::<_, Infallible>(());
            }
        }
    });
}

#[cfg(test)]
mod tests;
