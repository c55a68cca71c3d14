//! The values that queries compare, and their conversion to the type of a field.

pub(crate) mod calendar;
mod number;
pub(crate) mod sortable;
pub(crate) mod time;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD},
};
use prost_reflect::EnumDescriptor;

use crate::{json, text::fold_case};
pub(crate) use number::Number;

/// A value. The order of the variants is the order of their kinds in queries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Number(Number),
    /// Nanoseconds since 1970.
    Time(i128),
    Text(String),
    /// The JSON text of an object, a list, NaN, or a number beyond the limits.
    Other(String),
}

impl Value {
    pub(crate) fn integer(value: impl Into<i128>) -> Self {
        Self::Number(Number::scaled(value.into(), 0))
    }

    /// Converts valid JSON text.
    pub(crate) fn from_json(text: &str) -> Self {
        match text.as_bytes().first() {
            None | Some(b'n') => Self::Null,
            Some(b't') => Self::Bool(true),
            Some(b'f') => Self::Bool(false),
            Some(b'"') => Self::Text(json::unquote(text).into_owned()),
            _ => Number::parse(text).map_or_else(|| Self::Other(text.to_owned()), Self::Number),
        }
    }

    pub(crate) fn to_json(&self) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Bool(value) => value.to_string(),
            Self::Number(number @ Number::Finite(_)) => number.to_string(),
            Self::Number(infinite) => format!("\"{infinite}\""),
            Self::Time(nanos) => json::quote(&time::format(*nanos)),
            Self::Text(text) => json::quote(text),
            Self::Other(json) => json.clone(),
        }
    }

    /// Returns the approximate memory that the value uses, in bytes.
    pub(crate) fn size(&self) -> usize {
        let heap = match self {
            Self::Text(text) | Self::Other(text) => text.len(),
            Self::Number(Number::Finite(number)) => {
                number.as_bigint_and_scale().0.bits() as usize / 8
            }
            _ => 0,
        };
        size_of::<Self>() + heap
    }

    /// Converts a string, a number or a boolean.
    pub(crate) fn into_text(self) -> Option<String> {
        match Type::Text.convert(self)? {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Converts a timestamp in any of its forms to nanoseconds since 1970.
    pub(crate) fn to_time(&self) -> Option<i128> {
        match Type::Time.convert(self.clone())? {
            Self::Time(nanos) => Some(nanos),
            _ => None,
        }
    }

    /// Converts an integer, or a string that contains one.
    pub(crate) fn to_count(&self) -> Option<u64> {
        match Type::Number.convert(self.clone())? {
            Self::Number(number) => number.to_integer(),
            _ => None,
        }
    }
}

/// The values at a path of a document.
#[derive(Debug)]
pub(crate) struct Found<T> {
    pub values: Vec<T>,
    /// True if the path ends early somewhere: at a missing field, an empty list, or a value of another shape.
    pub has_gap: bool,
}

impl<T> Default for Found<T> {
    fn default() -> Self {
        Self { values: Vec::new(), has_gap: false }
    }
}

impl<T> Found<T> {
    pub(crate) fn map<U>(self, convert: impl FnMut(T) -> U) -> Found<U> {
        Found { values: self.values.into_iter().map(convert).collect(), has_gap: self.has_gap }
    }
}

/// The type of a field, from its protobuf definition or from an index.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Type {
    /// A JSON field without a declared type.
    Any,
    Bool,
    Number,
    Time,
    Text,
    /// Text that is compared without regard to case.
    FoldedText,
    /// Compared as base64 text.
    Bytes,
    /// Compared as a number of seconds.
    Duration,
    /// Compared by number.
    Enum(EnumDescriptor),
    /// A message, a map or a whole repeated field, which can only be selected or tested for null.
    Composite,
}

impl Type {
    /// Converts a value to this type, if possible.
    pub(crate) fn convert(&self, value: Value) -> Option<Value> {
        Some(match (self, value) {
            (Self::Any, value)
            | (_, value @ Value::Null)
            | (Self::Bool, value @ Value::Bool(_))
            | (Self::Number | Self::Duration | Self::Enum(_), value @ Value::Number(_))
            | (Self::Time, value @ Value::Time(_))
            | (Self::Text, value @ Value::Text(_))
            | (Self::Composite, value @ Value::Other(_)) => value,
            (Self::Bool, Value::Text(text)) => Value::Bool(text.parse().ok()?),
            (Self::Number, Value::Text(text)) => Value::Number(Number::parse(&text)?),
            (Self::Number, Value::Time(nanos)) => Value::Number(Number::scaled(nanos, 6)),
            (Self::Time, Value::Number(millis)) => Value::Time(time::checked(millis.to_units(6)?)?),
            (Self::Time, Value::Text(text)) => match time::parse(&text) {
                Some(nanos) => Value::Time(nanos),
                None => self.convert(Value::Number(Number::parse(&text)?))?,
            },
            (Self::Text, Value::Number(number)) => Value::Text(number.to_string()),
            (Self::Text, Value::Bool(value)) => Value::Text(value.to_string()),
            (Self::FoldedText, value) => Value::Text(fold_case(&value.into_text()?)),
            (Self::Bytes, Value::Text(text)) => {
                let text = text.trim_end_matches('=');
                let bytes = STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text));
                Value::Text(STANDARD.encode(bytes.ok()?))
            }
            (Self::Duration, Value::Text(text)) => {
                Value::Number(Number::parse(text.strip_suffix('s').unwrap_or(&text))?)
            }
            (Self::Enum(names), Value::Text(text)) => {
                let enum_number = names.get_value_by_name(&text).map(|it| it.number());
                Value::integer(enum_number.or_else(|| text.parse().ok())?)
            }
            _ => return None,
        })
    }

    /// Converts a value of this type to the form that callers see.
    pub(crate) fn present(&self, value: Value) -> Value {
        match (self, &value) {
            (Self::Enum(names), Value::Number(number)) => {
                let variant = number.to_integer().and_then(|it| names.get_value(it));
                variant.map_or(value, |it| Value::Text(it.name().to_owned()))
            }
            (Self::Duration, Value::Number(seconds)) => match seconds.to_units(9) {
                Some(nanos) => Value::Text(format!("{}s", Number::scaled(nanos, 9))),
                None => value,
            },
            _ => value,
        }
    }

    /// Describes the type for an error message.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Any => "a string, a number or a boolean",
            Self::Bool => "a boolean",
            Self::Number => "a number",
            Self::Time => "a timestamp such as '2026-12-29T10:00:00Z'",
            Self::Text | Self::FoldedText => "a string",
            Self::Bytes => "bytes in base64",
            Self::Duration => "a duration such as '1.5s'",
            Self::Enum(names) => return format!("a value of the enum {}", names.full_name()),
            Self::Composite => "a message, a map or a list",
        }
        .to_owned()
    }
}
