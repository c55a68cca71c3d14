//! Merges users' free-form JSON into typed objects.
//!
//! That JSON is never parsed into a type, because it may have fields that are newer than the operator. A misspelt field
//! must also reach the API server, which names it in its error.

use serde::Serialize;
use serde_json::{Value, json};

use crate::resources::Object;

/// An object to apply.
pub(crate) struct Manifest<K> {
    /// The operator's part.
    pub(crate) typed: K,
    /// The same with the user's fields.
    pub(crate) json: Value,
}

impl<K: Serialize> Manifest<K> {
    pub(crate) fn new(typed: K) -> Self {
        Self { json: json!(typed), typed }
    }

    /// Sets the Pod template of a Deployment or a StatefulSet.
    pub(crate) fn with_template(typed: K, template: Value) -> Self {
        let mut manifest = Self::new(typed);
        manifest.json["spec"]["template"] = template;
        manifest
    }
}

/// Adds the user's fields to the spec of a Pod template. A field that is null is not set.
pub(crate) fn with_pod_fields(template: impl Serialize, fields: Value) -> Value {
    let mut template = json!(template);
    template["spec"] = merged(template["spec"].take(), without_nulls(fields));
    template
}

/// Merges a user's overlay into an object. The operator finds objects by their metadata, so that can only be extended.
pub(crate) fn overlaid(object: impl Serialize, overlay: Option<&Object>) -> Value {
    let object = json!(object);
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
