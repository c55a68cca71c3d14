//! What the operator needs to know about a Pod, including why it does not start.

use std::collections::BTreeMap;

use kube::{ResourceExt, api::DynamicObject};
use serde_json::Value;

use crate::{
    clock::{self, Time},
    names::REGISTERED_CONDITION,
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

impl From<&DynamicObject> for Pod {
    fn from(object: &DynamicObject) -> Self {
        let name = object.name_any();
        let status = &object.data["status"];
        let is_stopping = object.metadata.deletion_timestamp.is_some()
            || matches!(text(&status["phase"]), "Failed" | "Succeeded");
        let ready = condition(status, "Ready");
        let is_ready = ready["status"] == "True" && !is_stopping;
        let main = items(&status["containerStatuses"]);
        let containers = || items(&status["initContainerStatuses"]).iter().chain(main);
        let about_pod = |problem: Problem| problem.about(&format!("Pod {name}"));
        let crash = containers()
            .find_map(|container| crash(container, main.contains(container)))
            .map(about_pod);
        let is_running =
            !main.is_empty() && main.iter().all(|it| it["state"]["running"].is_object());
        let blocked =
            unschedulable(status).or_else(|| containers().find_map(waiting)).map(about_pod);
        let problem = blocked.or_else(|| crash.clone().filter(|_| !is_running));
        Self {
            uid: object.uid().unwrap_or_default(),
            ip: text(&status["podIP"]).to_owned(),
            labels: object.labels().clone(),
            annotations: object.annotations().clone(),
            is_stopping,
            is_running,
            is_ready,
            since: clock::parse(text(&ready["lastTransitionTime"])).unwrap_or_default(),
            is_registered: condition(status, REGISTERED_CONDITION)["status"] == "True",
            crashes: containers().map(crashes).max().unwrap_or(0),
            deadline: object
                .metadata
                .deletion_timestamp
                .as_ref()
                .map(|it| it.0.as_duration().unsigned_abs()),
            crash,
            problem: problem.filter(|_| !is_ready && !is_stopping),
            name,
        }
    }
}

/// Succeeds if all Pods of a Deployment have its current template and are ready.
pub(crate) fn deployed(deployment: &DynamicObject) -> Result<(), Problem> {
    let status = &deployment.data["status"];
    // Quotas and security policies cause this condition.
    let failure = condition(status, "ReplicaFailure");
    let count = |field: &str| status[field].as_u64().unwrap_or(0);
    let wanted = deployment.data["replicas"].as_u64().unwrap_or(0);
    let total = count("replicas");
    let updated = count("updatedReplicas");
    let ready = count("readyReplicas");
    let is_observed = status["observedGeneration"].as_i64() == deployment.metadata.generation;
    let name = deployment.name_any();
    let counts = format!(
        "Deployment {name} needs {wanted} Pods, and has {total}: {updated} up to date, {ready} ready"
    );
    if is_observed && [total, updated, ready] == [wanted; 3] {
        Ok(())
    } else if is_observed && failure["status"] == "True" {
        Err(Problem::new("PodsRejected", text(&failure["message"])))
    } else if is_observed && condition(status, "Progressing")["status"] == "False" {
        Err(Problem::new("PodsNotReady", format!("{counts}; run `kubectl describe` on its Pods")))
    } else {
        Err(Problem::progress(if updated < total { "Updating" } else { "Scaling" }, counts))
    }
}

fn unschedulable(status: &Value) -> Option<Problem> {
    let scheduled = condition(status, "PodScheduled");
    // This is normal while a volume or a machine is being provisioned.
    let cause = text(&scheduled["message"]);
    let advice = if cause.contains("unbound") {
        " (if this lasts, check the claim's storage class with `kubectl describe pvc`)"
    } else {
        ""
    };
    (scheduled["status"] == "False")
        .then(|| Problem::progress("Unschedulable", format!("{cause}{advice}")))
}

fn waiting(container: &Value) -> Option<Problem> {
    let waiting = &container["state"]["waiting"];
    let reason = text(&waiting["reason"]);
    if reason.contains("Image") {
        let image = text(&container["image"]);
        let message =
            format!("the image {image} cannot be pulled; check its name and the pull Secret");
        return Some(Problem::new("ImagePullFailed", message));
    }
    reason
        .starts_with("CreateContainer")
        .then(|| Problem::new("ContainerNotStarted", text(&waiting["message"])))
}

fn crashes(container: &Value) -> u64 {
    let state = &container["state"];
    let is_down = state["waiting"]["reason"] == "CrashLoopBackOff"
        || state["terminated"]["exitCode"].as_i64().unwrap_or(0) != 0;
    container["restartCount"].as_u64().unwrap_or(0) + u64::from(is_down)
}

fn crash(container: &Value, must_keep_running: bool) -> Option<Problem> {
    let end = container["state"].get("terminated").or(container["lastState"].get("terminated"))?;
    if end["exitCode"] == 0 && !must_keep_running {
        return None;
    }
    let log = text(&end["message"]).trim();
    let mut tail = &log[log.ceil_char_boundary(log.len().saturating_sub(LOG_BYTES_MAX))..];
    if tail.len() < log.len() {
        tail = tail.split_once('\n').map_or(tail, |(_, whole_lines)| whole_lines);
    }
    let words: Vec<&str> =
        tail.split(|c: char| c.is_control() || c == ' ').filter(|it| !it.is_empty()).collect();
    let name = text(&container["name"]);
    let code = &end["exitCode"];
    let reason = text(&end["reason"]);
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

fn condition<'a>(status: &'a Value, name: &str) -> &'a Value {
    items(&status["conditions"]).iter().find(|it| it["type"] == name).unwrap_or(&Value::Null)
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
