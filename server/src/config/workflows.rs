//! The `workflows` settings.

use serde::{Deserialize, Serialize};

/// Settings of the execution of workflows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct WorkflowsConfig {
    /// Whether to replay each function after every operation. This reveals code that behaves differently in a replay. It
    /// is slow, so use it only for development and tests.
    pub always_replay: bool,
}
