//! Checks that a payload fits its action, and reads its fields.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use callboard_proto::{json::Json, types::v1::Payload};
use prost::{Message as _, encoding::decode_varint};
use prost_reflect::{
    DynamicMessage, FieldDescriptor, MessageDescriptor, ReflectMessage as _, Value,
};
use serde::Deserialize;

use super::{PAYLOAD_BYTES_MAX, Rejection};
use crate::event::Event;

pub(crate) const JSON: &str = "application/json";
const PROTOBUF: &str = "application/protobuf";
/// The header in which a sink names the message type of a protobuf payload.
pub(crate) const PROTOBUF_TYPE: &str = "protobuf-type";
/// The longest message name that nodes accept.
const TYPE_BYTES_MAX: usize = 512;
/// Confluent's serializers write a zero byte and a schema id first. Neither JSON nor protobuf can start with zero.
const SCHEMA_ID_BYTES: usize = 5;

/// The format of a source's payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Format {
    /// JSON, or the action's protobuf message.
    #[default]
    Auto,
    Json,
    Protobuf,
    /// UTF-8 text, which the action receives as a string.
    Text,
    /// Any data, which the action receives as a base64 string. The SDKs decode it for an argument of a bytes type.
    Bytes,
}

/// A payload with its decoded value.
#[derive(Default)]
pub(super) struct Body {
    payload: Payload,
    json: Option<Json>,
    message: Option<DynamicMessage>,
    /// Why the JSON is not the action's message. A filter may still exclude such an event.
    mismatch: Option<String>,
}

fn check_size(bytes: usize) -> Result<(), Rejection> {
    if bytes <= PAYLOAD_BYTES_MAX {
        return Ok(());
    }
    Err(Rejection::too_large(format!(
        "the payload has {bytes} bytes, but the limit is {PAYLOAD_BYTES_MAX}"
    )))
}

fn without_schema_id(data: &[u8]) -> Option<&[u8]> {
    data.get(SCHEMA_ID_BYTES..).filter(|_| data[0] == 0)
}

/// Also skips the list that says which message of the schema follows.
fn without_message_indexes(data: &[u8]) -> Option<&[u8]> {
    let mut rest = without_schema_id(data)?;
    for _ in 0..decode_varint(&mut rest).ok()? / 2 {
        decode_varint(&mut rest).ok()?;
    }
    Some(rest)
}

impl Body {
    pub(super) fn decode(
        event: &Event,
        format: Format,
        input: Option<&MessageDescriptor>,
    ) -> Result<Self, Rejection> {
        let data = event.payload.as_ref().ok_or_else(|| Rejection {
            reason: "EVENT_IS_TOMBSTONE",
            cause: "the record has no value; to ignore such records, set skip_tombstones".into(),
        })?;
        check_size(data.len())?;
        let named = event.header(PROTOBUF_TYPE).and_then(|name| str::from_utf8(name).ok());
        let named = named.filter(|name| name.len() <= TYPE_BYTES_MAX);
        let string = |text: String| Self::json(&Json::String(text).to_string().into());
        match format {
            Format::Auto if input.is_some() || named.is_some() => match Self::json(data) {
                Ok(body @ Self { json: Some(Json::Object(_)), .. }) => Ok(body),
                _ => Self::protobuf(data, input, named),
            },
            Format::Auto | Format::Json => Self::json(data),
            Format::Protobuf => Self::protobuf(data, input, named),
            Format::Bytes => string(BASE64_STANDARD.encode(data)),
            Format::Text => String::from_utf8(data.to_vec())
                .map_err(|error| format!("the payload is not UTF-8 text: {error}"))
                .and_then(string),
        }
        .map(|body| body.converted(input))
        .map_err(Rejection::not_decodable)
    }

    /// Converts JSON for a protobuf action, so that a field has the same name and value in both forms.
    fn converted(mut self, input: Option<&MessageDescriptor>) -> Self {
        let Some((input, json)) = input.zip(self.json.as_ref()) else { return self };
        let type_url = input.full_name().to_owned();
        match callboard_schema::json::read_message(input, json.clone()) {
            Ok(message) => {
                let data = message.encode_to_vec().into();
                self.payload = Payload { content_type: PROTOBUF.into(), type_url, data };
                self.message = Some(message);
            }
            Err(error) => self.mismatch = Some(format!("the JSON is not a {type_url}: {error}")),
        }
        self
    }

    fn json(data: &Bytes) -> Result<Self, String> {
        if data.is_empty() {
            return Ok(Self::default());
        }
        let invalid = |error: &dyn std::fmt::Display| {
            format!(
                "the payload is not JSON ({error}); for other data, set format to text or bytes"
            )
        };
        // Avro has the same prefix, and its bytes can look like a JSON number.
        let framed = without_schema_id(data).filter(|rest| rest.starts_with(b"{"));
        let text = str::from_utf8(framed.unwrap_or(data)).map_err(|error| invalid(&error))?;
        let text = text.trim_start_matches('\u{feff}');
        let json = Some(Json::parse(text).map_err(|error| invalid(&error))?);
        let data = data.slice_ref(text.as_bytes());
        Ok(Self {
            payload: Payload { content_type: JSON.into(), type_url: String::new(), data },
            json,
            ..Self::default()
        })
    }

