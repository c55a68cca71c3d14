//! The resource ActorSystem.
#![expect(clippy::duplicated_attributes, reason = "several printer columns have the same type")]

use std::collections::BTreeMap;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::ValidationRule;
use kube::CustomResource;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::{Custom, Object, Spec, conditions::Conditions};

pub(crate) type System = Custom<SystemSpec>;

#[derive(Clone, Debug, Default, CustomResource, Serialize, Deserialize, JsonSchema)]
#[kube(group = "callboard.io", version = "v1", kind = "ActorSystem", namespaced)]
#[kube(status = "SystemStatus", doc = "A cluster of Callboard nodes.")]
#[kube(scale(spec_replicas_path = ".spec.replicas", status_replicas_path = ".status.replicas"))]
#[kube(printcolumn(name = "Nodes", type_ = "integer", json_path = ".status.readyReplicas"))]
#[kube(printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader"))]
#[kube(printcolumn(
    name = "Backup",
    type_ = "string",
    json_path = ".status.conditions[?(@.type==\"BackedUp\")].reason"
))]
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
        "rule": "!self.?restoreFrom.?at.hasValue() || !has(self.backup) || self.backup.url != self.restoreFrom.url",
        "message": "the node would restore the newest state of backup.url instead of restoreFrom.at; choose a new backup.url",
    },
]))]
pub(crate) struct SystemSpec {
    /// The number of nodes. Default: 3 with a database, otherwise 1. With 0, all nodes stop and remain members.
    #[schemars(range(max = 100))]
    pub(crate) replicas: Option<u16>,
    /// The Callboard image of the nodes, proxies and connectors. Default: the operator's image when the cluster was created.
    pub(crate) image: Option<String>,
    /// The shared database. Without one, a single node stores its actors in SQLite on its volume. If you add a database
    /// later, the operator moves the data there.
    pub(crate) statestore: Option<Statestore>,
    /// The automatic backup: continuous on SQLite, and scheduled with a database.
    pub(crate) backup: Option<Backup>,
    /// A backup from which a new cluster starts. It has no effect once the cluster exists, or if `backup.url` has a backup.
    pub(crate) restore_from: Option<RestoreFrom>,
    /// The ServiceAccount of the nodes, for example one whose workload identity may use the backup's bucket.
    pub(crate) service_account_name: Option<String>,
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

/// Returns the rule that keeps a database in use from being removed. It reads the status, so it cannot be part of the spec.
pub(super) fn statestore_rule() -> ValidationRule {
    let rule = "has(self.spec.statestore) || !has(oldSelf.spec.statestore) || !oldSelf.?status.?clusterId.hasValue() || \
                oldSelf.status.?store.orValue('') == 'SQLite'";
    let message = "statestore cannot be removed, because the data is in the database; restore a backup into a new ActorSystem";
    ValidationRule { rule: rule.into(), message: Some(message.into()), ..Default::default() }
}

impl SystemSpec {
    /// Returns true if a field refers to this Secret.
    pub(crate) fn names_secret(&self, name: &str) -> bool {
        let references = [
            self.keys_secret_ref.as_ref(),
            self.statestore.as_ref().and_then(|it| it.credentials_secret_ref.as_ref()),
            self.backup.as_ref().and_then(|it| it.credentials_secret_ref.as_ref()),
            self.restore_from.as_ref().and_then(|it| it.credentials_secret_ref.as_ref()),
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
    /// Postgres (the default), MySQL, MariaDB or CockroachDB (not tested). SQLite and Native select a single node without a
    /// database.
    pub(crate) r#type: Option<String>,
    /// A Secret with the key `url`, or with `host`, `port`, `database`, `username` and `password`.
    pub(crate) credentials_secret_ref: Option<String>,
    /// During a move from SQLite, keeps the copy up to date without switching to it. Default: false.
    pub(crate) hold_move: Option<bool>,
    /// Spawn's connection pool. Ignored.
    pub(crate) pool: Option<Object>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Backup {
    /// `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX`, or a directory that `podTemplate` mounts. Each
    /// ActorSystem needs its own.
    #[schemars(schema_with = "backup_url")]
    pub(crate) url: String,
    /// A Secret whose keys that start with `AWS_`, `GOOGLE_` or `AZURE_` become environment variables of the nodes.
    pub(crate) credentials_secret_ref: Option<String>,
    /// How long old data is kept. Default: 30d.
    #[schemars(extend("maxLength" = 32, "x-kubernetes-validations" = [{
        "rule": "self.matches('^([1-9][0-9]{0,3}(min|h|d|months))+$')",
        "message": "must be a duration such as 30d, 12h, 90min or 6months",
    }]))]
    pub(crate) retention: Option<String>,
    /// With a database, a cron expression in UTC for the full backups. Default: `0 0 * * *`.
    pub(crate) schedule: Option<String>,
    /// On SQLite, whether a reply waits until its commit is uploaded. Default: false.
    pub(crate) wait_for_upload: Option<bool>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RestoreFrom {
    /// The location of the backup, in the form of `backup.url`. It is only read.
    #[schemars(schema_with = "backup_url")]
    pub(crate) url: String,
    /// The time to restore, such as `2027-01-31T09:30:00Z`. Default: the latest.
    #[schemars(extend("format" = "date-time"))]
    pub(crate) at: Option<String>,
    /// A Secret like that of `backup`. Default: the credentials of `backup`.
    pub(crate) credentials_secret_ref: Option<String>,
}

fn backup_url(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "string", "maxLength": 2048, "x-kubernetes-validations": [
        {
            "rule": "self.matches('^((s3|gs|az)://|/)[^@[:space:]]+$')",
            "message": "must start with s3://, gs://, az:// or /, and contain no credentials or spaces",
        },
        {
            "rule": "!self.matches('^/(data|tmp)(/|$)')",
            "message": "this directory would be lost with the node; use a bucket, or mount another volume",
        },
    ]})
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
    /// The `backup.url` in the nodes' settings. No other ActorSystem may use it.
    pub(crate) backup_url: Option<String>,
    /// The store that holds the data.
    pub(crate) store: Option<Store>,
    /// The move from SQLite to the database, until it has finished.
    pub(crate) r#move: Option<Move>,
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

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum Store {
    #[serde(rename = "SQLite")]
    Sqlite,
    Database,
}

impl Store {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Sqlite => "SQLite",
            Self::Database => "Database",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Move {
    /// The current step. Before Switching, removing `statestore` abandons the move.
    pub(crate) phase: MovePhase,
    /// A hash of the database's URL. If the URL changes, the move starts again.
    pub(crate) target_hash: String,
    /// The node's id of the current attempt.
    pub(crate) id: Option<String>,
    /// The number of rows when the attempt began.
    pub(crate) rows_total: Option<u64>,
    /// The number of rows that are copied.
    pub(crate) rows_copied: Option<u64>,
    /// The number of rows that were compared in both stores.
    pub(crate) rows_verified: Option<u64>,
    /// Why the last attempt failed.
    pub(crate) failure: Option<String>,
    /// The number of failed attempts.
    pub(crate) failures: Option<u32>,
    /// When the next attempt starts, in Unix seconds.
    pub(crate) retry_at: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum MovePhase {
    #[default]
    Preparing,
    Copying,
    Verifying,
    Holding,
    Switching,
    Restarting,
    Failed,
}
