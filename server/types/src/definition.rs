//! The definition of an actor type: its kind, durability, actions and settings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    actor_id::check_name, annotations::Annotations, error::CallError, error::ErrorKind, limits,
    settings::TypeSettings, streams, workflows,
};

/// How the actors of a type are addressed and created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// Exactly one actor, whose key is the type name.
    Named,
    /// Keyed: one actor per key, created on demand.
    Unnamed,
    /// Interchangeable stateless instances, with the keys `0` to max - 1.
    Pooled,
}

/// When the state of an actor is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Durability {
    /// A reply is sent only after its state and outcome are committed.
    Durable,
    /// Replies are sent immediately. The state is saved periodically and at deactivation.
    Snapshot,
    /// The state is never stored, and is lost at deactivation.
    Volatile,
}

/// One method of a type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    /// Full name of the protobuf request message; empty for JSON or opaque arguments.
    pub input_type: String,
    /// Full name of the protobuf reply message; empty for JSON or opaque replies.
    pub output_type: String,
    /// True if the action never changes state.
    pub read_only: bool,
    /// True to keep the action from running on state that is not yet committed.
    pub speculation_off: bool,
}

/// The definition of an actor type, with all defaults filled in. It is replicated, so changing a field's meaning
/// requires a new Raft command version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeDefinition {
    /// The type's name within its system.
    pub name: String,
    /// How its actors are addressed and created.
    pub kind: Kind,
    /// When the state of its actors is stored.
    pub durability: Durability,
    /// The actions by name.
    pub actions: BTreeMap<String, Action>,
    /// Full name of the protobuf message that holds the state; empty for JSON or opaque state.
    pub state_type: String,
    /// Full name of the protobuf service; empty if there is none.
    pub service: String,
    /// How long an actor stays active without a call, in milliseconds.
    pub idle_timeout_ms: u64,
    /// How often a snapshot actor is saved, in milliseconds.
    ///
    /// A durable type reuses this field for its outcome retention ([`outcomes_ms`](Self::outcomes_ms)), because the
    /// encoding of this struct is frozen and no field can be added.
    pub snapshot_interval_ms: u64,
    /// How long one turn may take, in milliseconds.
    pub turn_timeout_ms: u64,
    /// How many calls may wait for one actor.
    pub mailbox_limit: u32,
    /// How many shards the keys are spread over.
    pub shards: u32,
    /// True to keep every action from running on state that is not yet committed.
    pub speculation_off: bool,
    /// The type's additional settings. They are not part of the frozen encoding of a definition, so commands and
    /// snapshots store them separately.
    #[serde(skip)]
    pub settings: TypeSettings,
    /// Internal actions and JSON schemas. Stored separately, like the settings.
    #[serde(skip)]
    pub annotations: Annotations,
}

/// The action names that mark a type's initialisation action.
pub const INIT_ACTIONS: [&str; 4] = ["init", "Init", "setup", "Setup"];
/// The names of the built-in actions that read an actor's state from memory. If a type defines its own action with any
/// of these names, all of the built-in actions are disabled.
pub const DEFAULT_READS: [&str; 5] = ["get", "Get", "get_state", "getState", "GetState"];

