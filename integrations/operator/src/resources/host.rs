//! The resource ActorHost.
#![expect(clippy::duplicated_attributes, reason = "several printer columns have the same type")]

use std::collections::{BTreeMap, BTreeSet};

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Object, Span, Spec, any_value, conditions::Conditions};

#[derive(Clone, Debug, Default, CustomResource, Serialize, Deserialize, JsonSchema)]
#[kube(group = "callboard.io", version = "v1", kind = "ActorHost", namespaced)]
#[kube(status = "HostStatus", doc = "A program that runs actors for an ActorSystem.")]
#[kube(scale(
    spec_replicas_path = ".spec.replicas",
    status_replicas_path = ".status.replicas",
    label_selector_path = ".status.selector"
))]
#[kube(printcolumn(name = "Hosts", type_ = "integer", json_path = ".status.readyReplicas"))]
#[kube(printcolumn(name = "Image", type_ = "string", json_path = ".status.image"))]
#[kube(printcolumn(
    name = "Canary",
    type_ = "integer",
    json_path = ".status.rollout.canary.weight"
))]
#[serde(rename_all = "camelCase")]
pub(crate) struct HostSpec {
    /// The ActorSystem in the same namespace. Without it, the manifest is read as Spawn's, and the annotation
    /// `spawn-eigr.io/actor-system` names the ActorSystem.
    pub(crate) actor_system: Option<String>,
    /// The container with your program.
    pub(crate) host: Container,
    /// The number of Pods. `kubectl scale`, an HPA and KEDA change this field.
    #[schemars(extend("default" = 1))]
    pub(crate) replicas: Option<u16>,
    /// Scales the Pods with the demand, or with their CPU and memory use.
    pub(crate) autoscaler: Option<Autoscaler>,
    /// Deploys each new version as a canary. Without it, a new version is a rolling update.
    pub(crate) rollout: Option<Rollout>,
    /// The permissions of the host's API key.
    pub(crate) access: Option<Access>,
    /// A Pod template that is merged into the operator's. The containers are named `host` and `proxy`.
    pub(crate) pod_template: Option<Object>,
    /// Whether a PodDisruptionBudget allows only one eviction at a time. Default: true.
    pub(crate) disruption_budget: Option<bool>,
    /// The Pods' volumes.
    pub(crate) volumes: Option<Vec<Object>>,
    /// The Pods' affinity.
    pub(crate) affinity: Option<Object>,
    /// Where the Pods may run.
    pub(crate) topology: Option<Topology>,
    /// How long a Pod may take to finish its turns. Default: 60, or 405 for Spawn. In a task pool, it is at least 3660.
    pub(crate) termination_grace_period_seconds: Option<u32>,
}

impl Spec for HostSpec {
    type Resource = ActorHost;
    type Status = HostStatus;

