//! Converts a snapshot of the metrics to OTLP, under the same names as in the Prometheus text.

use std::collections::HashMap;

use callboard_data_plane::insight::{SampledTurn, TurnPhase};
use callboard_types::limits;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Exemplar, Gauge, Histogram, HistogramDataPoint, Metric,
    NumberDataPoint, Sum, exemplar, metric::Data, number_data_point,
};
use prometheus::proto::{self, MetricFamily, MetricType};

use super::{nanos, text};
use crate::telemetry::{
    scrape::{TURN_COMMIT_SECONDS, TURN_HOST_SECONDS, TURN_WAIT_SECONDS},
    snapshot::Snapshot,
};

/// The slowest sampled turn of each turn histogram, keyed by the metric's name and label values.
#[derive(Debug, Default)]
pub(super) struct Exemplars(HashMap<Vec<String>, (u64, Exemplar)>);

impl Exemplars {
    /// Keeps the turn as the exemplar of each phase in which it is the slowest so far. The number of series is limited.
    pub(super) fn note(&mut self, SampledTurn { ids, turn, .. }: &SampledTurn) {
        let Some(actor) = &turn.actor else { return };
        for (name, part, micros) in [
            (TURN_WAIT_SECONDS, TurnPhase::Wait, turn.wait_micros),
            (TURN_HOST_SECONDS, TurnPhase::Host, turn.host_micros),
            (TURN_COMMIT_SECONDS, TurnPhase::Commit, turn.commit_micros),
        ] {
            let series =
                [name, &actor.system, &actor.r#type, &turn.action].map(str::to_owned).to_vec();
            let is_slowest = match self.0.get(&series) {
                Some((slowest, _)) => micros > *slowest,
                None => self.0.len() < 3 * limits::ACTIONS_COUNTED_MAX,
            };
            // A turn without a commit has no commit span.
            if is_slowest && (micros > 0 || part != TurnPhase::Commit) {
                let exemplar = Exemplar {
                    time_unix_nano: nanos(turn.arrived_at_micros),
                    trace_id: ids.trace.to_be_bytes().to_vec(),
                    span_id: ids.part(part).to_be_bytes().to_vec(),
                    value: Some(exemplar::Value::AsDouble(micros as f64 / 1e6)),
                    ..Exemplar::default()
                };
                self.0.insert(series, (micros, exemplar));
            }
        }
    }

    fn of(&self, name: &str, series: &proto::Metric) -> Vec<Exemplar> {
        let values = series.get_label().iter().map(proto::LabelPair::value);
        let key: Vec<String> = std::iter::once(name).chain(values).map(str::to_owned).collect();
        self.0.get(&key).map(|(_, exemplar)| exemplar.clone()).into_iter().collect()
    }
}

/// Converts the metrics. `period` is the start and the end of the time that they cover, in Unix nanoseconds.
pub(super) fn encode(
    snapshot: &Snapshot,
    period: (u64, u64),
    exemplars: &Exemplars,
) -> Vec<Metric> {
    let metrics = snapshot.families().map(|family| Metric {
        name: family.name().to_owned(),
        description: family.help().to_owned(),
        data: Some(data(family, period, exemplars)),
        ..Metric::default()
    });
    metrics.collect()
}

fn data(family: &MetricFamily, period: (u64, u64), exemplars: &Exemplars) -> Data {
    let aggregation_temporality = AggregationTemporality::Cumulative.into();
    let all_series = family.get_metric().iter();
    let number = |series: &proto::Metric, value: f64| NumberDataPoint {
        attributes: attributes(series),
        start_time_unix_nano: period.0,
        time_unix_nano: period.1,
        value: Some(number_data_point::Value::AsDouble(value)),
        ..NumberDataPoint::default()
    };
    match family.get_field_type() {
        MetricType::COUNTER => Data::Sum(Sum {
            data_points: all_series.map(|it| number(it, it.get_counter().get_value())).collect(),
            aggregation_temporality,
            is_monotonic: true,
        }),
        MetricType::HISTOGRAM => {
            let points = all_series.map(|series| HistogramDataPoint {
                attributes: attributes(series),
                start_time_unix_nano: period.0,
                time_unix_nano: period.1,
                exemplars: exemplars.of(family.name(), series),
                ..buckets(series.get_histogram())
            });
            Data::Histogram(Histogram { data_points: points.collect(), aggregation_temporality })
        }
        // A snapshot has no other types than these three.
        _ => Data::Gauge(Gauge {
            data_points: all_series.map(|it| number(it, it.get_gauge().get_value())).collect(),
        }),
    }
}

fn attributes(series: &proto::Metric) -> Vec<opentelemetry_proto::tonic::common::v1::KeyValue> {
    series.get_label().iter().map(|label| text(label.name(), label.value())).collect()
}

/// Converts Prometheus's cumulative buckets to OTLP's separate ones, including the overflow bucket.
fn buckets(histogram: &proto::Histogram) -> HistogramDataPoint {
    let buckets = histogram.get_bucket();
    let count = histogram.get_sample_count();
    let cumulative = buckets.iter().map(proto::Bucket::cumulative_count).chain([count]);
    let mut below = 0;
    let separate = cumulative.map(|it| it.saturating_sub(std::mem::replace(&mut below, it)));
    HistogramDataPoint {
        explicit_bounds: buckets.iter().map(proto::Bucket::upper_bound).collect(),
        bucket_counts: separate.collect(),
        count,
        sum: Some(histogram.get_sample_sum()),
        ..HistogramDataPoint::default()
    }
}

#[cfg(test)]
mod tests {
    use metrics::{counter, describe_counter, histogram};

    use super::*;
    use crate::telemetry::recorder::Recorder;

    #[test]
    fn buckets_are_not_cumulative_and_labels_keep_their_text() {
        let recorder = Recorder::new();
        let reason = "say \"no\", x=\"} \\ \n";
        metrics::with_local_recorder(&recorder, || {
            describe_counter!("a_total", "Things");
            counter!("a_total", "reason" => reason, "b" => "").increment(3);
            [1.0, 1.0, 3.0, 600.0].into_iter().for_each(|it| histogram!("batch").record(it));
        });
        let metrics = encode(&recorder.snapshot(), (1, 2), &Exemplars::default());
        let [Some(Data::Sum(sum)), Some(Data::Histogram(batch))] =
            metrics.iter().map(|it| it.data.as_ref()).collect::<Vec<_>>()[..]
        else {
            panic!("{metrics:?}")
        };
        assert_eq!(sum.data_points[0].attributes, [text("reason", reason), text("b", "")]);
        assert_eq!([&metrics[0].description, &metrics[1].description], ["Things", ""]);
        let point = &batch.data_points[0];
        assert_eq!(point.explicit_bounds[..3], [1.0, 2.0, 4.0]);
        assert_eq!(point.bucket_counts, [2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!((point.count, point.sum), (4, Some(605.0)));
    }
}
