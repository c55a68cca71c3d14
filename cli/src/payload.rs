//! Reads JSON arguments from the command line, files or stdin, and converts stored payloads to JSON for display.

use std::io::{self, Read as _};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard_proto::{json::Json, types::v1::Payload};
use callboard_types::{limits, text};
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};

use crate::failure::Failure;

/// The content type of JSON text.
pub(crate) const JSON: &str = "application/json";

/// The maximum size of a JSON argument, in bytes. It leaves space in the message for the rest of the request.
pub(crate) const SENT_BYTES_MAX: usize = limits::MESSAGE_BYTES_MAX - 256 * 1024;

/// Reads the value of `-d`: inline JSON, `@FILE` for a file, or `-` for stdin. Returns it as compact JSON.
///
/// Fields keep their order, because an object may stand for an ordered map.
pub(crate) fn argument(data: Option<&str>) -> Result<Option<String>, Failure> {
    let Some(data) = data else { return Ok(None) };
    let text = match (data, data.strip_prefix('@')) {
        ("-", _) => {
            let mut bytes = Vec::new();
            io::stdin().read_to_end(&mut bytes)?;
            file_text("stdin", bytes)?
        }
        (_, Some(path)) => {
            let bytes = std::fs::read(path);
            file_text(
                path,
                bytes.map_err(|error| Failure::usage(format!("cannot read {path}: {error}")))?,
            )?
        }
        (data, None) => parse_inline(data).map(|_| data.to_owned())?,
    };
    let json = compact(&text);
    let bytes = json.len();
    if bytes > SENT_BYTES_MAX {
        let text =
            format!("the JSON is {bytes} bytes, which exceeds the limit of {SENT_BYTES_MAX}");
        return Err(
            Failure::usage(text).advice("store large data elsewhere and send a reference to it")
        );
    }
    Ok(Some(json))
}

