//! The custom resources. The comments on their fields are the text of `kubectl explain` and of the reference page.

pub(crate) mod activator;
pub(crate) mod conditions;
pub(crate) mod host;
pub(crate) mod system;

use std::{borrow::Cow, time::Duration};

use kube::CustomResourceExt;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::problem::{Problem, Result};

pub(crate) const API_VERSION: &str = "callboard.io/v1";
/// The longest name that leaves room for the suffixes of Services, Pods and labels.
const NAME_LENGTH_MAX: usize = 48;

/// An object without a schema. The schema of a Pod template would make the definitions too large for `kubectl apply`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Object(pub(crate) Map<String, Value>);

impl JsonSchema for Object {
    fn schema_name() -> Cow<'static, str> {
        "Object".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
    }
}

/// The schema of a field that may have any JSON type.
fn any_value(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"x-kubernetes-preserve-unknown-fields": true, "nullable": true})
}

/// A duration such as `90s` or `1h30m`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("maxLength" = 32, "x-kubernetes-validations" = [{
    "rule": "self.matches('^([0-9]{1,6} ?(ms|s|m|h|d) ?)+$')",
    "message": "must be a duration in whole units, such as 30s, 5m or 1h30m",
}]))]
pub(crate) struct Span(String);

impl Span {
    pub(crate) fn parse(&self) -> Result<Duration> {
        humantime::parse_duration(&self.0)
            .map_err(|error| Problem::invalid(format!("{:?} is not a duration: {error}", self.0)))
    }

    pub(crate) fn or_seconds(span: Option<&Self>, default: u64) -> Result<Duration> {
        span.map_or(Ok(Duration::from_secs(default)), Self::parse)
    }
}

/// Returns the CustomResourceDefinitions, with the parts that all three have in common.
pub(crate) fn definitions() -> [Value; 3] {
    [system::ActorSystem::crd(), host::ActorHost::crd(), activator::Activator::crd()].map(|crd| {
        let mut crd = json!(crd);
        // Without this, `helm uninstall` would delete every resource of these kinds.
        crd["metadata"]["annotations"] = json!({"helm.sh/resource-policy": "keep"});
        crd["spec"]["names"]["categories"] = json!(["callboard"]);
        let version = &mut crd["spec"]["versions"][0];
        let ready = |name: &str, field: &str, priority: u8| {
            let path = format!(".status.conditions[?(@.type==\"Ready\")].{field}");
            json!({"name": name, "type": "string", "jsonPath": path, "priority": priority})
        };
        if let Some(columns) = version["additionalPrinterColumns"].as_array_mut() {
            columns.splice(..0, [ready("Ready", "status", 0), ready("Status", "reason", 0)]);
            columns.push(json!({"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}));
            columns.push(ready("Message", "message", 1));
        }
        let schema = &mut version["schema"]["openAPIV3Schema"];
        schema["x-kubernetes-validations"] = json!([{
            "rule": format!("self.metadata.name.matches('^[a-z][-a-z0-9]{{0,{}}}$')", NAME_LENGTH_MAX - 1),
            "message": format!("the name must start with a letter, and have no dots and at most {NAME_LENGTH_MAX} characters"),
        }]);
        // With this default, a resource that needs no settings needs no `spec`.
        if schema["title"] == "ActorSystem" {
            schema["properties"]["spec"]["default"] = json!({});
        }
        // Flux would take a resource without a status for ready.
schema["properties"]["status"]["default"] = json!({"observedGeneration": -1});
simplify(schema);
        crd
    })
}

/// Removes integer formats that Kubernetes warns about, and the line breaks of comments.
fn simplify(schema: &mut Value) {
    let Value::Object(fields) = schema else { return };
    if fields.get("type").is_some_and(|name| name == "integer") {
        fields.remove("format");
    }
    if let Some(Value::String(text)) = fields.get_mut("description") {
        *text = text.replace('\n', " ");
    }
    fields.values_mut().for_each(simplify);
}
