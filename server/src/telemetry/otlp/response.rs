//! Interprets a collector's response, by the section "OTLP/HTTP Response" of the OTLP specification.

use std::time::{Duration, UNIX_EPOCH};

use http::{
    HeaderMap, StatusCode,
    header::{CONTENT_TYPE, RETRY_AFTER},
};
use opentelemetry_proto::tonic::collector::{
    metrics::v1::ExportMetricsServiceResponse, trace::v1::ExportTraceServiceResponse,
};
use prost::Message as _;

use crate::config::Signal;

/// The maximum number of characters logged from a collector's message.
const MESSAGE_CHARS_MAX: usize = 500;

/// The result of one export request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Accepted,
    /// The collector accepted the request, but rejected some spans or data points, or sent a warning. The request must
    /// not be repeated.
    Partial {
        rejected: u64,
        message: String,
    },
    /// The request may be repeated, after the delay if the collector named one.
    Retryable {
        reason: String,
        delay: Option<Duration>,
    },
    /// The request must not be repeated.
    Refused {
        reason: String,
    },
}

impl Outcome {
    /// Classifies a response. `now` is the time since the Unix epoch.
    pub(super) fn of(
        signal: Signal,
        status: StatusCode,
        headers: &HeaderMap,
        body: &[u8],
        now: Duration,
    ) -> Self {
        if status.is_success() {
            return match partial_success(signal, body) {
                Some((rejected, message)) if rejected > 0 || !message.is_empty() => Self::Partial {
                    rejected: rejected.try_into().unwrap_or(0),
                    message: printable(&message),
                },
                _ => Self::Accepted,
            };
        }
        let reason = match error_message(headers, body) {
            message if message.is_empty() => format!("the collector responded with {status}"),
            message => format!("the collector responded with {status}: {message}"),
        };
        match status.as_u16() {
            429 | 502 | 503 | 504 => Self::Retryable { reason, delay: retry_after(headers, now) },
            _ => Self::Refused { reason },
        }
    }
}

fn partial_success(signal: Signal, body: &[u8]) -> Option<(i64, String)> {
    match signal {
        Signal::Traces => {
            let partial = ExportTraceServiceResponse::decode(body).ok()?.partial_success?;
            Some((partial.rejected_spans, partial.error_message))
        }
        Signal::Metrics => {
            let partial = ExportMetricsServiceResponse::decode(body).ok()?.partial_success?;
            Some((partial.rejected_data_points, partial.error_message))
        }
    }
}

/// Extracts the error message. Collectors send a `google.rpc.Status`, but proxies in front of them send text.
fn error_message(headers: &HeaderMap, body: &[u8]) -> String {
    let is_protobuf = headers
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/x-protobuf"));
    match tonic_types::Status::decode(body) {
        Ok(status) if is_protobuf => printable(&status.message),
        _ => printable(&String::from_utf8_lossy(body)),
    }
}

/// Parses `Retry-After`, which is a number of seconds or a date (RFC 9110, section 10.2.3).
fn retry_after(headers: &HeaderMap, now: Duration) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    text.parse().map(Duration::from_secs).ok().or_else(|| {
        let date = httpdate::parse_http_date(text).ok()?;
        Some(date.duration_since(UNIX_EPOCH).ok()?.saturating_sub(now))
    })
}

/// Reduces text to one short line, so that a collector's message cannot forge log lines.
fn printable(text: &str) -> String {
    let letters = text.trim().chars().take(MESSAGE_CHARS_MAX);
    letters.map(|letter| if letter.is_control() { ' ' } else { letter }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(status: u16, header: (&'static str, &str), body: &[u8]) -> Outcome {
        let headers = HeaderMap::from_iter([(
            http::HeaderName::from_static(header.0),
            header.1.parse().unwrap(),
        )]);
        Outcome::of(
            Signal::Traces,
            status.try_into().unwrap(),
            &headers,
            body,
            Duration::from_secs(60),
        )
    }

    #[test]
    fn only_four_statuses_are_retried_and_after_the_delay_that_the_collector_names() {
        let is_retried =
            |status: &u16| matches!(outcome(*status, ("a", "b"), b""), Outcome::Retryable { .. });
        assert_eq!((200..600).filter(is_retried).collect::<Vec<_>>(), [429, 502, 503, 504]);
        for (header, seconds) in [
            ("2", Some(2)),
            ("Thu, 01 Jan 1970 00:01:07 GMT", Some(7)),
            ("Thu, 01 Jan 1970 00:00:07 GMT", Some(0)),
            ("soon", None),
        ] {
            let Outcome::Retryable { delay, .. } = outcome(429, ("retry-after", header), b"")
            else {
                panic!("{header}")
            };
            assert_eq!(delay, seconds.map(Duration::from_secs), "{header}");
        }
    }

    #[test]
    fn the_message_of_an_error_is_kept_on_one_line() {
        let status = tonic_types::Status { message: "bad\nkey".into(), ..Default::default() };
        for (kind, body) in
            [("application/x-protobuf", &*status.encode_to_vec()), ("text/plain", b"bad\x1bkey\n")]
        {
            let reason = "the collector responded with 400 Bad Request: bad key".to_owned();
            assert_eq!(outcome(400, ("content-type", kind), body), Outcome::Refused { reason });
        }
    }
}
