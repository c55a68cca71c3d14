//! Users' JSON values. They pass through the proxy as text, so that numbers keep all their digits.

use callboard_proto::{json::Json, types::v1::Payload};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::payload;

/// Any JSON value.
#[derive(Deserialize, Serialize)]
#[serde(transparent)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Value(#[cfg_attr(test, schemars(with = "serde_json::Value"))] Box<RawValue>);

impl Value {
    /// Reads a payload. The error completes a sentence about the payload.
    pub(super) fn read(from: Option<&Payload>) -> Result<Option<Self>, String> {
        let Some(from) = from.filter(|it| !it.content_type.is_empty()) else { return Ok(None) };
        if !payload::is(from, payload::JSON) {
            return Err(format!("is {:?}, but an HTTP host reads only JSON", from.content_type));
        }
        let value = serde_json::from_slice(&from.data);
        value.map(Some).map_err(|error| format!("is not valid JSON: {error}"))
    }

    /// Deserializes a field for which `null` is a value, unlike an omitted field.
    pub(super) fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Self>, D::Error> {
        Self::deserialize(from).map(Some)
    }

    pub(super) fn text(&self) -> &str {
        self.0.get()
    }

    /// Returns true if the values differ only in white space, escapes or the order of fields.
    pub(super) fn equals(&self, other: &Self) -> bool {
        let canonical = |value: &Self| Json::parse(value.text()).ok().map(|json| json.to_string());
        self.text() == other.text()
            || canonical(self).is_some_and(|own| Some(own) == canonical(other))
    }
}

impl From<Value> for Payload {
    fn from(value: Value) -> Self {
        payload::json(Box::<str>::from(value.0).into_string())
    }
}
