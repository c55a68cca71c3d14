//! The Kubernetes objects of an ActorSystem's nodes.
//!
//! The Pod template contains neither the number of nodes nor the operator's version, so those never restart a node.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{secrets, volumes};
use crate::{
    kubernetes::secret::Secret,
    names::{ADMIN_PORT, Addresses, GATEWAY_PORT, JOB_LABEL, Owner, PEER_PORT, SECRETS_ANNOTATION},
    problem::{Problem, Result},
    resources::system::{SystemSpec, SystemStatus},
    template::{self, PodUser, field_variable, merged, overlaid, secret_variable, variable},
};

pub(super) const COMPONENT: &str = "node";
pub(super) const MAINTENANCE_LABEL: &str = "callboard.io/maintenance";
pub(super) const SECRETS_PATH: &str = "/etc/callboard";
/// The name of the nodes' emptyDir volume.
pub(super) const TMP_VOLUME: &str = "tmp";
/// The endpoint removal, the node's drain of 20 s, and a margin.
const GRACE_SECONDS: u32 = 45;
/// The node's own timeouts suit local disks. Network volumes and CPU limits cause longer pauses, which must not cost a
/// lease. After a failed transfer of the leadership, an election can take four times `election_max_ms`, so the lease is
/// twice that long.
const TIMING: [(&str, &str); 4] = [
    ("cluster.election_min_ms", "500"),
    ("cluster.election_max_ms", "1000"),
    ("cluster.lease_ms", "8000"),
    ("cluster.lease_margin_ms", "500"),
];
/// The settings that the operator manages, as prefixes.
const RESERVED: [&str; 17] = [
    "access.admin_key",
    "access.required",
    "cluster.bootstrap_expect",
    "cluster.join_token",
    "cluster.leave_on_stop",
    "cluster.peers",
    "cluster.previous_secret",
    "cluster.rejoin_after_removal",
    "cluster.secret",
    "listen.admin",
    "listen.advertise",
    "listen.gateway",
    "listen.peer",
    "listen.tls_cert",
    "listen.tls_key",
    "node.data",
    "store.url",
];

pub(super) struct Layout<'a> {
    pub(super) owner: &'a Owner,
    pub(super) spec: &'a SystemSpec,
    pub(super) addresses: &'a Addresses,
    pub(super) image: &'a str,
    pub(super) secret: &'a Secret,
    /// The number of nodes that the spec asks for.
    pub(super) replicas: u16,
    pub(super) user: PodUser,
    /// True if the Pods must run no nodes.
    pub(super) is_idle: bool,
}

