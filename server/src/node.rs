//! The composition root. Starts the components of a node in dependency order, and stops them in reverse.
//!
//! The order is: admin port, store, other ports, control plane (which may have to join a cluster first), data plane,
//! gateway. `membership` joins the cluster, `peers` and `gateway` serve the ports, `certificates` reloads TLS
//! certificates, `store_monitor` watches the database, and `readiness` publishes the health report. `shutdown` stops the
//! node.

mod auth;
mod certificates;
mod client_drain;
mod error;
mod gateway;
mod isolation;
mod join_token;
mod jwks_fetch;
mod key_usage;
mod lan;
mod listeners;
mod membership;
mod monitoring;
mod node_service;
mod peer_certificates;
mod peers;
mod readiness;
mod rejoin;
mod reload;
mod secrets;
mod shutdown;
mod startup;
mod storage;
mod store_monitor;

use std::{net::SocketAddr, sync::Arc, thread::JoinHandle, time::Duration};

use async_recursion::async_recursion as boxed;
use callboard_api::HttpRouter;
use callboard_control_plane::{ControlPlane, Fatal, Handle as ControlHandle};
use callboard_data_plane::plane::{DataPlane, Handle as DataHandle, Options as DataOptions};
use callboard_statestore_sql::LiveStore;
use callboard_transport::peer::{PeerDialer, PeerIdentity};
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{Config, VERSION, plane_adapters::ControlDirectory, telemetry};
pub use callboard_control_plane::Error as ControlError;
pub use error::Error;
pub(crate) use membership::{
    base_options, encryption_keys, is_new, open_store, retry_while_unavailable, sqlite_options,
};
pub(crate) use secrets::Secrets;
pub(crate) use startup::report as report_startup;
pub(crate) use store_monitor::{STORE_LEASE_MS, StoreMonitor};

use client_drain::ClientDrain;
use listeners::{Addresses, Listeners};
use monitoring::Monitoring;
use readiness::ReadinessMonitor;
use storage::{OpenedStore, Storage};

/// A running node.
#[derive(Debug)]
pub struct Node {
    gateway_address: SocketAddr,
    admin_address: SocketAddr,
    peer_address: Option<SocketAddr>,
    control: ControlPlane,
    control_handle: ControlHandle,
    data: DataHandle,
    store: Arc<LiveStore>,
    threads: Vec<JoinHandle<()>>,
    background: Background,
    readiness_monitor: tokio::task::JoinHandle<()>,
    storage: Arc<Storage>,
    store_monitor: Arc<StoreMonitor>,
    store_checks: AbortOnDropHandle<()>,
    observers: Monitoring,
    /// The token that closes the gateway. Once it is cancelled, the gateway accepts no new connections or requests, so
    /// callers move to other nodes.
    closing: CancellationToken,
    /// Cancelled at the start of shutdown, when the node stops reporting that it is ready.
    leaving: CancellationToken,
    /// Cancelled at the end of shutdown. Closes all listeners, including the admin port.
    stop: CancellationToken,
    failed: watch::Receiver<Option<String>>,
    clients: ClientDrain,
    drain: Duration,
    leave_on_stop: bool,
}

/// Background tasks, which are aborted when the node is dropped.
#[derive(Debug, Default)]
struct Background(Vec<tokio::task::JoinHandle<()>>);

impl Background {
    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.push(tokio::spawn(task));
    }

    /// Aborts the tasks, and waits until they have released their ports.
    async fn abort(mut self) {
        for task in self.0.drain(..) {
            task.abort();
            let _cancelled = task.await;
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        for task in &self.0 {
            task.abort();
        }
    }
}

impl Node {
    /// Builds and starts a node. When this returns, the node's ports are open and all committed data is available.
    ///
    /// This waits as long as the node waits for its cluster. Drop the future to cancel the start.
    ///
    /// # Errors
    /// Returns the error that prevented the start. Nothing is left running in that case.
    #[boxed]
    pub async fn start(config: &Config) -> Result<Self, Error> {
        Self::start_with(config, false).await
    }

    /// Starts a node whose store accepts no writes. It cannot be stopped gracefully.
    pub(crate) async fn start_frozen(config: &Config) -> Result<Self, Error> {
        Self::start_with(config, true).await
    }

