//! The output of a command that only changes something. People get a note on stderr, and scripts get a JSON document.

use serde::Serialize;
use serde_json::{Map, Value};

use super::Printable;

/// States what a command has done to which resource.
#[derive(Serialize)]
pub(crate) struct Confirmation {
    action: &'static str,
    resource: &'static str,
    name: String,
    #[serde(flatten)]
    details: Map<String, Value>,
}

impl Confirmation {
    /// Creates a confirmation, such as `deleted`, `actor`, `Cart/u1`.
    pub(crate) fn new(action: &'static str, resource: &'static str, name: &impl ToString) -> Self {
        Self { action, resource, name: name.to_string(), details: Map::new() }
    }

    /// Adds a field to the document.
    pub(crate) fn with(mut self, field: &str, value: impl Into<Value>) -> Self {
        self.details.insert(field.to_owned(), value.into());
        self
    }
}

impl Printable for Confirmation {
    const KIND: &'static str = "Confirmation";
    const COLUMNS: &'static [&'static str] = &["ACTION", "RESOURCE", "NAME"];

    fn cells(&self) -> Vec<String> {
        vec![self.action.to_owned(), self.resource.to_owned(), self.name()]
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}
