//! The backend of the `metrics` macros. Unlike the usual Prometheus exporter, it can return its values as a [`Snapshot`].

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::Ordering},
};

use metrics::{
    Counter, Gauge, Histogram, HistogramFn, Key, KeyName, Metadata, SharedString, Unit,
    atomics::AtomicU64,
};
use metrics_util::registry::{Registry, Storage};
use prometheus::{HistogramOpts, core::Metric as _};

use super::snapshot::{Snapshot, Value};

/// The bucket bounds of duration histograms, in seconds. They range from a fast network round trip to a stuck disk.
const SECONDS: &[f64] = &[
    0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5,
    1.0, 5.0, 30.0,
];
/// The bucket bounds of count histograms.
const COUNTS: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0];

/// Stores every series in atomics, so that updating one takes no lock.
pub(crate) struct Recorder {
    registry: Registry<Key, Atomics>,
    help: Mutex<HashMap<String, SharedString>>,
}

struct Atomics;

struct Buckets(prometheus::Histogram);

impl HistogramFn for Buckets {
    fn record(&self, value: f64) {
        self.0.observe(value);
    }
}

impl Storage<Key> for Atomics {
    type Counter = Arc<AtomicU64>;
    /// Holds the bits of an `f64`.
    type Gauge = Arc<AtomicU64>;
    type Histogram = Arc<Buckets>;

    fn counter(&self, _: &Key) -> Self::Counter {
        Arc::default()
    }

    fn gauge(&self, _: &Key) -> Self::Gauge {
        Arc::default()
    }

    fn histogram(&self, key: &Key) -> Self::Histogram {
        let bounds = if key.name().ends_with("_seconds") { SECONDS } else { COUNTS };
        // The snapshot takes the name and the help text from the registry, so the two "unnamed" placeholders are never
        // shown.
        let options = HistogramOpts::new("unnamed", "unnamed").buckets(bounds.to_vec());
        Arc::new(Buckets(prometheus::Histogram::with_opts(options).expect("the bounds ascend")))
    }
}

impl Recorder {
    pub(super) fn new() -> Self {
        let texts = [callboard_transport::metrics::HELP, callboard_control_plane::metrics::HELP];
        let help = texts.concat().into_iter().map(|(name, text)| (name.to_owned(), text.into()));
        Self { registry: Registry::new(Atomics), help: Mutex::new(help.collect()) }
    }

    /// Returns the current value of every series.
    pub(super) fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        let help = self.help().clone();
        let mut add = |key: &Key, value| {
            let help = help.get(key.name()).map_or("", |text| text);
            snapshot.add((key.name(), help), key.labels().map(|it| (it.key(), it.value())), value);
        };
        for (key, counter) in self.registry.get_counter_handles() {
            add(&key, Value::Counter(counter.load(Ordering::Acquire)));
        }
        for (key, gauge) in self.registry.get_gauge_handles() {
            add(&key, Value::Gauge(f64::from_bits(gauge.load(Ordering::Acquire))));
        }
        for (key, buckets) in self.registry.get_histogram_handles() {
            add(&key, Value::Histogram(buckets.0.metric().get_histogram().clone()));
        }
        snapshot
    }

    fn help(&self) -> MutexGuard<'_, HashMap<String, SharedString>> {
        self.help.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn describe(&self, name: &KeyName, help: SharedString) {
        self.help().entry(name.as_str().to_owned()).or_insert(help);
    }
}

impl metrics::Recorder for Recorder {
    fn describe_counter(&self, name: KeyName, _: Option<Unit>, help: SharedString) {
        self.describe(&name, help);
    }

    fn describe_gauge(&self, name: KeyName, _: Option<Unit>, help: SharedString) {
        self.describe(&name, help);
    }

    fn describe_histogram(&self, name: KeyName, _: Option<Unit>, help: SharedString) {
        self.describe(&name, help);
    }

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        self.registry.get_or_create_counter(key, |it| Counter::from_arc(it.clone()))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        self.registry.get_or_create_gauge(key, |it| Gauge::from_arc(it.clone()))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        self.registry.get_or_create_histogram(key, |it| Histogram::from_arc(it.clone()))
    }
}

#[cfg(test)]
mod tests {
    use metrics::{counter, describe_counter, gauge, histogram};

    use super::*;

    #[test]
    fn recorded_values_appear_in_the_prometheus_text() {
        let recorder = Recorder::new();
        metrics::with_local_recorder(&recorder, || {
            describe_counter!("a_total", "Things");
            counter!("a_total", "reason" => "a \\\"b\"\n").increment(3);
            gauge!("level").set(1.5);
            histogram!("batch").record(3.0);
            histogram!("t_seconds").record(0.75);
        });
        let text = crate::telemetry::prometheus_text::encode(recorder.snapshot());
        for line in [
            "# HELP a_total Things",
            "# TYPE a_total counter",
            r#"a_total{reason="a \\\"b\"\n"} 3"#,
            "level 1.5",
            r#"batch_bucket{le="2"} 0"#,
            r#"batch_bucket{le="4"} 1"#,
            r#"t_seconds_bucket{le="0.5"} 0"#,
            r#"t_seconds_bucket{le="+Inf"} 1"#,
            "t_seconds_sum 0.75",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in:\n{text}");
        }
    }
}
