//! The result type of scenarios, and assertion helpers.

use std::fmt;

use callboard_proto::types::v1::Payload;
use serde_json::Value;

/// The reason why a scenario failed, usually with the expected and the actual value.
#[derive(Debug)]
pub struct Failure(pub String);

/// The result of a scenario.
pub type Check = Result<(), Failure>;

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Failure {}

impl Failure {
    /// Creates a failure from an underlying error, such as a port that cannot be bound.
    pub fn of(what: &str, error: impl fmt::Display) -> Self {
        Failure(format!("{what}: {error}"))
    }
}

/// Checks a condition.
///
/// # Errors
/// Fails with `message` unless `holds` is true.
pub fn ensure(holds: bool, message: impl Into<String>) -> Check {
    if holds { Ok(()) } else { Err(Failure(message.into())) }
}

/// Checks that two values are equal.
///
/// # Errors
/// Fails with `what` and both values if they differ.
#[expect(clippy::needless_pass_by_value, reason = "literals are compared in every other line")]
pub fn same<A: PartialEq<E> + fmt::Debug, E: fmt::Debug>(
    what: &str,
    actual: A,
    expected: E,
) -> Check {
    if actual == expected {
        return Ok(());
    }
    Err(Failure(format!("{what}: expected {expected:?}, got {actual:?}")))
}

/// Encodes a JSON value as a payload.
pub fn json(value: &Value) -> Payload {
    Payload {
        content_type: "application/json".to_owned(),
        type_url: String::new(),
        data: value.to_string().into(),
    }
}

/// Parses a JSON payload.
///
/// # Errors
/// Fails if the payload is missing, has another content type, or is not valid JSON.
pub fn read_json(what: &str, payload: Option<&Payload>) -> Result<Value, Failure> {
    let payload = payload.ok_or_else(|| Failure(format!("{what}: there is no payload")))?;
    same(&format!("{what}: content type"), payload.content_type.as_str(), "application/json")?;
    same(&format!("{what}: type_url"), payload.type_url.as_str(), "")?;
    serde_json::from_slice(&payload.data)
        .map_err(|error| Failure::of(&format!("{what}: not JSON ({:?})", payload.data), error))
}
