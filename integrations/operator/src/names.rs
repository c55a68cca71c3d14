//! The names, labels and ports of the objects that the operator creates.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{Resource, ResourceExt};
use ring::digest::{SHA256, digest};
use serde_json::Value;

/// Labels, annotations, or the data of a ConfigMap.
pub(crate) type StringMap = BTreeMap<String, String>;

/// The field manager, the Lease, and the value of the label [`MANAGED_BY`].
pub(crate) const OPERATOR: &str = "callboard-operator";

pub(crate) const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
pub(crate) const COMPONENT: &str = "app.kubernetes.io/component";
pub(crate) const SYSTEM_LABEL: &str = "callboard.io/actor-system";
pub(crate) const HOST_LABEL: &str = "callboard.io/actor-host";
pub(crate) const POOL_LABEL: &str = "callboard.io/pool";
pub(crate) const VERSION_LABEL: &str = "callboard.io/version";
/// The label of a Service that gives its Prometheus job.
pub(crate) const JOB_LABEL: &str = "callboard.io/job";

/// A hash of the secrets that a Pod reads. A new hash replaces the Pod.
pub(crate) const SECRETS_ANNOTATION: &str = "callboard.io/secrets-hash";
/// The name of the API key that a Pod uses. The key is not revoked while the Pod exists.
pub(crate) const KEY_ANNOTATION: &str = "callboard.io/api-key";
pub(crate) const PAUSED_ANNOTATION: &str = "callboard.io/paused";
/// The id of a lost cluster that an empty one may replace.
pub(crate) const REPLACE_ANNOTATION: &str = "callboard.io/replace-cluster";
/// The emptyDir volumes that must not keep the Cluster Autoscaler from removing a Pod's machine.
pub(crate) const EVICTABLE_VOLUMES_ANNOTATION: &str =
    "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";
/// The readiness gate of host Pods.
pub(crate) const REGISTERED_CONDITION: &str = "callboard.io/registered";

pub(crate) const GATEWAY_PORT: u16 = 7070;
pub(crate) const ADMIN_PORT: u16 = 7071;
pub(crate) const PEER_PORT: u16 = 7072;

/// The resource for which objects are created.
#[derive(Clone, Debug)]
pub(crate) struct Owner {
    pub(crate) kind: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) uid: String,
}

impl Owner {
    pub(crate) fn new<K: Resource<DynamicType = ()>>(object: &K) -> Self {
        let namespace = object.namespace().unwrap_or_default();
        let uid = object.uid().unwrap_or_default();
        Self { kind: K::kind(&()).into(), namespace, name: object.name_any(), uid }
    }

    fn label(&self) -> &'static str {
        if self.kind == "ActorHost" { HOST_LABEL } else { SYSTEM_LABEL }
    }

    /// Returns true if an object with these labels was created for a resource of this kind and name.
    pub(crate) fn matches(&self, labels: &StringMap) -> bool {
        labels.get(self.label()) == Some(&self.name)
    }

    pub(crate) fn selector(&self, component: &str) -> StringMap {
        string_map([(self.label(), &self.name), (COMPONENT, component)])
    }

    pub(crate) fn labels(&self, component: &str) -> StringMap {
        string_map([(self.label(), &self.name), (COMPONENT, component), (MANAGED_BY, OPERATOR)])
    }

    /// Returns the metadata of an object that stays when the owner is deleted.
    pub(crate) fn kept_metadata(&self, name: &str, component: &str) -> ObjectMeta {
        ObjectMeta {
            name: Some(name.into()),
            namespace: Some(self.namespace.clone()),
            labels: Some(self.labels(component)),
            ..Default::default()
        }
    }

    /// Returns the metadata of an object that Kubernetes deletes together with the owner.
    pub(crate) fn metadata(&self, name: &str, component: &str) -> ObjectMeta {
        let reference = OwnerReference {
            api_version: crate::resources::API_VERSION.into(),
            kind: self.kind.clone(),
            name: self.name.clone(),
            uid: self.uid.clone(),
            controller: Some(true),
            block_owner_deletion: None,
        };
        ObjectMeta {
            owner_references: Some(vec![reference]),
            ..self.kept_metadata(name, component)
        }
    }

    /// Returns the owner's name with a suffix.
    pub(crate) fn child(&self, suffix: &str) -> String {
        format!("{}-{suffix}", self.name)
    }
}

pub(crate) fn string_map<const N: usize>(entries: [(&str, &str); N]) -> StringMap {
    entries.map(|(key, value)| (key.into(), value.into())).into()
}

pub(crate) fn labelled(mut metadata: ObjectMeta, label: &str, value: &str) -> ObjectMeta {
    metadata.labels.get_or_insert_default().insert(label.into(), value.into());
    metadata
}

/// The DNS names of an ActorSystem.
#[derive(Clone, Debug)]
pub(crate) struct Addresses {
    /// The Service for clients and hosts.
    pub(crate) service: String,
    /// The headless Service. Each node's name is a subdomain of it.
    pub(crate) nodes: String,
}

impl Addresses {
    pub(crate) fn new(namespace: &str, system: &str, domain: &str) -> Self {
        let suffix = format!("{namespace}.svc.{}", domain.trim().trim_matches('.'));
        Self { service: format!("{system}.{suffix}"), nodes: format!("{system}-nodes.{suffix}") }
    }

    pub(crate) fn url(&self) -> String {
        format!("https://{}:{GATEWAY_PORT}", self.service)
    }
}

/// Returns a short hash. It must not change between releases, because a new hash restarts Pods.
pub(crate) fn hash(value: &Value) -> String {
    let mut value = value.clone();
    value.sort_all_objects();
    hex(&digest(&SHA256, value.to_string().as_bytes()).as_ref()[..5])
}

pub(crate) fn random_secret() -> String {
    hex(&rand::random::<[u8; 32]>())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
