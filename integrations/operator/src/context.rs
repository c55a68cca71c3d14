//! What the three reconcilers share, and the interface through which the controller runs them.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures::{Stream, StreamExt, stream};
use kube::{ResourceExt, runtime::reflector::Store};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    backoff::Backoff,
    cluster::{Cluster, Clusters},
    demand::Demand,
    kubernetes::{Kubernetes, cache::Cache, secret::Secrets},
    names::{Addresses, Owner},
    options::Options,
    problem::{Problem, Result},
    resources::{
        Custom, Spec,
        activator::ActivatorSpec,
        conditions::Findings,
        host::HostSpec,
        system::{System, SystemSpec},
    },
    telemetry::Telemetry,
    template::PodUser,
};

/// The namespace and name of a resource.
pub(crate) type Key = (String, String);

pub(crate) struct Context {
    pub(crate) kubernetes: Kubernetes,
    pub(crate) options: Arc<Options>,
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) pod_user: PodUser,
    pub(crate) all_systems: Arc<AllSystems>,
    pub(crate) clusters: Clusters,
    pub(crate) systems: Tracked<SystemSpec>,
    pub(crate) hosts: Tracked<HostSpec>,
    pub(crate) activators: Tracked<ActivatorSpec>,
}

impl Context {
    /// Returns when every cache has been filled.
    pub(crate) async fn filled(&self) {
        self.systems.cache.filled().await;
        self.hosts.cache.filled().await;
        self.activators.cache.filled().await;
        self.kubernetes.filled().await;
    }

    pub(crate) fn secrets<'a>(&self, owner: &'a Owner) -> Secrets<'a> {
        Secrets::new(&self.kubernetes.client, owner)
    }

    pub(crate) fn addresses(&self, namespace: &str, system: &str) -> Addresses {
        Addresses::new(namespace, system, &self.options.cluster_domain)
    }

    /// Returns the connection to an ActorSystem in the owner's namespace, and the ActorSystem itself.
    pub(crate) async fn system(
        &self,
        owner: &Owner,
        name: &str,
    ) -> Result<(Arc<Cluster>, Arc<System>)> {
        let namespace = &owner.namespace;
        let system = self.systems.cache.get(namespace, name).ok_or_else(|| {
            let message =
                format!("ActorSystem {name} does not exist in namespace {namespace}; create it, or set spec.actorSystem");
            Problem::new("ActorSystemNotFound", message)
        })?;
        let starting = || {
            Problem::progress(
                "WaitingForActorSystem",
                format!("ActorSystem {name} has not started yet"),
            )
        };
        let id = system.status.cluster_id.as_deref().ok_or_else(starting)?;
        let key = (namespace.clone(), name.to_owned());
        let cluster = match self.clusters.get(&key) {
            Some(cluster) => cluster,
            // The operator has just started, or the ActorSystem is paused.
            None => {
                let secret =
                    self.secrets(owner).get(&format!("{name}-node")).await?.ok_or_else(starting)?;
                self.clusters.connect(key, &self.addresses(namespace, name), &secret)?.0
            }
        };
        cluster.accepted_id.lock().get_or_insert_with(|| id.to_owned());
        Ok((cluster, system))
    }

    /// Schedules the resources that may depend on an ActorSystem of this namespace.
    pub(crate) fn wake_dependents(&self, namespace: &str) {
        self.hosts.wake_namespace(namespace);
        self.activators.wake_namespace(namespace);
    }
}

/// The resources of one kind.
#[derive(Default)]
pub(crate) struct Tracked<S: Spec> {
    pub(crate) cache: Cache<Custom<S>>,
    pub(crate) queue: Arc<Queue>,
    pub(crate) histories: Mutex<HashMap<Key, History>>,
}

/// What one reconciliation of a resource leaves for the next.
#[derive(Default)]
pub(crate) struct History {
    pub(crate) backoff: Backoff,
    /// The resource's version when it was last read or written.
    pub(crate) version: Option<String>,
}

impl<S: Spec> Tracked<S> {
    /// Queues a resource, if it exists.
    pub(crate) fn wake(&self, key: Key) {
        if self.cache.get(&key.0, &key.1).is_some() {
            self.queue.push(key);
        }
    }

    pub(crate) fn wake_namespace(&self, namespace: &str) {
        self.cache.list(namespace).iter().for_each(|it| self.queue.push(key(&**it)));
    }

    pub(crate) fn wake_everywhere(&self) {
        self.cache.store.state().iter().for_each(|it| self.queue.push(key(&**it)));
    }
}

/// The ActorSystems of all managed namespaces. Each namespace may have a cache of its own.
#[derive(Default)]
pub(crate) struct AllSystems(Mutex<Vec<Store<System>>>);

impl AllSystems {
    pub(crate) fn add(&self, store: Store<System>) {
        self.0.lock().push(store);
    }

    pub(crate) fn list(&self) -> Vec<Arc<System>> {
        self.0.lock().iter().flat_map(Store::state).collect()
    }
}

/// The resources that must be reconciled. Each appears at most once, which bounds the queue.
#[derive(Default)]
pub(crate) struct Queue {
    keys: Mutex<HashSet<Key>>,
    filled: Notify,
}

impl Queue {
    pub(crate) fn push(&self, key: Key) {
        self.keys.lock().insert(key);
        self.filled.notify_one();
    }

    pub(crate) fn into_stream(self: Arc<Self>) -> impl Stream<Item = Key> {
        let batches = stream::unfold(self, |queue| async {
            queue.filled.notified().await;
            let keys = std::mem::take(&mut *queue.keys.lock());
            Some((stream::iter(keys), queue))
        });
        batches.flatten()
    }
}

/// Returns the demand of an ActorSystem, or why it serves no calls.
pub(crate) async fn demand(cluster: &Cluster, system: &System) -> Result<Arc<Demand>> {
    // Nodes that have lost their database still answer on an open connection.
    if system.status.is_down() {
        return Err(Problem::new("NodesUnreachable", "no node is ready"));
    }
    cluster.demand().await
}

pub(crate) fn key(object: &impl ResourceExt) -> Key {
    (object.namespace().unwrap_or_default(), object.name_any())
}

/// The input and output of one reconciliation. The controller stores the status even if the reconciliation fails.
pub(crate) struct Pass<'a, S: Spec> {
    pub(crate) cx: &'a Context,
    pub(crate) object: &'a Custom<S>,
    pub(crate) owner: &'a Owner,
    pub(crate) status: S::Status,
    pub(crate) findings: Findings,
    /// The time until a deadline at which the resource must be reconciled again.
    pub(crate) due_in: Option<Duration>,
}

impl<S: Spec> Pass<'_, S> {
    /// Adds a deadline, unless there is an earlier one.
    pub(crate) fn wake_within(&mut self, delay: Duration) {
        self.due_in = Some(self.due_in.map_or(delay, |it| it.min(delay)));
    }
}

pub(crate) trait Reconciler: Send + Sync + 'static {
    /// The longest time between two reconciliations. This covers what no watch reports, such as a certificate's age.
    const RESYNC: Duration = Duration::from_mins(10);
    type Spec: Spec;

    fn tracked(cx: &Context) -> &Tracked<Self::Spec>;

    /// Takes the next step towards the spec. Returns `Ok` only if there is nothing left to do.
    fn reconcile(
        &self,
        spec: &Self::Spec,
        pass: &mut Pass<'_, Self::Spec>,
    ) -> impl Future<Output = Result<()>> + Send;
}
