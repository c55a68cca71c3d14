//! Sends the export requests of one signal (traces or metrics). Retries failures, counts dropped data, and logs when
//! the outcome changes.

use std::{
    mem::{Discriminant, discriminant},
    time::Duration,
};

use bytes::Bytes;
use callboard_data_plane::metrics::otlp_dropped;
use http::{Method, Request, header::CONTENT_TYPE};
use http_body_util::{BodyExt as _, Full, Limited};
use prost::Message;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{now_nanos, response::Outcome};
use crate::{
    config::{Destination, Signal},
    http_client::HttpClient,
};

/// How long one export may take, including its retries.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest pause before a retry. With the timeout, it limits the number of attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
/// The longest pause before a retry, unless the collector requests a longer pause with `Retry-After`.
const BACKOFF_MAX: Duration = Duration::from_secs(4);
/// The longest `Retry-After` that is honoured, so that an excessive value cannot stop telemetry indefinitely.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(5);
/// The maximum number of bytes read from a response.
const RESPONSE_BYTES_MAX: usize = 64 * 1_024;

pub(super) struct Sender {
    signal: Signal,
    to: Destination,
    web: HttpClient,
    /// The earliest time of the next request. A collector's throttling also delays later exports.
    not_before: Instant,
    /// The kind of the previous outcome. Only changes are logged.
    previous: Discriminant<Outcome>,
}

impl Sender {
    pub(super) fn new(signal: Signal, to: Destination, web: HttpClient) -> Self {
        web.check_trust(&to.url);
        // Create the counter at 0 now. If it first appeared with a higher value, an alert on its rate would miss that
        // increase.
        otlp_dropped(signal.name(), 0);
        Self {
            signal,
            to,
            web,
            not_before: Instant::now(),
            previous: discriminant(&Outcome::Accepted),
        }
    }

    /// Exports a message that holds `count` turns or sets of metrics.
    pub(super) async fn send(&mut self, message: &impl Message, count: usize) {
        let outcome = self.deliver(message.encode_to_vec().into()).await;
        let dropped = match outcome {
            Outcome::Accepted => 0,
            Outcome::Partial { rejected, .. } => {
                u32::try_from(rejected).unwrap_or(u32::MAX) as usize
            }
            Outcome::Retryable { .. } | Outcome::Refused { .. } => count,
        };
        otlp_dropped(self.signal.name(), dropped);
        if std::mem::replace(&mut self.previous, discriminant(&outcome)) != discriminant(&outcome) {
            self.log(&outcome);
        }
    }

    async fn deliver(&mut self, body: Bytes) -> Outcome {
        let deadline = Instant::now() + EXPORT_TIMEOUT;
        let mut outcome = retryable("the collector requested a pause".to_owned());
        let mut backoff = BACKOFF_MIN;
        while self.not_before < deadline {
            sleep_until(self.not_before).await;
            let Ok(answered) = timeout_at(deadline, self.post(body.clone())).await else {
                return retryable(format!("no response within {} s", EXPORT_TIMEOUT.as_secs()));
            };
            outcome = answered;
            let Outcome::Retryable { delay, .. } = outcome else { break };
            // Jitter keeps the nodes of a cluster from retrying in step.
            let pause = delay.unwrap_or_else(|| backoff.mul_f64(rand::random_range(0.5..=1.0)));
            self.not_before = Instant::now() + pause.clamp(BACKOFF_MIN, RETRY_AFTER_MAX);
            backoff = BACKOFF_MAX.min(backoff * 2);
        }
        outcome
    }

    async fn post(&self, body: Bytes) -> Outcome {
        let mut request = Request::new(Full::new(body));
        (*request.method_mut(), *request.uri_mut()) = (Method::POST, self.to.url.clone());
        request
            .headers_mut()
            .insert(CONTENT_TYPE, http::HeaderValue::from_static("application/x-protobuf"));
        request.headers_mut().extend(self.to.headers.clone());
        let (head, body) = match self.web.request(request).await {
            Ok(response) => response.into_parts(),
            Err(error) => {
                return retryable(format!(
                    "{error}; the collector must support OTLP/HTTP, usually on port 4318"
                ));
            }
        };
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        let body = body.map(http_body_util::Collected::to_bytes).unwrap_or_default();
        Outcome::of(
            self.signal,
            head.status,
            &head.headers,
            &body,
            Duration::from_nanos(now_nanos()),
        )
    }

    fn log(&self, outcome: &Outcome) {
        let signal = self.signal.name();
        let collector = &self.to.url;
        match outcome {
            Outcome::Accepted => {
                tracing::info!(%collector, "the OTLP collector accepts all {signal} again");
            }
            Outcome::Partial { rejected, message } => {
                tracing::warn!(%collector, rejected, reason = message, "the OTLP collector reports a problem with some {signal}");
            }
            Outcome::Retryable { reason, .. } | Outcome::Refused { reason } => {
                tracing::warn!(%collector, error = reason, "{signal} are dropped until the OTLP collector accepts them");
            }
        }
    }
}

fn retryable(reason: String) -> Outcome {
    Outcome::Retryable { reason, delay: None }
}
