//! Builders for the parts that several Kubernetes objects have in common.

use std::sync::LazyLock;

use k8s_openapi::{
    api::{apps::v1 as apps, core::v1, policy::v1 as policy},
    apimachinery::pkg::{
        api::resource::Quantity,
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};
use serde_json::{Value, json};

use crate::{names::StringMap, overlay::Manifest, resources::system::System};

/// The user of the Callboard image.
const USER: i64 = 65532;
/// How long a stopping Pod keeps serving, so that every Kubernetes node stops sending it new connections first.
pub(crate) const ENDPOINT_REMOVAL_SECONDS: u32 = 5;

/// Who chooses the user and the groups of a Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum PodUser {
    /// The user of the Callboard image, 65532
    Fixed,
    /// The user and the fsGroup that an admission controller assigns, as on OpenShift
    Assigned,
}

/// Returns the base of a Pod's spec. With [`restricted_container`], it meets the Pod Security Standard `restricted`.
pub(crate) fn restricted_pod(user: PodUser) -> v1::PodSpec {
    let id = (user == PodUser::Fixed).then_some(USER);
    v1::PodSpec {
        automount_service_account_token: Some(false),
        // A Service named `callboard` would otherwise define variables that start with CALLBOARD_.
        enable_service_links: Some(false),
        security_context: Some(v1::PodSecurityContext {
            run_as_non_root: Some(true),
            run_as_user: id,
            run_as_group: id,
            fs_group: id,
            fs_group_change_policy: Some("OnRootMismatch".into()),
            ..default_seccomp()
        }),
        ..Default::default()
    }
}

pub(crate) fn default_seccomp() -> v1::PodSecurityContext {
    let profile = v1::SeccompProfile { type_: "RuntimeDefault".into(), localhost_profile: None };
    v1::PodSecurityContext { seccomp_profile: Some(profile), ..Default::default() }
}

pub(crate) fn restricted_container(is_read_only: bool) -> v1::SecurityContext {
    v1::SecurityContext {
        allow_privilege_escalation: Some(false),
        capabilities: Some(v1::Capabilities { add: None, drop: Some(vec!["ALL".into()]) }),
        read_only_root_filesystem: Some(is_read_only),
        ..Default::default()
    }
}

/// Returns the base of a restricted container with a read-only file system.
pub(crate) fn container(name: &str, image: &str) -> v1::Container {
    v1::Container {
        name: name.into(),
        image: Some(image.into()),
        security_context: Some(restricted_container(true)),
        // This puts the last lines of the log into the Pod's status, where the operator finds the cause of a crash.
        termination_message_policy: Some("FallbackToLogsOnError".into()),
        ..Default::default()
    }
}

pub(crate) fn pod(
    labels: StringMap,
    annotations: StringMap,
    spec: v1::PodSpec,
) -> v1::PodTemplateSpec {
    let metadata =
        ObjectMeta { labels: Some(labels), annotations: Some(annotations), ..Default::default() };
    v1::PodTemplateSpec { metadata: Some(metadata), spec: Some(spec) }
}

/// Returns the wildcard address in the Kubernetes cluster's IP family. Machines without IPv6 cannot bind `[::]`.
pub(crate) fn listen_address(port: u16) -> String {
    static IS_IPV6: LazyLock<bool> = LazyLock::new(|| {
        std::env::var("KUBERNETES_SERVICE_HOST").is_ok_and(|host| host.contains(':'))
    });
    format!("{}:{port}", if *IS_IPV6 { "[::]" } else { "0.0.0.0" })
}

/// An ActorSystem's Callboard image, for the Pods other than its nodes.
pub(crate) struct Image<'a> {
    pub(crate) name: &'a str,
    /// A part of the user's Pod template for the nodes.
    pub(crate) pull_secrets: Value,
}

impl<'a> Image<'a> {
    pub(crate) fn new(system: &System, name: &'a str) -> Self {
        let overlay = system.spec.as_ref().ok().map(|spec| &spec.pod_template);
        Self { name, pull_secrets: json!(overlay)["spec"]["imagePullSecrets"].clone() }
    }
}

/// Returns a variable in whose value Kubernetes expands `$(NAME)`.
pub(crate) fn expanded_variable(name: &str, value: &str) -> v1::EnvVar {
    v1::EnvVar { name: name.into(), value: Some(value.into()), value_from: None }
}

pub(crate) fn variable(name: &str, value: &str) -> v1::EnvVar {
    expanded_variable(name, &value.replace('$', "$$"))
}

pub(crate) fn variable_from(name: &str, source: v1::EnvVarSource) -> v1::EnvVar {
    v1::EnvVar { name: name.into(), value: None, value_from: Some(source) }
}

pub(crate) fn secret_variable(name: &str, secret: &str, key: &str) -> v1::EnvVar {
    let key = v1::SecretKeySelector { name: secret.into(), key: key.into(), optional: None };
    variable_from(name, v1::EnvVarSource { secret_key_ref: Some(key), ..Default::default() })
}

pub(crate) fn field_variable(name: &str, path: &str) -> v1::EnvVar {
    let field = v1::ObjectFieldSelector { field_path: path.into(), api_version: None };
    variable_from(name, v1::EnvVarSource { field_ref: Some(field), ..Default::default() })
}

pub(crate) fn requests(cpu: &str, memory: &str) -> v1::ResourceRequirements {
    let requests =
        [("cpu", cpu), ("memory", memory)].map(|(name, it)| (name.into(), Quantity(it.into())));
    v1::ResourceRequirements { requests: Some(requests.into()), ..Default::default() }
}

