//! The node's Prometheus text as OTLP metrics of the same names: both ways tell the same, from one source.

use std::collections::HashMap;

use callboard_data_plane::insight::{Part, SampledTurn};
use callboard_types::limits;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Exemplar, Gauge, Histogram, HistogramDataPoint, Metric,
    NumberDataPoint, Sum, exemplar, metric::Data, number_data_point,
};

use super::{nanos, text};
use crate::telemetry::scrape::{TURN_COMMIT_SECONDS, TURN_HOST_SECONDS, TURN_WAIT_SECONDS};

type Labels = Vec<(String, String)>;

/// The slowest sampled turn of each histogram of turns, by its name and the values of its labels.
#[derive(Debug, Default)]
pub(super) struct Exemplars(HashMap<Vec<String>, (u64, Exemplar)>);

impl Exemplars {
    pub(super) fn note(&mut self, SampledTurn { ids, turn, .. }: &SampledTurn) {
        let Some(actor) = &turn.actor else { return };
        for (name, part, micros) in [
            (TURN_WAIT_SECONDS, Part::Wait, turn.wait_micros),
            (TURN_HOST_SECONDS, Part::Host, turn.host_micros),
            (TURN_COMMIT_SECONDS, Part::Commit, turn.commit_micros),
        ] {
            let series =
                [name, &actor.system, &actor.r#type, &turn.action].map(str::to_owned).to_vec();
            let is_slowest = match self.0.get(&series) {
                Some((slowest, _)) => micros > *slowest,
                None => self.0.len() < 3 * limits::ACTIONS_COUNTED_MAX,
            };
            // A turn without a commit has no span of one.
            if is_slowest && (micros > 0 || part != Part::Commit) {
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

    fn of(&self, name: &str, labels: &Labels) -> Vec<Exemplar> {
        let values = labels.iter().map(|(_, value)| value.clone());
        let series: Vec<String> = std::iter::once(name.to_owned()).chain(values).collect();
        self.0.get(&series).map(|(_, exemplar)| exemplar.clone()).into_iter().collect()
    }
}

/// The metrics of a text that this process wrote, counted from one time to another. Summaries are left out: OTLP has them
/// for old systems only.
pub(super) fn from_text(text: &str, times: (u64, u64), exemplars: &Exemplars) -> Vec<Metric> {
    let aggregation_temporality = AggregationTemporality::Cumulative.into();
    let (mut metrics, mut help) = (Vec::<Metric>::new(), "");
    // The buckets of a histogram come first, then its sum, then its count.
    let mut point = HistogramDataPoint::default();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            help = rest.split_once(' ').unwrap_or_default().1;
        } else if let Some((name, kind)) =
            line.strip_prefix("# TYPE ").and_then(|it| it.split_once(' '))
        {
            let data = match kind {
                "counter" => Some(Data::Sum(Sum {
                    aggregation_temporality,
                    is_monotonic: true,
                    ..Sum::default()
                })),
                "gauge" => Some(Data::Gauge(Gauge::default())),
                "histogram" => Some(Data::Histogram(Histogram {
                    aggregation_temporality,
                    ..Histogram::default()
                })),
                _ => None,
            };
            let description = std::mem::take(&mut help).to_owned();
            metrics.push(Metric { name: name.to_owned(), description, data, ..Metric::default() });
        } else if let (Some((name, labels, value)), Some(metric)) =
            (sample(line), metrics.last_mut())
        {
            match &mut metric.data {
                Some(Data::Sum(Sum { data_points, .. }) | Data::Gauge(Gauge { data_points })) => {
                    data_points.push(NumberDataPoint {
                        attributes: attributes(&labels),
                        start_time_unix_nano: times.0,
                        time_unix_nano: times.1,
                        value: Some(number_data_point::Value::AsDouble(value)),
                        ..NumberDataPoint::default()
                    });
                }
                Some(Data::Histogram(_)) if name.ends_with("_bucket") => {
                    add_bucket(&mut point, &labels, value);
                }
                Some(Data::Histogram(_)) if name.ends_with("_sum") => point.sum = Some(value),
                Some(Data::Histogram(histogram)) => {
                    histogram.data_points.push(HistogramDataPoint {
                        attributes: attributes(&labels),
                        start_time_unix_nano: times.0,
                        time_unix_nano: times.1,
                        exemplars: exemplars.of(&metric.name, &labels),
                        ..std::mem::take(&mut point)
                    });
                }
                _ => {}
            }
        }
    }
    metrics.retain(|metric| match &metric.data {
        Some(Data::Sum(Sum { data_points, .. }) | Data::Gauge(Gauge { data_points })) => {
            !data_points.is_empty()
        }
        Some(Data::Histogram(histogram)) => !histogram.data_points.is_empty(),
        _ => false,
    });
    metrics
}

fn attributes(labels: &Labels) -> Vec<opentelemetry_proto::tonic::common::v1::KeyValue> {
    labels.iter().map(|(name, value)| text(name, value)).collect()
}

fn add_bucket(point: &mut HistogramDataPoint, labels: &Labels, up_to: f64) {
    let bound =
        labels.iter().find(|(name, _)| name == "le").and_then(|(_, it)| it.parse::<f64>().ok());
    point.explicit_bounds.extend(bound.filter(|bound| bound.is_finite()));
    point.bucket_counts.push((up_to as u64).saturating_sub(point.count));
    point.count = up_to as u64;
}

/// A line like `name{label="value"} 1`.
fn sample(line: &str) -> Option<(&str, Labels, f64)> {
    let (series, value) = line.rsplit_once(' ')?;
    let (name, mut rest) = series.split_once('{').unwrap_or((series, ""));
    let mut labels = Labels::new();
    while let Some((label, quoted)) = rest.split_once("=\"") {
        let (mut letters, mut value) = (quoted.chars(), String::new());
        loop {
            match letters.next()? {
                '"' => break,
                '\\' => value.push(letters.next().map(|it| if it == 'n' { '\n' } else { it })?),
                letter => value.push(letter),
            }
        }
        labels.push((label.trim_start_matches(',').to_owned(), value));
        rest = letters.as_str();
    }
    Some((name, labels, value.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_no_longer_cumulative_and_labels_keep_their_text() {
        let said = r#"# HELP a_total Things
# TYPE a_total counter
a_total{reason="say \"no\", x=\"} \\ \n",b=""} 3

# TYPE none gauge
# TYPE t_seconds histogram
t_seconds_bucket{le="0.5"} 2
t_seconds_bucket{le="1"} 2
t_seconds_bucket{le="+Inf"} 5
t_seconds_sum 9.5
t_seconds_count 5
"#;
        let metrics = from_text(said, (1, 2), &Exemplars::default());
        let [Some(Data::Sum(sum)), Some(Data::Histogram(times))] =
            metrics.iter().map(|it| it.data.as_ref()).collect::<Vec<_>>()[..]
        else {
            panic!("{metrics:?}")
        };
        let labels = [text("reason", "say \"no\", x=\"} \\ \n"), text("b", "")];
        assert_eq!(sum.data_points[0].attributes, labels);
        assert_eq!([&metrics[0].description, &metrics[1].description], ["Things", ""]);
        let point = &times.data_points[0];
        assert_eq!(
            (&point.explicit_bounds, &point.bucket_counts),
            (&vec![0.5, 1.0], &vec![2, 0, 3])
        );
        assert_eq!((point.count, point.sum), (5, Some(9.5)));
    }
}