impl TypeDefinition {
    /// Creates a definition with the given name and default settings.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            kind: Kind::Unnamed,
            durability: Durability::Durable,
            actions: BTreeMap::new(),
            state_type: String::new(),
            service: String::new(),
            idle_timeout_ms: limits::IDLE_TIMEOUT_DEFAULT_MS,
            snapshot_interval_ms: limits::SNAPSHOT_INTERVAL_DEFAULT_MS,
            turn_timeout_ms: limits::TURN_TIMEOUT_DEFAULT_MS,
            mailbox_limit: limits::MAILBOX_DEFAULT,
            shards: limits::SHARDS_DEFAULT,
            speculation_off: false,
            settings: TypeSettings::default(),
            annotations: Annotations::default(),
        }
    }

    /// Returns how long outcomes are retained, in milliseconds.
    #[must_use]
    pub fn outcomes_ms(&self) -> i64 {
        let requested_ms = match self.durability {
            Durability::Durable => i64::try_from(self.snapshot_interval_ms).unwrap_or(i64::MAX),
            Durability::Snapshot | Durability::Volatile => 0,
        };
        requested_ms.clamp(limits::OUTCOME_WINDOW_MS, limits::OUTCOME_WINDOW_MAX_MS)
    }

    /// Returns true if the type is a workflow, whose actions the node executes.
    #[must_use]
    pub fn is_workflow(&self) -> bool {
        self.actions.first_key_value().is_some_and(|(name, _)| name == workflows::EXECUTE)
    }

    /// Returns true if the type's actors are resumable streams, whose actions the node executes.
    #[must_use]
    pub fn is_stream(&self) -> bool {
        self.actions.first_key_value().is_some_and(|(name, _)| name == streams::MARKER)
    }

    /// Returns true if the node executes the type's actions itself.
    #[must_use]
    pub fn is_built_in(&self) -> bool {
        self.actions.first_key_value().is_some_and(|(name, _)| is_marker(name))
    }

    /// Returns the name of the action that initialises an actor, if the type has one.
    #[must_use]
    pub fn init_action(&self) -> Option<&str> {
        INIT_ACTIONS.into_iter().find(|name| self.actions.contains_key(*name))
    }

    /// Returns true if `action` is a built-in read, which the node serves from memory without a host.
    #[must_use]
    pub fn is_default_read(&self, action: &str) -> bool {
        DEFAULT_READS.contains(&action)
            && !self.is_built_in()
            && !DEFAULT_READS.iter().any(|name| self.actions.contains_key(*name))
    }

    /// Checks names and limits.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidArgument`] or [`ErrorKind::InvalidActorKey`] with the rule that is broken.
    pub fn validate(&self) -> Result<(), CallError> {
        check_name("type", &self.name)?;
        let reject = |what: String| Err(CallError::new(ErrorKind::InvalidArgument, what));
        if self.actions.len() > limits::ACTIONS_MAX {
            return reject(format!(
                "type {} has more than {} actions",
                self.name,
                limits::ACTIONS_MAX
            ));
        }
        for action in self.actions.keys() {
            let fits = (1..=limits::ACTION_BYTES_MAX).contains(&action.len());
            if !fits || action.chars().any(char::is_control) {
                return reject(format!(
                    "type {}: an action name must have 1 to {} bytes and no control characters",
                    self.name,
                    limits::ACTION_BYTES_MAX
                ));
            }
        }
        let is_reserved = |name: &&String| name.starts_with('$') && !is_marker(name);
        if let Some(action) = self.actions.keys().find(is_reserved) {
            return reject(format!(
                "type {}: action {action:?} cannot be registered: names that begin with $ are reserved",
                self.name
            ));
        }
        if INIT_ACTIONS.iter().filter(|name| self.actions.contains_key(**name)).count() > 1 {
            return reject(format!(
                "type {}: only one of the actions {INIT_ACTIONS:?} may be defined",
                self.name
            ));
        }
        if self.shards == 0 || self.shards > limits::SHARDS_MAX {
            return reject(format!(
                "type {}: the number of shards must be 1 to {}",
                self.name,
                limits::SHARDS_MAX
            ));
        }
        if self.mailbox_limit == 0 || self.mailbox_limit > limits::MAILBOX_MAX {
            return reject(format!(
                "type {}: mailbox_limit must be 1 to {}",
                self.name,
                limits::MAILBOX_MAX
            ));
        }
        if self.annotations.size() > limits::JSON_SCHEMAS_BYTES_MAX {
            return reject(format!(
                "type {}: its JSON schemas have {} bytes, over the limit of {}",
                self.name,
                self.annotations.size(),
                limits::JSON_SCHEMAS_BYTES_MAX
            ));
        }
        self.settings.validate(&self.name, self.kind, self.durability, |action| {
            self.actions.contains_key(action)
        })
    }

    /// Returns the reason why `next` cannot replace this definition, or `None` if it can.
    ///
    /// Stored actors depend on the kind, the durability and the state's encoding; a host with different values would
    /// misread their state. Actions and settings may change, and the latest registration takes precedence.
    #[must_use]
    pub fn conflict_with(&self, next: &Self) -> Option<String> {
        let clash = |what: &str, old: String, new: String| {
            Some(format!(
                "type {0} is registered with {what} {old}; this registration specifies {new}. This property of a \
                 type cannot be changed. Change the host to match the registered type, or give the new type another \
                 name. If you no longer need the existing actors, you can also remove the type with `callboard \
                 types remove {0}`",
                self.name
            ))
        };
        let label = |it: &Self| match it.is_built_in() {
            false => "an actor",
            true if it.is_stream() => "a stream",
            true => "a workflow",
        };
        if label(self) != label(next) {
            return clash("the code of", label(self).into(), label(next).into());
        }
        if self.kind != next.kind {
            return clash("kind", format!("{:?}", self.kind), format!("{:?}", next.kind));
        }
        if self.durability != next.durability {
            let old = self.durability;
            let new = next.durability;
            return clash("durability", format!("{old:?}"), format!("{new:?}"));
        }
        let instances = |definition: &Self| definition.settings.pool.map(|pool| pool.max);
        if let (Some(old), Some(new)) = (instances(self), instances(next))
            && old != new
        {
            return clash("pool max", old.to_string(), new.to_string());
        }
        if self.state_type != next.state_type {
            let state_label = |definition: &Self| match definition.state_type.as_str() {
                "" => "JSON".to_owned(),
                message => format!("the message {message}"),
            };
            let conflict = clash("its state stored as", state_label(self), state_label(next));
            return conflict.map(|text| {
                format!(
                    "{text}. To change the state's format and keep the existing actors, give the state a version \
                     and a migrate function"
                )
            });
        }
        None
    }
}

