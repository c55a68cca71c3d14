//! Notices that the endpoint runs newer code than its registered manifest describes.
//!
//! The nodes reject a timer or a call for an action that is not registered. A turn that names one therefore waits until
//! the manifest has been read again.

use std::{
    collections::{HashMap, HashSet},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use callboard::raw;
use callboard_proto::{
    host::v1::{Broadcast, Workflow, workflow::Next},
    types::v1::{ActorId, ActorTypeDefinition},
};
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};

use crate::{
    endpoint::Endpoint,
    exchange::{Exchange, QUEUED_HEARTBEAT},
};

/// How long a turn waits for the manifest. After that, the nodes check it against the registered types.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The most types of other hosts that are remembered. Further ones do not cause a read of the manifest.
const OTHER_TYPES_MAX: usize = 1_024;
/// The same for channels. It is lower, because an application may have a channel for each actor.
const OTHER_CHANNELS_MAX: usize = 16;
/// The actions and the queries that the nodes define for every workflow, apart from its signals.
const WORKFLOW_NAMES: [&str; 14] = [
    "start",
    "startNew",
    "run",
    "result",
    "status",
    "cancel",
    "terminate",
    "retry",
    "fork",
    "runs",
    "runStatus",
    "runsByCustomStatus",
    "signalWithStart",
    "customStatus",
];
const SIGNAL_PREFIX: &str = "signal.";

/// Lets turns wait for the monitor's next read of the manifest. Concurrent turns share one read.
pub(super) struct Discoveries {
    endpoint: Arc<Endpoint>,
    requested: AtomicU64,
    /// The number of requests that were made before the last completed read began.
    served: watch::Sender<u64>,
    /// The version in the registered manifest.
    version: Mutex<Option<String>>,
}

impl Discoveries {
    pub(super) fn new(endpoint: Arc<Endpoint>) -> Self {
        let (requested, version) = Default::default();
        Self { endpoint, requested, served: watch::Sender::new(0), version }
    }

    pub(super) fn set_version(&self, version: Option<String>) {
        *self.version.lock() = version;
    }

    /// Returns the registered version, after the monitor has read the manifest again.
    pub(super) async fn read_version(&self, exchange: &Exchange) -> Option<String> {
        self.wait(exchange).await;
        self.version.lock().clone()
    }

    /// Runs a read of the manifest, and then releases the turns that were waiting when it began.
    pub(super) async fn serve<T>(&self, read: impl Future<Output = T>) -> T {
        let requested = self.requested.load(Ordering::SeqCst);
        let result = read.await;
        self.served.send_replace(requested);
        result
    }

    async fn wait(&self, exchange: &Exchange) {
        let request = self.requested.fetch_add(1, Ordering::SeqCst) + 1;
        self.endpoint.request_check();
        let mut served = self.served.subscribe();
        let mut refresh = pin!(timeout(WAIT_TIMEOUT, async {
            let _never_closed = served.wait_for(|served| *served >= request).await;
        }));
        loop {
            exchange.heartbeat();
            if timeout(QUEUED_HEARTBEAT, &mut refresh).await.is_ok() {
                return;
            }
        }
    }
}

/// The names in one manifest.
pub(super) struct Names {
    system: String,
    types: HashMap<String, TypeNames>,
    /// The types of other hosts. The manifest was read again after a turn had first called each of them.
    other_types: Mutex<HashSet<String>>,
    /// The channels to which a type of the manifest subscribes.
    channels: HashSet<String>,
    /// The further channels. The manifest was read again after a turn had first published to each of them.
    other_channels: Mutex<HashSet<String>>,
    discoveries: Arc<Discoveries>,
}

struct TypeNames {
    /// The actions and the queries.
    callable: HashSet<String>,
    /// The actions that a timer may run.
    writing: HashSet<String>,
    /// True for a workflow that declares no signals.
    accepts_any_signal: bool,
}

impl TypeNames {
    fn accepts(&self, action: &str) -> bool {
        self.callable.contains(action)
            || (self.accepts_any_signal && action.starts_with(SIGNAL_PREFIX))
    }
}

