//! Converts between Spawn's values, which are `google.protobuf.Any` messages, and Callboard's payloads.
//!
//! Spawn wraps JSON text in a message called `JSONType`. The proxy unwraps it, so that native actors, the HTTP API and
//! the console see ordinary JSON. Other messages keep their bytes.

use callboard_proto::types::v1::Payload;
use prost::Message as _;
use prost_types::Any;
use serde::de::IgnoredAny;

use super::wire::JsonType;
use crate::payload::{self, JSON, PROTOBUF};

const URL_PREFIX: &str = "type.googleapis.com/";
/// The name of `JSONType` in Spawn 1, which all SDKs but Elixir's use, and its name in Spawn 2.
pub(super) const JSON_TYPES: [&str; 2] = ["eigr.functions.protocol.JSONType", "spawn.JSONType"];

/// Converts one of Spawn's values. An `Any` without a type and content is no value.
#[must_use]
pub fn to_payload(any: Any) -> Option<Payload> {
    if any == Any::default() {
        return None;
    }
    let name = any.type_url.strip_prefix(URL_PREFIX).unwrap_or(&any.type_url);
    if JSON_TYPES.contains(&name)
        && let Ok(JsonType { content }) = JsonType::decode(any.value.as_slice())
        && serde_json::from_str::<IgnoredAny>(&content).is_ok()
    {
        return Some(payload::json(content));
    }
    Some(Payload {
        content_type: PROTOBUF.to_owned(),
        type_url: name.to_owned(),
        data: any.value.into(),
    })
}

/// Converts a payload, and wraps JSON in the message `json_type`. The error completes a sentence about the payload.
pub(super) fn to_any(from: Option<&Payload>, json_type: &str) -> Result<Option<Any>, String> {
    let Some(from) = from.filter(|it| !it.content_type.is_empty()) else { return Ok(None) };
    let (name, value) = if payload::is(from, JSON) {
        let content = String::from_utf8(from.data.to_vec()).map_err(|_| "is not valid UTF-8")?;
        (json_type, JsonType { content }.encode_to_vec())
    } else if payload::is(from, PROTOBUF) {
        (from.type_url.as_str(), from.data.to_vec())
    } else {
        return Err(format!("is {:?}, but Spawn has only JSON and protobuf", from.content_type));
    };
    let prefix = if name.contains('/') { "" } else { URL_PREFIX };
    Ok(Some(Any { type_url: format!("{prefix}{name}"), value }))
}

/// Returns true for JSON's `null`, which is the argument of an HTTP call without a body.
pub(super) fn is_null(value: &Payload) -> bool {
    payload::is(value, JSON) && value.data.trim_ascii() == b"null"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wrapped(name: &str, content: &str) -> Any {
        let value = JsonType { content: content.to_owned() }.encode_to_vec();
        Any { type_url: format!("{URL_PREFIX}{name}"), value }
    }

    #[test]
    fn json_is_unwrapped_under_both_names() {
        for name in JSON_TYPES {
            let text = r#"{"n": 9007199254740993}"#;
            assert_eq!(to_payload(wrapped(name, text)), Some(payload::json(text.to_owned())));
        }
    }

    #[test]
    fn every_value_comes_back_unchanged() {
        let foreign = Any { type_url: "example.com/a.B".to_owned(), value: vec![0, 255] };
        let json = JSON_TYPES[0];
        for any in [wrapped(json, "[1]"), wrapped(json, "not JSON"), wrapped("a.B", ""), foreign] {
            assert_eq!(to_any(to_payload(any.clone()).as_ref(), json), Ok(Some(any)));
        }
    }
}
