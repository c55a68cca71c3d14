//! Users' JSON values. They pass through the proxy as text, so that numbers keep all their digits.

use std::iter;

use callboard_proto::types::v1::Payload;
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

    /// Returns true if the values differ only in white space or escapes. The order of fields is part of a value,
    /// because an object may stand for an ordered map. So are the digits of a number, which may be a decimal.
    pub(super) fn equals(&self, other: &Self) -> bool {
        if self.text() == other.text() {
            return true;
        }
        let mut others = tokens(other.text());
        tokens(self.text()).all(|own| others.next().is_some_and(|other| is_same_token(own, other)))
            && others.next().is_none()
    }
}

/// Splits valid JSON into its quoted strings and its other characters, without the white space between them.
fn tokens(text: &str) -> impl Iterator<Item = &[u8]> {
    let mut rest = text.as_bytes();
    iter::from_fn(move || {
        rest = rest.trim_ascii_start();
        let mut length = 1;
        if *rest.first()? == b'"' {
            while *rest.get(length)? != b'"' {
                length += if rest[length] == b'\\' { 2 } else { 1 };
            }
            length += 1;
        }
        rest.split_off(..length)
    })
}

fn is_same_token(first: &[u8], second: &[u8]) -> bool {
    let unescaped = |token| serde_json::from_slice::<String>(token).ok();
    first == second || unescaped(first).is_some_and(|text| Some(text) == unescaped(second))
}

impl From<Value> for Payload {
    fn from(value: Value) -> Self {
        payload::json(Box::<str>::from(value.0).into_string())
    }
}
