//! The Kubernetes objects of an ActorSystem's nodes.
//!
//! The Pod template contains neither the number of nodes nor the operator's version, so those never restart a node.

use std::collections::BTreeMap;

use k8s_openapi::api::{
    apps::v1 as apps,
    core::v1::{self, PersistentVolumeClaim as Claim},
};
use serde_json::{Map, Value, json};

use super::{backup, secrets, volumes};
use crate::{
    kubernetes::{Objects, secret::Secret},
    names::{
        ADMIN_PORT, Addresses, GATEWAY_PORT, JOB_LABEL, Owner, PEER_PORT, SECRETS_ANNOTATION,
        labelled, string_map,
    },
    overlay::{Manifest, merged, overlaid, with_pod_fields},
    problem::{Problem, Result},
    resources::system::{SystemSpec, SystemStatus},
    template::{self, PodUser, expanded_variable, field_variable, secret_variable, variable},
};

const PORTS: [(&str, u16); 3] =
    [("gateway", GATEWAY_PORT), ("admin", ADMIN_PORT), ("peer", PEER_PORT)];
pub(super) const COMPONENT: &str = "node";
pub(super) const MAINTENANCE_LABEL: &str = "callboard.io/maintenance";
pub(super) const SECRETS_PATH: &str = "/etc/callboard";
/// The name of the nodes' emptyDir volume.
pub(super) const TMP_VOLUME: &str = "tmp";
/// The endpoint removal, the node's drain of 20 s, and a margin.
const GRACE_SECONDS: i64 = 45;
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
const RESERVED: [&str; 22] = [
    "access.admin_key",
    "access.required",
    "backup.restore_",
    "backup.retention",
    "backup.schedule",
    "backup.url",
    "backup.wait_for_upload",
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
    /// The number of nodes that should run now.
    pub(super) replicas: u16,
    pub(super) user: PodUser,
    /// True if the Pods must run no nodes.
    pub(super) is_idle: bool,
}