impl Layout<'_> {
    /// Returns all objects, the StatefulSet last. `claims` are the claim templates of an existing StatefulSet.
    pub(super) fn objects(
        &self,
        running: u16,
        status: &SystemStatus,
        claims: Option<&Value>,
    ) -> Result<Vec<Value>> {
        let Self { owner, spec, .. } = self;
        let metadata = owner.metadata(&owner.name, COMPONENT);
        let selector = owner.selector(COMPONENT);
        let nodes = owner.metadata(&owner.child("nodes"), COMPONENT);
        let port = |name: &str, port: u16| json!({"name": name, "port": port, "protocol": "TCP"});
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": metadata,
            "spec": {"selector": selector, "ports": [port("gateway", GATEWAY_PORT)]},
        });
        let headless = json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": merged(nodes.clone(), json!({"labels": {JOB_LABEL: owner.name}})),
            "spec": {
                // Nodes must find each other before any of them can become ready.
                "clusterIP": "None", "publishNotReadyAddresses": true, "selector": selector,
                "ports": [port("gateway", GATEWAY_PORT), port("admin", ADMIN_PORT), port("peer", PEER_PORT)],
            },
        });
        // Once the cluster exists, nodes with empty volumes must join it instead of creating another.
        let expect = if status.cluster_id.is_some() { 0 } else { self.replicas }.to_string();
        let bootstrap = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": owner.kept_metadata(&owner.child("nodes"), COMPONENT),
            "data": {"bootstrapExpect": expect, "image": status.image},
        });
        let mut objects = vec![overlaid(service, spec.service.as_ref()), headless, bootstrap];
        if running > 1 && spec.disruption_budget != Some(false) {
            objects.push(template::disruption_budget(&metadata, &selector));
        }
        objects.push(json!({
            "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata,
            "spec": {
                "replicas": running, "serviceName": nodes["name"], "selector": {"matchLabels": selector},
                "podManagementPolicy": "Parallel",
                // The operator restarts the Pods itself, because only it knows when the cluster can spare one.
                "updateStrategy": {"type": "OnDelete"},
                "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
                "template": self.pod_template()?,
                // Kubernetes rejects any change of these templates.
                "volumeClaimTemplates": claims.cloned().unwrap_or_else(|| self.claim_templates()),
            },
        }));
        Ok(objects)
    }

    pub(super) fn check_storage_class(&self, claims: Option<&Value>) -> Result<()> {
        let class = |claims: &Value| claims[0]["spec"]["storageClassName"].clone();
        if claims.is_none_or(|live| class(live) == class(&self.claim_templates())) {
            return Ok(());
        }
        let name = &self.owner.name;
        Err(Problem::invalid(format!(
            "StatefulSet {name} has another storage class; restore spec.storage.storageClassName, or delete the \
             StatefulSet and those of its claims that are Pending"
        )))
    }

    pub(super) fn volume_size(&self) -> Option<&str> {
        self.spec.storage.as_ref()?.size.as_deref()
    }

    pub(super) fn claim_size(&self) -> &str {
        self.volume_size().unwrap_or("10Gi")
    }

    /// Returns true if these claim templates need a new size. A new storage class is left to the user.
    pub(super) fn has_other_size(&self, claims: &Value) -> bool {
        volumes::compare(&claims[0], self.claim_size()).is_ne()
            && self.check_storage_class(Some(claims)).is_ok()
    }

    fn claim_templates(&self) -> Value {
        json!([{
            "metadata": {"name": "data"},
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": self.spec.storage.as_ref().map(|it| &it.storage_class_name),
                "resources": {"requests": {"storage": self.claim_size()}},
            },
        }])
    }

    fn pod_template(&self) -> Result<Value> {
        let port = |name: &str, port: u16| json!({"name": name, "containerPort": port});
        let default_resources = json!({"requests": {"cpu": "100m", "memory": "256Mi"}});
        let container = json!({
            "command": ["callboard", "serve"],
            "env": self.environment()?,
            "ports": [port("gateway", GATEWAY_PORT), port("admin", ADMIN_PORT), port("peer", PEER_PORT)],
            "resources": self.spec.resources.as_ref().map_or(default_resources, |it| json!(it)),
            "readinessProbe": template::readiness_probe("/readyz", ADMIN_PORT),
            "livenessProbe": template::liveness_probe("/healthz", ADMIN_PORT),
            // No other node could take the connections of a node on SQLite.
            "lifecycle": self.secret.get("storeUrl").map(|_| template::wait_for_endpoint_removal()),
            "volumeMounts": [
                {"name": "data", "mountPath": "/data"},
                {"name": "secrets", "mountPath": SECRETS_PATH, "readOnly": true},
                {"name": TMP_VOLUME, "mountPath": "/tmp"},
            ],
        });
        let pod = json!({
            "containers": [template::callboard_container("node", self.image, container)],
            "affinity": template::spread(&self.owner.selector(COMPONENT)),
            "terminationGracePeriodSeconds": GRACE_SECONDS,
            "volumes": [
                // A node refuses keys that everybody can read.
                {"name": "secrets", "secret": {"secretName": self.secret.name, "defaultMode": 0o440}},
                {"name": TMP_VOLUME, "emptyDir": {}},
            ],
        });
        let annotations = json!({SECRETS_ANNOTATION: secrets::hash(self.secret)});
        let metadata = json!({"labels": self.owner.labels(COMPONENT), "annotations": annotations});
        let template =
            json!({"metadata": metadata, "spec": merged(template::restricted_pod(self.user), pod)});
        let template = overlaid(template, self.spec.pod_template.as_ref());
        let idle = json!({
            "metadata": {"labels": {MAINTENANCE_LABEL: "true"}},
            "spec": {
                "terminationGracePeriodSeconds": 1,
                "containers": [{"name": "node", "command": ["sleep", "infinity"], "livenessProbe": null, "lifecycle": null}],
            },
        });
        Ok(if self.is_idle { merged(template, idle) } else { template })
    }

    fn environment(&self) -> Result<Vec<Value>> {
        let secret = self.secret;
        let nodes = &self.addresses.nodes;
        let set = |name: &str, value: &str| json!({"name": setting(name), "value": value});
        let file = |name: &str, key: &str| set(name, &format!("{SECRETS_PATH}/{key}"));
        let gateway = format!("$(POD_NAME).{nodes}:{GATEWAY_PORT}");
        let mut variables = vec![
            field_variable("POD_NAME", "metadata.name"),
            set("node.data", "/data/node"),
            set("listen.gateway", &template::listen_address(GATEWAY_PORT)),
            set("listen.admin", &template::listen_address(ADMIN_PORT)),
            set("listen.advertise", &gateway),
            file("listen.tls_cert", "tls.crt"),
            file("listen.tls_key", "tls.key"),
            set("access.required", "true"),
            file("access.admin_key_file", "adminKey"),
            // These three let `kubectl exec` run the CLI.
            json!({"name": "CALLBOARD_SERVER", "value": format!("https://{gateway}")}),
            variable("CALLBOARD_CA", &format!("{SECRETS_PATH}/ca.crt")),
            secret_variable("CALLBOARD_TOKEN", &secret.name, "adminKey"),
        ];
        if secret.get("storeUrl").is_some() {
            let expect = json!({"configMapKeyRef": {"name": self.owner.child("nodes"), "key": "bootstrapExpect"}});
            variables.extend([
                secret_variable(&setting("store.url"), &secret.name, "storeUrl"),
                set("listen.peer", &template::listen_address(PEER_PORT)),
                set("listen.advertise_peer", &format!("$(POD_NAME).{nodes}:{PEER_PORT}")),
                set("cluster.peers", &format!("dns:{nodes}:{PEER_PORT}")),
                json!({"name": setting("cluster.bootstrap_expect"), "valueFrom": expect}),
                file("cluster.secret_file", "clusterSecret"),
                file("cluster.previous_secret_file", "previousClusterSecret"),
                set("cluster.rejoin_after_removal", "true"),
            ]);
        }
        variables.extend(
            secret
                .get("encryptionKeys")
                .map(|_| file("store.encryption_keys_file", "encryptionKeys")),
        );
        let mut settings =
            BTreeMap::from(TIMING.map(|(name, value)| (name.to_owned(), value.to_owned())));
        settings.extend(self.spec.settings.iter().flat_map(|settings| flatten("", &settings.0)));
        for (name, value) in settings {
            if RESERVED.iter().any(|prefix| name.starts_with(prefix)) {
                return Err(Problem::invalid(format!(
                    "the operator manages the setting {name}; remove it from spec.settings"
                )));
            }
            variables.push(variable(&setting(&name), &value));
        }
        Ok(variables)
    }
}

