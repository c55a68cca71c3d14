//! Reads an ActorHost: checks its fields, fills in the defaults, and translates Spawn's annotations.

use std::{collections::BTreeSet, time::Duration};

use callboard::proto::control::v1::{self as control, Rule};
use k8s_openapi::{
    api::autoscaling::v2::{MetricSpec, MetricTarget, ResourceMetricSource},
    apimachinery::pkg::api::resource::Quantity,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{machine_rollout::Strategy, machine_scaling::Policy};
use crate::{
    cluster::keys::rule,
    names::{StringMap, hash},
    overlay::without_nulls,
    problem::{Problem, Result},
    resources::{
        Object, Span,
        host::{Container, HostSpec, Protocol, Revision, Role, Rollout, TaskActor, Topology},
    },
};

const SPAWN_PREFIX: &str = "spawn-eigr.io/";
const SPAWN_SYSTEM: &str = "spawn-eigr.io/actor-system";
const SPAWN_APP_PORT: &str = "spawn-eigr.io/app-port";
const SPAWN_PROXY_PORT: &str = "spawn-eigr.io/sidecar-http-port";
const SPAWN_PROTOS_PATH: &str = "spawn-eigr.io/grpc-include-protos-path";
const DEFAULT_REPLICAS_MAX: u16 = 10;

/// Returns the name of an ActorHost's ActorSystem.
pub(crate) fn system_name<'a>(spec: &'a HostSpec, annotations: &'a StringMap) -> &'a str {
    spec.actor_system
        .as_ref()
        .or(annotations.get(SPAWN_SYSTEM))
        .map_or("spawn-system", |it| it.trim())
}

/// The fields that define a version. The status stores them, so a field that is added later must be optional.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Workload {
    pub(super) container: Container,
    pub(super) protocol: Protocol,
    pub(super) proxy_port: Option<u16>,
    pub(super) protos_path: Option<String>,
    pub(super) volumes: Option<Vec<Object>>,
    pub(super) topology: Topology,
    pub(super) grace_seconds: Option<u32>,
    pub(super) overlay: Option<Object>,
}

#[derive(Clone, Debug)]
pub(super) enum Scaling {
    Fixed(u16),
    Demand(Policy),
    /// An HPA with these metrics writes `spec.replicas`.
    Resources {
        replicas: u16,
        policy: Policy,
        metrics: Vec<MetricSpec>,
    },
}

#[derive(Clone, Debug)]
pub(super) struct Task {
    pub(super) pool: String,
    pub(super) spec: TaskActor,
    pub(super) policy: Policy,
}

#[derive(Debug)]
pub(super) struct Model {
    pub(super) system: String,
    pub(super) revision: Revision,
    pub(super) scaling: Scaling,
    pub(super) tasks: Vec<Task>,
    pub(super) strategy: Option<Strategy>,
    pub(super) rules: Vec<Rule>,
    pub(super) has_budget: bool,
}

impl Model {
    pub(super) fn new(name: &str, spec: &HostSpec, annotations: &StringMap) -> Result<Self> {
        if spec.host.embedded == Some(true) {
            let advice =
                "the image contains Spawn itself; port the application to Callboard's Elixir SDK";
            return Err(Problem::unsupported("spec.host.embedded", advice));
        }
        // Running the application without its access lists would open it up.
        if let Some(section) = spec.host.configuration.iter().find_map(|it| it.0.keys().next()) {
            let advice = "replace it with Callboard's access rules, and remove it";
            return Err(Problem::unsupported(
                &format!("spec.host.configuration.{section}"),
                advice,
            ));
        }
        let system = system_name(spec, annotations);
        let workload = workload(spec, annotations)?;
        let mut stored = without_nulls(json!(workload));
        // A null in the overlay removes a field.
        stored["overlay"] = json!(workload.overlay);
        Ok(Self {
            system: system.to_owned(),
            revision: Revision {
                version: format!("{name}-{}", hash(&stored)),
                workload: stored.to_string(),
            },
            scaling: scaling(spec)?,
            has_budget: spec.disruption_budget != Some(false),
            tasks: spec.host.task_actors.iter().flatten().map(task).collect(),
            strategy: spec.rollout.as_ref().map(strategy).transpose()?,
            rules: rules(spec, workload.protocol, system),
        })
    }
}

fn workload(spec: &HostSpec, annotations: &StringMap) -> Result<Workload> {
    let port = |name: &str| {
        let port = annotations.get(name).map(|text| text.trim().parse::<u16>()).transpose();
        port.map_err(|_| Problem::invalid(format!("the annotation {name} must be a port number")))
    };
    let mut topology = spec.topology.clone().unwrap_or_default();
    topology.affinity = spec.affinity.clone().or(topology.affinity);
    let default_protocol =
        if spec.actor_system.is_some() { Protocol::Grpc } else { Protocol::Spawn };
    Ok(Workload {
        container: Container {
            image: spec.host.image.trim().to_owned(),
            endpoint_port: spec.host.endpoint_port.or(port(SPAWN_APP_PORT)?),
            protocol: None,
            task_actors: None,
            sdk: None,
            ..spec.host.clone()
        },
        protocol: spec.host.protocol.unwrap_or(default_protocol),
        proxy_port: port(SPAWN_PROXY_PORT)?,
        protos_path: annotations.get(SPAWN_PROTOS_PATH).map(|path| path.trim().to_owned()),
        volumes: spec.volumes.clone(),
        topology,
        grace_seconds: spec.termination_grace_period_seconds,
        overlay: spec.pod_template.clone(),
    })
}

