//! The custom resources. The comments on their fields are the text of `kubectl explain` and of the reference page.

pub(crate) mod activator;
pub(crate) mod conditions;
pub(crate) mod host;
pub(crate) mod system;

use std::{borrow::Cow, fmt::Debug, time::Duration};

use k8s_openapi::{
    NamespaceResourceScope,
    apiextensions_apiserver::pkg::apis::apiextensions::v1::{
        CustomResourceColumnDefinition, CustomResourceDefinitionVersion, JSON, ValidationRule,
    },
};
use kube::{CustomResourceExt, Resource, api::ObjectMeta};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};

use self::conditions::Conditions;
use crate::{
    names::string_map,
    problem::{Problem, Result},
};

pub(crate) const API_VERSION: &str = "callboard.io/v1";
/// The longest name that leaves room for the suffixes of Services, Pods and labels.
const NAME_LENGTH_MAX: usize = 48;

/// The spec of one of the custom resources.
pub(crate) trait Spec: Clone + Debug + DeserializeOwned + Send + Sync + 'static {
    type Resource: Resource<DynamicType = ()>;
    type Status: Clone + Debug + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync;

    fn conditions(status: &mut Self::Status) -> &mut Conditions;
}

/// A custom resource as the operator reads it. Reading never fails, because one bad resource would stop the watch of all.
#[derive(Clone, Debug)]
pub(crate) struct Custom<S: Spec> {
    pub(crate) metadata: ObjectMeta,
    pub(crate) spec: Result<S>,
    pub(crate) status: S::Status,
}

impl<'de, S: Spec> Deserialize<'de> for Custom<S> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let kube::api::DynamicObject { metadata, data, .. } =
            Deserialize::deserialize(deserializer)?;
        let spec = S::deserialize(&data["spec"]).map_err(|it| Problem::invalid(it.to_string()));
        Ok(Self {
            metadata,
            spec,
            status: S::Status::deserialize(&data["status"]).unwrap_or_default(),
        })
    }
}

impl<S: Spec> Resource for Custom<S> {
    type DynamicType = ();
    type Scope = NamespaceResourceScope;

    fn kind((): &()) -> Cow<'_, str> {
        S::Resource::kind(&())
    }

    fn group((): &()) -> Cow<'_, str> {
        S::Resource::group(&())
    }

    fn version((): &()) -> Cow<'_, str> {
        S::Resource::version(&())
    }

    fn plural((): &()) -> Cow<'_, str> {
        S::Resource::plural(&())
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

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
    let crds = [system::ActorSystem::crd(), host::ActorHost::crd(), activator::Activator::crd()];
    crds.map(|mut crd| {
        // Without this, `helm uninstall` would delete every resource of these kinds.
        crd.metadata.annotations = Some(string_map([("helm.sh/resource-policy", "keep")]));
        crd.spec.names.categories = Some(vec!["callboard".into()]);
        crd.spec.versions.iter_mut().for_each(add_common_parts);
        let mut crd = json!(crd);
        simplify(&mut crd["spec"]["versions"][0]["schema"]);
        crd
    })
}

fn add_common_parts(version: &mut CustomResourceDefinitionVersion) {
    let column = |name: &str, type_: &str, path: &str, priority| CustomResourceColumnDefinition {
        name: name.into(),
        type_: type_.into(),
        json_path: path.into(),
        priority,
        ..Default::default()
    };
    let ready = |name, field, priority| {
        let path = format!(".status.conditions[?(@.type==\"Ready\")].{field}");
        column(name, "string", &path, Some(priority))
    };
    let columns = version.additional_printer_columns.get_or_insert_default();
    columns.splice(..0, [ready("Ready", "status", 0), ready("Status", "reason", 0)]);
    columns.push(column("Age", "date", ".metadata.creationTimestamp", None));
    columns.push(ready("Message", "message", 1));
    let schema = version.schema.get_or_insert_default().open_api_v3_schema.get_or_insert_default();
    schema.x_kubernetes_validations = Some(vec![ValidationRule {
        rule: format!(
            "self.metadata.name.matches('^[a-z][-a-z0-9]{{0,{}}}$')",
            NAME_LENGTH_MAX - 1
        ),
        message: Some(format!(
            "the name must start with a letter, and have no dots and at most {NAME_LENGTH_MAX} characters"
        )),
        ..Default::default()
    }]);
    for (name, part) in schema.properties.iter_mut().flatten() {
        if name == "status" {
            // Flux would take a resource without a status for ready.
            part.default = Some(JSON(json!({"observedGeneration": -1})));
        } else if name == "spec" && schema.title.as_deref() == Some("ActorSystem") {
            // With this default, a resource that needs no settings needs no `spec`.
            part.default = Some(JSON(json!({})));
            schema.x_kubernetes_validations.get_or_insert_default().push(system::statestore_rule());
        }
    }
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
