//! Keeps one session open to each node, and divides the host's credits among the sessions.

use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

use callboard_proto::host::v1::{Topology, Welcome};
use parking_lot::Mutex;
use tokio::{
    sync::{oneshot, watch},
    time::sleep,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    Config, Health, Startup,
    discovery::Discovery,
    search::{TICK_MS, address_of},
    session::{self, SessionEnd},
    strict_limit::StrictLimit,
};
use crate::raw::backoff::Backoff;

pub(super) struct Cluster {
    pub(super) config: Arc<Config>,
    /// The credits of each session.
    pub(super) share: watch::Sender<u32>,
    pub(super) strict_limit: Mutex<StrictLimit>,
    nodes: Mutex<Nodes>,
    startup: watch::Sender<Startup>,
    /// Cancelled when the host stops taking turns.
    pub(super) draining: CancellationToken,
    /// Cancelled when a draining host has no attempts left, and needs no further sessions.
    closing: CancellationToken,
    /// Cancelled to start the drain timeout.
    stopping: CancellationToken,
    tasks: TaskTracker,
}

struct Nodes {
    discovery: Discovery,
    /// By route.
    connectors: BTreeMap<String, Arc<Connector>>,
    is_tick_scheduled: bool,
}

/// The connection to one address, across reconnections.
pub(super) struct Connector {
    route: String,
    pub(super) address: String,
    /// Cancelled to drain the session and stop reconnecting.
    pub(super) stop: CancellationToken,
    status: Mutex<Status>,
}

#[derive(PartialEq)]
enum Status {
    Down(String),
    Welcomed,
    Registered,
}

impl Nodes {
    fn sessions(&self) -> u32 {
        let is_up = |connector: &Connector| !matches!(*connector.status.lock(), Status::Down(_));
        self.connectors.values().map(|connector| u32::from(is_up(connector))).sum()
    }
}

impl Cluster {
    pub(super) fn new(config: Config) -> (Arc<Self>, watch::Receiver<Startup>) {
        let discovery = Discovery::new(config.dialer.addresses.clone(), config.options.mode);
        let (startup, receiver) = watch::channel(None);
        let cluster = Self {
            share: watch::Sender::new(config.options.credits),
            config: Arc::new(config),
            strict_limit: Mutex::default(),
            nodes: Mutex::new(Nodes {
                discovery,
                connectors: BTreeMap::new(),
                is_tick_scheduled: false,
            }),
            startup,
            draining: CancellationToken::new(),
            closing: CancellationToken::new(),
            stopping: CancellationToken::new(),
            tasks: TaskTracker::new(),
        };
        (Arc::new(cluster), receiver)
    }

    /// Serves the nodes until the host has drained.
    pub(super) async fn serve(self: Arc<Self>) {
        self.reconcile(|_| ());
        let deadline = async {
            self.stopping.cancelled().await;
            sleep(self.config.options.drain_timeout).await;
            let updates = &self.config.updates;
            if !updates.uninterruptible.is_empty() {
                tracing::warn!("drain timed out; waiting for uninterruptible steps to end");
            }
            updates.drain_timed_out.cancel();
            updates.uninterruptible.close();
            updates.uninterruptible.wait().await;
            updates.aborting.cancel();
            updates.flushes.close();
            updates.flushes.wait().await;
        };
        tokio::select! {
            () = self.drained() => {}
            () = deadline => tracing::warn!("drain timed out; unfinished turns and steps will run on another host"),
        }
    }

