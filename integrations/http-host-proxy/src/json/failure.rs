//! The error object, which is the same in a turn's result and in the response to a nested call.

use std::{collections::BTreeMap, fmt};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard_proto::types::v1::{CallError, Retry};
use prost_types::Any;
use serde::{Deserialize, Deserializer, Serialize, de::Visitor};

use super::empty;
use crate::errors::{FAILED_PRECONDITION, INTERNAL, INVALID_ARGUMENT, NOT_FOUND};

/// The error of a turn or of a nested call.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields, expecting = "an object with a reason and a message")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Failure {
    kind: Option<FailureKind>,
    /// A stable identifier in UPPER_SNAKE_CASE.
    reason: Option<String>,
    /// A gRPC status code, from 1 to 16.
    code: Option<i32>,
    #[serde(default, deserialize_with = "lossy_text")]
    message: Option<String>,
    // The keys are sorted, so that a workflow's replay sees the same order.
    #[serde(default, deserialize_with = "empty::object")]
    metadata: Option<BTreeMap<String, String>>,
    #[serde(default, deserialize_with = "empty::list")]
    details: Option<Vec<Detail>>,
    /// True if the call should be retried.
    retry: Option<bool>,
    retry_after_ms: Option<u32>,
    /// Shown to operators, but never to callers.
    #[serde(default, deserialize_with = "lossy_text", skip_serializing_if = "Option::is_none")]
    pub(super) stack_trace: Option<String>,
}

/// Accepts half of a surrogate pair, which JavaScript leaves when it shortens a text.
fn lossy_text<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    struct Text;

    impl<'de> Visitor<'de> for Text {
        type Value = Option<String>;

        fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
            out.write_str("a string")
        }

        fn visit_none<E>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
            from.deserialize_bytes(self)
        }

        fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Self::Value, E> {
            Ok(Some(String::from_utf8_lossy(bytes).into_owned()))
        }
    }

    from.deserialize_option(Text)
}

/// A protobuf message that describes an error.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Detail {
    type_url: String,
    /// The encoded message, in base64.
    value: String,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum FailureKind {
    #[default]
    Declared,
    Exception,
    Platform,
}

impl TryFrom<Failure> for CallError {
    type Error = String;

    fn try_from(from: Failure) -> Result<Self, String> {
        let reason = from.reason.unwrap_or_else(|| "ACTION_ERROR".to_owned());
        let not_run = match reason.as_str() {
            "UNKNOWN_ACTION" => Some(NOT_FOUND),
            "INVALID_ARGUMENT_PAYLOAD" => Some(INVALID_ARGUMENT),
            "STATE_UNREADABLE" => Some(INTERNAL),
            _ => None,
        };
        // A declared error completes a one-way call, which would lose a call that was not run.
        let kind = from.kind.or(not_run.map(|_| FailureKind::Platform)).unwrap_or_default();
        let usual_code = if kind == FailureKind::Declared { FAILED_PRECONDITION } else { INTERNAL };
        let code = from.code.or(not_run).unwrap_or(usual_code);
        if !(1..=16).contains(&code) {
            return Err(format!(
                "`error.code` must be a gRPC status code from 1 to 16, not {code}"
            ));
        }
        let details = from.details.into_iter().flatten().map(|Detail { type_url, value }| {
            let value = BASE64_STANDARD
                .decode(value)
                .map_err(|_| "a `value` in `error.details` is not base64")?;
            Ok(Any { type_url, value })
        });
        Ok(Self {
            details: details.collect::<Result<_, String>>()?,
            code,
            reason,
            message: from.message.unwrap_or_default(),
            retry: if from.retry == Some(true) { Retry::Safe } else { Retry::Never }.into(),
            retry_after_ms: from.retry_after_ms.unwrap_or_default(),
            from_actor: kind != FailureKind::Platform,
            crashed: kind == FailureKind::Exception,
            metadata: from.metadata.into_iter().flatten().collect(),
            ..Self::default()
        })
    }
}

impl From<CallError> for Failure {
    fn from(from: CallError) -> Self {
        let kind = match (from.from_actor, from.crashed) {
            (false, _) => FailureKind::Platform,
            (true, false) => FailureKind::Declared,
            (true, true) => FailureKind::Exception,
        };
        let detail =
            |Any { type_url, value }| Detail { type_url, value: BASE64_STANDARD.encode(value) };
        Self {
            kind: Some(kind),
            // A repeated turn makes its nested calls with the same request ids, so both kinds of retry are safe.
            retry: Some(matches!(from.retry(), Retry::Safe | Retry::SameId)),
            details: Some(from.details.into_iter().map(detail).collect()),
            retry_after_ms: Some(from.retry_after_ms),
            reason: Some(from.reason),
            code: Some(from.code),
            message: Some(from.message),
            metadata: Some(from.metadata.into_iter().collect()),
            stack_trace: None,
        }
    }
}