/// Returns the environment variable of a setting.
fn setting(name: &str) -> String {
    format!("CALLBOARD__{}", name.replace('.', "__").to_uppercase())
}

/// Accepts both `log.format: json` and `log: {format: json}`.
fn flatten(prefix: &str, settings: &Map<String, Value>) -> BTreeMap<String, String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let entries = settings.iter().flat_map(|(name, value)| {
        let name = format!("{prefix}{}", name.trim().to_lowercase());
        match value {
            Value::Null => BTreeMap::new(),
            Value::Object(section) => flatten(&format!("{name}."), section),
            Value::Array(items) => {
                [(name, items.iter().map(text).collect::<Vec<_>>().join(","))].into()
            }
            value => [(name, text(value))].into(),
        }
    });
    entries.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If this snapshot changes, upgrading the operator restarts users' nodes.
    #[test]
    fn the_pod_template_is_stable() {
        let layout = Layout {
            owner: &Owner {
                kind: "ActorSystem".into(),
                namespace: "prod".into(),
                name: "shop".into(),
                uid: String::new(),
            },
            spec: &SystemSpec::default(),
            addresses: &Addresses::new("prod", "shop", "cluster.local"),
            image: "callboard",
            secret: &Secret::new("shop-node", [("storeUrl", "postgres://db")]),
            replicas: 3,
            user: PodUser::Fixed,
            is_idle: false,
        };
        insta::assert_snapshot!(serde_saphyr::to_string(&layout.pod_template().unwrap()).unwrap());
    }
}