/// Returns true for the actions that mark the types whose actions the node defines.
fn is_marker(action: &str) -> bool {
    matches!(action, workflows::EXECUTE | streams::MARKER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_that_defines_one_default_read_loses_them_all() {
        let mut definition = TypeDefinition::new("Counter");
        assert!(definition.is_default_read("get") && definition.is_default_read("GetState"));
        definition.actions.insert("Get".into(), Action::default());
        assert!(!definition.is_default_read("get"));
    }

    #[test]
    fn a_definition_may_grow_actions_but_not_change_its_state() {
        let old = TypeDefinition::new("Counter");
        let mut grown = old.clone();
        grown.actions.insert("Add".into(), Action::default());
        assert_eq!(old.conflict_with(&grown), None);
        let mut other = old.clone();
        other.state_type = "acme.CounterState".into();
        let conflict = old.conflict_with(&other).expect("conflict");
        assert!(
            conflict.contains(
                "its state stored as JSON; this registration specifies the message acme."
            ),
            "{conflict}"
        );
        assert!(conflict.contains("a version and a migrate"), "{conflict}");
    }

    #[test]
    fn names_of_callboards_own_actions_are_refused() {
        let mut definition = TypeDefinition::new("Counter");
        definition.actions.insert("$delete".into(), Action::default());
        let error = definition.validate().expect_err("refused");
        assert!(error.message.contains("are reserved"), "{error}");
    }

    #[test]
    fn two_init_actions_are_refused() {
        let mut definition = TypeDefinition::new("Counter");
        definition.actions.insert("init".into(), Action::default());
        assert_eq!(definition.validate(), Ok(()));
        definition.actions.insert("Setup".into(), Action::default());
        assert!(definition.validate().is_err());
    }
}
