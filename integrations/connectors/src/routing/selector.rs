//! Selects the parts of an event that give its key and id, and that filters test.

use std::{fmt, num::NonZeroUsize};

use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;

use super::{
    key::{KeyFormat, MessageKey},
    payload::{self, Body},
    rejection::Rejection,
};
use crate::event::Event;

/// The longest actor key that nodes accept.
pub(crate) const KEY_BYTES_MAX: usize = 512;
const SELECTORS: &str = "message_key, subject, {header: NAME}, {field: PATH}, {key_field: PATH}, \
    {subject_token: NUMBER from 1} or {constant: TEXT}";

/// What selectors read. The body is missing until it is decoded.
#[derive(Clone, Copy)]
pub(super) struct Parts<'a> {
    pub(super) event: &'a Event,
    pub(super) key: &'a MessageKey<'a>,
    pub(super) body: Option<&'a Body>,
}

/// A part of an event.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) enum Selector {
    MessageKey,
    Subject,
    Header(String),
    SubjectToken(NonZeroUsize),
    /// The path of a field in the payload.
    Field(Vec<String>),
    /// The path of a field in the message key.
    KeyField(Vec<String>),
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
        let only_field = value
            .as_object()
            .filter(|fields| fields.len() == 1)
            .and_then(|fields| fields.iter().next());
        let (name, argument) = match only_field {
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
            "key_field" => path(argument).filter(|path| !path.is_empty()).map(Self::KeyField),
            _ => None,
        };
        let advice = match only_field {
            Some((name, _)) if name.contains(':') => "; put a space after the colon",
            Some((_, Value::Null)) => "; put the word null in quotes",
            _ => "",
        };
        selector.ok_or_else(|| format!("expected {SELECTORS}{advice}"))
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
            Self::KeyField(path) => write!(f, "the message key's field {:?}", path.join(".")),
            Self::Constant(_) => f.write_str("the constant"),
        }
    }
}

impl Selector {
    pub(super) fn reads_key(&self) -> bool {
        matches!(self, Self::MessageKey | Self::KeyField(_))
    }

    /// Returns why this selector cannot read the key.
    pub(super) fn key_error<'a>(&self, parts: &Parts<'a>) -> Option<&'a str> {
        self.reads_key().then(|| parts.key.undecodable())?
    }

    pub(super) fn exists(&self, parts: &Parts<'_>) -> bool {
        match self {
            Self::Field(path) => parts.body.is_some_and(|body| body.has(path)),
            Self::KeyField(path) => parts.key.field(path).is_some_and(|it| !it.is_null()),
            _ => self.select(parts).is_some(),
        }
    }

    pub(super) fn select(&self, &Parts { event, key, body }: &Parts<'_>) -> Option<Bytes> {
        let copy = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        match self {
            Self::MessageKey => key.value(),
            Self::KeyField(path) => payload::json_scalar(key.field(path)?),
            Self::Subject => Some(copy(&event.subject)),
            Self::Header(name) => event.header(name).cloned(),
            Self::SubjectToken(number) => event.subject.split('.').nth(number.get() - 1).map(copy),
            Self::Field(path) => body?.field(path),
            Self::Constant(text) => Some(copy(text)),
        }
    }
}

/// The parts that may have the actor key. The first one that has a value applies.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct KeySelectors(pub(crate) Vec<Selector>);

impl Default for KeySelectors {
    fn default() -> Self {
        Self(vec![Selector::MessageKey])
    }
}

impl TryFrom<Value> for KeySelectors {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let values = match value {
            Value::Array(values) if !values.is_empty() => values,
            single => vec![single],
        };
        values.into_iter().map(Selector::try_from).collect::<Result<_, _>>().map(Self)
    }
}

impl KeySelectors {
    /// A part that has an unusable value is not passed over, because the event would then reach another actor.
    pub(super) fn select(&self, parts: &Parts<'_>, format: KeyFormat) -> Result<String, Rejection> {
        for selector in &self.0 {
            let problem = |text: &str| Rejection::without_key(format!("{selector} {text}"));
            if let Some(cause) = selector.key_error(parts) {
                return Err(Rejection::without_key(format!("the message key {cause}")));
            }
            let bytes = match selector.select(parts) {
                Some(bytes) if !bytes.is_empty() => bytes,
                None if selector.exists(parts) => return Err(problem("is not a single value")),
                _ => continue,
            };
            let key = format.decode(&bytes).map_err(problem)?;
            if key.len() > KEY_BYTES_MAX {
                return Err(problem(&format!(
                    "has {} bytes, but the limit is {KEY_BYTES_MAX}",
                    key.len()
                )));
            }
            return Ok(key);
        }
        let parts: Vec<_> = self.0.iter().map(|it| format!("{it} is missing or empty")).collect();
        Err(Rejection::without_key(parts.join(", and ")))
    }
}