    #[boxed]
    async fn start_with(config: &Config, is_frozen: bool) -> Result<Self, Error> {
        telemetry::metrics();
        let stop = CancellationToken::new();
        let mut background = Background::default();
        // Serve probes from the start. Otherwise a supervisor would kill a node that is waiting for its database.
        let mut observers = match Monitoring::listen(config, &stop, &mut background) {
            Ok(observers) => observers,
            Err(error) => {
                return Err(Box::pin(data_directory_error(config)).await.unwrap_or(error));
            }
        };
        // The future is boxed because it contains every component of the node, which would otherwise be on the caller's
        // stack.
        let readiness = observers.readiness.clone();
        let starting = Box::pin(startup::reporting_to(readiness, async {
            // Lock the data directory first, so that the following steps have exclusive access to it.
            let store = Box::pin(OpenedStore::open(config, is_frozen)).await?;
            let start = rejoin::start(&store, &mut observers, &stop, &mut background);
            let started = Box::pin(start).await;
            Ok::<_, Error>((store.live, started))
        }));
        match starting.await? {
            (store, Ok(parts)) => Ok(parts.into_node(config, store, observers, stop, background)),
            (store, Err(error)) => {
                stop.cancel();
                drop(background);
                store.current().close().await;
                Err(error)
            }
        }
    }

    /// Starts all components that depend on the store.
    async fn start_components(
        opened_store: &OpenedStore,
        observers: &mut Monitoring,
        stop: &CancellationToken,
        background: &mut Background,
    ) -> Result<Parts, Error> {
        let OpenedStore { config, live: store, .. } = opened_store;
        let sql = store.current();
        retry_while_unavailable(|| sql.check_restore_finished()).await?;
        // Bind the ports first, because the control plane advertises the bound addresses. No connection is accepted
        // yet.
        let mut listeners = Listeners::bind(config)?;
        let addresses = listeners.addresses();
        let identity = listeners.start_credentials(background).await?;
        let (alarm, failed) = watch::channel(None);
        let options =
            membership::control_options(config, addresses, identity.as_ref(), &sql, background);
        let store_monitor = StoreMonitor::new(store);
        let opened = membership::open_control_plane(options.await?, &sql, &store_monitor).await?;
        let port = listeners.peer.zip(identity.as_ref());
        let late = peers::start(port, &opened, stop, &alarm, background);
        let (control, control_handle, state) =
            membership::join(config, opened, store, &store_monitor).await?;
        let cluster = control.cluster_id();
        let storage =
            opened_store.start(cluster, &control_handle, identity.clone(), &alarm, stop).await?;
        store_monitor.watch(&storage);
        let node = control_handle.node();

        startup::report("setting up the gateway and authentication");
        if let Some(identity) = &identity {
            identity.accept_join_tokens(control_handle.lease().clock());
        }
        let directory =
            Arc::new(ControlDirectory(control_handle.clone(), Arc::clone(&store_monitor)));
        let view_version = control_handle.view().borrow().version;
        let plane = DataPlane::new(&data_options(config, identity.clone()), node, state, directory)
            .with_query_capacity(config.limits.concurrent_queries);
        let data = plane.handle;
        background.spawn(plane.catalog);
        // The catalog starts empty, so earlier requests would be told that their types do not exist.
        data.gateway.router().catalog_reader().wait_for(view_version).await;
        observers.open(&data, &control_handle, cluster, store, background).await;
        late.moves.0.get_or_init(|| Arc::clone(&storage.mover));
        late.forwarding.open(data.forward_service());

        let process =
            node_service::NodeControl::new(control_handle.clone(), &config.log.filter, identity);
        let authenticator = auth::build_authenticator(config, &control_handle, background).await?;
        let (health, routes) = gateway::routes(&data, &control_handle, &storage, process).await;
        let origins = config.origins().map_err(|error| config_error(&error))?;
        let mcp = config.mcp.settings(&config.access).map_err(|error| config_error(&error))?;
        let router = HttpRouter::new(data.gateway.clone(), authenticator, routes, origins, mcp);
        let closing = stop.child_token();
        let ends = gateway::ShutdownSignals { closing: closing.clone(), stop: stop.clone() };
        let workers = (plane.workers, listeners.gateway.1);
        let mut clients = ClientDrain::default();
        let tasks = [("commit", plane.store_tasks), ("routing", plane.routing_tasks)];
        let threads = gateway::spawn(workers, tasks, &router, &mut clients, &ends, &alarm);
        let threads = threads.map_err(Error::Thread)?;
        let store_checks = store_monitor.spawn(&control_handle, &data, &alarm);
        background.spawn(gateway::accept_until(listeners.gateway.0, closing.clone(), alarm));

        let leaving = CancellationToken::new();
        let readiness_monitor = ReadinessMonitor {
            data: data.clone(),
            control: control_handle.clone(),
            store: Arc::clone(&store_monitor),
            health,
            report: observers.readiness.clone(),
            leaving: leaving.clone(),
        };
        let readiness_monitor = readiness_monitor.start().await;
        Ok(Parts {
            clients,
            addresses,
            control,
            control_handle,
            data,
            threads,
            readiness_monitor,
            storage,
            store_monitor,
            store_checks,
            leaving,
            closing,
            failed,
        })
    }

