//! What the three reconcilers share, and the interface through which the controller runs them.

use std::{collections::HashSet, sync::Arc, time::Duration};

use futures::{Stream, StreamExt, stream};
use kube::{api::DynamicObject, runtime::reflector::Store};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::Notify;

use crate::{
    cluster::{Cluster, Clusters},
    demand::Demand,
    kubernetes::{Kubernetes, kind::Kind, secret::Secrets},
    names::{Addresses, Owner},
    options::Options,
    problem::{Problem, Result},
    resources::conditions::{Conditions, Findings},
    template::PodUser,
};

/// The namespace and name of a resource.
pub(crate) type Key = (String, String);

pub(crate) struct Context {
    pub(crate) kubernetes: Kubernetes,
    pub(crate) options: Arc<Options>,
    pub(crate) pod_user: PodUser,
    pub(crate) all_systems: Arc<AllSystems>,
    pub(crate) clusters: Clusters,
    pub(crate) system_queue: Arc<Queue>,
    pub(crate) host_queue: Arc<Queue>,
    pub(crate) activator_queue: Arc<Queue>,
}

impl Context {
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
    ) -> Result<(Arc<Cluster>, Arc<DynamicObject>)> {
        let namespace = &owner.namespace;
        let system = self.kubernetes.cache.get(Kind::ActorSystem, namespace, name).ok_or_else(|| {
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
        let id = system.data["status"]["clusterId"].as_str().ok_or_else(starting)?;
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
        for (kind, queue) in
            [(Kind::ActorHost, &self.host_queue), (Kind::Activator, &self.activator_queue)]
        {
            queue.push_all(&self.kubernetes.cache.list(kind, namespace));
        }
    }
}

/// The ActorSystems of all managed namespaces. Each namespace may have a cache of its own.
#[derive(Default)]
pub(crate) struct AllSystems(Mutex<Vec<Store<DynamicObject>>>);

impl AllSystems {
    pub(crate) fn add(&self, store: Store<DynamicObject>) {
        self.0.lock().push(store);
    }

    pub(crate) fn list(&self) -> Vec<Arc<DynamicObject>> {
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

    pub(crate) fn push_all(&self, objects: &[Arc<DynamicObject>]) {
        objects.iter().for_each(|object| self.push(key(object)));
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
pub(crate) async fn demand(cluster: &Cluster, system: &DynamicObject) -> Result<Arc<Demand>> {
    // Nodes that have lost their database still answer on an open connection.
    let status = &system.data["status"];
    if status["readyReplicas"] == 0 || status["refusedCluster"].is_object() {
        return Err(Problem::new("NodesUnreachable", "no node is ready"));
    }
    cluster.demand().await
}

pub(crate) fn key(object: &DynamicObject) -> Key {
    let metadata = &object.metadata;
    (metadata.namespace.clone().unwrap_or_default(), metadata.name.clone().unwrap_or_default())
}

/// The input and output of one reconciliation. The controller stores the status even if the reconciliation fails.
pub(crate) struct Pass<'a, Status> {
    pub(crate) cx: &'a Context,
    pub(crate) object: &'a DynamicObject,
    pub(crate) owner: &'a Owner,
    pub(crate) status: Status,
    pub(crate) findings: Findings,
}

pub(crate) trait Reconciler: Send + Sync + 'static {
    const KIND: Kind;
    /// How often a ready resource is checked for changes that no watch reports, such as those of Secrets.
    const RESYNC: Duration;
    type Spec: DeserializeOwned + Send + Sync;
    type Status: Clone + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync;

    fn conditions(status: &mut Self::Status) -> &mut Conditions;

    /// Takes the next step towards the spec. Returns `Ok` only if there is nothing left to do.
    fn reconcile(
        &self,
        spec: &Self::Spec,
        pass: &mut Pass<'_, Self::Status>,
    ) -> impl Future<Output = Result<()>> + Send;
}
