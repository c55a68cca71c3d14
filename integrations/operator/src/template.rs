//! Parts of Pod templates, and the merging of users' overlays into them.

use std::sync::LazyLock;

use kube::api::DynamicObject;
use serde_json::{Value, json};

use crate::resources::Object;

/// The user of the Callboard image.
const USER: u32 = 65532;
/// How long a stopping Pod keeps serving, so that every Kubernetes node stops sending it new connections first.
pub(crate) const ENDPOINT_REMOVAL_SECONDS: u64 = 5;

/// Who chooses the user and the groups of a Pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum PodUser {
    /// The user of the Callboard image, 65532
    Fixed,
    /// The user and the fsGroup that an admission controller assigns, as on OpenShift
    Assigned,
}

/// Returns the base of a Pod's spec. With [`restricted_container`], it meets the Pod Security Standard `restricted`.
pub(crate) fn restricted_pod(user: PodUser) -> Value {
    let id = (user == PodUser::Fixed).then_some(USER);
    without_nulls(json!({
        "automountServiceAccountToken": false,
        // A Service named `callboard` would otherwise define variables that start with CALLBOARD_.
        "enableServiceLinks": false,
        "securityContext": {
            "runAsNonRoot": true, "runAsUser": id, "runAsGroup": id,
            "fsGroup": id, "fsGroupChangePolicy": "OnRootMismatch",
            "seccompProfile": {"type": "RuntimeDefault"},
        },
    }))
}

pub(crate) fn restricted_container(is_read_only: bool) -> Value {
    json!({
        "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]},
        "readOnlyRootFilesystem": is_read_only,
    })
}

/// Returns a container that runs a program of the Callboard image.
pub(crate) fn callboard_container(name: &str, image: &str, fields: Value) -> Value {
    let base = json!({
        "name": name, "image": image,
        "securityContext": restricted_container(true),
        // This puts the last lines of the log into the Pod's status, where the operator finds the cause of a crash.
        "terminationMessagePolicy": "FallbackToLogsOnError",
    });
    merged(base, fields)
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
    pub(crate) pull_secrets: &'a Value,
}

impl<'a> Image<'a> {
    pub(crate) fn of(system: &'a DynamicObject, name: &'a str) -> Self {
        Self { name, pull_secrets: &system.data["spec"]["podTemplate"]["spec"]["imagePullSecrets"] }
    }
}

pub(crate) fn variable(name: &str, value: &str) -> Value {
    // Kubernetes expands $(NAME) in values.
    json!({"name": name, "value": value.replace('$', "$$")})
}

pub(crate) fn secret_variable(name: &str, secret: &str, key: &str) -> Value {
    json!({"name": name, "valueFrom": {"secretKeyRef": {"name": secret, "key": key}}})
}

pub(crate) fn field_variable(name: &str, field: &str) -> Value {
    json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": field}}})
}

pub(crate) fn readiness_probe(path: &str, port: u16) -> Value {
    json!({"httpGet": {"path": path, "port": port}, "periodSeconds": 1, "timeoutSeconds": 3, "failureThreshold": 5})
}

pub(crate) fn liveness_probe(path: &str, port: u16) -> Value {
    json!({"httpGet": {"path": path, "port": port}, "periodSeconds": 10, "timeoutSeconds": 5, "failureThreshold": 6})
}

pub(crate) fn wait_for_endpoint_removal() -> Value {
    json!({"preStop": {"sleep": {"seconds": ENDPOINT_REMOVAL_SECONDS}}})
}

/// Spreads the selected Pods over machines and zones where possible.
pub(crate) fn spread(selector: &Value) -> Value {
    let term = |weight: u8, key: &str| json!({"weight": weight, "podAffinityTerm": {"topologyKey": key, "labelSelector": {"matchLabels": selector}}});
    let terms = [term(100, "kubernetes.io/hostname"), term(50, "topology.kubernetes.io/zone")];
    json!({"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": terms}})
}

pub(crate) fn disruption_budget(metadata: &Value, selector: &Value) -> Value {
    json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": metadata,
        // A Pod that does not work must not block the drain of its machine.
        "spec": {"maxUnavailable": 1, "selector": {"matchLabels": selector}, "unhealthyPodEvictionPolicy": "AlwaysAllow"},
    })
}

