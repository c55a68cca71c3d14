//! The JSON forms of values, errors and actor ids in a run's state and journal.

use std::{collections::BTreeMap, fmt};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use callboard_proto::{json::Json, types::v1 as pb};
use callboard_types::{CallError, ErrorKind, json_hash, limits};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use serde_json::value::RawValue;
use sha2::{Digest as _, Sha256};

const JSON: &str = "application/json";
/// The maximum length of a stored error's message, in bytes.
const MESSAGE_BYTES_MAX: usize = 16 * 1_024;
/// The maximum total size of a stored error's metadata and details, in bytes.
const DETAILS_BYTES_MAX: usize = 128 * 1_024;

/// The metadata of a call.
pub type Metadata = BTreeMap<String, String>;

/// A user's value. It is stored as `{"json": VALUE}`, as `{"contentType", "typeUrl", "base64"}`, or as `{}` for no value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Value(pub pb::Payload);

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct StoredValue<'a> {
    #[serde(borrow, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    json: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "is_default")]
    content_type: String,
    #[serde(skip_serializing_if = "is_default")]
    type_url: String,
    #[serde(skip_serializing_if = "is_default")]
    base64: String,
}

/// Reads `null` as a value, and not as a missing field.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

impl Value {
    /// Encodes one of the node's own documents.
    pub fn json(document: &impl Serialize) -> Self {
        let data = encode(document);
        Self(pb::Payload { content_type: JSON.into(), type_url: String::new(), data })
    }

    pub(crate) fn is_json(&self) -> bool {
        self.0.content_type == JSON
    }

    pub(crate) fn size(&self) -> u64 {
        (self.0.data.len() + self.0.content_type.len() + self.0.type_url.len()) as u64
    }

    /// Returns a hash that ignores the formatting of JSON. Clients send "no value" in several ways, which are all equal.
    pub(crate) fn fingerprint(&self) -> String {
        let pb::Payload { content_type, data, .. } = &self.0;
        match json_hash::of_payload(content_type, data) {
            _ if data.is_empty() || data.trim_ascii() == b"null" => String::new(),
            Some(hash) => format!("{hash:016x}"),
            None => hex::encode(&Sha256::digest(data)[..8]),
        }
    }

    pub(crate) fn check_size(&self) -> Result<(), String> {
        let size = self.0.data.len();
        let limit = limits::PAYLOAD_BYTES_MAX;
        let type_limit = limits::IMPORT_TYPE_BYTES_MAX;
        if self.size() > (size + type_limit) as u64 {
            return Err(format!("its content type and type URL have more than {type_limit} bytes"));
        }
        if size <= limit {
            return Ok(());
        }
        Err(format!(
            "it has {size} bytes, over the limit of {limit}. Store the data elsewhere, and pass a reference"
        ))
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let pb::Payload { content_type, type_url, data } = &self.0;
        let is_json = content_type == JSON && type_url.is_empty();
        let stored = match is_json.then(|| serde_json::from_slice(data).ok()).flatten() {
            Some(json) => StoredValue { json: Some(json), ..StoredValue::default() },
            None => StoredValue {
                json: None,
                content_type: content_type.clone(),
                type_url: type_url.clone(),
                base64: BASE64_STANDARD.encode(data),
            },
        };
        stored.serialize(to)
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let StoredValue { json, content_type, type_url, base64 } = Deserialize::deserialize(from)?;
        if let Some(json) = json {
            return Ok(Self::json(&json));
        }
        let data = BASE64_STANDARD.decode(base64).map_err(D::Error::custom)?.into();
        Ok(Self(pb::Payload { content_type, type_url, data }))
    }
}

/// JSON that is stored as it was written, so that queries can read it and its numbers keep their digits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JsonText(Box<RawValue>);

impl JsonText {
    /// Returns `None` unless the text is JSON that can still be parsed inside a state or a query's reply.
    pub(crate) fn new(text: String) -> Option<Self> {
        Json::parse(&format!("[[[[[[[[{text}]]]]]]]]")).ok()?;
        RawValue::from_string(text).ok().map(Self)
    }

    /// Returns the text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        self.0.get()
    }

    /// Ignores the order of fields, which an unordered map changes in each process.
    pub(crate) fn has_same_value(&self, other: &Self) -> bool {
        let parse = |it: &Self| serde_json::from_str::<serde_json::Value>(it.as_str()).ok();
        self == other || parse(self) == parse(other)
    }
}

