//! Encodes and decodes an actor or a log entry as one line of JSON. Values round-trip byte for byte: JSON is embedded
//! verbatim, and other formats use base64.

use std::collections::BTreeMap;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard_proto::{
    control::v1::{ActorData, LogEntry},
    types::v1::{ActorId, Payload},
};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::payload::{JSON, is_json};

/// One line of an export. Unknown fields are rejected, because ignoring a misspelt one could import an actor without
/// its state.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Line<'a> {
    system: Option<String>,
    r#type: String,
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    tags: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    type_url: Option<String>,
    #[serde(
        borrow,
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    state: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    state_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    updated_at_ms: Option<i64>,
    /// The position of the last of the log entries that follow. Versions without logs reject the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    log_position: Option<u64>,
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    log_entry: Option<Entry<'a>>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Entry<'a> {
    position: u64,
    time_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    type_url: Option<String>,
    #[serde(
        borrow,
        default,
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    value: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

/// The fields that represent a state or an entry's value.
#[derive(Default)]
struct Encoded<'a> {
    content_type: Option<String>,
    type_url: Option<String>,
    json: Option<&'a RawValue>,
    base64: Option<String>,
}

/// The content of a line.
pub(super) enum Record {
    Actor(ActorData),
    Entry(ActorId, LogEntry),
}

/// Deserializes a state so that an explicit `null` becomes `Some`. `null` is a valid state, unlike a missing field.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

/// Appends an actor to `out` as one line.
pub(super) fn write(data: ActorData, out: &mut Vec<u8>) {
    let ActorId { system, r#type, key } = data.actor.unwrap_or_default();
    let tags = (!data.tags.is_empty()).then(|| data.tags.into_iter().collect());
    let Encoded { content_type, type_url, json, base64 } =
        data.state.as_ref().map(Encoded::of).unwrap_or_default();
    let log_position = (data.log_position > 0).then_some(data.log_position);
    let line = Line {
        system: Some(system),
        r#type,
        key,
        tags,
        content_type,
        type_url,
        state: json,
        state_base64: base64,
        created_at_ms: Some(data.created_at_ms).filter(|it| *it != 0),
        updated_at_ms: Some(data.updated_at_ms).filter(|it| *it != 0),
        log_position,
        log_entry: None,
    };
    append(&line, out);
}

/// Appends a log entry to `out` as one line. The line names its actor, so that filtering a file by key keeps the log.
pub(super) fn write_entry(actor: ActorId, entry: LogEntry, out: &mut Vec<u8>) {
    let ActorId { system, r#type, key } = actor;
    let value = entry.value.unwrap_or_default();
    let Encoded { content_type, type_url, json, base64 } = Encoded::of(&value);
    let log_entry = Some(Entry {
        position: entry.position,
        time_ms: entry.time_ms,
        content_type,
        type_url,
        value: json,
        value_base64: base64,
    });
    append(&Line { system: Some(system), r#type, key, log_entry, ..Line::default() }, out);
}

fn append(line: &Line<'_>, out: &mut Vec<u8>) {
    serde_json::to_writer(&mut *out, line).expect("plain data always encodes");
    out.push(b'\n');
}

/// Returns the state if it is JSON that can be embedded in a line verbatim.
fn inline(state: &Payload) -> Option<&RawValue> {
    if !is_json(state) || state.data.contains(&b'\n') || state.data.contains(&b'\r') {
        return None;
    }
    let raw: &RawValue = serde_json::from_slice(&state.data).ok()?;
    (raw.get().len() == state.data.len()).then_some(raw)
}

/// Parses a line. The actor's system is empty if the line has none.
pub(super) fn read(text: &str) -> Result<Record, String> {
    if !text.trim_start().starts_with('{') {
        return Err("the line is not a JSON object; each line must contain one actor (convert an array with `jq -c '.[]'`)".into());
    }
    let line: Line<'_> = serde_json::from_str(text).map_err(|error| match error.is_eof() {
        true => "the line ends in the middle of an actor: the file is truncated, or an actor spans several lines".to_owned(),
        false => error.to_string().replace(" at line 1 column ", " at column "),
    })?;
    let actor =
        ActorId { system: line.system.unwrap_or_default(), r#type: line.r#type, key: line.key };
    let Line { content_type, type_url, state: json, state_base64: base64, .. } = line;
    let state = Encoded { content_type, type_url, json, base64 }.decode("state")?;
    let Some(entry) = line.log_entry else {
        let tags = line.tags.into_iter().flatten().collect();
        let log_position = line.log_position.unwrap_or(0);
        let created_at_ms = line.created_at_ms.unwrap_or(0);
        let updated_at_ms = line.updated_at_ms.unwrap_or(0);
        let actor = Some(actor);
        return Ok(Record::Actor(ActorData {
            actor,
            state,
            tags,
            log_position,
            created_at_ms,
            updated_at_ms,
        }));
    };
    if state.is_some() || line.tags.is_some() || line.log_position.is_some() {
        return Err("a line with `logEntry` cannot have a state, tags or `logPosition`".into());
    }
    let Entry { position, time_ms, content_type, type_url, value, value_base64 } = entry;
    let value = Encoded { content_type, type_url, json: value, base64: value_base64 };
    let value = value.decode("value")?.ok_or("the log entry has no `value`")?;
    Ok(Record::Entry(actor, LogEntry { position, time_ms, value: Some(value) }))
}

impl<'a> Encoded<'a> {
    fn of(payload: &'a Payload) -> Self {
        let json = inline(payload);
        let is_plain = json.is_some() && payload.content_type == JSON;
        Self {
            content_type: (!is_plain).then(|| payload.content_type.clone()),
            type_url: (!payload.type_url.is_empty()).then(|| payload.type_url.clone()),
            json,
            base64: json.is_none().then(|| BASE64_STANDARD.encode(&payload.data)),
        }
    }

    /// Returns the payload, if there is one. `name` is the name of the JSON field, for errors.
    fn decode(self, name: &str) -> Result<Option<Payload>, String> {
        let data = match (self.json, self.base64) {
            (Some(_), Some(_)) => {
                return Err(format!("the line has both `{name}` and `{name}Base64`"));
            }
            (Some(json), None) => json.get().as_bytes().to_vec(),
            (None, Some(_)) if self.content_type.is_none() => {
                return Err(format!("`{name}Base64` needs a `contentType`"));
            }
            (None, Some(text)) => BASE64_STANDARD
                .decode(text)
                .map_err(|error| format!("`{name}Base64` is not valid base64: {error}"))?,
            (None, None) if self.content_type.is_some() => {
                return Err(format!("the line has a `contentType` but no {name}"));
            }
            (None, None) => return Ok(None),
        };
        let payload = Payload {
            content_type: self.content_type.unwrap_or_else(|| JSON.to_owned()),
            type_url: self.type_url.unwrap_or_default(),
            data: data.into(),
        };
        if self.json.is_some() && !is_json(&payload) {
            return Err(format!(
                "`{name}` requires a JSON `contentType`; use `{name}Base64` for other content types"
            ));
        }
        Ok(Some(payload))
    }
}
