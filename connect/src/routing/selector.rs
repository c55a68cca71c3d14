//! Selects the parts of an event that give its key and id, and that filters test.

use std::{fmt, num::NonZeroUsize};

use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;

use super::payload::Body;
use crate::event::{self, Event};

const SELECTORS: &str = "message_key, subject, {header: NAME}, {field: PATH}, {subject_token: NUMBER from 1} or {constant: TEXT}";

/// A part of an event.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) enum Selector {
    #[default]
    MessageKey,
    Subject,
    Header(String),
    SubjectToken(NonZeroUsize),
    /// The path of a field in the payload.
    Field(Vec<String>),
    Constant(String),
}

/// Returns a scalar as text. YAML users write `42` for both the number and the text.
fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        _ => None,
    }
}

fn scalars(value: &Value) -> Option<Vec<String>> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().map(scalar).collect()
}

/// Splits `a.b[0]`, `a.b.0` or `$.a.b[0]`. A list gives names that contain dots.
fn path(value: &Value) -> Option<Vec<String>> {
    let Some(text) = value.as_str() else { return scalars(value) };
    let names = text.trim().trim_start_matches("$.").split(['.', '[', ']']);
    Some(names.filter(|name| !name.is_empty()).map(str::to_owned).collect())
}

impl TryFrom<Value> for Selector {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let only = value
            .as_object()
            .filter(|fields| fields.len() == 1)
            .and_then(|fields| fields.iter().next());
        let (name, argument) = match only {
            Some((name, argument)) => (name.as_str(), argument),
            None => (value.as_str().unwrap_or_default(), &Value::Null),
        };
        let text = scalar(argument).filter(|text| !text.is_empty());
        let selector = match name {
            "message_key" if argument.is_null() => Some(Self::MessageKey),
            "subject" if argument.is_null() => Some(Self::Subject),
            "header" => text.map(Self::Header),
            "constant" => text.map(Self::Constant),
            "subject_token" => text.and_then(|text| text.parse().ok()).map(Self::SubjectToken),
            "field" => path(argument).filter(|path| !path.is_empty()).map(Self::Field),
            _ => None,
        };
        selector.ok_or_else(|| format!("expected {SELECTORS}"))
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MessageKey => f.write_str("the message key"),
            Self::Subject => f.write_str("the subject"),
            Self::Header(name) => write!(f, "the header {name:?}"),
            Self::SubjectToken(number) => write!(f, "token {number} of the subject"),
            Self::Field(path) => write!(f, "the field {:?}", path.join(".")),
            Self::Constant(_) => f.write_str("the constant"),
        }
    }
}

impl Selector {
    pub(super) fn exists(&self, event: &Event, body: Option<&Body>) -> bool {
        match self {
            Self::Field(path) => body.is_some_and(|body| body.has(path)),
            _ => self.select(event, body).is_some(),
        }
    }

    pub(super) fn select(&self, event: &Event, body: Option<&Body>) -> Option<Bytes> {
        let copy = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        match self {
            Self::MessageKey => event.key.as_ref().or_else(|| event.header(event::KEY)).cloned(),
            Self::Subject => Some(copy(&event.subject)),
            Self::Header(name) => event.header(name).cloned(),
            Self::SubjectToken(number) => event.subject.split('.').nth(number.get() - 1).map(copy),
            Self::Field(path) => body?.field(path),
            Self::Constant(text) => Some(copy(text)),
        }
    }
}

/// How the selected bytes become an actor key.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeyFormat {
    #[default]
    Text,
    /// A big-endian number, as Kafka's `IntegerSerializer` and `LongSerializer` write it.
    Integer,
    Hex,
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl KeyFormat {
    /// The error completes a sentence about the selected part.
    pub(super) fn decode(self, bytes: &[u8]) -> Result<String, &'static str> {
        match self {
            Self::Text => String::from_utf8(bytes.to_vec())
                .ok()
                .filter(|text| !text.contains('\0'))
                .ok_or("is not text; for a binary key, set key_format to integer or hex"),
            Self::Integer => (bytes.try_into().map(i64::from_be_bytes))
                .or_else(|_| bytes.try_into().map(|short| i32::from_be_bytes(short).into()))
                .map(|number| number.to_string())
                .map_err(|_| "is not a binary integer of 4 or 8 bytes"),
            Self::Hex => Ok(hex(bytes)),
        }
    }
}

/// One condition of a filter, such as `{header: type, equals: created}`.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "serde_json::Map<String, Value>")]
pub(crate) struct Condition {
    pub(super) selector: Selector,
    test: Test,
}

#[derive(Clone, Debug)]
enum Test {
    Equals(Vec<String>),
    NotEquals(Vec<String>),
    Prefix(Vec<String>),
    Exists(bool),
}

impl TryFrom<serde_json::Map<String, Value>> for Condition {
    type Error = &'static str;

    fn try_from(mut fields: serde_json::Map<String, Value>) -> Result<Self, Self::Error> {
        const EXPECTED: &str = "a condition needs one of header, field, subject_token and part, and one of equals, \
            not_equals, prefix and exists; for example {header: type, equals: [created, paid]}";
        let names = ["equals", "not_equals", "prefix", "exists"];
        let (name, value) =
            names.into_iter().find_map(|name| fields.remove_entry(name)).ok_or(EXPECTED)?;
        let test = match name.as_str() {
            "equals" => scalars(&value).map(Test::Equals),
            "not_equals" => scalars(&value).map(Test::NotEquals),
            "prefix" => scalars(&value).map(Test::Prefix),
            _ => value.as_bool().map(Test::Exists),
        };
        let part = fields.get("part").filter(|_| fields.len() == 1).cloned();
        let selector =
            Selector::try_from(part.unwrap_or_else(|| fields.into())).map_err(|_| EXPECTED)?;
        Ok(Self { selector, test: test.ok_or(EXPECTED)? })
    }
}

impl Condition {
    pub(super) fn reads_body(&self) -> bool {
        matches!(self.selector, Selector::Field(_))
    }

    pub(super) fn matches(&self, event: &Event, body: Option<&Body>) -> bool {
        let found = self.selector.select(event, body);
        let any = |values: &[String], test: fn(&[u8], &[u8]) -> bool| {
            found.as_ref().is_some_and(|found| values.iter().any(|it| test(found, it.as_bytes())))
        };
        match &self.test {
            Test::Equals(values) => any(values, <[u8]>::eq),
            Test::NotEquals(values) => !any(values, <[u8]>::eq),
            Test::Prefix(values) => any(values, <[u8]>::starts_with),
            Test::Exists(expected) => self.selector.exists(event, body) == *expected,
        }
    }
}