pub(crate) fn mount(volume: &str, path: &str) -> v1::VolumeMount {
    v1::VolumeMount { name: volume.into(), mount_path: path.into(), ..Default::default() }
}

pub(crate) fn read_only_mount(volume: &str, path: &str) -> v1::VolumeMount {
    v1::VolumeMount { read_only: Some(true), ..mount(volume, path) }
}

pub(crate) fn empty_volume(name: &str) -> v1::Volume {
    v1::Volume { name: name.into(), empty_dir: Some(Default::default()), ..Default::default() }
}

/// Returns a volume with one public entry of a Secret, or with all its entries.
pub(crate) fn secret_volume(name: &str, secret: &str, public: Option<v1::KeyToPath>) -> v1::Volume {
    let source = v1::SecretVolumeSource {
        secret_name: Some(secret.into()),
        // A node refuses keys that everybody can read.
        default_mode: public.is_none().then_some(0o440),
        items: public.map(|entry| vec![entry]),
        optional: None,
    };
    v1::Volume { name: name.into(), secret: Some(source), ..Default::default() }
}

pub(crate) fn container_port((name, port): (&str, u16)) -> v1::ContainerPort {
    v1::ContainerPort { name: Some(name.into()), container_port: port.into(), ..Default::default() }
}

pub(crate) fn service_port((name, port): (&str, u16)) -> v1::ServicePort {
    v1::ServicePort { name: Some(name.into()), port: port.into(), ..Default::default() }
}

pub(crate) fn http_get(path: &str, port: u16) -> v1::HTTPGetAction {
    let port = IntOrString::Int(port.into());
    v1::HTTPGetAction { path: Some(path.into()), port, ..Default::default() }
}

pub(crate) fn readiness_probe(path: &str, port: u16) -> v1::Probe {
    v1::Probe {
        http_get: Some(http_get(path, port)),
        period_seconds: Some(1),
        timeout_seconds: Some(3),
        failure_threshold: Some(5),
        ..Default::default()
    }
}

pub(crate) fn liveness_probe(path: &str, port: u16) -> v1::Probe {
    v1::Probe {
        http_get: Some(http_get(path, port)),
        period_seconds: Some(10),
        timeout_seconds: Some(5),
        failure_threshold: Some(6),
        ..Default::default()
    }
}

pub(crate) fn before_stop(handler: v1::LifecycleHandler) -> v1::Lifecycle {
    v1::Lifecycle { pre_stop: Some(handler), ..Default::default() }
}

pub(crate) fn wait_for_endpoint_removal() -> v1::Lifecycle {
    let sleep = Some(v1::SleepAction { seconds: ENDPOINT_REMOVAL_SECONDS.into() });
    before_stop(v1::LifecycleHandler { sleep, ..Default::default() })
}

pub(crate) fn matching(labels: &StringMap) -> LabelSelector {
    LabelSelector { match_labels: Some(labels.clone()), match_expressions: None }
}

/// Spreads the selected Pods over machines and zones where possible.
pub(crate) fn spread(selector: &StringMap) -> v1::Affinity {
    let term = |weight, key: &str| v1::WeightedPodAffinityTerm {
        weight,
        pod_affinity_term: v1::PodAffinityTerm {
            topology_key: key.into(),
            label_selector: Some(matching(selector)),
            ..Default::default()
        },
    };
    let terms = vec![term(100, "kubernetes.io/hostname"), term(50, "topology.kubernetes.io/zone")];
    let anti_affinity = v1::PodAntiAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(terms),
        ..Default::default()
    };
    v1::Affinity { pod_anti_affinity: Some(anti_affinity), ..Default::default() }
}

pub(crate) fn service(
    metadata: ObjectMeta,
    selector: &StringMap,
    ports: Vec<v1::ServicePort>,
) -> v1::Service {
    let selector = Some(selector.clone());
    let spec = v1::ServiceSpec { selector, ports: Some(ports), ..Default::default() };
    v1::Service { metadata, spec: Some(spec), status: None }
}

pub(crate) fn disruption_budget(
    metadata: ObjectMeta,
    selector: &StringMap,
) -> Manifest<policy::PodDisruptionBudget> {
    let spec = policy::PodDisruptionBudgetSpec {
        max_unavailable: Some(IntOrString::Int(1)),
        min_available: None,
        selector: Some(matching(selector)),
        // A Pod that does not work must not block the drain of its machine.
        unhealthy_pod_eviction_policy: Some("AlwaysAllow".into()),
    };
    Manifest::new(policy::PodDisruptionBudget { metadata, spec: Some(spec), status: None })
}

/// Returns a Deployment that stops an old Pod only when its replacement is ready.
pub(crate) fn deployment(
    metadata: ObjectMeta,
    selector: &StringMap,
    replicas: u16,
    template: Value,
) -> Manifest<apps::Deployment> {
    let rolling_update = Some(apps::RollingUpdateDeployment {
        max_unavailable: Some(IntOrString::Int(0)),
        max_surge: Some(IntOrString::String("25%".into())),
    });
    let spec = apps::DeploymentSpec {
        replicas: Some(replicas.into()),
        revision_history_limit: Some(2),
        selector: matching(selector),
        strategy: Some(apps::DeploymentStrategy {
            type_: Some("RollingUpdate".into()),
            rolling_update,
        }),
        ..Default::default()
    };
    Manifest::with_template(apps::Deployment { metadata, spec: Some(spec), status: None }, template)
}