/// One condition of a filter, such as `{header: type, equals: created}`.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "serde_json::Map<String, Value>")]
pub(crate) struct Condition {
    pub(crate) selector: Selector,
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
        const EXPECTED: &str = "a condition needs one of header, field, key_field, subject_token and part, and one of equals, \
            not_equals, prefix and exists; for example {header: type, equals: [created, paid]}";
        let names = ["equals", "not_equals", "prefix", "exists"];
        let (name, value) =
            names.into_iter().find_map(|name| fields.remove_entry(name)).ok_or(EXPECTED)?;
        if value.is_null() || value.as_array().is_some_and(|values| values.contains(&Value::Null)) {
            return Err(
                "a condition cannot compare with null; write `exists: false`, or put the word in quotes",
            );
        }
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

    pub(super) fn matches(&self, parts: &Parts<'_>) -> bool {
        let value = self.selector.select(parts);
        let is_boolean = matches!(&self.selector, Selector::Field(path) if parts.body.is_some_and(|it| it.is_boolean(path)));
        match &self.test {
            Test::Exists(expected) => self.selector.exists(parts) == *expected,
            _ => self.accepts(value.as_deref(), is_boolean),
        }
    }

    /// A boolean has no spelling of its own, so it also equals YAML's `True` and `TRUE`.
    fn accepts(&self, found: Option<&[u8]>, is_boolean: bool) -> bool {
        let equals = if is_boolean { <[u8]>::eq_ignore_ascii_case } else { <[u8]>::eq };
        let matches_any = |values: &[String], test: fn(&[u8], &[u8]) -> bool| {
            found.is_some_and(|found| values.iter().any(|it| test(found, it.as_bytes())))
        };
        match &self.test {
            Test::Equals(values) => matches_any(values, equals),
            Test::NotEquals(values) => !matches_any(values, equals),
            Test::Prefix(values) => matches_any(values, <[u8]>::starts_with),
            Test::Exists(expected) => found.is_some() == *expected,
        }
    }

    /// Returns true if no event can meet both this condition and the others.
    pub(crate) fn contradicts(&self, all: &[Self]) -> bool {
        let related = || {
            all.iter().filter(|it| match (&it.selector, &self.selector) {
                (Selector::Header(a), Selector::Header(b)) => a.eq_ignore_ascii_case(b),
                (a, b) => a == b,
            })
        };
        let is_possible = |value: &String| {
            let is_boolean = ["true", "false"].iter().any(|word| value.eq_ignore_ascii_case(word));
            related().all(|it| it.accepts(Some(value.as_bytes()), is_boolean))
        };
        match &self.test {
            Test::Exists(false) => {
                related().any(|it| matches!(it.test, Test::Exists(true) | Test::Prefix(_)))
            }
            Test::Equals(values) => !values.iter().any(is_possible),
            Test::Prefix(values) => {
                !values.iter().any(|start| related().all(|it| it.accepts_some_with(start)))
            }
            Test::Exists(true) | Test::NotEquals(_) => false,
        }
    }

    /// Returns false if no text that begins with `start` can meet the condition.
    fn accepts_some_with(&self, start: &str) -> bool {
        match &self.test {
            Test::Equals(values) => values.iter().any(|it| it.starts_with(start)),
            Test::Prefix(values) => {
                values.iter().any(|it| it.starts_with(start) || start.starts_with(it))
            }
            Test::Exists(expected) => *expected,
            Test::NotEquals(_) => true,
        }
    }

    /// Returns true if the condition is on the subject, and no subject that matches the pattern can meet it.
    pub(crate) fn excludes_subject(&self, pattern: &str) -> bool {
        self.selector == Selector::Subject
            && match pattern.split_once(['*', '>']) {
                Some((start, _)) => !self.accepts_some_with(start),
                None => !self.accepts(Some(pattern.as_bytes()), false),
            }
    }

    /// Returns true if the condition expects wildcards to match a subject, although it compares text.
    pub(crate) fn has_wildcard(&self) -> bool {
        let (Test::Equals(values) | Test::Prefix(values)) = &self.test else { return false };
        let is_pattern = |it: &String| it.split('.').any(|token| ["*", ">", "#"].contains(&token));
        self.selector == Selector::Subject && values.iter().all(is_pattern)
    }
}
