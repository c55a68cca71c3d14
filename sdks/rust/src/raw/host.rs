//! A running host: its options, its handle, and the thread that serves its sessions.
//!
//! Turns run on the application's Tokio runtime. Sessions run on a thread of their own, so that actions that occupy all
//! workers cannot delay pings and heartbeats.

mod cluster;
mod discovery;
mod environment;
mod executor;
mod handler;
mod protocol;
mod results;
mod search;
mod session;
mod strict_limit;
mod turn;
mod updates;

use std::{fmt, io, sync::Arc, thread, time::Duration};

use bytes::Bytes;
use callboard_proto::types::v1::ActorTypeDefinition;
use tokio::{runtime, sync::watch};
use tokio_util::sync::{CancellationToken, DropGuard};

pub(crate) use self::executor::panic_message;
use self::{cluster::Cluster, updates::Updates};
pub use self::{
    environment::{concurrency_from_env, drain_timeout_from_env},
    handler::{CHECK_ACTION, Handler, TurnInput, TurnOutput},
    turn::{
        TurnHandle,
        attempt::{PastExecution, RunningAttempt},
        execution::ExecutionEvent,
    },
};
use crate::{
    Code, Connection, Error, Metadata, Result,
    connection::{Dialer, variable},
};

const CREDITS_DEFAULT: u32 = 256;
const DRAIN_TIMEOUT_DEFAULT: Duration = Duration::from_secs(25);

/// The actor types that a host runs in one system.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Registration {
    /// The system. Empty means `default`.
    pub system: String,
    /// The types.
    pub types: Vec<ActorTypeDefinition>,
    /// An encoded `FileDescriptorSet` with every message that the types name. Empty if no type uses protobuf.
    pub descriptor_set: Bytes,
}

/// Which nodes a host connects to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// The configured nodes, and all nodes that they advertise.
    #[default]
    Cluster,
    /// Only the configured nodes.
    Sidecar,
}

/// The settings of a host.
#[derive(Clone, Debug)]
pub struct HostOptions {
    /// The default is [`Connection::from_env`].
    pub connection: Connection,
    /// The default is [`Mode::Cluster`].
    pub mode: Mode,
    /// The maximum number of turns in flight, across all nodes. Each node may always send one turn. The default is
    /// `CALLBOARD_HOST_CONCURRENCY`, or 256.
    pub credits: u32,
    /// How long running turns and steps may take to finish at shutdown. The default is `CALLBOARD_HOST_DRAIN_SECONDS`,
    /// or 25 seconds.
    pub drain_timeout: Duration,
    /// The version of the host's code, which rollouts refer to. The default is `CALLBOARD_HOST_VERSION`.
    pub version: Option<String>,
    /// Labels that describe the host. `name` and `callboard.types` default to `CALLBOARD_HOST_NAME` and
    /// `CALLBOARD_HOST_TYPES`.
    /// An empty value omits them.
    pub labels: Metadata,
    /// The SDK name that operators see. The default is `callboard-rust`.
    pub sdk_name: String,
    /// The language runtime that operators see.
    pub runtime: String,
}

impl Default for HostOptions {
    fn default() -> Self {
        Self {
            connection: Connection::from_env(),
            mode: Mode::Cluster,
            credits: concurrency_from_env().ok().flatten().unwrap_or(CREDITS_DEFAULT),
            drain_timeout: drain_timeout_from_env().ok().flatten().unwrap_or(DRAIN_TIMEOUT_DEFAULT),
            version: variable("CALLBOARD_HOST_VERSION"),
            labels: Metadata::new(),
            sdk_name: "callboard-rust".to_owned(),
            runtime: "Rust (Tokio)".to_owned(),
        }
    }
}

impl HostOptions {
    /// Adds the labels from the environment, and reports the invalid variables that `default` had to skip.
    fn complete(mut self) -> Result<Self> {
        if self.credits == CREDITS_DEFAULT {
            concurrency_from_env()?;
        }
        if self.drain_timeout == DRAIN_TIMEOUT_DEFAULT {
            drain_timeout_from_env()?;
        }
        environment::add_labels(&mut self.labels);
        Ok(self)
    }
}

