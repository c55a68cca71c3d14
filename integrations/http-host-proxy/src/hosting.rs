//! Keeps a set of types registered with the nodes. New types get a new host, and the old host is then drained.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use callboard::raw::{self, BoxFuture, Handler, Host, HostOptions, Mode, TurnInput, TurnOutput};
use callboard_proto::types::v1::{ActorTypeDefinition, CallError};
use parking_lot::Mutex;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{Error, Settings};

/// Turns that wait for a nested call use credits too, so a host has more credits than concurrent turns.
const CREDITS_PER_TURN: u32 = 4;
const CREDITS_MIN: u32 = 1_024;
const CREDITS_MAX: u32 = 65_536;
/// How long a new host may take to reach the remaining nodes, and how often that is checked.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A [`Handler`] that can fail with `?`.
pub(crate) trait RunTurn: Send + Sync + 'static {
    fn run(&self, input: &TurnInput) -> impl Future<Output = Result<TurnOutput, CallError>> + Send;

    fn into_handler(self) -> Arc<dyn Handler>
    where
        Self: Sized,
    {
        Arc::new(Adapter(self))
    }
}

struct Adapter<R>(R);

impl<R: RunTurn> Handler for Adapter<R> {
    fn run(&self, input: TurnInput) -> BoxFuture<'_, TurnOutput> {
        Box::pin(async move { self.0.run(&input).await.unwrap_or_else(TurnOutput::error) })
    }
}

#[derive(Clone)]
pub(crate) struct Registration {
    pub(crate) system: String,
    pub(crate) version: Option<String>,
    /// A hash of the workflow code.
    pub(crate) build: Option<String>,
    pub(crate) types: Vec<ActorTypeDefinition>,
    pub(crate) handler: Arc<dyn Handler>,
}

pub(crate) struct Hosting {
    options: HostOptions,
    state: Mutex<State>,
}

struct State {
    /// The current host, or why there is none.
    host: Result<Host, String>,
    /// The registration that the nodes accepted last, with its descriptor set.
    registration: Option<(Registration, Bytes)>,
    draining: JoinSet<()>,
    stopping: CancellationToken,
}

impl Hosting {
    pub(crate) fn new(settings: &Settings) -> Self {
        let credits = u32::from(settings.concurrency.get()) * CREDITS_PER_TURN;
        let options = HostOptions {
            connection: settings.connection.clone(),
            mode: if settings.sidecar { Mode::Sidecar } else { Mode::Cluster },
            credits: settings.credits.unwrap_or(credits.clamp(CREDITS_MIN, CREDITS_MAX)),
            drain_timeout: settings.drain_timeout,
            sdk_name: "callboard-proxy".to_owned(),
            runtime: format!("{:.100}", settings.endpoint.to_string()),
            ..HostOptions::default()
        };
        let host = Err(format!("waiting for the endpoint {}", settings.endpoint));
        let state = State {
            host,
            registration: None,
            draining: JoinSet::new(),
            stopping: CancellationToken::new(),
        };
        Self { options, state: Mutex::new(state) }
    }

    /// Returns a hosting for the proxy's own types. The application's turns wait for them, so its type filter and its
    /// limit do not apply. Without a name, an orchestrator does not mistake this host for the application.
    pub(crate) fn internal(settings: &Settings) -> Self {
        let mut hosting = Self::new(settings);
        hosting.options.credits = hosting.options.credits.max(CREDITS_MIN);
        hosting
            .options
            .labels
            .extend(["name", "callboard.types"].map(|label| (label.into(), String::new())));
        hosting
    }

    /// Replaces the registered types, and waits until a node has accepted them.
    pub(crate) async fn register(&self, registration: Registration) -> Result<(), Error> {
        self.register_with_descriptors(registration, Bytes::new()).await
    }

    /// Like [`register`](Self::register), for types that name protobuf messages.
    pub(crate) async fn register_with_descriptors(
        &self,
        registration: Registration,
        set: Bytes,
    ) -> Result<(), Error> {
        let Registration { system, version, build, types, handler } = registration.clone();
        let version = self.options.version.clone().or(version);
        let mut options = HostOptions { version, ..self.options.clone() };
        options.labels.extend(build.map(|hash| (raw::BUILD_LABEL.to_owned(), hash)));
        let types = vec![raw::Registration { system, types, descriptor_set: set.clone() }];
        let host = {
            let mut state = self.state.lock();
            if state.stopping.is_cancelled() {
                return Err(Error::Stopping);
            }
            let host = Host::start(options, types, handler)?;
            // Calls wait in the nodes until the new host is registered.
            state.replace(Ok(host.clone()));
            host
        };
        let registered = host.registered().await;
        let mut state = self.state.lock();
        state.registration = registered.is_ok().then_some((registration, set));
        Ok(registered.inspect_err(|error| state.replace(Err(error.to_string())))?)
    }

    /// Registers the types again if they are withdrawn.
    pub(crate) async fn resume(&self) -> Result<(), Error> {
        if self.is_serving() {
            return Ok(());
        }
        let Some((registration, set)) = self.state.lock().registration.clone() else {
            return Ok(());
        };
        self.register_with_descriptors(registration, set).await
    }

    /// Stops accepting turns. The running turns finish in the background.
    pub(crate) fn withdraw(&self, cause: String) {
        self.state.lock().replace(Err(cause));
    }

    /// Stops accepting turns for good, and waits for the running turns.
    pub(crate) async fn stop(&self) {
        let draining = {
            let mut state = self.state.lock();
            state.stopping.cancel();
            state.replace(Err(Error::Stopping.to_string()));
            std::mem::take(&mut state.draining)
        };
        draining.join_all().await;
    }

    /// Returns the host that takes new turns.
    pub(crate) fn current(&self) -> Option<Host> {
        self.state.lock().host.clone().ok()
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.state.lock().host.is_ok()
    }

    /// Returns the addresses of the nodes that have accepted the current types.
    pub(crate) fn nodes(&self) -> Vec<String> {
        self.state.lock().host.as_ref().map(|host| host.health().nodes).unwrap_or_default()
    }

    /// Waits briefly until these nodes have accepted the current types.
    pub(crate) async fn wait_for_nodes(&self, nodes: &[String]) {
        let connected = async {
            while !nodes.iter().all(|node| self.nodes().contains(node)) {
                sleep(CONNECT_POLL_INTERVAL).await;
            }
        };
        let _node_is_down = timeout(CONNECT_TIMEOUT, connected).await;
    }

    /// Returns the cause if no turn can arrive.
    pub(crate) fn readiness(&self) -> Result<(), String> {
        let health = self.state.lock().host.clone()?.health();
        if health.connected { Ok(()) } else { Err(health.reason.unwrap_or_default()) }
    }
}

impl State {
    fn replace(&mut self, host: Result<Host, String>) {
        while self.draining.try_join_next().is_some() {}
        if let Ok(old) = std::mem::replace(&mut self.host, host) {
            // A redeploy must not abort the steps that the old code still runs.
            let stopping = self.host.is_ok().then(|| self.stopping.clone());
            self.draining.spawn(async move {
                if let Some(stopping) = stopping {
                    stopping.run_until_cancelled(old.retire()).await;
                }
                old.drain().await;
            });
        }
    }
}
