//! The resource ActorSystem.
#![expect(clippy::duplicated_attributes, reason = "several printer columns have the same type")]

use std::collections::BTreeMap;

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Custom, Object, Spec, conditions::Conditions};

pub(crate) type System = Custom<SystemSpec>;

#[derive(Clone, Debug, Default, CustomResource, Serialize, Deserialize, JsonSchema)]
#[kube(group = "callboard.io", version = "v1", kind = "ActorSystem", namespaced)]
#[kube(status = "SystemStatus", doc = "A cluster of Callboard nodes.")]
#[kube(scale(spec_replicas_path = ".spec.replicas", status_replicas_path = ".status.replicas"))]
#[kube(printcolumn(name = "Nodes", type_ = "integer", json_path = ".status.readyReplicas"))]
#[kube(printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader"))]
#[kube(printcolumn(name = "Image", type_ = "string", json_path = ".status.image"))]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "self.?replicas.orValue(1) != 2",
        "message": "two nodes cannot tolerate the loss of either one; set replicas to 1, or to at least 3",
    },
    {
        "rule": "self.?replicas.orValue(1) <= 1 || has(self.statestore)",
        "message": "several nodes need a shared database; set statestore",
    },
    {
        "rule": "has(self.statestore) == has(oldSelf.statestore)",
        "message": "statestore cannot be added or removed; create another ActorSystem and move the data to it",
    },
]))]
pub(crate) struct SystemSpec {
    /// The number of nodes. Default: 3 with a database, otherwise 1. With 0, all nodes stop and remain members.
    #[schemars(range(max = 100))]
    pub(crate) replicas: Option<u16>,
    /// The Callboard image of the nodes, proxies and connectors. Default: the operator's image when the cluster was created.
    pub(crate) image: Option<String>,
    /// The shared database. Without one, a single node stores its actors in SQLite on its volume.
    pub(crate) statestore: Option<Statestore>,
    /// The volume of each node.
    pub(crate) storage: Option<Storage>,
    /// Settings of the nodes, such as `log.format: json`.
    pub(crate) settings: Option<Object>,
    /// The requests and limits of each node. Default: requests of 100m CPU and 256Mi memory.
    pub(crate) resources: Option<Object>,
    /// A Pod template that is merged into the operator's. The container is named `node`.
    pub(crate) pod_template: Option<Object>,
    /// A Service that is merged into the Service for clients, for example to set `spec.type`.
    pub(crate) service: Option<Object>,
    /// The nodes' certificate.
    pub(crate) tls: Option<Tls>,
    /// A Secret with your own `adminKey` and `clusterSecret`. Default: the generated Secret `NAME-keys`.
    pub(crate) keys_secret_ref: Option<String>,
    /// Whether a PodDisruptionBudget allows only one eviction at a time. Default: true. A single node never has a budget.
    pub(crate) disruption_budget: Option<bool>,
    /// The connector processes. Activators with a source, sink or bridge need them.
    pub(crate) connectors: Option<Connectors>,
    /// Stops all nodes, but keeps their Pods running with their volumes and settings, for example to restore a backup.
    pub(crate) maintenance: Option<bool>,
    /// Spawn's settings for its Erlang cluster. Ignored.
    pub(crate) cluster: Option<Object>,
    /// The older name of `cluster`. Ignored.
    pub(crate) mesh: Option<Object>,
    /// Spawn's settings for calls through NATS. Ignored.
    pub(crate) external_invocation: Option<Object>,
}

impl Spec for SystemSpec {
    type Resource = ActorSystem;
    type Status = SystemStatus;

    fn conditions(status: &mut SystemStatus) -> &mut Conditions {
        &mut status.conditions
    }
}

