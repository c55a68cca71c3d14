//! The resource Activator.

use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Object, Span, Spec, any_value, conditions::Conditions};

#[derive(Clone, Debug, Default, CustomResource, Serialize, Deserialize, JsonSchema)]
#[kube(group = "callboard.io", version = "v1", kind = "Activator", namespaced)]
#[kube(status = "ActivatorStatus", doc = "A schedule or a connector of an ActorSystem.")]
#[kube(printcolumn(name = "Type", type_ = "string", json_path = ".status.type"))]
#[kube(printcolumn(name = "Suspended", type_ = "boolean", json_path = ".spec.suspend"))]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "[has(self.schedule), has(self.source), has(self.sink), has(self.bridge), has(self.activator)]\
                 .exists_one(it, it)",
        "message": "set exactly one of schedule, source, sink, bridge and activator",
    },
    {"rule": "has(self.actorSystem) || has(self.activator)", "message": "actorSystem is required"},
]))]
pub(crate) struct ActivatorSpec {
    /// The ActorSystem in the same namespace.
    pub(crate) actor_system: Option<String>,
    /// Calls an action at certain times.
    pub(crate) schedule: Option<Schedule>,
    /// The definition of a source. The connector has the name of the Activator.
    pub(crate) source: Option<Object>,
    /// The definition of a sink.
    pub(crate) sink: Option<Object>,
    /// The definition of a bridge.
    pub(crate) bridge: Option<Object>,
    /// Pauses the schedule or connector.
    pub(crate) suspend: Option<bool>,
    /// Spawn's kind of activator. Only `type: Cron` is supported.
    pub(crate) activator: Option<Object>,
    /// Spawn's cron expressions (`sources`) and the actions that they call (`sinks`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "any_value")]
    pub(crate) bindings: Option<Value>,
}

impl Spec for ActivatorSpec {
    type Resource = Activator;
    type Status = ActivatorStatus;

    fn conditions(status: &mut ActivatorStatus) -> &mut Conditions {
        &mut status.conditions
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.cron) != has(self.every)", "message": "set exactly one of cron and every"},
]))]
pub(crate) struct Schedule {
    /// A cron expression with five fields, or six with seconds first.
    pub(crate) cron: Option<String>,
    /// An interval, such as `10m`.
    pub(crate) every: Option<Span>,
    /// The time zone of `cron`, such as `Europe/Berlin`. Default: UTC.
    pub(crate) time_zone: Option<String>,
    /// The actor's system. Default: `default`.
    pub(crate) system: Option<String>,
    /// The actor's type.
    pub(crate) r#type: String,
    /// The actor's key. Omit it for a named actor or a pool.
    pub(crate) key: Option<String>,
    /// The action to call.
    pub(crate) action: String,
    /// The action's argument.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "any_value")]
    pub(crate) argument: Option<Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ActivatorStatus {
    #[serde(flatten)]
    pub(crate) conditions: Conditions,
    /// `schedule`, `source`, `sink` or `bridge`.
    pub(crate) r#type: Option<String>,
}