impl Layout<'_> {
    /// Returns all objects. `claims` are the claim templates of an existing StatefulSet.
    pub(super) fn objects(
        &self,
        running: u16,
        status: &SystemStatus,
        claims: Option<&[Claim]>,
    ) -> Result<Objects> {
        let Self { owner, spec, .. } = self;
        let metadata = owner.metadata(&owner.name, COMPONENT);
        let selector = owner.selector(COMPONENT);
        let nodes = owner.child("nodes");
        let ports = PORTS.map(|it| v1::ServicePort {
            protocol: Some("TCP".into()),
            ..template::service_port(it)
        });
        let service = template::service(metadata.clone(), &selector, ports[..1].into());
        let service = Manifest { json: overlaid(&service, spec.service.as_ref()), typed: service };
        let monitored = labelled(owner.metadata(&nodes, COMPONENT), JOB_LABEL, &owner.name);
        let mut headless = template::service(monitored, &selector, ports.into());
        headless.spec.get_or_insert_default().cluster_ip = Some("None".into());
        // Nodes must find each other before any of them can become ready.
        headless.spec.get_or_insert_default().publish_not_ready_addresses = Some(true);
        // Once the cluster exists, nodes with empty volumes must join it instead of creating another.
        let expect = if status.cluster_id.is_some() { 0 } else { self.replicas }.to_string();
        let mut data = string_map([("bootstrapExpect", &expect)]);
        data.extend(status.image.clone().map(|image| ("image".into(), image)));
        data.extend(status.store.map(|store| ("store".into(), store.name().into())));
        let bootstrap = v1::ConfigMap {
            metadata: owner.kept_metadata(&nodes, COMPONENT),
            data: Some(data),
            ..Default::default()
        };
        let has_budget = running > 1 && spec.disruption_budget != Some(false);
        let budget = has_budget.then(|| template::disruption_budget(metadata.clone(), &selector));
        let set = apps::StatefulSet {
            metadata,
            spec: Some(self.set_spec(running, claims)),
            status: None,
        };
        Ok(Objects {
            services: vec![service, Manifest::new(headless)],
            config_maps: vec![Manifest::new(bootstrap)],
            budgets: Vec::from_iter(budget),
            stateful_sets: vec![Manifest::with_template(set, self.pod_template()?)],
            ..Objects::default()
        })
    }

    fn set_spec(&self, running: u16, claims: Option<&[Claim]>) -> apps::StatefulSetSpec {
        let retention = apps::StatefulSetPersistentVolumeClaimRetentionPolicy {
            when_deleted: Some("Retain".into()),
            when_scaled: Some("Retain".into()),
        };
        // The operator restarts the Pods itself, because only it knows when the cluster can spare one.
        let strategy = apps::StatefulSetUpdateStrategy {
            type_: Some("OnDelete".into()),
            rolling_update: None,
        };
        apps::StatefulSetSpec {
            replicas: Some(running.into()),
            service_name: Some(self.owner.child("nodes")),
            selector: template::matching(&self.owner.selector(COMPONENT)),
            pod_management_policy: Some("Parallel".into()),
            update_strategy: Some(strategy),
            persistent_volume_claim_retention_policy: Some(retention),
            // Kubernetes rejects any change of these templates.
            volume_claim_templates: Some(claims.map_or_else(|| vec![self.claim()], Vec::from)),
            ..Default::default()
        }
    }

    pub(super) fn check_storage_class(&self, claims: Option<&[Claim]>) -> Result<()> {
        let class = |claim: &Claim| claim.spec.as_ref()?.storage_class_name.clone();
        if claims.is_none_or(|live| live.first().and_then(class) == class(&self.claim())) {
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
    pub(super) fn has_other_size(&self, claims: &[Claim]) -> bool {
        claims.first().is_some_and(|it| volumes::compare(it, self.claim_size()).is_ne())
            && self.check_storage_class(Some(claims)).is_ok()
    }

    fn claim(&self) -> Claim {
        let mut claim = volumes::claim(self.claim_size());
        claim.metadata.name = Some("data".into());
        let spec = claim.spec.get_or_insert_default();
        spec.access_modes = Some(vec!["ReadWriteOnce".into()]);
        spec.storage_class_name = self.spec.storage.clone().and_then(|it| it.storage_class_name);
        claim
    }

    fn pod_template(&self) -> Result<Value> {
        let container = v1::Container {
            command: Some(vec!["callboard".into(), "serve".into()]),
            env: Some(self.environment()?),
            ports: Some(PORTS.map(template::container_port).into()),
            resources: self.spec.resources.is_none().then(|| template::requests("100m", "256Mi")),
            readiness_probe: Some(template::readiness_probe("/readyz", ADMIN_PORT)),
            liveness_probe: Some(template::liveness_probe("/healthz", ADMIN_PORT)),
            // No other node could take the connections of a node on SQLite.
            lifecycle: self.secret.get("storeUrl").map(|_| template::wait_for_endpoint_removal()),
            volume_mounts: Some(vec![
                template::mount("data", "/data"),
                template::read_only_mount("secrets", SECRETS_PATH),
                template::mount(TMP_VOLUME, "/tmp"),
            ]),
            ..template::container("node", self.image)
        };
        let secrets = template::secret_volume("secrets", &self.secret.name, None);
        let pod = v1::PodSpec {
            containers: vec![container],
            service_account_name: self.spec.service_account_name.clone(),
            affinity: Some(template::spread(&self.owner.selector(COMPONENT))),
            termination_grace_period_seconds: Some(GRACE_SECONDS),
            volumes: Some(vec![secrets, template::empty_volume(TMP_VOLUME)]),
            ..template::restricted_pod(self.user)
        };
        let annotations = string_map([(SECRETS_ANNOTATION, &secrets::hash(self.secret))]);
        let pod = template::pod(self.owner.labels(COMPONENT), annotations, pod);
        let fields = json!({"containers": [{"name": "node", "resources": self.spec.resources}]});
        let pod = overlaid(with_pod_fields(pod, fields), self.spec.pod_template.as_ref());
        // This is an overlay, because it must also replace and remove the user's fields.
        let idle = json!({
            "metadata": {"labels": {MAINTENANCE_LABEL: "true"}},
            "spec": {
                "terminationGracePeriodSeconds": 1,
                "containers": [{"name": "node", "command": ["sleep", "infinity"], "livenessProbe": null, "lifecycle": null}],
            },
        });
        Ok(if self.is_idle { merged(pod, idle) } else { pod })
    }

    fn environment(&self) -> Result<Vec<v1::EnvVar>> {
        let secret = self.secret;
        let nodes = &self.addresses.nodes;
        let set = |name: &str, value: &str| expanded_variable(&setting(name), value);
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
            expanded_variable("CALLBOARD_SERVER", &format!("https://{gateway}")),
            variable("CALLBOARD_CA", &format!("{SECRETS_PATH}/ca.crt")),
            secret_variable("CALLBOARD_TOKEN", &secret.name, "adminKey"),
        ];
        if secret.get("storeUrl").is_some() {
            let expect = v1::ConfigMapKeySelector {
                name: self.owner.child("nodes"),
                key: "bootstrapExpect".into(),
                optional: None,
            };
            let expect =
                v1::EnvVarSource { config_map_key_ref: Some(expect), ..Default::default() };
            variables.extend([
                secret_variable(&setting("store.url"), &secret.name, "storeUrl"),
                set("listen.peer", &template::listen_address(PEER_PORT)),
                set("listen.advertise_peer", &format!("$(POD_NAME).{nodes}:{PEER_PORT}")),
                set("cluster.peers", &format!("dns:{nodes}:{PEER_PORT}")),
                template::variable_from(&setting("cluster.bootstrap_expect"), expect),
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
        variables.extend(backup::variables(secret));
        let mut settings =
            BTreeMap::from(TIMING.map(|(name, value)| (name.to_owned(), value.to_owned())));
        settings.extend(self.spec.settings.iter().flat_map(|settings| flatten("", &settings.0)));
        if secret.get("encryptionKeys").is_some() {
            // After a move, the database's Secret replaces the keys that the node had on SQLite.
            settings.retain(|name, _| !name.starts_with("store.encryption_keys"));
        }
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
