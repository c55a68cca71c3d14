//! Reads and writes Kubernetes objects. Nothing is written unless it differs from what exists.

pub(crate) mod cache;
pub(crate) mod pod;
pub(crate) mod secret;

use std::{collections::HashMap, sync::Arc};

use k8s_openapi::api::{
    apps::v1::{Deployment, DeploymentSpec, StatefulSet},
    autoscaling::v2::HorizontalPodAutoscaler,
    core::v1::{ConfigMap, ObjectReference, Pod, Service},
    policy::v1::PodDisruptionBudget,
};
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, ObjectMeta, Patch, PatchParams, Preconditions},
    runtime::events::{Event, EventType, Recorder},
};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;

use self::cache::{Cache, Kind};
use crate::{
    names::{OPERATOR, Owner, hash},
    overlay::{Manifest, without_nulls},
    problem::{Problem, Result},
    resources::{API_VERSION, Custom, Spec, conditions::shorten},
};

/// The most objects whose last apply is remembered. Forgetting them costs one redundant apply each.
const APPLIED_MAX: usize = 100_000;

/// The objects that one component of a resource should have.
#[derive(Default)]
pub(crate) struct Objects {
    pub(crate) autoscalers: Vec<Manifest<HorizontalPodAutoscaler>>,
    pub(crate) budgets: Vec<Manifest<PodDisruptionBudget>>,
    pub(crate) config_maps: Vec<Manifest<ConfigMap>>,
    pub(crate) deployments: Vec<Manifest<Deployment>>,
    pub(crate) services: Vec<Manifest<Service>>,
    pub(crate) stateful_sets: Vec<Manifest<StatefulSet>>,
}

/// The workloads among [`Objects`], as the API server has stored them.
pub(crate) struct Workloads {
    pub(crate) deployments: Vec<Arc<Deployment>>,
    pub(crate) stateful_sets: Vec<Arc<StatefulSet>>,
}

/// The caches hold only the objects that have the operator's label.
pub(crate) struct Kubernetes {
    pub(crate) client: Client,
    pub(crate) autoscalers: Cache<HorizontalPodAutoscaler>,
    pub(crate) budgets: Cache<PodDisruptionBudget>,
    pub(crate) config_maps: Cache<ConfigMap>,
    pub(crate) deployments: Cache<Deployment>,
    pub(crate) pods: Cache<Pod>,
    pub(crate) services: Cache<Service>,
    pub(crate) stateful_sets: Cache<StatefulSet>,
    events: Recorder,
    /// For each object's uid, a hash of the last apply and its result. The API server adds defaults and rewrites
    /// quantities, so the desired object cannot be compared with the live one directly.
    applied: Mutex<HashMap<String, String>>,
}