/// Removes the white space between the tokens of valid JSON.
fn compact(json: &str) -> String {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let is_kept = |&it: &char| {
        is_quoted ^= it == '"' && !is_escaped;
        is_escaped = it == '\\' && !is_escaped;
        is_quoted || !it.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

/// Decodes and validates JSON that was read from a file or stdin. `place` names the source in errors.
fn file_text(place: &str, bytes: Vec<u8>) -> Result<String, Failure> {
    let text = text::decode(bytes)
        .map_err(|error| Failure::usage(format!("{place} is not UTF-8 text: {error}")))?;
    if text.trim().is_empty() {
        return Err(Failure::usage(format!("{place} is empty; omit -d to send no argument")));
    }
    Json::parse(&text).map_err(|error| Failure::usage(format!("{place} is not JSON: {error}")))?;
    Ok(text)
}

/// Parses JSON that was given on the command line.
pub(crate) fn parse_inline(text: &str) -> Result<Json, Failure> {
    Json::parse(text).map_err(|error| {
        Failure::usage(format!("the argument is not JSON: {error}"))
            .advice(r#"quote it for the shell, as in -d '{"amount": 1}'"#)
    })
}

/// Encodes JSON as a text payload, which nodes of every version accept.
pub(crate) fn json_payload(json: String) -> Payload {
    let data = json.into_bytes().into();
    Payload { content_type: JSON.into(), type_url: String::new(), data }
}

/// Converts a `google.protobuf.Value` to JSON. Returns null if JSON cannot represent the value.
pub(crate) fn from_value(value: prost_types::Value) -> Json {
    Json::from_value(value).unwrap_or_default()
}

/// Returns the payload's media type, without parameters such as the state version.
fn media_type(payload: &Payload) -> String {
    let media_type = payload.content_type.split(';').next().unwrap_or_default();
    media_type.trim().to_ascii_lowercase()
}

/// Returns true if the payload's content type is JSON.
pub(crate) fn is_json(payload: &Payload) -> bool {
    payload.content_type == JSON || media_type(payload) == JSON
}

/// Returns true if decoding the payload requires the actor type's protobuf descriptors.
pub(crate) fn needs_descriptors(payload: &Payload) -> bool {
    media_type(payload) == "application/protobuf"
}

/// Converts a payload to JSON for display. A payload that cannot be decoded is shown as base64 with its content type.
pub(crate) fn to_display_json(payload: &Payload, descriptor_set: &[u8]) -> Json {
    to_display_json_with(payload, |name| {
        DescriptorPool::decode(descriptor_set).ok()?.get_message_by_name(name)
    })
}

/// Like [`to_display_json`], with a function that finds a protobuf message by its name.
pub(crate) fn to_display_json_with(
    payload: &Payload,
    find: impl FnOnce(&str) -> Option<MessageDescriptor>,
) -> Json {
    let decoded = match media_type(payload).as_str() {
        "" => Some(Json::Null),
        kind if kind == JSON || kind.ends_with("+json") => {
            std::str::from_utf8(&payload.data).ok().and_then(|text| Json::parse(text).ok())
        }
        "application/protobuf" => find(&payload.type_url).and_then(|it| from_protobuf(payload, it)),
        _ => None,
    };
    decoded.unwrap_or_else(|| {
        let fields = [
            ("contentType", payload.content_type.clone()),
            ("typeUrl", payload.type_url.clone()),
            ("data", BASE64_STANDARD.encode(&payload.data)),
        ];
        Json::Object(fields.map(|(name, text)| (name.to_owned(), Json::String(text))).into())
    })
}

fn from_protobuf(payload: &Payload, descriptor: MessageDescriptor) -> Option<Json> {
    let message = DynamicMessage::decode(descriptor, payload.data.clone()).ok()?;
    let text = callboard_schema::json::write_message(&message).ok()?;
    Json::parse(std::str::from_utf8(&text).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn from_file(bytes: &[u8]) -> Result<String, Failure> {
        let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
        file.write_all(bytes).expect("written");
        let data = format!("@{}", file.path().display());
        argument(Some(&data)).map(|json| json.expect("given"))
    }

    #[test]
    fn files_are_read_as_people_save_them() {
        let saved = "\u{feff}{\r\n  \"id\": 9007199254740993\r\n}\r\n";
        assert_eq!(from_file(saved.as_bytes()).ok().as_deref(), Some(r#"{"id":9007199254740993}"#));
        let utf16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let failure = from_file(&utf16).expect_err("no UTF-8");
        assert!(failure.to_string().contains("UTF-16"), "{failure}");
        let failure = from_file(b"\xef\xbb\xbf\r\n").expect_err("nothing");
        assert!(failure.to_string().contains("is empty"), "{failure}");
        let failure = from_file(format!("\"{}\"", "x".repeat(4_000_000)).as_bytes());
        let failure = failure.expect_err("more than a message may have");
        assert!(failure.to_string().contains("4000002 bytes"), "{failure}");
    }

    #[test]
    fn an_argument_keeps_the_order_of_its_fields() {
        let sent = argument(Some(r#" { "z": "a \" b\\", "a": [1, 2.50] } "#)).expect("JSON");
        assert_eq!(sent.as_deref(), Some(r#"{"z":"a \" b\\","a":[1,2.50]}"#));
    }

    #[test]
    fn quoting_advice_is_given_only_for_inline_arguments() {
        let advises = |failure: &Failure| format!("{failure:?}").contains("quote it");
        assert!(advises(&argument(Some("{amount: 1}")).expect_err("no JSON")));
        assert!(!advises(&from_file(b"{amount: 1}").expect_err("no JSON")));
    }

    #[test]
    fn an_undecodable_payload_is_shown_as_base64() {
        let payload = Payload {
            content_type: "application/octet-stream".into(),
            type_url: String::new(),
            data: vec![0xff, 0x00].into(),
        };
        let shown = to_display_json(&payload, &[]).to_string();
        assert_eq!(
            shown,
            r#"{"contentType":"application/octet-stream","data":"/wA=","typeUrl":""}"#
        );
    }

    #[test]
    fn a_state_with_a_version_is_shown_like_any_other_with_all_its_digits() {
        let payload = Payload {
            content_type: "application/json; version=2".into(),
            type_url: String::new(),
            data: b"12345678901234567.89".to_vec().into(),
        };
        assert_eq!(to_display_json(&payload, &[]).to_string(), "12345678901234567.89");
    }

    #[test]
    fn a_protobuf_payload_is_read_with_its_descriptors() {
        let payload = Payload {
            content_type: "application/protobuf".into(),
            type_url: "callboard.type.v1.ActorId".into(),
            data: prost::Message::encode_to_vec(&callboard_proto::types::v1::ActorId {
                system: "s".into(),
                r#type: "Counter".into(),
                key: String::new(),
            })
            .into(),
        };
        let read = to_display_json(&payload, callboard_proto::FILE_DESCRIPTOR_SET).to_string();
        assert_eq!(read, r#"{"key":"","system":"s","type":"Counter"}"#);
    }
}
