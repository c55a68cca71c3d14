//! Sends spans and metrics to an OpenTelemetry collector. What it does not take is dropped and counted: nobody waits.

mod metrics;
mod spans;

use std::time::Duration;

use callboard_data_plane::{insight::SampledTurn, metrics::otlp_dropped};
use callboard_types::{NodeId, limits};
use http::{HeaderMap, Request, header::CONTENT_TYPE};
use http_body_util::{BodyExt as _, Full, Limited};
use opentelemetry_proto::tonic::{
    collector::{metrics::v1::ExportMetricsServiceRequest, trace::v1::ExportTraceServiceRequest},
    common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value::Value},
    metrics::v1::{ResourceMetrics, ScopeMetrics},
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans},
};
use prost::Message;
use tokio::{sync::mpsc, time::Instant};
use tokio_util::sync::CancellationToken;

use super::scrape::Scraper;
use crate::{
    VERSION,
    config::OtlpConfig,
    web::{self, Web},
};
use metrics::Exemplars;

/// How long spans wait for others to go with.
const GATHER: Duration = Duration::from_millis(250);
/// Turns of one request: with stack traces they stay below the 4 MiB that collectors take.
const BATCH_TURNS_MAX: usize = limits::SPANS_WAITING_MAX / 16;
/// How long the collector may take.
const PATIENCE: Duration = Duration::from_secs(10);
/// The pause before the one further attempt, which gets over a restart of the collector or a connection that it closed.
const PAUSE: Duration = Duration::from_millis(500);
/// Most bytes of an answer.
const ANSWER_BYTES_MAX: usize = 64 * 1_024;

/// The way to the collector.
pub(crate) struct Exporter {
    web: Web,
    base: String,
    headers: HeaderMap,
    service_name: String,
    metrics_every: Option<Duration>,
    /// The signals that it did not take when they were sent last: the log says so once.
    failing: Vec<&'static str>,
}

impl Exporter {
    /// `None` if the settings name no collector.
    pub(crate) fn new(config: &OtlpConfig) -> Result<Option<Self>, String> {
        let Some((base, headers)) = config.collector().map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        Ok(Some(Self {
            web: web::client("otlp.ca", &config.ca)?,
            base,
            headers,
            service_name: config.service_name.clone(),
            metrics_every: Some(Duration::from_millis(config.metrics_ms))
                .filter(|it| !it.is_zero()),
            failing: Vec::new(),
        }))
    }

    /// Runs until the token is cancelled and the spans that wait have left.
    pub(crate) async fn run(
        mut self,
        node: NodeId,
        mut turns: mpsc::Receiver<SampledTurn>,
        scraper: Scraper,
        stop: CancellationToken,
    ) {
        let attributes = vec![
            text("service.name", &self.service_name),
            text("service.version", VERSION),
            text("service.instance.id", &node.0.to_string()),
        ];
        let resource = Some(Resource { attributes, ..Resource::default() });
        let scope = InstrumentationScope {
            name: "callboard".into(),
            version: VERSION.into(),
            ..Default::default()
        };
        let (began, mut exemplars, mut batch) = (now_nanos(), Exemplars::default(), Vec::new());
        let mut metrics_at = self.metrics_every.map(|every| Instant::now() + every);
        loop {
            let metrics_due = tokio::time::sleep_until(metrics_at.unwrap_or_else(Instant::now));
            tokio::select! {
                biased;
                () = stop.cancelled(), if !turns.is_closed() => turns.close(),
                () = metrics_due, if metrics_at.is_some() && !stop.is_cancelled() => {
                    let (text, exemplars) = (scraper.text().await, std::mem::take(&mut exemplars));
                    let convert = move || metrics::from_text(&text, (began, now_nanos()), &exemplars);
                    let metrics = tokio::task::spawn_blocking(convert).await.unwrap_or_default();
                    let scope_metrics = vec![ScopeMetrics { scope: Some(scope.clone()), metrics, ..Default::default() }];
                    let all = ResourceMetrics { resource: resource.clone(), scope_metrics, ..Default::default() };
                    self.send("metrics", &ExportMetricsServiceRequest { resource_metrics: vec![all] }, 1).await;
                    metrics_at = self.metrics_every.map(|every| Instant::now() + every);
                }
                count = turns.recv_many(&mut batch, BATCH_TURNS_MAX) => {
                    if count == 0 {
                        return;
                    }
                    batch.iter().for_each(|turn| exemplars.note(turn));
                    let spans = batch.drain(..).flat_map(spans::of).collect();
                    let scope_spans = vec![ScopeSpans { scope: Some(scope.clone()), spans, ..Default::default() }];
                    let all = ResourceSpans { resource: resource.clone(), scope_spans, ..Default::default() };
                    self.send("traces", &ExportTraceServiceRequest { resource_spans: vec![all] }, count).await;
                    if turns.len() < BATCH_TURNS_MAX {
                        stop.run_until_cancelled(tokio::time::sleep(GATHER)).await;
                    }
                }
            }
        }
    }

    async fn send(&mut self, signal: &'static str, message: &impl Message, count: usize) {
        let body = Full::from(message.encode_to_vec());
        let was_failing = self.failing.contains(&signal);
        let mut sent = self.post(signal, body.clone()).await;
        if sent.is_err() && !was_failing {
            tokio::time::sleep(PAUSE).await;
            sent = self.post(signal, body).await;
        }
        self.failing.retain(|failing| *failing != signal);
        match sent {
            Ok(()) if was_failing => tracing::info!("the OTLP collector takes {signal} again"),
            Ok(()) => {}
            Err(error) => {
                otlp_dropped(signal, count);
                self.failing.push(signal);
                if !was_failing {
                    tracing::warn!(
                        collector = self.base,
                        error,
                        "{signal} are dropped until the collector takes them; it must speak OTLP/HTTP, mostly on port 4318"
                    );
                }
            }
        }
    }

    async fn post(&self, signal: &str, body: Full<bytes::Bytes>) -> Result<(), String> {
        let request = Request::post(format!("{}/v1/{signal}", self.base));
        let request = request.header(CONTENT_TYPE, "application/x-protobuf").body(body);
        let mut request = request.map_err(|error| error.to_string())?;
        request.headers_mut().extend(self.headers.clone());
        let asked = async {
            let answer = self.web.request(request).await.map_err(|error| with_causes(&error))?;
            let status = answer.status();
            // Read, so that the connection is kept.
            let _ = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
            if status.is_success() { Ok(()) } else { Err(format!("it answers {status}")) }
        };
        tokio::time::timeout(PATIENCE, asked).await.map_err(|_| "no answer in time")?
    }
}

fn with_causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

fn nanos(unix_micros: i64) -> u64 {
    u64::try_from(unix_micros).unwrap_or(0).saturating_mul(1_000)
}

fn now_nanos() -> u64 {
    nanos(callboard_types::Millis::now().0 * 1_000)
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}

fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.to_owned()))
}
