//! Encodes the result of a tool, as text for the model and as structured content for programs.

use callboard_proto::gateway::v1::{InvokeResponse, invoke_response::Reply};
use callboard_types::{CallError, ErrorKind};
use serde_json::{Map, Value, json, value::RawValue};

use crate::openapi::tools::Standalone;

/// The form of a tool's structured content. Older revisions allow only objects, so other values are wrapped in one.
#[derive(Debug)]
pub(super) struct Output {
    /// `Null` if the reply has no schema.
    pub(super) schema: Value,
    /// True if the schema also wraps the replies that are objects.
    wraps_objects: bool,
}

impl Output {
    pub(super) fn new(reply: &Standalone) -> Self {
        if reply.is_any() || reply.is_null() {
            return Self { schema: Value::Null, wraps_objects: false };
        }
        let wraps_objects = reply.root["type"] != "object";
        let schema = match wraps_objects {
            true => {
                json!({ "type": "object", "properties": { "result": reply.root } })
            }
            false => reply.root.clone(),
        };
        Self { schema: lenient(&reply.around(schema)), wraps_objects }
    }
}

/// Keeps only the structure, the types and the descriptions of a schema.
///
/// A client discards a result that does not match, although the call has been committed, and the model then repeats the
/// call. A canary's reply may have other fields, and ProtoJSON writes NaN as a string and an unknown enum as a number.
fn lenient(schema: &Value) -> Value {
    let mut kept = Map::new();
    for (keyword, value) in schema.as_object().into_iter().flatten() {
        let value = match (keyword.as_str(), value) {
            ("type", _) if schema.get("enum").is_some() => continue,
            ("type", _) if matches!(schema["format"].as_str(), Some("double" | "float")) => {
                continue;
            }
            ("type" | "title" | "description" | "$ref", _) => value.clone(),
            ("items", Value::Object(_)) if schema.get("prefixItems").is_none() => lenient(value),
            ("additionalProperties", Value::Object(_)) if schema.get("properties").is_none() => {
                lenient(value)
            }
            ("properties" | "$defs", Value::Object(named)) => {
                named.iter().map(|(name, it)| (name, lenient(it))).collect()
            }
            ("anyOf" | "oneOf", Value::Array(choices)) => choices.iter().map(lenient).collect(),
            _ => continue,
        };
        // Lenient choices can overlap.
        kept.insert(keyword.replace("oneOf", "anyOf"), value);
    }
    kept.into()
}

/// Returns a reply as JSON text.
pub(super) fn json_of(response: InvokeResponse) -> Result<String, CallError> {
    let text = match response.reply {
        // The text becomes part of the response, so it must be exactly one value.
        Some(Reply::JsonText(text)) => {
            Some(text).filter(|it| serde_json::from_str::<&RawValue>(it).is_ok())
        }
        Some(Reply::Payload(_)) => None,
        Some(Reply::Json(_)) | None => Some("null".to_owned()),
    };
    text.ok_or_else(|| {
        CallError::new(ErrorKind::InvalidHostAnswer, "the call ran, but its reply is not JSON")
    })
}

/// Returns the fields of a successful result.
pub(super) fn of_reply(json: &str, output: &Output) -> String {
    let json = json.trim();
    let [open, close] = if json.starts_with('{') && !output.wraps_objects {
        ["", ""]
    } else {
        [r#"{"result":"#, "}"]
    };
    fields(json, [r#","structuredContent":"#, open, json, close])
}

/// Returns the fields of a result that the model reads as a failure.
pub(super) fn of_error(error: &CallError) -> String {
    of_failure(&json!(format!("{}: {}", error.reason(), error.message)).to_string())
}

pub(super) fn of_failure(json: &str) -> String {
    fields(json, [r#","isError":true"#, "", "", ""])
}

fn fields(json: &str, rest: [&str; 4]) -> String {
    let mut text = Vec::with_capacity(2 * json.len() + 128);
    text.extend_from_slice(br#""content":[{"type":"text","text":"#);
    // A model reads a string better without quotes and escapes.
    match json.starts_with('"') {
        true => text.extend_from_slice(json.as_bytes()),
        false => serde_json::to_writer(&mut text, json).expect("a string always encodes"),
    }
    text.extend_from_slice(b"}]");
    rest.iter().for_each(|part| text.extend_from_slice(part.as_bytes()));
    String::from_utf8(text).expect("all parts are text")
}
