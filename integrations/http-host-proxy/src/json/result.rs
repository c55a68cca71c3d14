//! The endpoint's response to a turn, and its conversion to the host protocol.

use std::{collections::HashMap, str::FromStr};

use callboard::raw;
use callboard_proto::{
    host::v1::{self as proto, workflow::Next},
    types::v1::{ActorId, CallError, Payload},
};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::Number;

use super::{empty, failure::Failure, value::Value};
use crate::payload::JSON;

type Metadata = Option<HashMap<String, String>>;

/// The endpoint's response to POST.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TurnResult {
    #[serde(default, deserialize_with = "Value::present")]
    reply: Option<Value>,
    #[serde(default, deserialize_with = "empty::object")]
    reply_metadata: Metadata,
    /// If set, the turn changes nothing.
    #[serde(default, deserialize_with = "empty::object")]
    error: Option<Failure>,
    /// The new state. Omit it to keep the state.
    #[serde(default, deserialize_with = "Value::present")]
    state: Option<Value>,
    /// The version of `state`. Required with `state` if the type or the stored state has a version.
    state_version: Option<u32>,
    /// All tags after the turn. Omit it to keep them.
    #[serde(default, deserialize_with = "empty::object")]
    tags: Metadata,
    #[serde(default, deserialize_with = "empty::list")]
    tells: Option<Vec<Tell>>,
    #[serde(default, deserialize_with = "empty::list")]
    broadcasts: Option<Vec<Broadcast>>,
    #[serde(default, deserialize_with = "empty::list")]
    timers: Option<Vec<Timer>>,
    /// The entries to append to the actor's log.
    #[serde(default, deserialize_with = "empty::list")]
    log: Option<Vec<Value>>,
    /// The action that receives `reply` as its argument, and replies to the caller.
    pipe: Option<NextCall>,
    /// The action that receives this turn's argument, and replies to the caller.
    forward: Option<NextCall>,
    checkpoint: Option<bool>,
    deactivate: Option<bool>,
    delete: Option<bool>,
}

/// A one-way call that is made after the turn has committed.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Tell {
    system: Option<String>,
    r#type: String,
    key: Option<String>,
    action: String,
    #[serde(default, deserialize_with = "Value::present")]
    argument: Option<Value>,
    #[serde(default, deserialize_with = "whole_number")]
    delay_ms: Option<u64>,
    #[serde(default, deserialize_with = "whole_number")]
    due_at_ms: Option<i64>,
    #[serde(default, deserialize_with = "empty::object")]
    metadata: Metadata,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Broadcast {
    channel: String,
    #[serde(default, deserialize_with = "Value::present")]
    message: Option<Value>,
    #[serde(default, deserialize_with = "empty::object")]
    metadata: Metadata,
}

/// Sets or replaces a named timer with `action`, or cancels it with `cancel`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Timer {
    name: String,
    cancel: Option<bool>,
    action: Option<String>,
    #[serde(default, deserialize_with = "Value::present")]
    argument: Option<Value>,
    #[serde(default, deserialize_with = "whole_number")]
    delay_ms: Option<u64>,
    #[serde(default, deserialize_with = "whole_number")]
    due_at_ms: Option<i64>,
    #[serde(default, deserialize_with = "empty::object")]
    metadata: Metadata,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct NextCall {
    system: Option<String>,
    r#type: String,
    key: Option<String>,
    action: String,
}

/// Also reads a number such as `1500.0`, which arithmetic gives in PHP, Python and Ruby.
pub(super) fn whole_number<'de, D: Deserializer<'de>, T: FromStr>(
    from: D,
) -> Result<Option<T>, D::Error> {
    let Some(number) = Option::<Number>::deserialize(from)? else { return Ok(None) };
    let parsed = number.to_string().trim_end_matches(".0").parse();
    parsed.map(Some).map_err(|_| {
        D::Error::custom(format!("{number} is not a valid number of whole milliseconds"))
    })
}

/// The actor before the turn.
pub(super) struct Before<'a> {
    pub(super) state: Option<Value>,
    pub(super) state_version: u32,
    /// The state version in the manifest.
    pub(super) declared_version: u32,
    pub(super) tags: &'a HashMap<String, String>,
}