    fn protobuf(
        data: &Bytes,
        input: Option<&MessageDescriptor>,
        named: Option<&str>,
    ) -> Result<Self, String> {
        let data = data.slice_ref(without_message_indexes(data).unwrap_or(data));
        let type_url =
            input.map(MessageDescriptor::full_name).or(named).unwrap_or_default().to_owned();
        let message =
            input.map(|input| DynamicMessage::decode(input.clone(), data.clone())).transpose();
        let message =
            message.map_err(|error| format!("the payload is not a {type_url}: {error}"))?;
        Ok(Self {
            payload: Payload { content_type: PROTOBUF.into(), type_url, data },
            message,
            ..Self::default()
        })
    }

    /// Returns the argument. Its bytes are those of the event, unless JSON must be converted for a protobuf action.
    pub(super) fn argument(&self) -> Result<Payload, Rejection> {
        match &self.mismatch {
            Some(cause) => Err(Rejection::not_decodable(cause.clone())),
            None => check_size(self.payload.data.len()).map(|()| self.payload.clone()),
        }
    }

    /// Returns true if a field has a value of any type.
    pub(super) fn has(&self, path: &[String]) -> bool {
        match &self.message {
            Some(message) => message_field(message, path).is_some_and(|(field, value)| {
                field.supports_presence() || !value.is_default_for_field(&field)
            }),
            None => self.json_field(path).is_some_and(|value| !value.is_null()),
        }
    }

    /// Returns a scalar field as text. A number keeps all its digits.
    pub(super) fn field(&self, path: &[String]) -> Option<Bytes> {
        if let Some(message) = &self.message {
            return message_field(message, path).and_then(|(field, value)| scalar(&field, value));
        }
        match self.json_field(path)? {
            Json::String(text) => Some(text.clone().into()),
            value @ (Json::Number(_) | Json::Bool(_)) => Some(value.to_string().into()),
            Json::Null | Json::Array(_) | Json::Object(_) => None,
        }
    }

    fn json_field(&self, path: &[String]) -> Option<&Json> {
        path.iter().try_fold(self.json.as_ref()?, |value, name| match value {
            // Without this, a filter would silently drop a message that has the other spelling and one bad field.
            Json::Object(fields) if self.mismatch.is_some() => {
                let plain = |name: &str| name.replace('_', "").to_lowercase();
                fields.iter().find(|(other, _)| plain(other) == plain(name)).map(|(_, value)| value)
            }
            Json::Object(fields) => fields.get(name),
            Json::Array(items) => items.get(name.parse::<usize>().ok()?),
            _ => None,
        })
    }
}

/// Returns true if messages of this type can have a field with this path.
pub(super) fn has_path(descriptor: &MessageDescriptor, path: &[String]) -> bool {
    let Some(field) = path.first().and_then(|name| find_field(descriptor, name)) else {
        return false;
    };
    let kind = match field.kind().as_message() {
        Some(entry) if field.is_map() => entry.map_entry_value_field().kind(),
        _ => field.kind(),
    };
    let rest = path.get(1 + usize::from(field.is_list() || field.is_map())..).unwrap_or_default();
    rest.is_empty() || kind.as_message().is_some_and(|inner| has_path(inner, rest))
}

fn find_field(descriptor: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    descriptor.get_field_by_name(name).or_else(|| descriptor.get_field_by_json_name(name))
}

fn message_field(message: &DynamicMessage, path: &[String]) -> Option<(FieldDescriptor, Value)> {
    let ((name, rest), descriptor) = (path.split_first()?, message.descriptor());
    let field = find_field(&descriptor, name)?;
    if field.supports_presence() && !message.has_field(&field) {
        return None;
    }
    let whole = message.get_field(&field);
    let (value, rest) = match (&*whole, rest.split_first()) {
        (Value::List(items), Some((index, rest))) => {
            (items.get(index.parse::<usize>().ok()?)?, rest)
        }
        (Value::Map(entries), Some((key, rest))) => {
            (entries.get(&prost_reflect::MapKey::String(key.clone()))?, rest)
        }
        (value, _) => (value, rest),
    };
    if rest.is_empty() {
        Some((field, value.clone()))
    } else {
        message_field(value.as_message()?, rest)
    }
}

fn scalar(field: &FieldDescriptor, value: Value) -> Option<Bytes> {
    let text = match value {
        Value::Bytes(bytes) => return Some(bytes),
        Value::String(text) => text,
        Value::Bool(value) => value.to_string(),
        Value::I32(number) => number.to_string(),
        Value::I64(number) => number.to_string(),
        Value::U32(number) => number.to_string(),
        Value::U64(number) => number.to_string(),
        Value::F32(number) => number.to_string(),
        Value::F64(number) => number.to_string(),
        Value::EnumNumber(number) => {
            let known = field.kind().as_enum().and_then(|values| values.get_value(number));
            known.map_or_else(|| number.to_string(), |value| value.name().to_owned())
        }
        Value::Message(_) | Value::List(_) | Value::Map(_) => return None,
    };
    Some(text.into())
}
