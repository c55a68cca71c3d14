//! The output form of a completed turn, used by `failures`, `trace` and recordings.

use std::{
    fmt,
    io::{self, Write},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard_proto::{control::v1 as control, json::Json, types::v1::Payload};
use serde::{Deserialize, Serialize};

use crate::{
    actor_ref::ActorRef,
    output::{self, Printable, visible},
};

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Turn {
    pub(super) system: String,
    pub(super) r#type: String,
    pub(super) key: String,
    pub(super) action: String,
    pub(super) request_id: String,
    arrived_at_ms: i64,
    wait_micros: u64,
    host_micros: u64,
    commit_micros: u64,
    attempt: u32,
    node_id: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<Host>,
    #[serde(skip_serializing_if = "String::is_empty")]
    trace_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    caller: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<Error>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) argument: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) reply: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) state_before: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) state_after: Option<Value>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Host {
    session_id: u64,
    instance_id: String,
    sdk: String,
    remote_address: String,
    version: String,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Error {
    pub(super) reason: String,
    message: String,
    crashed: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    stack_trace: String,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Value {
    content_type: String,
    type_url: String,
    bytes: u64,
    /// The bytes in base64. `None` if the value was omitted because of its size.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", skip_deserializing)]
    json: Option<Json>,
}

impl From<control::HostRef> for Host {
    fn from(host: control::HostRef) -> Self {
        let control::HostRef { session_id, instance_id, sdk, remote_address, version } = host;
        Self { session_id, instance_id, sdk, remote_address, version }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}", self.remote_address, self.sdk)?;
        if !self.version.is_empty() {
            write!(f, ", version {}", self.version)?;
        }
        write!(f, ")")
    }
}

impl From<control::TracedValue> for Value {
    fn from(value: control::TracedValue) -> Self {
        let Payload { content_type, type_url, data } = value.payload.unwrap_or_default();
        let data = (!value.cut).then(|| BASE64_STANDARD.encode(data));
        Self {
            content_type,
            type_url,
            bytes: value.bytes,
            data,
            json: Json::parse(&value.json).ok(),
        }
    }
}

impl Value {
    /// Decodes the value into a payload. An omitted value gives an empty payload.
    pub(super) fn payload(&self) -> Result<Payload, String> {
        let data = BASE64_STANDARD.decode(self.data.as_deref().unwrap_or_default());
        let data =
            data.map_err(|error| format!("the data of a value is not valid base64: {error}"))?;
        let content_type = self.content_type.clone();
        let type_url = self.type_url.clone();
        Ok(Payload { content_type, type_url, data: data.into() })
    }

    fn to_text(&self) -> String {
        match (&self.json, &self.data) {
            (Some(json), _) => json.to_string(),
            (None, Some(_)) => format!("({} bytes of {})", self.bytes, self.content_type),
            (None, None) => format!("({} bytes: over --value-bytes)", self.bytes),
        }
    }
}

impl From<control::EndedTurn> for Turn {
    fn from(turn: control::EndedTurn) -> Self {
        let id = turn.actor.unwrap_or_default();
        let stack_trace = turn.stack_trace;
        Self {
            system: id.system,
            r#type: id.r#type,
            key: id.key,
            action: turn.action,
            request_id: turn.request_id,
            arrived_at_ms: turn.arrived_at_micros / 1_000,
            wait_micros: turn.wait_micros,
            host_micros: turn.host_micros,
            commit_micros: turn.commit_micros,
            attempt: turn.attempt,
            node_id: turn.node_id,
            host: turn.host.map(Host::from),
            trace_id: turn.trace_id,
            caller: turn.caller.as_ref().map(crate::actor_ref::name_of),
            error: turn.error.map(|it| Error {
                reason: it.reason,
                message: it.message,
                crashed: it.crashed,
                stack_trace,
            }),
            argument: turn.argument.map(Value::from),
            reply: turn.reply.map(Value::from),
            state_before: turn.state_before.map(Value::from),
            state_after: turn.state_after.map(Value::from),
        }
    }
}

impl Turn {
    /// Returns the turn's values with their labels.
    pub(super) fn values(&self) -> impl Iterator<Item = (&'static str, &Value)> {
        let values = [&self.argument, &self.reply, &self.state_before, &self.state_after];
        let pairs = ["argument", "reply", "before", "after"].into_iter().zip(values);
        pairs.filter_map(|(name, value)| Some((name, value.as_ref()?)))
    }

    /// Removes the argument, reply and states from the turn.
    pub(super) fn drop_values(&mut self) {
        (self.argument, self.reply, self.state_before, self.state_after) = Default::default();
    }

    fn ended_at_ms(&self) -> i64 {
        self.arrived_at_ms.saturating_add_unsigned((self.wait_micros + self.host_micros) / 1_000)
    }
}

impl Printable for Turn {
    const KIND: &'static str = "Turn";
    const COLUMNS: &'static [&'static str] = &["TIME", "ACTOR", "ACTION", "OUTCOME"];

    fn cells(&self) -> Vec<String> {
        let outcome = self.error.as_ref().map_or("ok", |error| &error.reason);
        vec![output::time(self.ended_at_ms()), self.name(), self.action.clone(), outcome.to_owned()]
    }

    fn name(&self) -> String {
        ActorRef { actor_type: self.r#type.clone(), key: self.key.clone() }.to_string()
    }

    /// Writes a summary line followed by details. The details contain user data and are indented, so that they cannot
    /// pose as another turn.
    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut line = self.cells().join("  ");
        let times = [
            ("wait", self.wait_micros),
            ("host", self.host_micros),
            ("commit", self.commit_micros),
        ];
        for (name, time) in times.into_iter().filter(|(name, time)| *time > 0 || *name != "commit")
        {
            line += &format!("  {name} {}", output::micros(time));
        }
        if !self.trace_id.is_empty() {
            line += &format!("  trace {}", self.trace_id);
        }
        writeln!(out, "{}", visible(&line))?;
        let mut below = |text: &str| {
            text.lines()
                .try_for_each(|line| writeln!(out, "    {}", visible(&line.replace('\t', "    "))))
        };
        for (name, value) in self.values() {
            below(&format!("{name:<8}  {}", value.to_text()))?;
        }
        let Some(error) = &self.error else { return Ok(()) };
        let host = self.host.as_ref().map(|host| format!(", on {host}")).unwrap_or_default();
        below(&format!(
            "request {}, attempt {}, node {}{host}",
            self.request_id, self.attempt, self.node_id
        ))?;
        if !error.stack_trace.contains(&error.message) {
            below(&error.message)?;
        }
        below(&error.stack_trace)
    }
}
