//! What the operator needs to know about a Pod, including why it does not start.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::{
        apps::v1::Deployment,
        core::v1::{self, ContainerStatus, PodCondition},
    },
    apimachinery::pkg::apis::meta::v1 as meta,
};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};

use super::unless_gone;
use crate::{
    clock::Time,
    names::{REGISTERED_CONDITION, string_map},
    problem::Problem,
};

/// How much of the end of a crashed container's log is quoted.
const LOG_BYTES_MAX: usize = 600;

#[derive(Clone, Debug, Default)]
pub(crate) struct Pod {
    pub(crate) name: String,
    pub(crate) uid: String,
    pub(crate) ip: String,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) annotations: BTreeMap<String, String>,
    /// True if the Pod is being deleted, or has ended for good.
    pub(crate) is_stopping: bool,
    /// True if all containers run.
    pub(crate) is_running: bool,
    pub(crate) is_ready: bool,
    /// When `is_ready` last changed.
    pub(crate) since: Time,
    /// The value of the readiness gate.
    pub(crate) is_registered: bool,
    /// How often the worst container has crashed.
    pub(crate) crashes: u64,
    /// The end of the grace period, if the Pod is being deleted.
    pub(crate) deadline: Option<Time>,
    /// The last crash of a container, even if the container has recovered.
    pub(crate) crash: Option<Problem>,
    /// Why the Pod is not ready, if Kubernetes knows.
    pub(crate) problem: Option<Problem>,
}

impl Pod {
    pub(crate) fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }
}

impl From<&v1::Pod> for Pod {
    fn from(object: &v1::Pod) -> Self {
        let name = object.name_any();
        let status = object.status.clone().unwrap_or_default();
        let condition = |name| status.conditions.iter().flatten().find(|it| it.type_ == name);
        let is_true = |name| condition(name).is_some_and(|it| it.status == "True");
        let time = |it: &meta::Time| it.0.as_duration().unsigned_abs();
        let is_stopping = object.metadata.deletion_timestamp.is_some()
            || matches!(status.phase.as_deref(), Some("Failed" | "Succeeded"));
        let is_ready = is_true("Ready") && !is_stopping;
        let main = status.container_statuses.as_deref().unwrap_or_default();
        let containers = || status.init_container_statuses.iter().flatten().chain(main);
        let about_pod = |problem: Problem| problem.about(&format!("Pod {name}"));
        let crash = containers().find_map(|it| crash(it, main.contains(it))).map(about_pod);
        let runs = |it: &ContainerStatus| it.state.as_ref().is_some_and(|it| it.running.is_some());
        let is_running = !main.is_empty() && main.iter().all(runs);
        let blocked = condition("PodScheduled").and_then(unschedulable);
        let blocked = blocked.or_else(|| containers().find_map(waiting)).map(about_pod);
        let problem = blocked.or_else(|| crash.clone().filter(|_| !is_running));
        let since = condition("Ready").and_then(|it| it.last_transition_time.as_ref());
        Self {
            uid: object.uid().unwrap_or_default(),
            ip: status.pod_ip.clone().unwrap_or_default(),
            labels: object.labels().clone(),
            annotations: object.annotations().clone(),
            is_stopping,
            is_running,
            is_ready,
            since: since.map(time).unwrap_or_default(),
            is_registered: is_true(REGISTERED_CONDITION),
            crashes: containers().map(crashes).max().unwrap_or(0),
            deadline: object.metadata.deletion_timestamp.as_ref().map(time),
            crash,
            problem: problem.filter(|_| !is_ready && !is_stopping),
            name,
        }
    }
}

/// Uses a plain patch, because an apply would try to create a Pod that has just been deleted.
pub(crate) async fn annotate(
    api: &Api<v1::Pod>,
    pod: &str,
    name: &str,
    value: &str,
) -> Result<(), Problem> {
    let mut patch = Box::<v1::Pod>::default();
    patch.metadata.annotations = Some(string_map([(name, value)]));
    unless_gone(api.patch(pod, &PatchParams::default(), &Patch::Merge(patch)).await)
}