/// Whether a host can currently receive turns. Use it for a readiness probe.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Health {
    /// True while the host has a session with at least one node.
    pub connected: bool,
    /// The addresses of the connected nodes.
    pub nodes: Vec<String>,
    /// Why the host is not connected.
    pub reason: Option<String>,
}

/// The values that all sessions of a host share.
struct Config {
    options: HostOptions,
    registrations: Vec<Registration>,
    handler: Arc<dyn Handler>,
    dialer: Dialer,
    instance_id: String,
    updates: Arc<Updates>,
    /// The application's runtime, which runs the turns.
    runtime: runtime::Handle,
}

/// The result of the first registration, or `None` until a node has answered.
type Startup = Option<Result<()>>;

/// A handle to a running host. Dropping the last clone disconnects the host without draining it.
#[derive(Clone)]
#[must_use = "the host stops when its handle is dropped"]
pub struct Host {
    cluster: Arc<Cluster>,
    startup: watch::Receiver<Startup>,
    stopped: CancellationToken,
    session_runtime: runtime::Handle,
    _stop_on_drop: Arc<DropGuard>,
}

impl Host {
    /// Starts connecting in the background, and runs turns on the current Tokio runtime. Does not handle signals.
    pub fn start(
        options: HostOptions,
        registrations: Vec<Registration>,
        handler: Arc<dyn Handler>,
    ) -> Result<Self> {
        let options = options.complete()?;
        if options.credits == 0 || registrations.iter().all(|system| system.types.is_empty()) {
            return Err(Error::invalid("a host needs at least one actor type and one credit"));
        }
        let runtime = runtime::Handle::try_current()
            .map_err(|_| Error::invalid("a host must be started inside a Tokio runtime"))?;
        let dialer = Dialer::new(options.connection.clone())?;
        let instance_id = super::request_id();
        let updates = Arc::default();
        let config =
            Config { options, registrations, handler, dialer, instance_id, updates, runtime };
        let (cluster, startup) = Cluster::new(config);
        let stopped = CancellationToken::new();
        let session_runtime = spawn_thread(cluster.clone(), stopped.clone()).map_err(|error| {
            Error::platform(Code::Internal, "INTERNAL", format!("cannot start the host: {error}"))
        })?;
        Ok(Self {
            cluster,
            startup,
            session_runtime,
            _stop_on_drop: Arc::new(stopped.clone().drop_guard()),
            stopped,
        })
    }

    /// Waits until a node has accepted the actor types, or has rejected the host. Keeps waiting while no node is reachable.
    pub async fn registered(&self) -> Result<()> {
        let mut startup = self.startup.clone();
        self.stopped.run_until_cancelled(startup.wait_for(Option::is_some)).await;
        self.startup.borrow().clone().unwrap_or_else(|| {
            Err(Error::platform(
                Code::Cancelled,
                "CANCELLED",
                "the host stopped before registering",
            ))
        })
    }

    /// Waits until the host has stopped. Returns `Ok` after a drain, and the error after a fatal rejection.
    ///
    /// A rejection is fatal only if no node has ever accepted the host. A later rejection probably comes from an upgrade
    /// or a key rotation in progress, so the host keeps retrying.
    pub async fn stopped(&self) -> Result<()> {
        self.stopped.cancelled().await;
        self.startup.borrow().clone().unwrap_or(Ok(()))
    }

    /// Returns the current state of the sessions.
    pub fn health(&self) -> Health {
        self.cluster.health()
    }

    /// Like [`drain`](Self::drain), but waits for running steps without a time limit, until `drain` is called.
    pub async fn retire(&self) {
        self.cluster.draining.cancel();
        self.stopped.cancelled().await;
    }

    /// Stops accepting turns, waits up to the drain timeout for the running turns and steps, and disconnects.
    /// Uninterruptible steps have no time limit.
    pub async fn drain(&self) {
        self.cluster.drain();
        self.stopped.cancelled().await;
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Host").field(&self.health()).finish()
    }
}

fn spawn_thread(cluster: Arc<Cluster>, stopped: CancellationToken) -> io::Result<runtime::Handle> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    thread::Builder::new().name("callboard-host".to_owned()).spawn(move || {
        let _report_stop = stopped.drop_guard_ref();
        runtime.block_on(stopped.run_until_cancelled(cluster.serve()));
        // Do not wait for a DNS lookup that is still running.
        runtime.shutdown_background();
    })?;
    Ok(handle)
}
