//! The declarations of tools, stream types and call histories in a manifest.

use callboard_proto::types::v1 as proto;
use serde::Deserialize;

/// Offers an action, a query or a workflow to MCP clients.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Tool {
    /// By default `TYPE_ACTION`, or the workflow's name.
    name: Option<String>,
    description: Option<String>,
    /// The pattern of the actor's key, such as `{subject}:{key}`.
    key: Option<String>,
}

/// Makes a type a stream type. Such a type may also have only `name` and `shards`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Stream {
    /// How long a stream is kept after its end.
    retention_ms: Option<u64>,
}

/// Makes the node store a record of each turn.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct CallHistory {
    max_age_ms: Option<u64>,
    /// True to store the argument and the reply too.
    payloads: Option<bool>,
}

impl From<Tool> for proto::ToolOptions {
    fn from(from: Tool) -> Self {
        Self {
            name: from.name.unwrap_or_default(),
            description: from.description.unwrap_or_default(),
            key: from.key.unwrap_or_default(),
        }
    }
}

impl From<Stream> for proto::StreamDefinition {
    fn from(from: Stream) -> Self {
        Self { retention_ms: from.retention_ms.unwrap_or_default() }
    }
}

impl From<CallHistory> for proto::CallHistorySettings {
    fn from(from: CallHistory) -> Self {
        Self {
            max_age_ms: from.max_age_ms.unwrap_or_default(),
            payloads: from.payloads.unwrap_or_default(),
        }
    }
}
