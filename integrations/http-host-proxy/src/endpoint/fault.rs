//! The ways in which a request to an endpoint can fail, and the errors that callers receive for them.

use std::time::Duration;

use callboard_proto::types::v1::{CallError, Retry};
use http::{
    HeaderMap, StatusCode,
    header::{LOCATION, RETRY_AFTER},
};

use super::HttpUrl;
use crate::errors::{DEADLINE_EXCEEDED, INTERNAL, UNAVAILABLE};

/// The delay before a retry, unless the endpoint specifies one, in seconds.
const RETRY_AFTER_DEFAULT_S: u32 = 1;
/// The longest delay that an endpoint can specify, in seconds.
const RETRY_AFTER_MAX_S: u32 = 3_600;

/// A failed request. The text completes a sentence that starts with the endpoint.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// The request was not sent.
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    #[error("closed the connection before its response was complete: {0}")]
    Closed(String),
    #[error("did not respond within {} ms", .0.as_millis())]
    TimedOut(Duration),
    #[error("responded with HTTP {status}")]
    Busy { status: StatusCode, retry_after_s: u32 },
    #[error("has been redeployed with another version, so the node chooses a host again")]
    Redeployed,
    /// The request did not reach the actors' code.
    #[error("{0}")]
    Misconfigured(String),
    #[error("{0}")]
    BadResponse(String),
}

impl Fault {
    /// Classifies a response whose status is not a success.
    pub(super) fn of_status(status: StatusCode, headers: &HeaderMap) -> Self {
        let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
        match status.as_u16() {
            408 | 429 | 502..=504 => {
                let seconds = header(RETRY_AFTER).and_then(|text| text.trim().parse().ok());
                let retry_after_s = seconds.unwrap_or(RETRY_AFTER_DEFAULT_S).min(RETRY_AFTER_MAX_S);
                Self::Busy { status, retry_after_s }
            }
            300..=399 => {
                let target = header(LOCATION).and_then(|text| text.split('?').next());
                Self::Misconfigured(format!(
                    "redirected the request to \"{:.200}\" (HTTP {status}); the proxy does not follow redirects, so \
                     give it the final URL",
                    target.unwrap_or_default()
                ))
            }
            401 | 403 => Self::Misconfigured(format!(
                "rejected the request's signature (HTTP {status}); check that the proxy and the endpoint have the \
                 same CALLBOARD_ENDPOINT_SECRET, and that their clocks are correct"
            )),
            404 | 405 => Self::Misconfigured(format!(
                "responded with HTTP {status}; check the URL's path, and that the endpoint accepts GET and POST there"
            )),
            _ => Self::BadResponse(format!("responded with HTTP {status}; see the endpoint's log")),
        }
    }

    /// Describes a body that is not the `expected` document.
    pub(crate) fn of_body(body: &[u8], expected: &str, cause: &dyn std::fmt::Display) -> Self {
        Self::BadResponse(match body.trim_ascii_start().first() {
            None => format!("responded with an empty body instead of {expected}"),
            Some(b'<') => format!("responded with HTML instead of {expected}"),
            Some(_) => format!("did not respond with {expected}: {:.400}", cause.to_string()),
        })
    }

    /// Returns a sentence that names the endpoint and the cause.
    pub(crate) fn describe(&self, url: &HttpUrl) -> String {
        format!("the endpoint {url} {self}")
    }

    /// Returns the error of the turn.
    pub(crate) fn into_error(self, url: &HttpUrl) -> CallError {
        let (code, reason, retry_after_s) = match self {
            Self::Unreachable(_) | Self::Closed(_) => {
                (UNAVAILABLE, "ENDPOINT_UNAVAILABLE", Some(RETRY_AFTER_DEFAULT_S))
            }
            Self::Busy { retry_after_s, .. } => {
                (UNAVAILABLE, "ENDPOINT_UNAVAILABLE", Some(retry_after_s))
            }
            Self::Redeployed => (UNAVAILABLE, "ENDPOINT_UNAVAILABLE", Some(0)),
            Self::Misconfigured(_) => {
                (UNAVAILABLE, "ENDPOINT_MISCONFIGURED", Some(RETRY_AFTER_DEFAULT_S))
            }
            // The timeout may be the caller's. A final error would be stored, and answer a retry that has more time.
            Self::TimedOut(_) => {
                (DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED", Some(RETRY_AFTER_DEFAULT_S))
            }
            Self::BadResponse(_) => (INTERNAL, "ENDPOINT_BAD_RESPONSE", None),
        };
        CallError {
            code,
            reason: reason.to_owned(),
            message: format!("{}. The actor's state is unchanged", self.describe(url)),
            retry: if retry_after_s.is_some() { Retry::Safe } else { Retry::Never }.into(),
            retry_after_ms: retry_after_s.unwrap_or_default() * 1_000,
            from_actor: true,
            crashed: true,
            ..CallError::default()
        }
    }
}
