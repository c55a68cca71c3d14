//! Reads and writes Kubernetes objects. Nothing is written unless it differs from what exists.

pub(crate) mod cache;
pub(crate) mod kind;
pub(crate) mod pod;
pub(crate) mod secret;

use std::{collections::HashMap, sync::Arc};

use k8s_openapi::api::core::v1::ObjectReference;
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, DynamicObject, Patch, PatchParams, Preconditions},
    runtime::events::{Event, EventType, Recorder},
};
use parking_lot::Mutex;
use serde_json::{Value, json};

use self::{cache::Cache, kind::Kind};
use crate::{
    names::{OPERATOR, Owner, hash},
    problem::{Problem, Result},
    resources::{API_VERSION, conditions::shorten},
    template::without_nulls,
};

/// The most objects whose last apply is remembered. Forgetting them costs one redundant apply each.
const APPLIED_MAX: usize = 100_000;

pub(crate) struct Kubernetes {
    pub(crate) client: Client,
    pub(crate) cache: Cache,
    events: Recorder,
    /// For each object's uid, a hash of the last apply and its result. The API server adds defaults and rewrites
    /// quantities, so the desired object cannot be compared with the live one directly.
    applied: Mutex<HashMap<String, String>>,
}

impl Kubernetes {
    pub(crate) fn new(client: Client, cache: Cache) -> Self {
        let events = Recorder::new(client.clone(), OPERATOR.into());
        Self { client, cache, events, applied: Mutex::default() }
    }

    pub(crate) fn api(&self, kind: Kind, namespace: &str) -> Api<DynamicObject> {
        Api::namespaced_with(self.client.clone(), namespace, &kind.resource())
    }

    /// Applies the objects, and deletes the owner's other objects of this component.
    pub(crate) async fn sync(
        &self,
        owner: &Owner,
        component: &str,
        objects: &[Value],
    ) -> Result<Vec<Arc<DynamicObject>>> {
        // One rejected object must not keep the others from being updated or deleted.
        let mut results = Vec::new();
        for object in objects {
            results.push(self.apply(owner, object).await);
        }
        for kind in Kind::OWNED {
            for live in self.cache.of(kind, owner, component) {
                let name = live.name_any();
                let is_wanted =
                    |it: &Value| Kind::of(it) == Some(kind) && it["metadata"]["name"] == name;
                let is_ours = live.owner_references().iter().any(|it| it.uid == owner.uid);
                if is_ours
                    && live.metadata.deletion_timestamp.is_none()
                    && !objects.iter().any(is_wanted)
                {
                    self.delete(kind, &owner.namespace, &name, &live.uid().unwrap_or_default())
                        .await?;
                }
            }
        }
        results.into_iter().collect()
    }

    /// Applies an object on the server side, and returns its summary.
    pub(crate) async fn apply(&self, owner: &Owner, object: &Value) -> Result<Arc<DynamicObject>> {
        let kind = Kind::of(object)
            .ok_or_else(|| Problem::invalid("an overlay must not change `kind`"))?;
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        let api = self.api(kind, &owner.namespace);
        let record = |live: &DynamicObject| hash(&json!([object, live.data["fingerprint"]]));
        let live = match self.cache.get(kind, &owner.namespace, name) {
            None => api.get_opt(name).await?.map(Arc::new),
            cached => cached,
        };
        if let Some(live) = live.clone() {
            if !owner.matches(live.labels()) {
                return Err(name_conflict(owner, &format!("{kind:?} {name}")));
            }
            if self.applied.lock().get(&live.uid().unwrap_or_default()) == Some(&record(&live)) {
                return Ok(live);
            }
        }
        tracing::debug!(?kind, name, "applying");
        let patch = Patch::Apply(without_nulls(object.clone()));
        let result = api.patch(name, &apply_params(), &patch).await;
        // A mistake in a Pod template must not keep the existing Deployment from scaling.
        let replicas = &object["spec"]["replicas"];
        if result.is_err()
            && kind == Kind::Deployment
            && live.is_some_and(|live| live.data["replicas"] != *replicas)
        {
            api.patch(
                name,
                &PatchParams::default(),
                &Patch::Merge(json!({"spec": {"replicas": replicas}})),
            )
            .await?;
        }
        let mut live =
            result.map_err(|error| Problem::from(error).about(&format!("{kind:?} {name}")))?;
        cache::summarize(kind, &mut live);
        let mut applied = self.applied.lock();
        if applied.len() >= APPLIED_MAX {
            applied.clear();
        }
        applied.insert(live.uid().unwrap_or_default(), record(&live));
        Ok(Arc::new(live))
    }

    /// Deletes an object, unless it is gone or another object has taken its name.
    pub(crate) async fn delete(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
        uid: &str,
    ) -> Result<()> {
        let preconditions = Preconditions { uid: Some(uid.to_owned()), resource_version: None };
        let params = DeleteParams::background().preconditions(preconditions);
        unless_gone(self.api(kind, namespace).delete(name, &params).await)
    }

    /// Deletes an object, and leaves the objects that it owns running.
    pub(crate) async fn orphan(&self, kind: Kind, object: &DynamicObject) -> Result<()> {
        let preconditions = Preconditions { uid: object.uid(), resource_version: None };
        let params = DeleteParams::orphan().preconditions(preconditions);
        let api = self.api(kind, &object.namespace().unwrap_or_default());
        unless_gone(api.delete(&object.name_any(), &params).await)
    }

    pub(crate) async fn write_status(
        &self,
        kind: Kind,
        owner: &Owner,
        status: Value,
    ) -> Result<()> {
        let patch = Patch::Apply(json!({
            "apiVersion": API_VERSION, "kind": owner.kind, "metadata": {"uid": owner.uid},
            "status": without_nulls(status),
        }));
        self.api(kind, &owner.namespace).patch_status(&owner.name, &apply_params(), &patch).await?;
        Ok(())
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
