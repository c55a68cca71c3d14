//! Checks that a payload fits its action, and reads its fields.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use callboard_proto::{json::Json, types::v1::Payload};
use prost::{Message as _, encoding::decode_varint};
use prost_reflect::{
    DynamicMessage, FieldDescriptor, MessageDescriptor, ReflectMessage as _, Value,
};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{form, rejection::Rejection, schema::Schema, schema_id};
use crate::event::{Event, JSON, PROTOBUF_TYPE};

/// The largest payload. With its metadata, it fits into the 1 MiB argument that carries it to the cursor.
pub(crate) const PAYLOAD_BYTES_MAX: usize = (1 << 20) - (12 << 10);
const PROTOBUF: &str = "application/protobuf";
/// The longest message name that nodes accept.
const TYPE_BYTES_MAX: usize = 512;

/// The format of a source's payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Format {
    /// JSON, a form, the action's protobuf message, or the format that the schema registry names.
    #[default]
    Auto,
    Json,
    Protobuf,
    /// UTF-8 text, which the action receives as a string.
    Text,
    /// Any data, which the action receives as a base64 string. The SDKs decode it for an argument of a bytes type.
    Bytes,
    /// Avro with the id of its schema, which the action receives as JSON.
    Avro,
    /// JSON from Kafka Connect's `JsonConverter`. The envelope with the schema is removed if there is one.
    ConnectJson,
    /// An HTML form, which the action receives as an object.
    Form,
}

/// The envelope of Kafka Connect's `JsonConverter`.
#[derive(Deserialize)]
struct Envelope<'a> {
    #[serde(borrow)]
    payload: &'a RawValue,
}

/// A payload with its decoded value.
#[derive(Default)]
pub(super) struct Body {
    payload: Payload,
    json: Option<Json>,
    message: Option<DynamicMessage>,
    /// Why the JSON is not the action's message. A filter may still exclude such an event.
    mismatch: Option<String>,
    pub(super) is_tombstone: bool,
}

fn check_size(bytes: usize) -> Result<(), Rejection> {
    if bytes <= PAYLOAD_BYTES_MAX {
        return Ok(());
    }
    Err(Rejection::too_large(format!(
        "the payload has {bytes} bytes, but the limit is {PAYLOAD_BYTES_MAX}"
    )))
}

/// Returns the payload of Kafka Connect's envelope, if the value is one.
pub(super) fn in_envelope(json: &Json) -> Option<&Json> {
    let Json::Object(fields) = json else { return None };
    let has_schema = matches!(fields.get("schema"), Some(Json::Object(_) | Json::Null));
    fields.get("payload").filter(|_| has_schema && fields.len() == 2)
}

pub(super) fn json_field<'a>(json: &'a Json, path: &[String]) -> Option<&'a Json> {
    path.iter().try_fold(json, |value, name| match value {
        Json::Object(fields) => fields.get(name),
        Json::Array(items) => items.get(name.parse::<usize>().ok()?),
        _ => None,
    })
}

/// Returns a scalar as text. A number keeps all its digits.
pub(super) fn json_scalar(json: &Json) -> Option<Bytes> {
    match json {
        Json::String(text) => Some(text.clone().into()),
        Json::Number(_) | Json::Bool(_) => Some(json.to_string().into()),
        Json::Null | Json::Array(_) | Json::Object(_) => None,
    }
}

