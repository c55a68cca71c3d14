//! Converts between protobuf messages and JSON, following the proto3 JSON mapping (ProtoJSON).
//!
//! This module uses prost-reflect's converter only for timestamps and durations. That converter has no hooks for nested
//! values, and gets several cases wrong:
//!
//! * It rejects an empty `Any`, and field masks such as `address_line_1`.
//! * It writes `100.0` for an integer in a `Struct`, and `null` for a wrapped NaN.
//! * It panics on `null` for a repeated `Value`.

mod mask;
mod read;
mod scalar;
mod write;

use std::{fmt, sync::LazyLock};

use prost_reflect::{DescriptorPool, MessageDescriptor};

pub use read::{read_field, read_message};
pub use write::{write_any, write_field, write_message};

/// The well-known types, which an `Any` may hold even if no registered file imports them.
static WELL_KNOWN: LazyLock<DescriptorPool> = LazyLock::new(DescriptorPool::global);

/// An error from converting a value.
#[derive(Debug, thiserror::Error)]
pub struct Error {
    reason: String,
    /// The names of the fields that lead to the value, innermost first.
    path: Vec<String>,
}

impl Error {
    /// The maximum number of field names shown in an error's path.
    const PATH_NAMES_MAX: usize = 8;

    fn new(reason: impl fmt::Display) -> Self {
        Self { reason: reason.to_string(), path: Vec::new() }
    }

    fn within(mut self, field: &str) -> Self {
        self.path.push(field.to_owned());
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)?;
        let names = self.path.iter().rev().take(Self::PATH_NAMES_MAX).map(String::as_str);
        match names.collect::<Vec<_>>().join(".") {
            path if path.is_empty() => Ok(()),
            path => write!(f, ", at {path:?}"),
        }
    }
}

/// A well-known type with a special JSON form, instead of an object of its fields. `Empty` has no special form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WellKnown {
    /// An object with `@type`, or `{}`.
    Any,
    /// A string such as `1.5s`.
    Duration,
    /// A string of comma-separated paths.
    FieldMask,
    /// Any JSON array.
    ListValue,
    /// Any JSON object.
    Struct,
    /// A string in the format of RFC 3339.
    Timestamp,
    /// Any JSON value.
    Value,
    /// A wrapper such as `Int32Value`, written as the JSON of its `value` field.
    Wrapper,
}

impl WellKnown {
    /// Returns the special JSON form of a message type, if it has one.
    #[must_use]
    pub fn of(message: &MessageDescriptor) -> Option<Self> {
        Some(match message.full_name().strip_prefix("google.protobuf.")? {
            "Any" => Self::Any,
            "Duration" => Self::Duration,
            "FieldMask" => Self::FieldMask,
            "ListValue" => Self::ListValue,
            "Struct" => Self::Struct,
            "Timestamp" => Self::Timestamp,
            "Value" => Self::Value,
            "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue" | "Int32Value"
            | "Int64Value" | "StringValue" | "UInt32Value" | "UInt64Value" => Self::Wrapper,
            _ => return None,
        })
    }
}

/// The enum whose only value is written as `null`.
pub const NULL_VALUE: &str = "google.protobuf.NullValue";

/// Finds the message type that the type URL of an `Any` names.
fn packed_type(pools: &[&DescriptorPool], type_url: &str) -> Result<MessageDescriptor, Error> {
    let Some((_, name)) = type_url.rsplit_once('/') else {
        let example = "type.googleapis.com/package.Message";
        return Err(Error::new(format!("the type URL {type_url:?} is not of the form {example}")));
    };
    let mut pools = pools.iter().copied().chain([&*WELL_KNOWN]);
    pools.find_map(|pool| pool.get_message_by_name(name)).ok_or_else(|| {
        Error::new(format!(
            "a google.protobuf.Any contains a message of type {name:?}, which the actor type's proto does not import"
        ))
    })
}