/// Returns a Deployment that stops an old Pod only when its replacement is ready.
pub(crate) fn deployment(
    metadata: &Value,
    selector: &Value,
    replicas: u16,
    template: &Value,
) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata,
        "spec": {
            "replicas": replicas, "revisionHistoryLimit": 2,
            "selector": {"matchLabels": selector},
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": "25%"}},
            "template": template,
        },
    })
}

/// Merges a user's overlay into an object. The operator finds objects by their metadata, so that can only be extended.
pub(crate) fn overlaid(object: Value, overlay: Option<&Object>) -> Value {
    let metadata = json!({"metadata": object["metadata"]});
    merged(merged(object, json!(overlay.cloned().unwrap_or_default())), metadata)
}

/// Applies the rules of a strategic merge patch that matter for Pods and Services.
pub(crate) fn merged(base: Value, overlay: Value) -> Value {
    let Value::Object(mut overlay) = overlay else { return overlay };
    let mut fields = match (overlay.remove("$patch"), base) {
        (Some(directive), _) if directive == "delete" => return Value::Null,
        (Some(directive), _) if directive == "replace" => serde_json::Map::new(),
        (_, Value::Object(fields)) => fields,
        _ => serde_json::Map::new(),
    };
    for (name, new) in overlay {
        let value = match (fields.remove(&name).unwrap_or_default(), new) {
            (Value::Array(old), Value::Array(new)) => merged_list(&name, old, new).into(),
            (old, new) => merged(old, new),
        };
        if !value.is_null() {
            fields.insert(name, value);
        }
    }
    fields.into()
}

fn merged_list(name: &str, mut items: Vec<Value>, overlay: Vec<Value>) -> Vec<Value> {
    let keys: &[&str] = match name {
        "containers" | "env" | "imagePullSecrets" | "volumes" => &["name"],
        "ports" => &["containerPort", "port"],
        "readinessGates" => &["conditionType"],
        "volumeMounts" => &["mountPath"],
        _ => return overlay,
    };
    // A variable or a volume has exactly one source, so two definitions cannot be combined.
    let replaces = matches!(name, "env" | "volumes");
    for new in overlay {
        match items.iter_mut().find(|old| keys.iter().all(|key| old[key] == new[key])) {
            Some(old) => *old = merged(if replaces { Value::Null } else { old.take() }, new),
            None => items.push(merged(Value::Null, new)),
        }
        items.retain(|item| !item.is_null());
    }
    items
}

/// Removes the fields that are null, at any depth.
pub(crate) fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let set = fields.into_iter().filter(|(_, value)| !value.is_null());
            set.map(|(name, value)| (name, without_nulls(value))).collect()
        }
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overlay_extends_lists_by_key_and_cannot_change_the_operators_labels() {
        let base = json!({
            "metadata": {"labels": {"ours": "a"}},
            "spec": {"affinity": {"x": 1}, "securityContext": {"runAsUser": 1}, "containers": [
                {"name": "node", "image": "i", "args": ["a"], "env": [{"name": "A", "value": "1"}, {"name": "B"}]},
            ]},
        });
        let overlay = json!({
            "metadata": {"labels": {"ours": "b", "team": "t"}},
            "spec": {"affinity": {"$patch": "delete"}, "securityContext": {"$patch": "replace", "fsGroup": 2}, "containers": [
                {"name": "logs"},
                {"name": "node", "args": ["b"], "env": [{"name": "A", "valueFrom": {}}]},
            ]},
        });
        let expected = json!({
            "metadata": {"labels": {"ours": "a", "team": "t"}},
            "spec": {"securityContext": {"fsGroup": 2}, "containers": [
                {"name": "node", "image": "i", "args": ["b"], "env": [{"name": "A", "valueFrom": {}}, {"name": "B"}]},
                {"name": "logs"},
            ]},
        });
        assert_eq!(overlaid(base, Some(&serde_json::from_value(overlay).unwrap())), expected);
    }
}
