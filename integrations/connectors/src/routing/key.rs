//! Decodes an event's message key.

use std::cell::OnceCell;

use bytes::Bytes;
use callboard_proto::json::Json;
use serde::Deserialize;

use super::{payload, schema::Schema, schema_id};
use crate::event::{self, Event};

/// How the selected bytes become an actor key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeyFormat {
    #[default]
    Text,
    /// A big-endian number, as Kafka's `IntegerSerializer` and `LongSerializer` write it.
    Integer,
    Hex,
    /// The message key is JSON, so a string loses its quotes.
    Json,
    /// The message key must have an Avro schema.
    Avro,
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl KeyFormat {
    /// The error completes a sentence about the selected part.
    pub(super) fn decode(self, bytes: &[u8]) -> Result<String, &'static str> {
        match self {
            Self::Text | Self::Json | Self::Avro => {
                String::from_utf8(bytes.to_vec()).ok().filter(|text| !text.contains('\0')).ok_or(
                    "is not text; if it has a schema, add schema_registry or write key: {field: PATH}, and for a \
                     binary number set key_format to integer or hex",
                )
            }
            Self::Integer => (bytes.try_into().map(i64::from_be_bytes))
                .or_else(|_| bytes.try_into().map(|short| i32::from_be_bytes(short).into()))
                .map(|number| number.to_string())
                .map_err(|_| "is not a binary integer of 4 or 8 bytes"),
            Self::Hex => Ok(hex(bytes)),
        }
    }
}

/// A message key, which is decoded when a selector needs it.
pub(super) struct MessageKey<'a> {
    bytes: Option<Bytes>,
    format: KeyFormat,
    schema: Option<&'a Schema>,
    /// The error completes a sentence about the key.
    json: OnceCell<Result<Json, String>>,
}

impl<'a> MessageKey<'a> {
    pub(super) fn new(event: &Event, format: KeyFormat, schema: Option<&'a Schema>) -> Self {
        let bytes = event.key.as_ref().or_else(|| event.header(event::KEY)).cloned();
        Self { bytes, format, schema, json: OnceCell::new() }
    }

    /// Returns the key without its encoding. A record or an object becomes compact JSON with sorted fields.
    pub(super) fn value(&self) -> Option<Bytes> {
        if !self.is_encoded() {
            return self.bytes.clone();
        }
        let json = self.json()?.as_ref().ok()?;
        match payload::in_envelope(json).filter(|_| self.format == KeyFormat::Json).unwrap_or(json)
        {
            Json::String(text) => Some(text.clone().into()),
            Json::Null => None,
            value => Some(value.to_string().into()),
        }
    }

    pub(super) fn field(&self, path: &[String]) -> Option<&Json> {
        let json = self.json()?.as_ref().ok()?;
        payload::json_field(json, path)
            .or_else(|| payload::json_field(payload::in_envelope(json)?, path))
    }

    /// Returns why the key cannot be decoded. A key that is plain text is no error, but has no fields.
    pub(super) fn undecodable(&self) -> Option<&str> {
        self.is_encoded().then(|| self.json())??.as_ref().err().map(String::as_str)
    }

    fn is_encoded(&self) -> bool {
        match self.format {
            KeyFormat::Json | KeyFormat::Avro => true,
            KeyFormat::Integer | KeyFormat::Hex => false,
            KeyFormat::Text => self.schema.is_some() || self.framed_json().is_some(),
        }
    }

    /// Returns the JSON after a schema id. Without the schema, a number could as well be Avro or a binary integer.
    fn framed_json(&self) -> Option<&[u8]> {
        let bytes = self.bytes.as_deref()?;
        let is_known = self.format == KeyFormat::Json || matches!(self.schema, Some(Schema::Json));
        schema_id::strip(bytes).filter(|rest| {
            is_known
                || (schema_id::parse(bytes) != Some(0)
                    && matches!(rest, [b'"', .., b'"'] | [b'{', .., b'}']))
        })
    }

    fn json(&self) -> Option<&Result<Json, String>> {
        let bytes = self.bytes.as_deref()?;
        Some(self.json.get_or_init(|| {
            let text = match self.schema {
                Some(Schema::Avro(schema)) => {
                    schema.to_json(bytes).map_err(|cause| format!("is not decodable: {cause}"))?
                }
                Some(Schema::Unusable(cause)) => return Err(format!("is not decodable: {cause}")),
                Some(Schema::Protobuf) => {
                    return Err("is protobuf; write key: {field: PATH} to use the payload".into());
                }
                _ if self.format == KeyFormat::Avro => return Err("has no Avro schema".into()),
                _ => String::from_utf8(self.framed_json().unwrap_or(bytes).to_vec())
                    .map_err(|_| "is not JSON")?,
            };
            Json::parse(&text).map_err(|error| format!("is not JSON ({error})"))
        }))
    }
}