    async fn drained(&self) {
        self.draining.cancelled().await;
        self.config.updates.work.close();
        self.config.updates.work.wait().await;
        self.closing.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    pub(super) fn drain(&self) {
        self.draining.cancel();
        self.stopping.cancel();
    }

    pub(super) fn health(&self) -> Health {
        let report_down =
            |reason| Health { connected: false, nodes: Vec::new(), reason: Some(reason) };
        if let Some(Err(rejection)) = &*self.startup.borrow() {
            return report_down(rejection.to_string());
        }
        if self.draining.is_cancelled() {
            return report_down("the host is shutting down".to_owned());
        }
        let mut nodes = Vec::new();
        let mut problems = Vec::new();
        for connector in self.nodes.lock().connectors.values() {
            let address = &connector.address;
            match &*connector.status.lock() {
                Status::Registered => nodes.push(address.clone()),
                Status::Welcomed => problems.push(format!("registering with {address}")),
                Status::Down(why) => problems.push(format!("no session with {address}: {why}")),
            }
        }
        match (nodes.is_empty(), problems.is_empty()) {
            (false, _) => Health { connected: true, nodes, reason: None },
            (true, false) => report_down(problems.join("; ")),
            (true, true) => report_down("the host is starting".to_owned()),
        }
    }

    /// Returns the credits for the Hello of a new session.
    pub(super) fn initial_credits(&self) -> u32 {
        (self.config.options.credits / (self.nodes.lock().sessions() + 1)).max(1)
    }

    /// Records a Welcome. Returns false if another session already serves the node.
    pub(super) fn welcomed(self: &Arc<Self>, connector: &Connector, welcome: &Welcome) -> bool {
        self.reconcile(|discovery| {
            let is_first = discovery.welcomed(&connector.route, welcome);
            if is_first {
                *connector.status.lock() = Status::Welcomed;
            }
            is_first
        })
    }

    pub(super) fn registered(&self, connector: &Connector) {
        let types = self.config.registrations.iter().flat_map(|system| &system.types);
        let types: Vec<_> = types.map(|definition| &definition.name).collect();
        tracing::info!(node = connector.address, ?types, "registered actor types");
        *connector.status.lock() = Status::Registered;
        self.startup.send_modify(|startup| _ = startup.get_or_insert(Ok(())));
    }

    pub(super) fn update(self: &Arc<Self>, topology: Topology) {
        self.reconcile(|discovery| discovery.update(topology));
    }

    /// Applies a change, starts and stops connectors to match it, and redistributes the credits.
    fn reconcile<T>(self: &Arc<Self>, change: impl FnOnce(&mut Discovery) -> T) -> T {
        let mut nodes = self.nodes.lock();
        let result = change(&mut nodes.discovery);
        let routes = nodes.discovery.wanted();
        for (_, connector) in nodes.connectors.extract_if(.., |at, _| !routes.contains(at)) {
            connector.stop.cancel();
        }
        for route in routes {
            nodes.connectors.entry(route.clone()).or_insert_with(|| {
                let address = address_of(&route).to_owned();
                let status = Mutex::new(Status::Down("not connected yet".to_owned()));
                let stop = self.closing.child_token();
                let connector = Arc::new(Connector { route, address, stop, status });
                self.tasks.spawn(self.clone().keep_connected(connector.clone()));
                connector
            });
        }
        if nodes.discovery.is_searching() && !mem::replace(&mut nodes.is_tick_scheduled, true) {
            self.tasks.spawn(self.clone().tick_later());
        }
        self.share.send_replace((self.config.options.credits / nodes.sessions().max(1)).max(1));
        result
    }

    async fn tick_later(self: Arc<Self>) {
        let delay = Duration::from_millis(rand::random_range(TICK_MS));
        if self.closing.run_until_cancelled(sleep(delay)).await.is_some() {
            self.nodes.lock().is_tick_scheduled = false;
            self.reconcile(Discovery::tick);
        }
    }

    async fn keep_connected(self: Arc<Self>, connector: Arc<Connector>) {
        let mut backoff = Backoff::default();
        let mut logged = None;
        while !connector.stop.is_cancelled() {
            // The session is a task, because it keeps running turns after its node has announced a shutdown.
            let (report, end) = oneshot::channel();
            self.tasks.spawn(session::run(self.clone(), connector.clone(), report));
            let end = end.await.unwrap_or_else(|_| SessionEnd::lost("the session panicked"));
            let (SessionEnd::Lost(error) | SessionEnd::Rejected(error)) = &end;
            let is_rejection = matches!(end, SessionEnd::Rejected(_));
            if is_rejection && self.startup.borrow().is_none() {
                self.startup.send_replace(Some(Err(error.clone())));
                self.drain();
                self.closing.cancel();
            }
            let new_status = Status::Down(error.message().to_owned());
            let status = mem::replace(&mut *connector.status.lock(), new_status);
            let welcomed = !matches!(status, Status::Down(_));
            self.reconcile(|discovery| discovery.closed(&connector.route, welcomed));
            if status == Status::Registered {
                (backoff, logged) = (Backoff::default(), None);
            }
            // Until a session registers, log a failure only if its kind differs from the last one.
            if !connector.stop.is_cancelled() && logged.replace(is_rejection) != Some(is_rejection)
            {
                tracing::warn!(node = connector.address, ?error, "no session; reconnecting");
            }
            let delay = if is_rejection { backoff.rejection() } else { backoff.reconnect() };
            connector.stop.run_until_cancelled(sleep(delay)).await;
        }
    }
}
