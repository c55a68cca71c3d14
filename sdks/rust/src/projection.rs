//! The sources of a projection, and the changes that it receives from them.

use callboard_proto::types::v1::SourceDefinition;
use serde::{Deserialize, Serialize};

/// A durable type whose committed changes a projection receives, exactly once and in order per source actor.
#[derive(Clone, Debug)]
#[must_use = "a source does nothing until it is added to an actor type"]
pub struct Source(pub(crate) SourceDefinition);

impl Source {
    /// Passes each [`Change`] of `actor_type` to the projection's `action`, which becomes internal.
    pub fn new(actor_type: impl Into<String>, action: impl AsRef<str>) -> Self {
        let r#type = actor_type.into();
        let action = action.as_ref().to_owned();
        Self(SourceDefinition { r#type, action, ..SourceDefinition::default() })
    }

    /// Sets the field that holds the key of the receiving actor. The default is the source actor's key.
    pub fn key(mut self, field: impl Into<String>) -> Self {
        self.0.key = field.into();
        self
    }

    /// Limits changes to these top-level fields. If they and the key keep their values, no change is sent.
    pub fn fields(mut self, fields: &[&str]) -> Self {
        self.0.fields = fields.iter().map(ToString::to_string).collect();
        self
    }

    /// Sends every successful turn of these actions, and nothing else.
    pub fn source_actions(mut self, actions: &[&str]) -> Self {
        self.0.source_actions = actions.iter().map(ToString::to_string).collect();
        self
    }

    /// Sends the new state instead of a [`Change`]. Deletions are then not sent.
    pub fn state_only(mut self) -> Self {
        self.0.state_only = true;
        self
    }
}

/// The argument of a projection's action. `S` has the fields that the [`Source`] includes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change<S> {
    /// The actor that changed.
    pub source: ChangeSource,
    /// The source's revision after the change.
    pub revision: u64,
    /// The action that made the change, or `$project` for an actor that existed before the projection.
    pub action: String,
    /// The earlier state, or `None` if the source is new to the receiving actor.
    pub before: Option<S>,
    /// The new state, or `None` if the source was deleted or now belongs to another key.
    pub after: Option<S>,
}

/// The actor from which a [`Change`] comes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSource {
    /// The actor's type.
    #[serde(rename = "type")]
    pub actor_type: String,
    /// The actor's key.
    pub key: String,
}
