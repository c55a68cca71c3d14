//! The Kubernetes objects of an ActorHost.

use k8s_openapi::api::{apps::v1::Deployment, autoscaling::v2 as hpa, core::v1};
use serde_json::{Value, json};

use super::{
    machine_scaling::Policy,
    machine_usage::MAIN_POOL,
    model::{Model, Scaling, Workload},
    plan::{Plan, Pool},
};
use crate::{
    cluster::keys::Credentials,
    kubernetes::Objects,
    names::{
        EVICTABLE_VOLUMES_ANNOTATION, Owner, POOL_LABEL, REGISTERED_CONDITION, StringMap,
        VERSION_LABEL, labelled, string_map,
    },
    overlay::{Manifest, merged, overlaid, with_pod_fields, without_nulls},
    resources::{API_VERSION, host::Protocol},
    template::{
        self, ENDPOINT_REMOVAL_SECONDS, Image, PodUser, field_variable, secret_variable, variable,
    },
};

pub(super) const COMPONENT: &str = "host";
/// The entry of the host's Secret with which the proxy signs its requests to an HTTP host.
pub(super) const ENDPOINT_SECRET: &str = "endpointSecret";
const PROXY_HEALTH_PORT: u16 = 7076;
const PROXY_DATA_PATH: &str = "/var/run/callboard-proxy";
const PROXY_VOLUME: &str = "callboard-proxy";
/// The volume in which a Spawn application gives its protos to the proxy. The name and the paths are Spawn's.
const SHARED_VOLUME: &str = "shared-volume";
const SHARED_PATH: &str = "/shared";
const PROTOS_PATH: &str = "/shared/protos";
const GRACE_SECONDS: u64 = 60;
/// Spawn's default. An action of a Spawn application may take 60 s.
const SPAWN_GRACE_SECONDS: u64 = 405;
/// The default turn timeout of a task actor, and a margin.
const TASK_GRACE_SECONDS: u64 = 3_660;

/// What all pools of an ActorHost have in common.
pub(super) struct Environment<'a> {
    pub(super) owner: &'a Owner,
    pub(super) model: &'a Model,
    pub(super) credentials: &'a Credentials,
    /// The image of the proxy.
    pub(super) image: Image<'a>,
    pub(super) user: PodUser,
}