impl Names {
    pub(super) fn new(
        system: &str,
        types: &[ActorTypeDefinition],
        discoveries: Arc<Discoveries>,
    ) -> Self {
        let subscriptions = types.iter().flat_map(|it| &it.subscriptions);
        let channels = subscriptions.map(|it| it.channel.clone()).collect();
        let types = types.iter().map(|it| {
            let actions = it.actions.iter().map(|action| action.name.clone());
            let queries = it.queries.iter().map(|query| query.name.clone());
            let writing = it.actions.iter().filter(|action| !action.read_only);
            let built_in = it.workflow.iter().flat_map(|_| WORKFLOW_NAMES).map(str::to_owned);
            let signals = it.workflow.iter().flat_map(|workflow| &workflow.signals);
            let signals = signals.map(|signal| format!("{SIGNAL_PREFIX}{}", signal.name));
            let names = TypeNames {
                accepts_any_signal: it.workflow.as_ref().is_some_and(|it| it.signals.is_empty()),
                callable: actions.chain(queries).chain(built_in).chain(signals).collect(),
                writing: writing.map(|action| action.name.clone()).collect(),
            };
            (it.name.clone(), names)
        });
        Self {
            system: system.to_owned(),
            types: types.collect(),
            other_types: Mutex::default(),
            channels,
            other_channels: Mutex::default(),
            discoveries,
        }
    }

    /// Returns when the nodes can be sent this nested call, pipe or forward.
    pub(super) async fn prepare_call(&self, exchange: &Exchange, target: &ActorId, action: &str) {
        if self.may_be_new(target, action) {
            self.discoveries.wait(exchange).await;
            self.remember(target);
        }
    }

    /// Returns when the nodes can be sent this result.
    pub(super) async fn prepare_result(&self, exchange: &Exchange, output: &raw::TurnOutput) {
        if output.outcome.as_ref().is_err_and(|error| error.reason == "UNKNOWN_ACTION") {
            self.discoveries.endpoint.request_check();
        }
        let Some(workflow) = &output.workflow else { return };
        if self.has_new_timer(&exchange.handle.actor().r#type, workflow) {
            return self.discoveries.wait(exchange).await;
        }
        if let Some(Next::Pipe(call) | Next::Forward(call)) = &workflow.next
            && let Some(target) = &call.target
        {
            self.prepare_call(exchange, target, &call.action).await;
        }
        self.prepare_broadcasts(exchange, &workflow.broadcasts).await;
        for tell in &workflow.effects {
            let Some(target) = &tell.target else { continue };
            if self.lacks(target, &tell.action) {
                // The nodes keep a one-way call until its action is registered, so the turn need not wait.
                self.discoveries.endpoint.request_check();
            } else {
                // A one-way call to an unknown type would become a dead letter.
                self.prepare_call(exchange, target, &tell.action).await;
            }
        }
    }

    /// A message would miss a subscription that is not registered yet.
    async fn prepare_broadcasts(&self, exchange: &Exchange, broadcasts: &[Broadcast]) {
        let mut channels = broadcasts.iter().map(|it| &it.channel);
        let Some(new) = channels.find(|it| self.may_be_subscribed(it)) else { return };
        self.discoveries.wait(exchange).await;
        let checked = channels.chain([new]).take(OTHER_CHANNELS_MAX);
        self.other_channels.lock().extend(checked.cloned());
    }

    /// Returns true for a channel that the manifest has not been checked for.
    fn may_be_subscribed(&self, channel: &str) -> bool {
        !self.channels.contains(channel) && {
            let others = self.other_channels.lock();
            others.len() < OTHER_CHANNELS_MAX && !others.contains(channel)
        }
    }

    fn has_new_timer(&self, actor_type: &str, workflow: &Workflow) -> bool {
        let own = self.types.get(actor_type);
        let mut timers = workflow.timers.iter().filter_map(|timer| timer.call.as_ref());
        timers.any(|call| own.is_some_and(|own| !own.writing.contains(&call.action)))
    }

    /// Returns true if the manifest has the target's type, but not this action.
    fn lacks(&self, target: &ActorId, action: &str) -> bool {
        // The nodes implement the actions that start with a dollar sign.
        self.is_in_system(target)
            && !action.starts_with('$')
            && self.types.get(&target.r#type).is_some_and(|it| !it.accepts(action))
    }

    /// Like [`lacks`](Self::lacks), but also true for a type that the manifest has not been checked for.
    fn may_be_new(&self, target: &ActorId, action: &str) -> bool {
        if self.types.contains_key(&target.r#type) || !self.is_in_system(target) {
            return self.lacks(target, action);
        }
        let others = self.other_types.lock();
        others.len() < OTHER_TYPES_MAX && !others.contains(&target.r#type)
    }

    fn remember(&self, target: &ActorId) {
        if !self.types.contains_key(&target.r#type) {
            self.other_types.lock().insert(target.r#type.clone());
        }
    }

    fn is_in_system(&self, target: &ActorId) -> bool {
        target.system.is_empty() || target.system == self.system
    }
}
