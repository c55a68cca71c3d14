use super::*;
use crate::config::{Loaded, load};

const COLLECTOR: (&str, &str) = (ENDPOINT, "http://c:4318/");
const OWN: (&str, &str) = ("CALLBOARD__OTLP__ENDPOINT", "https://own");
const HEADERS: (&str, &str) = ("OTEL_EXPORTER_OTLP_HEADERS", "key=Basic%20a2V5, x=1");

fn owned(env: &[(&str, &str)]) -> Vec<(String, String)> {
    env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn loaded(env: &[(&str, &str)]) -> Loaded {
    load(None, owned(env), &[]).expect("these variables never prevent a node from starting")
}

/// Returns the URL and the value of the header `key`, for traces and for metrics.
fn sent(env: &[(&str, &str)]) -> [String; 2] {
    let otlp = loaded(env).config.otlp;
    Signal::ALL.map(|signal| {
        let Some(to) = otlp.destination(signal).expect("valid") else { return String::new() };
        let key = to.headers.get("key").map_or("-", |key| key.to_str().expect("text"));
        format!("{} {key}", to.url)
    })
}

#[test]
fn each_signal_goes_to_its_endpoint_with_its_headers() {
    assert_eq!(
        sent(&[COLLECTOR, HEADERS]),
        ["http://c:4318/v1/traces Basic a2V5", "http://c:4318/v1/metrics Basic a2V5"]
    );
    assert_eq!(
        sent(&[(ENDPOINT, "http://c/v1/traces/")]),
        ["http://c/v1/traces -", "http://c/v1/metrics -"]
    );
    let metrics = ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", "http://m");
    assert_eq!(sent(&[metrics]), ["", "http://m/ -"]);
    let own_key = ("OTEL_EXPORTER_OTLP_METRICS_HEADERS", "key=m");
    assert_eq!(
        sent(&[COLLECTOR, HEADERS, metrics, own_key]),
        ["http://c:4318/v1/traces Basic a2V5", "http://m/ m"]
    );
    assert_eq!(
        sent(&[COLLECTOR, ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "grpc")]),
        ["", "http://c:4318/v1/metrics -"]
    );
    assert_eq!(sent(&[COLLECTOR, (metrics.0, "")]), sent(&[COLLECTOR]));
}

#[test]
fn the_nodes_own_collector_wins_and_never_gets_the_headers_of_another() {
    let metrics = ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", "http://m");
    assert_eq!(
        sent(&[OWN, COLLECTOR, HEADERS, metrics]),
        ["https://own/v1/traces -", "https://own/v1/metrics -"]
    );
    assert_eq!(sent(&[(OWN.0, ""), COLLECTOR, metrics]), ["", ""]);
}

#[test]
fn a_signal_that_is_turned_off_is_not_sent() {
    for collector in [COLLECTOR, OWN] {
        let is_sent = |more: &[_]| sent(&[&[collector], more].concat()).map(|url| !url.is_empty());
        assert_eq!(is_sent(&[("OTEL_TRACES_EXPORTER", "None")]), [false, true]);
        assert_eq!(
            is_sent(&[("OTEL_METRICS_EXPORTER", "none"), ("OTEL_METRIC_EXPORT_INTERVAL", "5")]),
            [true, false]
        );
        assert_eq!(is_sent(&[("OTEL_METRICS_EXPORTER", "prometheus")]), [true, false]);
        assert_eq!(is_sent(&[("OTEL_TRACES_EXPORTER", "console, otlp")]), [true, true]);
    }
    assert_eq!(sent(&[COLLECTOR, ("OTEL_SDK_DISABLED", "True\r")]), ["", ""]);
}

#[test]
fn the_service_is_named_by_the_setting_then_its_variable_then_the_attribute() {
    let env = [
        ("CALLBOARD__OTLP__SERVICE_NAME", "own"),
        ("OTEL_SERVICE_NAME", "variable"),
        ("OTEL_RESOURCE_ATTRIBUTES", "service.name=attribute,team=a%2Cb"),
    ];
    let names = [0, 1, 2, 3].map(|from| loaded(&env[from..]).config.otlp.service_name);
    assert_eq!(names, ["own", "variable", "attribute", "callboard"]);
    assert_eq!(loaded(&env).config.otlp.attributes().expect("valid")["team"], "a,b");
}

#[test]
fn each_variable_that_is_not_followed_is_named_in_one_warning() {
    for ignored in [
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json"),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", "absent.pem"),
        ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "c:4317"),
        ("OTEL_TRACES_SAMPLER", "always_on"),
        ("OTEL_TRACES_EXPORTER", "oltp"),
        ("OTEL_METRIC_EXPORT_INTERVAL", "1s"),
        ("OTEL_RESOURCE_ATTRIBUTES", "staging"),
    ] {
        let warnings = loaded(&[COLLECTOR, ignored]).warnings;
        assert!(
            matches!(&warnings[..], [one] if one.contains(ignored.0)),
            "{ignored:?}: {warnings:?}"
        );
    }
    assert_eq!(loaded(&[OWN, HEADERS]).warnings.len(), 1);
    let for_others = [
        COLLECTOR,
        HEADERS,
        ("OTEL_LOGS_EXPORTER", "none"),
        ("OTEL_EXPORTER_OTLP_LOGS_ENDPOINT", "x"),
    ];
    assert_eq!(loaded(&for_others).warnings, [""; 0]);
    assert_eq!(loaded(&[("OTEL_TRACES_SAMPLER", "always_on")]).warnings, [""; 0]);
}

#[test]
fn an_endpoint_that_cannot_be_used_is_explained() {
    for (env, why) in [
        (&[COLLECTOR, ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")][..], NO_GRPC),
        (&[(ENDPOINT, "localhost:4317")], BAD_URL),
        (&[COLLECTOR, (HEADERS.0, "key")], BAD_HEADERS),
    ] {
        assert_eq!(
            (otlp_endpoint_ignored(&owned(env)), sent(env)),
            (Some(why), Default::default())
        );
    }
}