impl TurnResult {
    /// Converts the result, or returns what is wrong with it.
    pub(super) fn into_output(self, before: &Before<'_>) -> Result<raw::TurnOutput, String> {
        let reply_metadata = self.reply_metadata.unwrap_or_default();
        if let Some(mut error) = self.error {
            let stack_trace = error.stack_trace.take().unwrap_or_default();
            let failed = raw::TurnOutput::error(CallError::try_from(error)?);
            return Ok(raw::TurnOutput { reply_metadata, stack_trace, ..failed });
        }
        let next = match (self.pipe, self.forward) {
            (Some(_), Some(_)) => return Err("it has both `pipe` and `forward`".to_owned()),
            (Some(pipe), None) => Some(Next::Pipe(pipe.into())),
            (None, forward) => forward.map(|forward| Next::Forward(forward.into())),
        };
        let timers = self.timers.into_iter().flatten().map(TryInto::try_into);
        let workflow = proto::Workflow {
            effects: self.tells.into_iter().flatten().map(Into::into).collect(),
            broadcasts: self.broadcasts.into_iter().flatten().map(Into::into).collect(),
            timers: timers.collect::<Result<_, _>>()?,
            log: self.log.into_iter().flatten().map(Into::into).collect(),
            next,
            checkpoint: self.checkpoint.unwrap_or_default(),
            deactivate: self.deactivate.unwrap_or_default(),
            delete: self.delete.unwrap_or_default(),
        };
        let state = self.state.map(|state| before.change_to(state, self.state_version));
        Ok(raw::TurnOutput {
            state: state.transpose()?.flatten(),
            tags: self.tags.filter(|tags| tags != before.tags),
            workflow: Some(workflow),
            reply_metadata,
            ..raw::TurnOutput::reply(self.reply.map(Into::into).unwrap_or_default())
        })
    }
}

impl Before<'_> {
    /// Returns the state to write, or `None` if it is unchanged.
    fn change_to(&self, state: Value, version: Option<u32>) -> Result<Option<Payload>, String> {
        // During a deployment, the code that answers a turn may not be the code that sent the manifest.
        if version.is_none() && self.state_version.max(self.declared_version) > 0 {
            return Err("it has a `state` without a `state_version`".to_owned());
        }
        let version = version.unwrap_or_default();
        let stored = self.state_version;
        if version < stored {
            return Err(format!(
                "`state_version` is {version}, but the stored state has version {stored}"
            ));
        }
        if version == stored && self.state.as_ref().is_some_and(|old| old.equals(&state)) {
            return Ok(None);
        }
        let mut payload = Payload::from(state);
        if version > 0 {
            payload.content_type = format!("{JSON}; version={version}");
        }
        Ok(Some(payload))
    }
}

/// Returns a target. The node fills in an omitted system, and the key of a named actor.
pub(super) fn target(
    system: Option<String>,
    r#type: String,
    key: Option<String>,
) -> Option<ActorId> {
    Some(ActorId { system: system.unwrap_or_default(), r#type, key: key.unwrap_or_default() })
}

impl From<Tell> for proto::Effect {
    fn from(from: Tell) -> Self {
        Self {
            target: target(from.system, from.r#type, from.key),
            action: from.action,
            payload: from.argument.map(Into::into),
            delay_ms: from.delay_ms.unwrap_or_default(),
            due_at_ms: from.due_at_ms.unwrap_or_default(),
            metadata: from.metadata.unwrap_or_default(),
        }
    }
}

impl From<Broadcast> for proto::Broadcast {
    fn from(Broadcast { channel, message, metadata }: Broadcast) -> Self {
        Self { channel, payload: message.map(Into::into), metadata: metadata.unwrap_or_default() }
    }
}

impl From<NextCall> for proto::NextCall {
    fn from(from: NextCall) -> Self {
        Self { target: target(from.system, from.r#type, from.key), action: from.action }
    }
}

impl TryFrom<Timer> for proto::TimerChange {
    type Error = String;

    fn try_from(from: Timer) -> Result<Self, String> {
        if from.action.is_some() == from.cancel.unwrap_or_default() {
            return Err(format!("the timer {:?} needs either `action` or `cancel`", from.name));
        }
        let call = from.action.map(|action| proto::Effect {
            target: None,
            action,
            payload: from.argument.map(Into::into),
            delay_ms: from.delay_ms.unwrap_or_default(),
            due_at_ms: from.due_at_ms.unwrap_or_default(),
            metadata: from.metadata.unwrap_or_default(),
        });
        Ok(Self { name: from.name, call })
    }
}