    /// Lets clients of the admin port advance the node's clock. Call it only for a standalone node whose data is
    /// discarded at exit, because the stored due times are meaningless without the clock's offset.
    pub fn enable_test_clock(&self) {
        self.observers.test_clock.get_or_init(|| self.data.test_clock.clone());
    }

    /// Returns the address that callers and hosts connect to.
    #[must_use]
    pub fn gateway_address(&self) -> SocketAddr {
        self.gateway_address
    }

    /// Returns the address of the health and metrics endpoints.
    #[must_use]
    pub fn admin_address(&self) -> SocketAddr {
        self.admin_address
    }

    /// Returns the address that other nodes connect to, or `None` on a standalone node.
    #[must_use]
    pub fn peer_address(&self) -> Option<SocketAddr> {
        self.peer_address
    }

    /// Returns the node's id in its cluster.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.control_handle.node().0
    }

    /// Waits until an essential component fails or a newer process has started with this node's id. This process must
    /// then exit without draining, because its in-memory state can no longer be made durable. The exception is
    /// [`Error::Removed`], after which the caller should [`stop`](Self::stop) the node.
    pub async fn failed(&mut self) -> Error {
        let mut data = self.data.clone();
        let reason = tokio::select! {
            biased;
            fatal = self.control_handle.fatal() => match fatal {
                Fatal::Removed(_) => return Error::Removed(fatal),
                _ => fatal.to_string(),
            },
            why = data.fatal() => why,
            failed = self.failed.wait_for(Option::is_some) => match failed {
                Ok(why) => why.clone().unwrap_or_default(),
                Err(_) => "the shard workers have stopped".to_owned(),
            },
        };
        let backup = self.storage.backups.automatic.as_ref();
        backup.and_then(|it| it.fenced.get().cloned()).map_or(Error::Failed(reason), Error::Backup)
    }
}

/// The components that `start_components` creates.
struct Parts {
    clients: ClientDrain,
    addresses: Addresses,
    control: ControlPlane,
    control_handle: ControlHandle,
    data: DataHandle,
    threads: Vec<JoinHandle<()>>,
    readiness_monitor: tokio::task::JoinHandle<()>,
    storage: Arc<Storage>,
    store_monitor: Arc<StoreMonitor>,
    store_checks: AbortOnDropHandle<()>,
    leaving: CancellationToken,
    closing: CancellationToken,
    failed: watch::Receiver<Option<String>>,
}

impl Parts {
    fn into_node(
        self,
        config: &Config,
        store: Arc<LiveStore>,
        observers: Monitoring,
        stop: CancellationToken,
        background: Background,
    ) -> Node {
        Node {
            gateway_address: self.addresses.gateway,
            admin_address: observers.address,
            peer_address: self.addresses.peer,
            control: self.control,
            control_handle: self.control_handle,
            data: self.data,
            store,
            threads: self.threads,
            background,
            readiness_monitor: self.readiness_monitor,
            storage: self.storage,
            store_monitor: self.store_monitor,
            store_checks: self.store_checks,
            observers,
            leaving: self.leaving,
            closing: self.closing,
            stop,
            failed: self.failed,
            clients: self.clients,
            leave_on_stop: config.cluster.leave_on_stop,
            drain: Duration::from_millis(config.node.drain_ms),
        }
    }
}

/// Tries to open the SQLite store, and returns the error if that fails.
///
/// If a second node is started with the same settings, its first error is that the admin port is in use. The store's
/// error explains the mistake better, because it says that another node has locked the store.
async fn data_directory_error(config: &Config) -> Option<Error> {
    if config.store.is_shared() || is_new(config) {
        return None;
    }
    match membership::open_store(config).await {
        Ok(store) => {
            store.close().await;
            None
        }
        Err(error) => Some(error),
    }
}

fn data_options(config: &Config, identity: Option<PeerIdentity>) -> DataOptions {
    DataOptions {
        workers: config.worker_count(),
        host_ping: Duration::from_millis(config.node.host_ping_ms),
        declaration_delays: callboard_data_plane::grpc::host::Delays {
            rollback: Duration::from_millis(config.node.rollback_delay_ms),
            removal: Duration::from_millis(config.node.removal_delay_ms),
        },
        always_replay: config.workflows.always_replay,
        version: VERSION,
        memory: config.limits.memory.bytes(),
        peers: identity.map(PeerDialer::new),
    }
}

pub(crate) fn config_error(error: &crate::config::Error) -> Error {
    Error::Cluster(error.to_string())
}
