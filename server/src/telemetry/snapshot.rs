//! A typed snapshot of all metrics. The Prometheus text and the OTLP export are both produced from it.

use std::collections::BTreeMap;

use prometheus::proto::{Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType};

/// The value of one series.
#[derive(Debug)]
pub(super) enum Value {
    Counter(u64),
    Gauge(f64),
    Histogram(Histogram),
}

/// The metric families of a node at one moment, by name. Every family has at least one series.
#[derive(Debug, Default)]
pub(crate) struct Snapshot(BTreeMap<String, MetricFamily>);

impl Snapshot {
    /// Adds one series. The first series of a name sets the family's type and help text.
    pub(super) fn add<'a>(
        &mut self,
        (name, help): (&str, &str),
        labels: impl IntoIterator<Item = (&'a str, &'a str)>,
        value: Value,
    ) {
        let mut series = Metric::from_label(labels.into_iter().map(label).collect());
        let kind = match value {
            Value::Counter(count) => {
                let mut counter = Counter::default();
                counter.set_value(count as f64);
                series.set_counter(counter);
                MetricType::COUNTER
            }
            Value::Gauge(level) => {
                let mut gauge = Gauge::default();
                gauge.set_value(level);
                series.set_gauge(gauge);
                MetricType::GAUGE
            }
            Value::Histogram(histogram) => {
                series.set_histogram(histogram);
                MetricType::HISTOGRAM
            }
        };
        let family = self.0.entry(name.to_owned()).or_insert_with(|| {
            let mut family = MetricFamily::default();
            family.set_name(name.to_owned());
            family.set_help(help.to_owned());
            family.set_field_type(kind);
            family
        });
        family.mut_metric().push(series);
    }

    pub(super) fn families(&self) -> impl Iterator<Item = &MetricFamily> {
        self.0.values()
    }

    pub(super) fn into_families(self) -> Vec<MetricFamily> {
        self.0.into_values().collect()
    }
}

fn label((name, value): (&str, &str)) -> LabelPair {
    let mut label = LabelPair::default();
    label.set_name(name.to_owned());
    label.set_value(value.to_owned());
    label
}
