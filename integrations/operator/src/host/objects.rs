//! The Kubernetes objects of an ActorHost.

use serde_json::{Value, json};

use super::{
    machine_usage::MAIN_POOL,
    model::{Model, Scaling, Workload},
    plan::{Plan, Pool},
};
use crate::{
    cluster::keys::Credentials,
    names::{EVICTABLE_VOLUMES_ANNOTATION, Owner, POOL_LABEL, REGISTERED_CONDITION, VERSION_LABEL},
    resources::{API_VERSION, host::Protocol},
    template::{
        self, ENDPOINT_REMOVAL_SECONDS, Image, PodUser, field_variable, merged, overlaid,
        secret_variable, variable, without_nulls,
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
    /// Returns all objects, starting with the Deployment of each pool.
    pub(super) fn objects(&self, plan: &Plan<'_>) -> Vec<Value> {
        let metadata = self.owner.metadata(&self.owner.name, COMPONENT);
        let selector = self.selector(MAIN_POOL);
        let mut objects: Vec<Value> = plan.pools.iter().map(|pool| self.deployment(pool)).collect();
        let ports = plan.pools[0].workload.container.ports.iter().flatten().map(|port| {
            let name = port.name.clone().unwrap_or_else(|| format!("port-{}", port.container_port));
            json!({"name": name, "port": port.container_port, "protocol": port.protocol})
        });
        let ports: Vec<Value> = ports.collect();
        if !ports.is_empty() {
            let spec = json!({"selector": selector, "ports": ports});
            objects.push(
                json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}),
            );
        }
        if self.model.has_budget && plan.pools[0].replicas > 1 {
            objects.push(template::disruption_budget(&metadata, &selector));
        }
        if let Scaling::Resources { policy, metrics, .. } = &self.model.scaling {
            objects.push(json!({
                "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": metadata,
                "spec": {
                    // The HPA scales the ActorHost, so the operator stays the only writer of the Deployment.
                    "scaleTargetRef": {"apiVersion": API_VERSION, "kind": self.owner.kind, "name": self.owner.name},
                    "minReplicas": policy.min, "maxReplicas": policy.max, "metrics": metrics,
                    // An hour is the most that Kubernetes allows.
                    "behavior": {"scaleDown": {"stabilizationWindowSeconds": policy.delay.as_secs().min(3_600)}},
                },
            }));
        }
        objects
    }

    fn selector(&self, pool: &str) -> Value {
        merged(self.owner.selector(COMPONENT), json!({POOL_LABEL: pool}))
    }

    fn deployment(&self, pool: &Pool<'_>) -> Value {
        let name = if pool.name == MAIN_POOL {
            self.owner.name.clone()
        } else {
            self.owner.child(pool.name)
        };
        let metadata = merged(
            self.owner.metadata(&name, COMPONENT),
            json!({"labels": {POOL_LABEL: pool.name}}),
        );
        let mut labels = merged(metadata["labels"].clone(), json!({VERSION_LABEL: pool.version}));
        if pool.workload.protocol == Protocol::Spawn && pool.name == MAIN_POOL {
            // Users' Services and policies select Spawn's Pods by these labels.
            labels = merged(labels, json!({"app": name, "actor-system": self.model.system}));
        }
        let mut annotations = merged(
            self.credentials.annotations(),
            json!({"kubectl.kubernetes.io/default-container": "host"}),
        );
        if pool.workload.protocol == Protocol::Spawn {
            annotations[EVICTABLE_VOLUMES_ANNOTATION] =
                format!("{PROXY_VOLUME},{SHARED_VOLUME}").into();
        }
        if pool.task.is_some() {
            // The autoscalers of machines would not wait for a task to finish.
            annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"] = "false".into();
            annotations["karpenter.sh/do-not-disrupt"] = "true".into();
        }
        let pod = json!({"metadata": {"labels": labels, "annotations": annotations}, "spec": self.pod(pool)});
        let pod = merged(overlaid(pod, pool.workload.overlay.as_ref()), pool_overlay(pool));
        template::deployment(&metadata, &self.selector(pool.name), pool.replicas, &pod)
    }

    fn pod(&self, pool: &Pool<'_>) -> Value {
        let Workload { container, protocol, topology, .. } = &pool.workload;
        let mut volumes = vec![self.credentials.volume()];
        volumes.extend(pool.workload.volumes.iter().flatten().map(|it| json!(it)));
        let mut pod = template::restricted_pod(self.user);
        if *protocol == Protocol::Spawn {
            volumes.push(json!({"name": PROXY_VOLUME, "emptyDir": {}}));
            if volumes.iter().all(|it| it["name"] != SHARED_VOLUME) {
                volumes.push(json!({"name": SHARED_VOLUME, "emptyDir": {}}));
            }
            // Spawn runs an image as its own user, which is often root.
            pod["securityContext"] = json!({"seccompProfile": {"type": "RuntimeDefault"}});
        }
        if *protocol != Protocol::Grpc {
            pod["imagePullSecrets"] = self.image.pull_secrets.clone();
        }
        if let Some(name) = &container.pull_secrets_ref {
            pod = merged(pod, json!({"imagePullSecrets": [{"name": name}]}));
        }
        // The proxy starts first, because a Spawn application registers with it right away.
        let containers: Vec<Value> =
            self.proxy(pool).into_iter().chain([self.host(pool)]).collect();
        let spread = template::spread(&self.selector(pool.name));
        merged(
            pod,
            json!({
                "containers": containers, "volumes": volumes,
                "readinessGates": [{"conditionType": REGISTERED_CONDITION}],
                "nodeSelector": topology.node_selector, "tolerations": topology.tolerations,
                "affinity": topology.affinity.as_ref().map_or(spread, |it| json!(it)),
            }),
        )
    }

    fn host(&self, pool: &Pool<'_>) -> Value {
        let Workload { container, protocol, .. } = &pool.workload;
        let default_resources = json!({"requests": {"cpu": "100m", "memory": "80Mi"}});
        let ours = json!({
            "name": "host", "image": container.image, "env": self.variables(pool), "volumeMounts": [Credentials::mount()],
            "resources": container.resources.as_ref().map_or(default_resources, |it| json!(it)),
            "securityContext": (*protocol != Protocol::Spawn).then(|| template::restricted_container(false)),
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "lifecycle": match protocol {
                Protocol::Grpc => leave_service(pool),
                // The program must outlive the proxy's last turn.
                _ => json!({"preStop": {"httpGet": {"path": "/health/stopped", "port": PROXY_HEALTH_PORT}}}),
            },
        });
        merged(
            ours,
            without_nulls(json!({
                "command": container.command, "args": container.args, "env": container.env, "envFrom": container.env_from,
                "ports": container.ports, "volumeMounts": application_mounts(&pool.workload),
            })),
        )
    }

    fn proxy(&self, pool: &Pool<'_>) -> Option<Value> {
        let workload = &pool.workload;
        let mut mounts = vec![Credentials::mount()];
        let mut env = self.variables(pool);
        let mut command = vec!["callboard".to_owned(), "proxy".to_owned()];
        command.push(format!("--health-listen={}", template::listen_address(PROXY_HEALTH_PORT)));
        match workload.protocol {
            Protocol::Grpc => return None,
            Protocol::Http => {
                let path = workload
                    .container
                    .endpoint_path
                    .as_deref()
                    .unwrap_or_default()
                    .trim()
                    .trim_start_matches('/');
                command.push(format!("http://127.0.0.1:{}/{path}", endpoint_port(workload)));
            }
            Protocol::Spawn => {
                command.extend([
                    "--spawn".to_owned(),
                    format!("--registration-file={PROXY_DATA_PATH}/registration"),
                ]);
                mounts.push(json!({"name": PROXY_VOLUME, "mountPath": PROXY_DATA_PATH}));
                mounts.extend(application_mounts(workload));
                let protos = workload.protos_path.as_deref().unwrap_or(PROTOS_PATH);
                env.push(variable("PROXY_GRPC_INCLUDE_PROTOS_PATH", protos));
            }
        }
        Some(template::callboard_container(
            "proxy",
            self.image.name,
            json!({
                "command": command, "env": env, "volumeMounts": mounts,
                "resources": {"requests": {"cpu": "50m", "memory": "32Mi"}},
                "livenessProbe": template::liveness_probe("/health/liveness", PROXY_HEALTH_PORT),
                "lifecycle": leave_service(pool),
            }),
        ))
    }

    /// Returns the environment of both containers.
    fn variables(&self, pool: &Pool<'_>) -> Vec<Value> {
        let drain = grace_seconds(pool).saturating_sub(2 * ENDPOINT_REMOVAL_SECONDS).max(1);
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
    let own = workload.container.volume_mounts.iter().flatten();
    let mut mounts: Vec<Value> = own.map(|it| json!(it)).collect();
    let is_shared = |it: &Value| {
        it["mountPath"].as_str().is_some_and(|path| path.trim_end_matches('/') == SHARED_PATH)
    };
    if workload.protocol == Protocol::Spawn && !mounts.iter().any(is_shared) {
        mounts.insert(0, json!({"name": SHARED_VOLUME, "mountPath": SHARED_PATH}));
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
fn leave_service(pool: &Pool<'_>) -> Value {
    let has_service = pool.name == MAIN_POOL
        && pool.workload.container.ports.as_ref().is_some_and(|it| !it.is_empty());
    json!(has_service.then(template::wait_for_endpoint_removal))
}