pub(crate) fn replicas(deployment: &Deployment) -> Option<i32> {
    deployment.spec.as_ref()?.replicas
}

/// Succeeds if all Pods of a Deployment have its current template and are ready.
pub(crate) fn deployed(deployment: &Deployment) -> Result<(), Problem> {
    let status = deployment.status.clone().unwrap_or_default();
    let is_observed = status.observed_generation == deployment.metadata.generation;
    let condition = |name: &str, value: &str| {
        let mut conditions = status.conditions.iter().flatten();
        conditions.find(|it| is_observed && it.type_ == name && it.status == value)
    };
    let wanted = replicas(deployment).unwrap_or(0);
    let total = status.replicas.unwrap_or(0);
    let updated = status.updated_replicas.unwrap_or(0);
    let ready = status.ready_replicas.unwrap_or(0);
    let name = deployment.name_any();
    let counts = format!(
        "Deployment {name} needs {wanted} Pods, and has {total}: {updated} up to date, {ready} ready"
    );
    if is_observed && [total, updated, ready] == [wanted; 3] {
        Ok(())
    } else if let Some(failure) = condition("ReplicaFailure", "True") {
        // Quotas and security policies cause this condition.
        Err(Problem::new("PodsRejected", failure.message.clone().unwrap_or_default()))
    } else if condition("Progressing", "False").is_some() {
        Err(Problem::new("PodsNotReady", format!("{counts}; run `kubectl describe` on its Pods")))
    } else {
        Err(Problem::progress(if updated < total { "Updating" } else { "Scaling" }, counts))
    }
}

fn unschedulable(scheduled: &PodCondition) -> Option<Problem> {
    // This is normal while a volume or a machine is being provisioned.
    let cause = scheduled.message.as_deref().unwrap_or_default();
    let advice = if cause.contains("unbound") {
        " (if this lasts, check the claim's storage class with `kubectl describe pvc`)"
    } else {
        ""
    };
    (scheduled.status == "False")
        .then(|| Problem::progress("Unschedulable", format!("{cause}{advice}")))
}

fn waiting(container: &ContainerStatus) -> Option<Problem> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let reason = waiting.reason.as_deref()?;
    if reason.contains("Image") {
        let image = &container.image;
        let message =
            format!("the image {image} cannot be pulled; check its name and the pull Secret");
        return Some(Problem::new("ImagePullFailed", message));
    }
    reason
        .starts_with("CreateContainer")
        .then(|| Problem::new("ContainerNotStarted", waiting.message.clone().unwrap_or_default()))
}

fn crashes(container: &ContainerStatus) -> u64 {
    let state = container.state.clone().unwrap_or_default();
    let is_down = state.waiting.and_then(|it| it.reason).is_some_and(|it| it == "CrashLoopBackOff")
        || state.terminated.is_some_and(|it| it.exit_code != 0);
    u64::try_from(container.restart_count).unwrap_or(0) + u64::from(is_down)
}

/// Describes the last exit of a container. Exit code 0 counts as a crash only with `must_keep_running`.
fn crash(container: &ContainerStatus, must_keep_running: bool) -> Option<Problem> {
    let mut states = container.state.iter().chain(&container.last_state);
    let end = states.find_map(|it| it.terminated.as_ref())?;
    if end.exit_code == 0 && !must_keep_running {
        return None;
    }
    let log = end.message.as_deref().unwrap_or_default().trim();
    let mut tail = &log[log.ceil_char_boundary(log.len().saturating_sub(LOG_BYTES_MAX))..];
    if tail.len() < log.len() {
        tail = tail.split_once('\n').map_or(tail, |(_, whole_lines)| whole_lines);
    }
    let words: Vec<&str> =
        tail.split(|c: char| c.is_control() || c == ' ').filter(|it| !it.is_empty()).collect();
    let name = &container.name;
    let code = end.exit_code;
    let reason = end.reason.as_deref().unwrap_or_default();
    let log = if words.is_empty() {
        String::new()
    } else {
        format!("; its log ends with: {}", words.join(" "))
    };
    Some(Problem::new(
        "Crashing",
        format!("container {name} exited with code {code} ({reason}){log}"),
    ))
}
