//! The request that describes a turn to the endpoint.

use std::collections::{BTreeMap, HashMap};

use callboard_proto::types::v1::ActorId;
use serde::Serialize;

use super::value::Value;

/// The body of a POST to the endpoint.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Turn<'a> {
    pub(super) actor: Actor<'a>,
    pub(super) action: &'a str,
    /// Omitted if the call has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) argument: Option<&'a Value>,
    /// Omitted for a new actor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) state: Option<&'a Value>,
    /// The version of the stored state; 0 if it has none.
    pub(super) state_version: u32,
    pub(super) tags: &'a HashMap<String, String>,
    // The keys are sorted, so that a workflow's replay sees the same order.
    pub(super) metadata: BTreeMap<&'a String, &'a String>,
    /// The actor that made the call; null for a call from outside.
    pub(super) caller: Option<Actor<'a>>,
    /// True if the turn's changes and side effects are discarded.
    pub(super) read_only: bool,
    /// The same in every attempt.
    pub(super) request_id: &'a str,
    /// The key to pass to external services. It also stays the same when a saga repeats a step with a new request id.
    pub(super) idempotency_key: &'a str,
    /// The number of this attempt, from 1.
    pub(super) attempt: u32,
    /// The time of the caller's first attempt, in Unix milliseconds.
    pub(super) created_at_ms: i64,
    pub(super) timeout_ms: u128,
    /// How far a test has advanced the node's clock; 0 in production.
    pub(super) clock_offset_ms: u128,
    /// Together with `revision`, a fencing token for writes to external systems.
    pub(super) epoch: u64,
    /// The actor's revision if this turn commits.
    pub(super) revision: u64,
    /// The base URL for nested calls and heartbeats of this turn.
    pub(super) callback_url: &'a str,
    /// Set if the turn executes a workflow function.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) execution: Option<WorkflowExecution>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct WorkflowExecution {
    /// The size limit of a value's JSON text.
    pub(super) value_bytes_max: u32,
    /// The minor version of the workflow protocol that the proxy accepts.
    pub(super) protocol_minor: u32,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Actor<'a> {
    system: &'a str,
    r#type: &'a str,
    key: &'a str,
}

impl<'a> From<&'a ActorId> for Actor<'a> {
    fn from(ActorId { system, r#type, key }: &'a ActorId) -> Self {
        Self { system, r#type, key }
    }
}