/// Skips the schema id, and the list that says which message of the schema follows.
fn without_message_indexes(data: &[u8]) -> Option<&[u8]> {
    let mut rest = schema_id::strip(data)?;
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
        schema: Option<&Schema>,
    ) -> Result<Self, Rejection> {
        let Some(data) = &event.payload else { return Ok(Self::tombstone(input)) };
        check_size(data.len())?;
        let type_name = event.header(PROTOBUF_TYPE).and_then(|name| str::from_utf8(name).ok());
        let type_name = type_name.filter(|name| name.len() <= TYPE_BYTES_MAX);
        let json = |text: String| Self::json(&text.into());
        let string = |text: String| json(Json::String(text).to_string());
        match (format, schema) {
            (_, Some(Schema::Unusable(cause))) => Err(cause.to_string()),
            (_, Some(Schema::Avro(schema))) => schema.to_json(data).and_then(json),
            (Format::Avro, _) => {
                Err("the payload does not start with the id of an Avro schema".into())
            }
            (_, Some(Schema::Json)) => {
                Self::json(&data.slice_ref(schema_id::strip(data).unwrap_or(data)))
            }
            (Format::Auto | Format::Json, _) if form::is_form(event, data) => {
                form::to_json(event, data, true).and_then(json)
            }
            (Format::Auto, _) if input.is_some() || type_name.is_some() => match Self::json(data) {
                Ok(body @ Self { json: Some(Json::Object(_)), .. }) => Ok(body),
                _ => Self::protobuf(data, input, type_name),
            },
            (Format::Auto | Format::Json, _) => Self::json(data),
            (Format::ConnectJson, _) => Self::json(data).and_then(|body| body.unwrapped(input)),
            (Format::Form, _) => form::to_json(event, data, false).and_then(json),
            (Format::Protobuf, _) => Self::protobuf(data, input, type_name),
            (Format::Bytes, _) => string(BASE64_STANDARD.encode(data)),
            (Format::Text, _) => String::from_utf8(data.to_vec())
                .map_err(|error| format!("the payload is not UTF-8 text: {error}"))
                .and_then(string),
        }
        .map(|body| body.converted(input))
        .map_err(Rejection::not_decodable)
    }

    /// The argument is null, or an empty protobuf message. It has no fields.
    fn tombstone(input: Option<&MessageDescriptor>) -> Self {
        let payload = match input {
            Some(input) => Payload {
                content_type: PROTOBUF.into(),
                type_url: input.full_name().into(),
                data: Bytes::new(),
            },
            None => {
                Payload { content_type: JSON.into(), type_url: String::new(), data: "null".into() }
            }
        };
        Self { payload, is_tombstone: true, ..Self::default() }
    }

    /// Removes Kafka Connect's envelope. The converter writes a tombstone as an envelope around null, or as no value.
    fn unwrapped(self, input: Option<&MessageDescriptor>) -> Result<Self, String> {
        match self.json.as_ref().and_then(in_envelope) {
            None => Ok(self),
            Some(Json::Null) => Ok(Self::tombstone(input)),
            Some(_) => {
                let data = &self.payload.data;
                let Envelope { payload } = serde_json::from_slice(data)
                    .map_err(|error| format!("the envelope is not valid: {error}"))?;
                Self::json(&data.slice_ref(payload.get().as_bytes()))
            }
        }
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
                "the payload is not JSON ({error}); for Avro, add schema_registry, and for other data, set format to \
                 text or bytes"
            )
        };
        // Avro has the same prefix, and its bytes can look like a JSON number.
        let framed = schema_id::strip(data).filter(|rest| rest.starts_with(b"{"));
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
        json_scalar(self.json_field(path)?)
    }

    pub(super) fn is_boolean(&self, path: &[String]) -> bool {
        match &self.message {
            Some(message) => matches!(message_field(message, path), Some((_, Value::Bool(_)))),
            None => matches!(self.json_field(path), Some(Json::Bool(_))),
        }
    }

    fn json_field(&self, path: &[String]) -> Option<&Json> {
        path.iter().try_fold(self.json.as_ref()?, |value, name| match value {
            // Without this, a filter would silently drop a message that has the other spelling and one bad field.
            Json::Object(fields) if self.mismatch.is_some() => {
                let plain = |name: &str| name.replace('_', "").to_lowercase();
                fields.iter().find(|(other, _)| plain(other) == plain(name)).map(|(_, value)| value)
            }
            _ => json_field(value, std::slice::from_ref(name)),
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
    let (name, rest) = path.split_first()?;
    let descriptor = message.descriptor();
    let field = find_field(&descriptor, name)?;
    if field.supports_presence() && !message.has_field(&field) {
        return None;
    }
    let field_value = message.get_field(&field);
    let (value, rest) = match (&*field_value, rest.split_first()) {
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
            let variant = field.kind().as_enum().and_then(|values| values.get_value(number));
            variant.map_or_else(|| number.to_string(), |value| value.name().to_owned())
        }
        Value::Message(_) | Value::List(_) | Value::Map(_) => return None,
    };
    Some(text.into())
}