    fn conditions(status: &mut HostStatus) -> &mut Conditions {
        &mut status.conditions
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Container {
    /// The image.
    #[schemars(length(min = 1))]
    pub(crate) image: String,
    /// How the program talks to Callboard. `http` and `spawn` add the proxy as a sidecar. Default: `grpc` if `actorSystem`
    /// is set, otherwise `spawn`.
    pub(crate) protocol: Option<Protocol>,
    /// The port at which the proxy reaches the program. Default: 8080 for `http`, and 8090 for `spawn`.
    pub(crate) endpoint_port: Option<u16>,
    /// The URL path of an `http` endpoint. Default: `/`.
    pub(crate) endpoint_path: Option<String>,
    /// Replaces the image's entry point.
    pub(crate) command: Option<Vec<String>>,
    /// Replaces the image's arguments.
    pub(crate) args: Option<Vec<String>>,
    /// Environment variables, as in a Pod.
    pub(crate) env: Option<Vec<Object>>,
    /// Secrets and ConfigMaps with environment variables, as in a Pod.
    pub(crate) env_from: Option<Vec<Object>>,
    /// The program's own ports. A Service with the name of the ActorHost exposes them.
    pub(crate) ports: Option<Vec<Port>>,
    /// Requests and limits. Default: requests of 100m CPU and 80Mi memory.
    pub(crate) resources: Option<Object>,
    /// Volume mounts, as in a Pod.
    pub(crate) volume_mounts: Option<Vec<Object>>,
    /// The Secret with which the images are pulled.
    pub(crate) pull_secrets_ref: Option<String>,
    /// Actor types that each run on a pool of Pods of their own.
    #[schemars(length(max = 64), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["actorName"]))]
    pub(crate) task_actors: Option<Vec<TaskActor>>,
    /// The language of a Spawn application. It is only informational.
    pub(crate) sdk: Option<String>,
    /// True if the image contains Spawn itself. Not supported.
    pub(crate) embedded: Option<bool>,
    /// Spawn's authentication and access lists. Not supported.
    pub(crate) configuration: Option<Object>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Protocol {
    Grpc,
    Http,
    Spawn,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Port {
    /// The port's name.
    pub(crate) name: Option<String>,
    /// The port's number in the container and in the Service.
    pub(crate) container_port: u16,
    /// TCP (the default) or UDP.
    pub(crate) protocol: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Topology {
    /// The labels that a Kubernetes node must have.
    pub(crate) node_selector: Option<BTreeMap<String, String>>,
    /// Tolerations, as in a Pod.
    pub(crate) tolerations: Option<Vec<Object>>,
    /// Affinity, as in a Pod.
    pub(crate) affinity: Option<Object>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.min) || !has(self.max) || self.min <= self.max", "message": "min must not be above max"},
    {
        "rule": "!(has(self.averageCpuUtilizationPercentage) || has(self.averageMemoryUtilizationValue)) || \
                 (self.?min.orValue(1) > 0 && !has(self.turnsPerHost))",
        "message": "CPU and memory targets cannot be combined with min: 0 or turnsPerHost",
    },
]))]
pub(crate) struct Autoscaler {
    /// The fewest Pods, which may be 0. Default: `replicas`, or 1 with a CPU or memory target.
    pub(crate) min: Option<u16>,
    /// The most Pods. Default: 10.
    #[schemars(range(min = 1))]
    pub(crate) max: Option<u16>,
    /// The number of running and waiting actors for which one Pod is started. Default: 32.
    #[schemars(range(min = 1))]
    pub(crate) turns_per_host: Option<u16>,
    /// How long the demand must stay low before Pods are removed. Default: 5m.
    pub(crate) scale_down_after: Option<Span>,
    /// The CPU use that an HPA aims for, in percent of the Pods' requests.
    #[schemars(range(min = 1))]
    pub(crate) average_cpu_utilization_percentage: Option<u16>,
    /// The memory use per Pod that an HPA aims for: a number of MiB, or a quantity such as `1Gi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "int_or_string")]
    pub(crate) average_memory_utilization_value: Option<Value>,
}

fn int_or_string(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({"x-kubernetes-int-or-string": true})
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Rollout {
    /// The steps before the new version replaces the old one.
    #[schemars(length(min = 1, max = 20))]
    pub(crate) steps: Vec<Step>,
    /// By how many percentage points the new version's failure rate may exceed the old version's. Default: 5.
    #[schemars(range(min = 0, max = 100))]
    pub(crate) max_failure_percent: Option<f64>,
    /// How many turns the new version must run before it can be rolled back in the middle of a pause. Default: 20.
    pub(crate) min_turns: Option<u32>,
    /// How long the Pods of a step may take to become ready. Default: 10m.
    pub(crate) ready_timeout: Option<Span>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Step {
    /// The percentage of the actors that the new version runs.
    #[schemars(range(max = 100))]
    pub(crate) weight: u8,
    /// How long the step lasts. Default: 1m.
    pub(crate) pause: Option<Span>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Access {
    /// The systems in which the host may register types. Default: `default`, or for Spawn, the name of the ActorSystem.
    #[schemars(length(min = 1))]
    pub(crate) systems: Option<Vec<String>>,
    /// The types that the host may register, as names or as prefixes followed by `*`. Default: all.
    #[schemars(length(min = 1))]
    pub(crate) types: Option<Vec<String>>,
    /// Additional roles in those systems. A program that calls actors outside a turn needs `caller`.
    pub(crate) roles: Option<Vec<Role>>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    Caller,
    Publisher,
    Subscriber,
    Scheduler,
    Viewer,
    Operator,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TaskActor {
    /// The actor type.
    #[schemars(regex(pattern = r"^[A-Za-z0-9._-]{1,128}$"))]
    pub(crate) actor_name: String,
    /// The size of the pool.
    pub(crate) worker_pool: Option<WorkerPool>,
    /// Where the pool's Pods may run. Each field replaces the same field of the ActorHost.
    pub(crate) topology: Option<Topology>,
    /// The requests and limits of the pool's Pods. Default: `host.resources`.
    pub(crate) resources: Option<Object>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "!has(self.min) || !has(self.max) || self.min <= self.max", "message": "min must not be above max"},
]))]
pub(crate) struct WorkerPool {
    /// The fewest Pods. Default: 0.
    pub(crate) min: Option<u16>,
    /// The most Pods. Default: 10.
    #[schemars(range(min = 1))]
    pub(crate) max: Option<u16>,
    /// The number of tasks that one Pod runs at a time. Default: 100.
    #[schemars(range(min = 1))]
    pub(crate) max_concurrency: Option<u16>,
    /// How long the demand must stay low before Pods are removed, in milliseconds. Default: 30000.
    pub(crate) idle_shutdown_after: Option<u64>,
    /// Ignored. A call waits for a Pod until its own deadline.
    pub(crate) boot_timeout: Option<u64>,
    /// Ignored. The type's turn timeout applies.
    pub(crate) call_timeout: Option<u64>,
    /// Ignored. A Pod runs any number of tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "any_value")]
    pub(crate) one_off: Option<Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HostStatus {
    #[serde(flatten)]
    pub(crate) conditions: Conditions,
    /// The number of Pods, without canaries and task pools.
    pub(crate) replicas: Option<usize>,
    /// The number of those Pods that have registered and are ready.
    pub(crate) ready_replicas: Option<usize>,
    /// The label selector of those Pods.
    pub(crate) selector: Option<String>,
    /// The image of the stable version.
    pub(crate) image: Option<String>,
    /// The actor types that the program registered, as `system/type`. Calls to them start Pods.
    pub(crate) types: Option<BTreeSet<String>>,
    /// The version that registered those types.
    pub(crate) registered_version: Option<String>,
    /// The name of the API key with which a Pod last registered.
    pub(crate) registered_key: Option<String>,
    /// The versions that are deployed.
    pub(crate) rollout: Option<RolloutStatus>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RolloutStatus {
    /// The version of the main Deployment and the task pools.
    pub(crate) stable: Revision,
    /// The version that is being tried.
    pub(crate) canary: Option<Canary>,
    /// The version that was rolled back.
    pub(crate) failed: Option<Failed>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Revision {
    /// The host version.
    pub(crate) version: String,
    /// The fields of the spec that define the version, as JSON.
    pub(crate) workload: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Canary {
    /// The host version.
    pub(crate) version: String,
    /// The current step, from 0.
    pub(crate) step: usize,
    /// False while the step waits for its Pods.
    pub(crate) started: bool,
    /// The percentage of the actors that the version runs.
    pub(crate) weight: u8,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Failed {
    /// The host version.
    pub(crate) version: String,
    /// Why it was rolled back.
    pub(crate) cause: String,
}