impl Kubernetes {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            autoscalers: Cache::default(),
            budgets: Cache::default(),
            config_maps: Cache::default(),
            deployments: Cache::default(),
            pods: Cache::default(),
            services: Cache::default(),
            stateful_sets: Cache::default(),
            events: Recorder::new(client.clone(), OPERATOR.into()),
            applied: Mutex::default(),
            client,
        }
    }

    pub(crate) async fn filled(&self) {
        self.autoscalers.filled().await;
        self.budgets.filled().await;
        self.config_maps.filled().await;
        self.deployments.filled().await;
        self.pods.filled().await;
        self.services.filled().await;
        self.stateful_sets.filled().await;
    }

    pub(crate) fn api<K: Kind>(&self, namespace: &str) -> Api<K> {
        Api::namespaced(self.client.clone(), namespace)
    }

    /// Applies the objects, and deletes the owner's other objects of this component.
    pub(crate) async fn sync(
        &self,
        owner: &Owner,
        component: &str,
        objects: &Objects,
    ) -> Result<Workloads> {
        // One rejected object must not keep the others from being updated or deleted.
        let deployments =
            self.sync_kind(&self.deployments, owner, component, &objects.deployments).await;
        let others = [
            self.sync_kind(&self.services, owner, component, &objects.services).await.err(),
            self.sync_kind(&self.config_maps, owner, component, &objects.config_maps).await.err(),
            self.sync_kind(&self.budgets, owner, component, &objects.budgets).await.err(),
            self.sync_kind(&self.autoscalers, owner, component, &objects.autoscalers).await.err(),
        ];
        let sets =
            self.sync_kind(&self.stateful_sets, owner, component, &objects.stateful_sets).await;
        // A mistake in a Pod template must not keep the existing Deployment from scaling.
        if deployments.is_err() {
            for wanted in &objects.deployments {
                Box::pin(self.scale(owner, &wanted.typed)).await?;
            }
        }
        let deployments = deployments?;
        others.into_iter().flatten().next().map_or(Ok(()), Err)?;
        Ok(Workloads { deployments, stateful_sets: sets? })
    }

    async fn sync_kind<K: Kind + Serialize>(
        &self,
        cache: &Cache<K>,
        owner: &Owner,
        component: &str,
        objects: &[Manifest<K>],
    ) -> Result<Vec<Arc<K>>> {
        let mut results = Vec::new();
        for object in objects {
            results.push(Box::pin(self.apply(cache, owner, object)).await);
        }
        for live in cache.component(owner, component) {
            let name = live.name_any();
            if live.owner_references().iter().any(|it| it.uid == owner.uid)
                && live.meta().deletion_timestamp.is_none()
                && objects.iter().all(|it| it.typed.name_any() != name)
            {
                self.delete::<K>(owner, &name, live.uid(), DeleteParams::background()).await?;
            }
        }
        results.into_iter().collect()
    }

    /// Applies an object on the server side, and returns the result. Skips the request if neither the manifest nor the
    /// live object has changed since the last one.
    pub(crate) async fn apply<K: Kind + Serialize>(
        &self,
        cache: &Cache<K>,
        owner: &Owner,
        object: &Manifest<K>,
    ) -> Result<Arc<K>> {
        let kind = K::kind(&());
        if object.json["kind"] != *kind {
            return Err(Problem::invalid("an overlay must not change `kind`"));
        }
        let name = object.typed.name_any();
        let api = self.api::<K>(&owner.namespace);
        let live = match cache.get(&owner.namespace, &name) {
            None => api.get_opt(&name).await?.map(Arc::new),
            cached => cached,
        };
        let record = |live: &K| hash(&json!([object.json, fingerprint(live)]));
        if let Some(live) = live {
            if !owner.matches(live.labels()) {
                return Err(name_conflict(owner, &format!("{kind} {name}")));
            }
            if self.applied.lock().get(&live.uid().unwrap_or_default()) == Some(&record(&live)) {
                return Ok(live);
            }
        }
        tracing::debug!(%kind, name, "applying");
        let patch = Patch::Apply(without_nulls(object.json.clone()));
        let result = api.patch(&name, &apply_params(), &patch).await;
        let live = result.map_err(|error| Problem::from(error).about(&format!("{kind} {name}")))?;
        let mut applied = self.applied.lock();
        if applied.len() >= APPLIED_MAX {
            applied.clear();
        }
        applied.insert(live.uid().unwrap_or_default(), record(&live));
        Ok(Arc::new(live))
    }

    /// Changes only the size of the owner's Deployment, if that exists.
    async fn scale(&self, owner: &Owner, wanted: &Deployment) -> Result<()> {
        let name = wanted.name_any();
        let replicas = pod::replicas(wanted);
        let live = self.deployments.get(&owner.namespace, &name);
        if live.is_some_and(|live| owner.matches(live.labels()) && pod::replicas(&live) != replicas)
        {
            let spec = Some(DeploymentSpec { replicas, ..Default::default() });
            let patch = Patch::Merge(Deployment { spec, ..Default::default() });
            let api = self.api::<Deployment>(&owner.namespace);
            api.patch(&name, &PatchParams::default(), &patch).await?;
        }
        Ok(())
    }

    /// Deletes an object in the owner's namespace, unless it is gone or another object has taken its name.
    pub(crate) async fn delete<K: Kind>(
        &self,
        owner: &Owner,
        name: &str,
        uid: Option<String>,
        params: DeleteParams,
    ) -> Result<()> {
        let params = params.preconditions(Preconditions { uid, resource_version: None });
        unless_gone(self.api::<K>(&owner.namespace).delete(name, &params).await)
    }

    /// Returns the resource's new version.
    pub(crate) async fn write_status<S: Spec>(
        &self,
        owner: &Owner,
        status: &S::Status,
    ) -> Result<Option<String>> {
        let metadata = ObjectMeta { uid: Some(owner.uid.clone()), ..Default::default() };
        let object = json!({"apiVersion": API_VERSION, "kind": owner.kind, "metadata": metadata, "status": status});
        let patch = Patch::Apply(without_nulls(object));
        let api = self.api::<Custom<S>>(&owner.namespace);
        Ok(api.patch_status(&owner.name, &apply_params(), &patch).await?.resource_version())
    }

    /// Logs a message and publishes it as an event.
    pub(crate) async fn event(&self, owner: &Owner, type_: EventType, reason: &str, message: &str) {
        let Owner { kind, namespace, name, uid } = owner.clone();
        tracing::info!(kind, namespace, name, detail = message, "{reason}");
        let regarding = ObjectReference {
            api_version: Some(API_VERSION.to_owned()),
            kind: Some(kind),
            namespace: Some(namespace),
            name: Some(name),
            uid: Some(uid),
            ..ObjectReference::default()
        };
        // The recorder combines events with the same reason and action, and would keep only the first message.
        let action = format!("Reconcile-{}", hash(&message.into()));
        let note = Some(shorten(message).to_owned());
        let event = Event { type_, reason: reason.to_owned(), note, action, secondary: None };
        if let Err(error) = self.events.publish(&event, &regarding).await {
            tracing::debug!(%error, "cannot publish an event");
        }
    }
}

/// Returns the parts of an object that an apply can change. The generation covers fields that k8s-openapi lacks.
fn fingerprint<K: Kind + Serialize>(object: &K) -> serde_json::Value {
    let ObjectMeta { generation, labels, owner_references, .. } = object.meta();
    let fields = json!(object);
    json!([fields["spec"], fields["data"], generation, labels, owner_references])
}

pub(crate) fn apply_params() -> PatchParams {
    PatchParams::apply(OPERATOR).force()
}

/// Ignores the errors that mean that an object was deleted or replaced.
pub(crate) fn unless_gone<T>(result: kube::Result<T>) -> Result<()> {
    match result {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        result => Ok(result.map(drop)?),
    }
}

fn name_conflict(owner: &Owner, object: &str) -> Problem {
    let kind = &owner.kind;
    Problem::new(
        "NameConflict",
        format!(
            "{object} already exists and does not belong to this {kind}; delete it, or give the {kind} another name"
        ),
    )
}