impl Environment<'_> {
    pub(super) fn objects(&self, plan: &Plan<'_>) -> Objects {
        let metadata = self.owner.metadata(&self.owner.name, COMPONENT);
        let selector = self.selector(MAIN_POOL);
        let deployments = plan.pools.iter().map(|pool| self.deployment(pool)).collect();
        let mut objects = Objects { deployments, ..Objects::default() };
        let ports = plan.pools[0].workload.container.ports.iter().flatten().map(|port| {
            let name = port.name.clone().unwrap_or_else(|| format!("port-{}", port.container_port));
            let base = template::service_port((&name, port.container_port));
            v1::ServicePort { protocol: port.protocol.clone(), ..base }
        });
        let ports: Vec<_> = ports.collect();
        if !ports.is_empty() {
            objects.services.push(Manifest::new(template::service(
                metadata.clone(),
                &selector,
                ports,
            )));
        }
        if self.model.has_budget && plan.pools[0].replicas > 1 {
            objects.budgets.push(template::disruption_budget(metadata.clone(), &selector));
        }
        if let Scaling::Resources { policy, metrics, .. } = &self.model.scaling {
            let spec = Some(self.autoscaler(policy, metrics));
            objects.autoscalers.push(Manifest::new(hpa::HorizontalPodAutoscaler {
                metadata,
                spec,
                status: None,
            }));
        }
        objects
    }

    fn autoscaler(
        &self,
        policy: &Policy,
        metrics: &[hpa::MetricSpec],
    ) -> hpa::HorizontalPodAutoscalerSpec {
        // An hour is the most that Kubernetes allows.
        let stabilization_window_seconds = policy.delay.as_secs().min(3_600).try_into().ok();
        let scale_down =
            Some(hpa::HPAScalingRules { stabilization_window_seconds, ..Default::default() });
        hpa::HorizontalPodAutoscalerSpec {
            // The HPA scales the ActorHost, so the operator stays the only writer of the Deployment.
            scale_target_ref: hpa::CrossVersionObjectReference {
                api_version: Some(API_VERSION.into()),
                kind: self.owner.kind.clone(),
                name: self.owner.name.clone(),
            },
            min_replicas: Some(policy.min.into()),
            max_replicas: policy.max.into(),
            metrics: Some(metrics.into()),
            behavior: Some(hpa::HorizontalPodAutoscalerBehavior { scale_down, scale_up: None }),
        }
    }

    fn selector(&self, pool: &str) -> StringMap {
        self.owner.selector(COMPONENT).into_iter().chain(string_map([(POOL_LABEL, pool)])).collect()
    }

    fn deployment(&self, pool: &Pool<'_>) -> Manifest<Deployment> {
        let name = if pool.name == MAIN_POOL {
            self.owner.name.clone()
        } else {
            self.owner.child(pool.name)
        };
        let metadata = labelled(self.owner.metadata(&name, COMPONENT), POOL_LABEL, pool.name);
        let mut labels = self.owner.labels(COMPONENT);
        labels.extend(string_map([(POOL_LABEL, pool.name), (VERSION_LABEL, &pool.version)]));
        if pool.workload.protocol == Protocol::Spawn && pool.name == MAIN_POOL {
            // Users' Services and policies select Spawn's Pods by these labels.
            labels.extend(string_map([("app", &name), ("actor-system", &self.model.system)]));
        }
        let mut annotations = self.credentials.annotations();
        let mut annotate = |name: &str, value: &str| annotations.insert(name.into(), value.into());
        annotate("kubectl.kubernetes.io/default-container", "host");
        if pool.workload.protocol == Protocol::Spawn {
            annotate(EVICTABLE_VOLUMES_ANNOTATION, &format!("{PROXY_VOLUME},{SHARED_VOLUME}"));
        }
        if pool.task.is_some() {
            // The autoscalers of machines would not wait for a task to finish.
            annotate("cluster-autoscaler.kubernetes.io/safe-to-evict", "false");
            annotate("karpenter.sh/do-not-disrupt", "true");
        }
        let pod = template::pod(labels, annotations, self.pod(pool));
        let pod =
            overlaid(self.with_user_fields(pod, &pool.workload), pool.workload.overlay.as_ref());
        let pod = merged(pod, pool_overlay(pool));
        template::deployment(metadata, &self.selector(pool.name), pool.replicas, pod)
    }

    fn pod(&self, pool: &Pool<'_>) -> v1::PodSpec {
        let spread = || template::spread(&self.selector(pool.name));
        let gate = v1::PodReadinessGate { condition_type: REGISTERED_CONDITION.into() };
        let mut pod = v1::PodSpec {
            // The proxy starts first, because a Spawn application registers with it right away.
            containers: self.proxy(pool).into_iter().chain([self.host(pool)]).collect(),
            readiness_gates: Some(vec![gate]),
            node_selector: pool.workload.topology.node_selector.clone(),
            affinity: pool.workload.topology.affinity.is_none().then(spread),
            ..template::restricted_pod(self.user)
        };
        if pool.workload.protocol == Protocol::Spawn {
            // Spawn runs an image as its own user, which is often root.
            pod.security_context = Some(template::default_seccomp());
        }
        pod
    }

    /// Adds the free-form fields of the spec, and the lists in which they are mixed with the operator's items.
    fn with_user_fields(&self, pod: v1::PodTemplateSpec, workload: &Workload) -> Value {
        let Workload { container, protocol, topology, .. } = workload;
        let mounts = application_mounts(workload);
        let mut volumes = vec![json!(self.credentials.volume())];
        volumes.extend(workload.volumes.iter().flatten().map(|it| json!(it)));
        let mut containers = vec![json!({
            "name": "host", "env": container.env, "envFrom": container.env_from, "ports": container.ports,
            "resources": container.resources, "volumeMounts": mounts,
        })];
        if *protocol == Protocol::Spawn {
            containers.push(json!({"name": "proxy", "volumeMounts": mounts}));
            volumes.push(json!(template::empty_volume(PROXY_VOLUME)));
            if volumes.iter().all(|it| it["name"] != SHARED_VOLUME) {
                volumes.push(json!(template::empty_volume(SHARED_VOLUME)));
            }
        }
        let fields = json!({
            "containers": containers, "volumes": volumes,
            "tolerations": topology.tolerations, "affinity": topology.affinity,
            "imagePullSecrets": (*protocol != Protocol::Grpc).then_some(&self.image.pull_secrets),
        });
        let name = container.pull_secrets_ref.clone();
        let image_pull_secrets = name.map(|name| vec![v1::LocalObjectReference { name }]);
        let own_secret = json!(v1::PodSpec { image_pull_secrets, ..Default::default() });
        with_pod_fields(with_pod_fields(pod, fields), own_secret)
    }

    fn host(&self, pool: &Pool<'_>) -> v1::Container {
        let Workload { container, protocol, .. } = &pool.workload;
        // The program must outlive the proxy's last turn.
        let http_get = Some(template::http_get("/health/stopped", PROXY_HEALTH_PORT));
        let wait_for_proxy =
            template::before_stop(v1::LifecycleHandler { http_get, ..Default::default() });
        v1::Container {
            command: container.command.clone(),
            args: container.args.clone(),
            env: Some(self.variables(pool)),
            volume_mounts: Some(vec![Credentials::mount()]),
            resources: container.resources.is_none().then(|| template::requests("100m", "80Mi")),
            security_context: (*protocol != Protocol::Spawn)
                .then(|| template::restricted_container(false)),
            lifecycle: if *protocol == Protocol::Grpc {
                leave_service(pool)
            } else {
                Some(wait_for_proxy)
            },
            ..template::container("host", &container.image)
        }
    }

    fn proxy(&self, pool: &Pool<'_>) -> Option<v1::Container> {
        let workload = &pool.workload;
        let mut mounts = vec![Credentials::mount()];
        let mut env = self.variables(pool);
        let mut command = vec!["callboard".to_owned(), "proxy".to_owned()];
        command.push(format!("--health-listen={}", template::listen_address(PROXY_HEALTH_PORT)));
        match workload.protocol {
            Protocol::Grpc => return None,
            Protocol::Http => {
                let path = workload.container.endpoint_path.as_deref().unwrap_or_default();
                let path = path.trim().trim_start_matches('/');
                command.push(format!("http://127.0.0.1:{}/{path}", endpoint_port(workload)));
            }
            Protocol::Spawn => {
                command.extend([
                    "--spawn".to_owned(),
                    format!("--registration-file={PROXY_DATA_PATH}/registration"),
                ]);
                mounts.push(template::mount(PROXY_VOLUME, PROXY_DATA_PATH));
                let protos = workload.protos_path.as_deref().unwrap_or(PROTOS_PATH);
                env.push(variable("PROXY_GRPC_INCLUDE_PROTOS_PATH", protos));
            }
        }
        Some(v1::Container {
            command: Some(command),
            env: Some(env),
            volume_mounts: Some(mounts),
            resources: Some(template::requests("50m", "32Mi")),
            liveness_probe: Some(template::liveness_probe("/health/liveness", PROXY_HEALTH_PORT)),
            lifecycle: leave_service(pool),
            ..template::container("proxy", self.image.name)
        })
    }

    /// Returns the environment of both containers.
    fn variables(&self, pool: &Pool<'_>) -> Vec<v1::EnvVar> {
        let drain =
            grace_seconds(pool).saturating_sub(2 * u64::from(ENDPOINT_REMOVAL_SECONDS)).max(1);
        let mut variables = self.credentials.variables();
        variables.extend([
            field_variable("CALLBOARD_HOST_NAME", "metadata.name"),
            variable("CALLBOARD_HOST_VERSION", &pool.version),
            variable("CALLBOARD_HOST_DRAIN_SECONDS", &drain.to_string()),
        ]);
        if let Some(task) = pool.task {
            variables.push(variable("CALLBOARD_HOST_TYPES", &task.spec.actor_name));
            variables.push(variable(
                "CALLBOARD_HOST_CONCURRENCY",
                &task.policy.turns_per_pod.to_string(),
            ));
        } else if !self.model.tasks.is_empty() {
            let excluded: Vec<String> =
                self.model.tasks.iter().map(|task| format!("!{}", task.spec.actor_name)).collect();
            variables.push(variable("CALLBOARD_HOST_TYPES", &excluded.join(",")));
        }
        let port = endpoint_port(&pool.workload);
        let proxy_port = pool.workload.proxy_port.unwrap_or(9001).to_string();
        match pool.workload.protocol {
            Protocol::Grpc => {}
            Protocol::Http => variables.extend([
                variable("CALLBOARD_ENDPOINT_ADDRESS", &format!("127.0.0.1:{port}")),
                secret_variable(
                    "CALLBOARD_ENDPOINT_SECRET",
                    &self.credentials.secret,
                    ENDPOINT_SECRET,
                ),
            ]),
            Protocol::Spawn => variables.extend([
                variable("PROXY_ACTOR_SYSTEM_NAME", &self.model.system),
                variable("PROXY_HTTP_PORT", &proxy_port),
                variable("SPAWN_PROXY_PORT", &proxy_port),
                variable("SPAWN_PROXY_INTERFACE", "127.0.0.1"),
                variable("USER_FUNCTION_PORT", &port.to_string()),
                field_variable("NAMESPACE", "metadata.namespace"),
                field_variable("POD_NAMESPACE", "metadata.namespace"),
                field_variable("POD_NAME", "metadata.name"),
                field_variable("POD_IP", "status.podIP"),
            ]),
        }
        variables
    }
}