fn scaling(spec: &HostSpec) -> Result<Scaling> {
    let replicas = spec.replicas.unwrap_or(1);
    let Some(autoscaler) = &spec.autoscaler else { return Ok(Scaling::Fixed(replicas)) };
    let metric = |name: &str, type_: &str, average_utilization, average_value| {
        let target =
            MetricTarget { type_: type_.into(), average_utilization, average_value, value: None };
        let resource = Some(ResourceMetricSource { name: name.into(), target });
        MetricSpec { type_: "Resource".into(), resource, ..Default::default() }
    };
    let cpu = autoscaler.average_cpu_utilization_percentage;
    let cpu = cpu.map(|percent| metric("cpu", "Utilization", Some(percent.into()), None));
    let memory = autoscaler.average_memory_utilization_value.as_ref().map(|value| {
        let text = value.as_str().map_or_else(|| value.to_string(), |text| text.trim().to_owned());
        let quantity = if text.parse::<u64>().is_ok() { format!("{text}Mi") } else { text };
        metric("memory", "AverageValue", None, Some(Quantity(quantity)))
    });
    let metrics: Vec<MetricSpec> = cpu.into_iter().chain(memory).collect();
    let min = autoscaler.min.unwrap_or(if metrics.is_empty() { replicas } else { 1 });
    let max = autoscaler.max.unwrap_or(DEFAULT_REPLICAS_MAX.max(min));
    let policy = Policy {
        min: min.min(max),
        max,
        turns_per_pod: autoscaler.turns_per_host.unwrap_or(32),
        delay: Span::or_seconds(autoscaler.scale_down_after.as_ref(), 300)?,
    };
    Ok(if metrics.is_empty() {
        Scaling::Demand(policy)
    } else {
        Scaling::Resources { replicas, policy, metrics }
    })
}

fn task(spec: &TaskActor) -> Task {
    let pool = spec.worker_pool.clone().unwrap_or_default();
    let min = pool.min.unwrap_or(0);
    let policy = Policy {
        min,
        max: pool.max.unwrap_or(DEFAULT_REPLICAS_MAX).max(min),
        turns_per_pod: pool.max_concurrency.unwrap_or(100),
        delay: Duration::from_millis(pool.idle_shutdown_after.unwrap_or(30_000)),
    };
    // Kubernetes allows fewer characters than a type's name may have. The hash keeps similar names apart.
    let name: String =
        spec.actor_name.chars().filter(char::is_ascii_alphanumeric).take(24).collect();
    let pool = format!("task-{}-{}", name.to_lowercase(), &hash(&json!(spec.actor_name))[..5]);
    Task { pool, spec: spec.clone(), policy }
}

fn strategy(rollout: &Rollout) -> Result<Strategy> {
    let steps = rollout
        .steps
        .iter()
        .map(|step| Ok((step.weight, Span::or_seconds(step.pause.as_ref(), 60)?)));
    Ok(Strategy {
        // The last step keeps actors from alternating between the versions while the main Deployment is updated.
        steps: steps.chain([Ok((100, Duration::ZERO))]).collect::<Result<_>>()?,
        max_failure_percent: rollout.max_failure_percent.unwrap_or(5.0),
        min_turns: rollout.min_turns.unwrap_or(20).into(),
        ready_timeout: Span::or_seconds(rollout.ready_timeout.as_ref(), 600)?,
    })
}

fn rules(spec: &HostSpec, protocol: Protocol, actor_system: &str) -> Vec<Rule> {
    let access = spec.access.clone().unwrap_or_default();
    let is_spawn = protocol == Protocol::Spawn;
    let systems = access
        .systems
        .unwrap_or_else(|| vec![if is_spawn { actor_system } else { "default" }.to_owned()]);
    let types = access.types.unwrap_or_else(|| vec!["*".to_owned()]);
    // A Spawn application makes all its calls through the proxy.
    let roles =
        access.roles.into_iter().flatten().chain(is_spawn.then_some(Role::Caller)).map(|role| {
            match role {
                Role::Caller => control::Role::Caller,
                Role::Publisher => control::Role::Publisher,
                Role::Subscriber => control::Role::Subscriber,
                Role::Scheduler => control::Role::Scheduler,
                Role::Viewer => control::Role::Viewer,
                Role::Operator => control::Role::Operator,
            }
        });
    let hosting = types.iter().map(|name| (control::Role::Host, name.as_str()));
    let grants: BTreeSet<_> = hosting.chain(roles.map(|role| (role, "*"))).collect();
    systems
        .iter()
        .flat_map(|system| grants.iter().map(|(role, name)| rule(*role, system, name)))
        .collect()
}

/// Returns the fields and annotations of Spawn that are set and have no effect.
pub(super) fn ignored_fields(spec: &HostSpec, annotations: &StringMap) -> Vec<String> {
    let is_ignored = |name: &&String| {
        name.starts_with(SPAWN_PREFIX)
            && ![SPAWN_SYSTEM, SPAWN_APP_PORT, SPAWN_PROXY_PORT, SPAWN_PROTOS_PATH]
                .contains(&name.as_str())
    };
    let mut ignored: Vec<String> = annotations.keys().filter(is_ignored).cloned().collect();
    for (index, task) in spec.host.task_actors.iter().flatten().enumerate() {
        let pool = task.worker_pool.clone().unwrap_or_default();
        let fields = [
            ("bootTimeout", pool.boot_timeout.is_some()),
            ("callTimeout", pool.call_timeout.is_some()),
            ("oneOff", pool.one_off.is_some_and(|value| value != false && value != "false")),
        ];
        let set = fields.into_iter().filter(|(_, is_set)| *is_set);
        ignored.extend(
            set.map(|(name, _)| format!("spec.host.taskActors[{index}].workerPool.{name}")),
        );
    }
    ignored
}