impl PartialEq for JsonText {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for JsonText {}

/// The error of an operation or a run. It is final, so it has no advice about retries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Failure {
    /// The gRPC status code.
    pub code: i32,
    /// The machine-readable reason.
    pub reason: String,
    /// The description.
    pub message: String,
    /// Structured facts. The entry `operation` names the operation that failed.
    #[serde(skip_serializing_if = "is_default")]
    pub metadata: Metadata,
    /// Typed details, as protobuf messages.
    #[serde(skip_serializing_if = "is_default")]
    pub details: Vec<Value>,
    /// True if the user's code raised the error.
    #[serde(skip_serializing_if = "is_default")]
    pub from_actor: bool,
    /// True for an uncaught exception.
    #[serde(skip_serializing_if = "is_default")]
    pub crashed: bool,
    /// The exception's stack trace, which only viewers see.
    #[serde(skip_serializing_if = "is_default")]
    pub stack_trace: String,
    /// The text from which an SDK restores the error's class.
    #[serde(skip_serializing_if = "is_default")]
    pub class: String,
}

impl Failure {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        let message = shortened(message.into(), MESSAGE_BYTES_MAX);
        Self { code: kind.code(), reason: kind.reason().into(), message, ..Self::default() }
    }

    pub(crate) fn with_trace(self, stack_trace: String) -> Self {
        Self { stack_trace: shortened(stack_trace, limits::STACK_TRACE_BYTES_MAX), ..self }
    }

    pub(crate) fn with_class(self, class: String) -> Self {
        if class.len() > MESSAGE_BYTES_MAX { self } else { Self { class, ..self } }
    }

    /// Converts the error for a host or a caller.
    #[must_use]
    pub fn to_proto(&self) -> pb::CallError {
        let detail = |Value(it): &Value| prost_types::Any {
            type_url: it.type_url.clone(),
            value: it.data.to_vec(),
        };
        pb::CallError {
            code: self.code,
            reason: self.reason.clone(),
            message: self.message.clone(),
            retry: pb::Retry::Never.into(),
            from_actor: self.from_actor,
            crashed: self.crashed,
            metadata: self.metadata.clone().into_iter().collect(),
            details: self.details.iter().map(detail).collect(),
            ..pb::CallError::default()
        }
    }
}

impl From<pb::CallError> for Failure {
    fn from(from: pb::CallError) -> Self {
        let detail = |it: prost_types::Any| {
            let content_type = "application/protobuf".into();
            Value(pb::Payload { content_type, type_url: it.type_url, data: it.value.into() })
        };
        let mut failure = Self {
            code: from.code,
            reason: shortened(from.reason, limits::NAME_BYTES_MAX),
            message: shortened(from.message, MESSAGE_BYTES_MAX),
            metadata: from.metadata.into_iter().filter(|it| !it.0.starts_with('$')).collect(),
            details: from.details.into_iter().map(detail).collect(),
            from_actor: from.from_actor,
            crashed: from.crashed,
            ..Self::default()
        };
        if encode(&(&failure.metadata, &failure.details)).len() > DETAILS_BYTES_MAX {
            failure.metadata.clear();
            failure.details.clear();
            failure.message.push_str(" (the error's metadata and details are too large to store)");
        }
        failure
    }
}

impl From<CallError> for Failure {
    fn from(from: CallError) -> Self {
        Self { metadata: from.metadata, ..Self::new(from.kind, from.message) }
    }
}

/// The id of a run, a limiter or another actor.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Address {
    /// The system.
    pub system: String,
    /// The workflow or actor type.
    pub r#type: String,
    /// The run's id or the actor's key.
    pub key: String,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.r#type, self.key)
    }
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

pub(crate) fn encode(document: &impl Serialize) -> Bytes {
    serde_json::to_vec(document).expect("plain data always encodes").into()
}

pub(crate) fn shortened(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max));
        text.push('…');
    }
    text
}

/// Hashes the parts, joined by line feeds, to 32 hexadecimal digits.
pub(crate) fn digest(parts: &[&str]) -> String {
    hex::encode(&Sha256::digest(parts.join("\n"))[..16])
}
