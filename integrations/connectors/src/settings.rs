//! Parses the sections of a definition.

use std::time::Duration;

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use crate::error::{Error, Result};

/// Parses settings. An error names the field.
pub(crate) fn parse<T: DeserializeOwned>(settings: &Value) -> Result<T> {
    serde_path_to_error::deserialize(settings).map_err(|error| Error::Definition(error.to_string()))
}

/// A duration with its unit, such as `30s` or `14d`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct Span(pub(crate) Duration);

impl TryFrom<Value> for Span {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let parsed = value.as_str().and_then(|text| humantime::parse_duration(text.trim()).ok());
        let positive = parsed.filter(|duration| !duration.is_zero()).map(Self);
        positive.ok_or_else(|| {
            format!("{value} is not a positive duration with a unit, such as 30s or 14d")
        })
    }
}

/// One or more addresses, written as a list or as comma-separated text.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct Addresses(pub(crate) Vec<String>);

impl TryFrom<Value> for Addresses {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        const EXPECTED: &str = "expected an address or a list of addresses";
        let mut addresses = Vec::new();
        for item in value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice) {
            let parts = item.as_str().ok_or(EXPECTED)?.split(',').map(str::trim);
            addresses.extend(parts.filter(|part| !part.is_empty()).map(str::to_owned));
        }
        if addresses.is_empty() { Err(EXPECTED) } else { Ok(Self(addresses)) }
    }
}

/// One name, or a list of names.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct Names(pub(crate) Vec<String>);

impl TryFrom<Value> for Names {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let items = value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice);
        let names: Option<_> = items.iter().map(|it| it.as_str().map(str::to_owned)).collect();
        names.map(Self).ok_or("expected a name or a list of names")
    }
}
