//! The options of a tool of the MCP endpoint.

use callboard_proto::types::v1::ToolOptions;

/// Offers an action, a query or a workflow to MCP clients.
#[derive(Clone, Debug)]
#[must_use]
pub struct Tool {
    pub(crate) options: ToolOptions,
    pub(crate) input_schema: String,
}

impl Tool {
    /// Creates a tool. A model learns from the description when to use it.
    pub fn new(description: impl Into<String>) -> Self {
        let options = ToolOptions { description: description.into(), ..ToolOptions::default() };
        Self { options, input_schema: String::new() }
    }

    /// Replaces the default name, which is `TYPE_ACTION` or the workflow's name.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.options.name = name.into();
        self
    }

    /// Binds the actor's key to the caller, with a pattern such as `{subject}:{key}`.
    pub fn key(mut self, pattern: impl Into<String>) -> Self {
        self.options.key = pattern.into();
        self
    }

    /// Describes a JSON argument with a JSON Schema, for example one from the crate `schemars`.
    pub fn input_schema(self, schema: &impl ToString) -> Self {
        Self { input_schema: schema.to_string(), ..self }
    }
}
