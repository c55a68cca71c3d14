//! Annotations of an actor type: its internal actions and its JSON schemas.
//!
//! They are replicated separately from the [`TypeDefinition`](crate::TypeDefinition), whose encoding is frozen.
//! Changing a field requires a new Raft command version.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use crate::{
    error::{CallError, ErrorKind},
    limits,
};

/// The annotations of one type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Annotations {
    /// Actions that only actors and schedules may call.
    pub internal: BTreeSet<String>,
    /// The schemas of JSON actions, by action.
    pub schemas: BTreeMap<String, JsonSchemas>,
    /// The schema of a JSON state; empty if unknown.
    pub state_schema: Arc<str>,
}

/// The JSON Schema documents of one action, as text. An empty text means unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JsonSchemas {
    /// The schema of the argument.
    pub argument: Arc<str>,
    /// The schema of the reply, or of each message of a streaming action.
    pub reply: Arc<str>,
}

impl Annotations {
    /// Returns true if the type has no annotations.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.internal.is_empty() && self.schemas.is_empty() && self.state_schema.is_empty()
    }

    /// Returns the total size of all names and schemas, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        let schemas = self.schemas.iter();
        let schemas =
            schemas.map(|(name, schema)| name.len() + schema.argument.len() + schema.reply.len());
        let internal = self.internal.iter().map(String::len);
        schemas.chain(internal).sum::<usize>() + self.state_schema.len()
    }

    /// Keeps an action marked as internal even if the new registration no longer has that action. During a deployment,
    /// older hosts may still serve it.
    pub fn keep_internal(&mut self, before: &Self, has_action: impl Fn(&str) -> bool) {
        let missing = before.internal.iter().filter(|action| !has_action(action));
        self.internal.extend(missing.take(limits::ACTIONS_MAX).cloned());
    }

    /// Checks that a caller outside the cluster may call an action.
    ///
    /// # Errors
    /// `PermissionDenied` if the action is internal.
    pub fn check_public(&self, actor_type: &str, action: &str) -> Result<(), CallError> {
        if !self.internal.contains(action) {
            return Ok(());
        }
        let text = format!(
            "action {action} of type {actor_type} is internal: only actors, timers, channel subscriptions and schedules may \
             call it; nothing was run"
        );
        Err(CallError::new(ErrorKind::PermissionDenied, text).with("action", action))
    }
}
