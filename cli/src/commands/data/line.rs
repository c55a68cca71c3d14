//! Encodes and decodes an actor as one line of JSON. States round-trip byte for byte: JSON is embedded verbatim, and
//! other formats use base64.

use std::collections::BTreeMap;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard_proto::{
    control::v1::ActorData,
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
}

/// Deserializes a state so that an explicit `null` becomes `Some`. `null` is a valid state, unlike a missing field.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

/// Appends an actor to `out` as one line.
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

/// Returns the state if it is JSON that can be embedded in a line verbatim.
fn inline(state: &Payload) -> Option<&RawValue> {
    if !is_json(state) || state.data.contains(&b'\n') || state.data.contains(&b'\r') {
        return None;
    }
    let raw: &RawValue = serde_json::from_slice(&state.data).ok()?;
    (raw.get().len() == state.data.len()).then_some(raw)
}

/// Parses a line. The actor's system is empty if the line has none.
pub(super) fn read(text: &str) -> Result<ActorData, String> {
    if !text.trim_start().starts_with('{') {
        return Err("the line is not a JSON object; each line must contain one actor (convert an array with `jq -c '.[]'`)".into());
    }
    let line: Line<'_> = serde_json::from_str(text).map_err(|error| match error.is_eof() {
        true => "the line ends in the middle of an actor: the file is truncated, or an actor spans several lines".to_owned(),
        false => error.to_string().replace(" at line 1 column ", " at column "),
    })?;
    let data = match (line.state, line.state_base64) {
        (Some(_), Some(_)) => return Err("the line has both `state` and `stateBase64`".into()),
        (Some(json), None) => Some(json.get().as_bytes().to_vec()),
        (None, Some(_)) if line.content_type.is_none() => {
            return Err("`stateBase64` needs a `contentType`".into());
        }
        (None, Some(text)) => Some(
            BASE64_STANDARD
                .decode(text)
                .map_err(|error| format!("`stateBase64` is not valid base64: {error}"))?,
        ),
        (None, None) if line.content_type.is_some() => {
            return Err("the line has a `contentType` but no state".into());
        }
        (None, None) => None,
    };
    let state = data.map(|data| Payload {
        content_type: line.content_type.unwrap_or_else(|| JSON.to_owned()),
        type_url: line.type_url.unwrap_or_default(),
        data: data.into(),
    });
    if line.state.is_some() && !state.as_ref().is_some_and(is_json) {
        return Err(
            "`state` requires a JSON `contentType`; use `stateBase64` for other content types"
                .into(),
        );
    }
    let actor =
        ActorId { system: line.system.unwrap_or_default(), r#type: line.r#type, key: line.key };
    Ok(ActorData { actor: Some(actor), state, tags: line.tags.into_iter().flatten().collect() })
}