/// Returns the program's own mounts. As in Spawn, the proxy of a Spawn application gets them too.
fn application_mounts(workload: &Workload) -> Vec<Value> {
    let declared = workload.container.volume_mounts.iter().flatten();
    let mut mounts: Vec<Value> = declared.map(|it| json!(it)).collect();
    let is_shared = |it: &Value| {
        it["mountPath"].as_str().is_some_and(|path| path.trim_end_matches('/') == SHARED_PATH)
    };
    if workload.protocol == Protocol::Spawn && !mounts.iter().any(is_shared) {
        mounts.insert(0, json!(template::mount(SHARED_VOLUME, SHARED_PATH)));
    }
    mounts
}

/// Returns the pool's own fields, which take precedence over the Pod template that all pools share.
fn pool_overlay(pool: &Pool<'_>) -> Value {
    let replace = |mut value: Value| {
        if value.is_object() {
            value["$patch"] = "replace".into();
        }
        value
    };
    let topology = pool.task.and_then(|task| task.spec.topology.clone()).unwrap_or_default();
    let resources = pool.task.map(|task| &task.spec.resources);
    without_nulls(json!({"spec": {
        "terminationGracePeriodSeconds": grace_seconds(pool),
        "nodeSelector": replace(json!(topology.node_selector)),
        "affinity": replace(json!(topology.affinity)),
        "tolerations": topology.tolerations,
        "containers": [{"name": "host", "resources": replace(json!(resources))}],
    }}))
}

fn grace_seconds(Pool { workload, task, .. }: &Pool<'_>) -> u64 {
    let in_overlay = json!(workload.overlay)["spec"]["terminationGracePeriodSeconds"].as_u64();
    let default =
        if workload.protocol == Protocol::Spawn { SPAWN_GRACE_SECONDS } else { GRACE_SECONDS };
    let seconds = in_overlay.or(workload.grace_seconds.map(u64::from)).unwrap_or(default);
    if task.is_some() { seconds.max(TASK_GRACE_SECONDS) } else { seconds }
}

fn endpoint_port(workload: &Workload) -> u16 {
    workload.container.endpoint_port.unwrap_or(if workload.protocol == Protocol::Spawn {
        8090
    } else {
        8080
    })
}

/// Delays the shutdown of a Pod that is behind a Service.
fn leave_service(pool: &Pool<'_>) -> Option<v1::Lifecycle> {
    let has_service = pool.name == MAIN_POOL
        && pool.workload.container.ports.as_ref().is_some_and(|it| !it.is_empty());
    has_service.then(template::wait_for_endpoint_removal)
}
