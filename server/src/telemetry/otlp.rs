//! Sends spans and metrics to an OpenTelemetry collector. Data that cannot be delivered is dropped and counted, so
//! exporting never delays a call.

mod metrics;
mod response;
mod sender;
mod spans;

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use callboard_data_plane::insight::SampledTurn;
use callboard_types::limits;
use opentelemetry_proto::tonic::{
    collector::{metrics::v1::ExportMetricsServiceRequest, trace::v1::ExportTraceServiceRequest},
    common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value::Value},
    metrics::v1::{ResourceMetrics, ScopeMetrics},
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans},
};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::scrape::Scraper;
use crate::{
    VERSION,
    config::{Error, OtlpConfig, Signal},
    http_client,
};
use metrics::Exemplars;
use sender::Sender;

/// How long spans are collected into a batch.
const BATCH_DELAY: Duration = Duration::from_millis(250);
/// The maximum number of turns per request. Even with stack traces, a request stays below the 4 MiB that collectors
/// accept.
const BATCH_TURNS_MAX: usize = limits::SPANS_WAITING_MAX / 16;

/// Exports the signals (traces and metrics) that have an endpoint.
pub(crate) struct Exporter {
    traces: Option<Sender>,
    metrics: Option<Sender>,
    metrics_every: Duration,
    attributes: BTreeMap<String, String>,
}

/// The state shared by the trace and metric exports.
struct Source {
    resource: Resource,
    scope: InstrumentationScope,
    exemplars: Mutex<Exemplars>,
}

impl Exporter {
    /// Creates the exporter. Returns `None` if no signal is exported.
    pub(crate) fn new(config: &OtlpConfig) -> Result<Option<Self>, Error> {
        let traces = config.destination(Signal::Traces)?;
        let metrics = config.destination(Signal::Metrics)?;
        if traces.is_none() && metrics.is_none() {
            return Ok(None);
        }
        let web = http_client::client("otlp.ca", &config.ca).map_err(Error::Invalid)?;
        let mut attributes = config.attributes()?;
        attributes.insert("service.name".to_owned(), config.service_name.clone());
        attributes.entry("service.version".to_owned()).or_insert_with(|| VERSION.to_owned());
        Ok(Some(Self {
            traces: traces.map(|to| Sender::new(Signal::Traces, to, web.clone())),
            metrics: metrics.map(|to| Sender::new(Signal::Metrics, to, web)),
            metrics_every: Duration::from_millis(config.metrics_ms),
            attributes,
        }))
    }

    pub(crate) fn sends_traces(&self) -> bool {
        self.traces.is_some()
    }

    /// Runs until the token is cancelled and the pending spans are sent. `instance` must be unique among all clusters.
    pub(crate) async fn run(
        mut self,
        instance: String,
        turns: Option<mpsc::Receiver<SampledTurn>>,
        scraper: Scraper,
        stop: CancellationToken,
    ) {
        self.attributes.entry("service.instance.id".to_owned()).or_insert(instance);
        let attributes = self.attributes.iter().map(|(name, value)| text(name, value)).collect();
        let source = Source {
            resource: Resource { attributes, ..Resource::default() },
            scope: InstrumentationScope {
                name: "callboard".into(),
                version: VERSION.into(),
                ..Default::default()
            },
            exemplars: Mutex::default(),
        };
        // Export traces and metrics concurrently, so that retrying one export does not delay the other.
        let traces = async {
            if let Some((sender, turns)) = self.traces.zip(turns) {
                source.export_traces(sender, turns, &stop).await;
            }
        };
        let metrics = async {
            if let Some(sender) = self.metrics {
                stop.run_until_cancelled(source.export_metrics(
                    sender,
                    &scraper,
                    self.metrics_every,
                ))
                .await;
            }
        };
        tokio::join!(Box::pin(traces), Box::pin(metrics));
    }
}

impl Source {
    async fn export_traces(
        &self,
        mut sender: Sender,
        mut turns: mpsc::Receiver<SampledTurn>,
        stop: &CancellationToken,
    ) {
        let mut batch = Vec::new();
        loop {
            let count = tokio::select! {
                biased;
                () = stop.cancelled(), if !turns.is_closed() => {
                    turns.close();
                    continue;
                }
                count = turns.recv_many(&mut batch, BATCH_TURNS_MAX) => count,
            };
            if count == 0 {
                return;
            }
            batch.iter().for_each(|turn| self.exemplars().note(turn));
            let spans = batch.drain(..).flat_map(spans::of).collect();
            let scope_spans =
                vec![ScopeSpans { scope: Some(self.scope.clone()), spans, ..Default::default() }];
            let resource_spans = ResourceSpans {
                resource: Some(self.resource.clone()),
                scope_spans,
                ..Default::default()
            };
            sender
                .send(&ExportTraceServiceRequest { resource_spans: vec![resource_spans] }, count)
                .await;
            if turns.len() < BATCH_TURNS_MAX {
                stop.run_until_cancelled(tokio::time::sleep(BATCH_DELAY)).await;
            }
        }
    }

    async fn export_metrics(&self, mut sender: Sender, scraper: &Scraper, every: Duration) {
        let started = now_nanos();
        loop {
            tokio::time::sleep(every).await;
            let exemplars = std::mem::take(&mut *self.exemplars());
            let encode =
                move |snapshot| metrics::encode(&snapshot, (started, now_nanos()), &exemplars);
            let metrics = scraper.collect(encode).await;
            let scope_metrics = vec![ScopeMetrics {
                scope: Some(self.scope.clone()),
                metrics,
                ..Default::default()
            }];
            let resource_metrics = ResourceMetrics {
                resource: Some(self.resource.clone()),
                scope_metrics,
                ..Default::default()
            };
            sender
                .send(&ExportMetricsServiceRequest { resource_metrics: vec![resource_metrics] }, 1)
                .await;
        }
    }

    fn exemplars(&self) -> MutexGuard<'_, Exemplars> {
        self.exemplars.lock().unwrap_or_else(PoisonError::into_inner)
    }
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