impl SystemSpec {
    /// Returns true if a field refers to this Secret.
    pub(crate) fn names_secret(&self, name: &str) -> bool {
        let references = [
            self.keys_secret_ref.as_ref(),
            self.statestore.as_ref().and_then(|it| it.credentials_secret_ref.as_ref()),
            self.tls.as_ref().and_then(|it| it.secret_ref.as_ref()),
            self.tls.as_ref().and_then(|it| it.ca_secret_ref.as_ref()),
            self.connectors.as_ref().and_then(|it| it.secret_ref.as_ref()),
        ];
        references.into_iter().flatten().any(|it| it.trim() == name)
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Statestore {
    /// Postgres (the default), MySQL, MariaDB or CockroachDB. SQLite and Native select a single node without a database.
    pub(crate) r#type: Option<String>,
    /// A Secret with the key `url`, or with `host`, `port`, `database`, `username` and `password`.
    pub(crate) credentials_secret_ref: Option<String>,
    /// Spawn's connection pool. Ignored.
    pub(crate) pool: Option<Object>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Storage {
    /// The size of new volumes. Default: 10Gi. An increase also expands the existing ones, if their storage class allows it.
    #[schemars(extend("maxLength" = 20, "x-kubernetes-validations" = [{
        "rule": "self.matches('^[0-9]+([.][0-9]+)?[MGT]i?$')",
        "message": "must be a size such as 500Mi or 10Gi",
    }]))]
    pub(crate) size: Option<String>,
    /// The storage class. Default: the default class of the Kubernetes cluster.
    pub(crate) storage_class_name: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Tls {
    /// A Secret with your own `tls.crt`, `tls.key` and `ca.crt`. Default: the generated Secret `NAME-tls`.
    pub(crate) secret_ref: Option<String>,
    /// A Secret whose `ca.crt` replaces that of `secretRef`. It may hold several CAs.
    pub(crate) ca_secret_ref: Option<String>,
    /// Additional DNS names or IP addresses for the generated certificate.
    pub(crate) hosts: Option<Vec<String>>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Connectors {
    /// The number of processes. Default: 1.
    pub(crate) replicas: Option<u16>,
    /// The brokers and endpoints that connectors may use: `HOST`, `HOST:PORT`, `*.DOMAIN` or `*`.
    pub(crate) allow_hosts: Option<Vec<String>>,
    /// A Secret whose keys connectors can refer to as `{secret: KEY}`.
    pub(crate) secret_ref: Option<String>,
    /// A Pod template that is merged into the operator's. The container is named `connect`.
    pub(crate) pod_template: Option<Object>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SystemStatus {
    #[serde(flatten)]
    pub(crate) conditions: Conditions,
    /// The id of the cluster. It changes only with a restore, a recovery, or the annotation `callboard.io/replace-cluster`.
    pub(crate) cluster_id: Option<String>,
    /// A cluster that the nodes reported, and that the operator did not accept. The nodes are stopped while this is set.
    pub(crate) refused_cluster: Option<FoundCluster>,
    /// For each Secret that the nodes' settings come from, the `resourceVersion` that all nodes run with.
    pub(crate) secret_versions: Option<BTreeMap<String, String>>,
    /// The address for clients.
    pub(crate) address: Option<String>,
    /// The last image that all nodes ran. Proxies and connectors use it.
    pub(crate) image: Option<String>,
    /// The number of node Pods.
    pub(crate) replicas: Option<usize>,
    /// The number of node Pods that are ready.
    pub(crate) ready_replicas: Option<usize>,
    /// The number of Pods that are members of the cluster, whether or not they run.
    pub(crate) members: Option<u16>,
    /// The Pod of the Raft leader.
    pub(crate) leader: Option<String>,
    /// How many more voters the cluster can lose and keep working.
    pub(crate) losses_tolerated: Option<usize>,
}

impl SystemStatus {
    pub(crate) fn is_down(&self) -> bool {
        self.ready_replicas == Some(0) || self.refused_cluster.is_some()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct FoundCluster {
    /// The id of the cluster.
    pub(crate) id: String,
    /// True if the cluster has no API keys, which shows that it does not come from a backup.
    pub(crate) is_empty: bool,
}
