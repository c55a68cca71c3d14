//! An actor as a line of JSON. A state's bytes come back exactly: JSON is carried as its own text, all else as base64.

use std::collections::BTreeMap;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard_proto::{
    control::v1::ActorData,
    types::v1::{ActorId, Payload},
};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::payload::{JSON, is_json};

/// A field that is misspelt is refused: leaving it out would import an actor without its state.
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
}

/// `null` is a state like any other.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

/// Appends an actor's line.
pub(super) fn write(data: ActorData, out: &mut Vec<u8>) {
    let ActorId { system, r#type, key } = data.actor.unwrap_or_default();
    let tags = (!data.tags.is_empty()).then(|| data.tags.into_iter().collect());
    let mut line = Line { system: Some(system), r#type, key, tags, ..Line::default() };
    if let Some(state) = &data.state {
        line.state = inline(state);
        line.state_base64 = line.state.is_none().then(|| BASE64_STANDARD.encode(&state.data));
        let is_plain = line.state.is_some() && state.content_type == JSON;
        line.content_type = (!is_plain).then(|| state.content_type.clone());
        line.type_url = (!state.type_url.is_empty()).then(|| state.type_url.clone());
    }
    serde_json::to_writer(&mut *out, &line).expect("plain data always encodes");
    out.push(b'\n');
}

/// The state, if it is JSON that can stand in a line as it is.
fn inline(state: &Payload) -> Option<&RawValue> {
    if !is_json(state) || state.data.contains(&b'\n') || state.data.contains(&b'\r') {
        return None;
    }
    let raw: &RawValue = serde_json::from_slice(&state.data).ok()?;
    (raw.get().len() == state.data.len()).then_some(raw)
}

/// Reads a line. Its system is empty if it names none.
pub(super) fn read(text: &str) -> Result<ActorData, String> {
    if !text.trim_start().starts_with('{') {
        return Err("it is no JSON object; each line has one actor (`jq -c '.[]'` turns an array into that)".into());
    }
    let line: Line<'_> = serde_json::from_str(text).map_err(|error| match error.is_eof() {
        true => "it ends in the middle of an actor: the file is cut off, or has an actor on several lines".to_owned(),
        false => error.to_string().replace(" at line 1 column ", " at column "),
    })?;
    let data = match (line.state, line.state_base64) {
        (Some(_), Some(_)) => return Err("it has both `state` and `stateBase64`".into()),
        (Some(json), None) => Some(json.get().as_bytes().to_vec()),
        (None, Some(_)) if line.content_type.is_none() => {
            return Err("`stateBase64` needs a `contentType`".into());
        }
        (None, Some(text)) => Some(
            BASE64_STANDARD
                .decode(text)
                .map_err(|error| format!("`stateBase64` is no base64: {error}"))?,
        ),
        (None, None) if line.content_type.is_some() => {
            return Err("it has a `contentType` and no state".into());
        }
        (None, None) => None,
    };
    let state = data.map(|data| Payload {
        content_type: line.content_type.unwrap_or_else(|| JSON.to_owned()),
        type_url: line.type_url.unwrap_or_default(),
        data: data.into(),
    });
    if line.state.is_some() && !state.as_ref().is_some_and(is_json) {
        return Err("`state` is JSON, and `contentType` says otherwise; use `stateBase64`".into());
    }
    let actor =
        ActorId { system: line.system.unwrap_or_default(), r#type: line.r#type, key: line.key };
    Ok(ActorData { actor: Some(actor), state, tags: line.tags.into_iter().flatten().collect() })
}
