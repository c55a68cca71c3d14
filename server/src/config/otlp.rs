//! Where traces and metrics go: an OpenTelemetry collector, over OTLP/HTTP.

use std::path::PathBuf;

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

use super::{Error, Secret};

/// The collector of traces and metrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct OtlpConfig {
    /// The collector's OTLP/HTTP address, such as `http://localhost:4318`; `/v1/traces` and `/v1/metrics` are added. Empty
    /// sends nothing. `OTEL_EXPORTER_OTLP_ENDPOINT` counts if nothing else sets it.
    pub endpoint: String,
    /// Headers of each request, as `name=value,name=value` with percent-encoding. Printed as "redacted".
    /// `OTEL_EXPORTER_OTLP_HEADERS` counts if the endpoint comes from there too.
    pub headers: Secret,
    /// The CAs of the collector's certificate, in PEM; empty for those of the system.
    pub ca: PathBuf,
    /// The share of calls without a `traceparent` that begin a trace: 0 to 1, or `1%`. Other calls follow their own flag.
    pub sample: Share,
    /// How often metrics are sent, in milliseconds; 0 sends none.
    pub metrics_ms: u64,
    /// The node's `service.name`.
    pub service_name: String,
}

impl Default for OtlpConfig {
    fn default() -> Self {
        Self {
            endpoint: String::new(),
            headers: Secret::default(),
            ca: PathBuf::new(),
            sample: Share(0.01),
            metrics_ms: 60_000,
            service_name: "callboard".to_owned(),
        }
    }
}

/// A number from 0 to 1.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Said")]
pub struct Share(pub f64);

// None that is read is NaN.
impl Eq for Share {}

#[derive(Deserialize)]
#[serde(untagged)]
enum Said {
    Number(f64),
    Text(String),
}

impl TryFrom<Said> for Share {
    type Error = &'static str;

    fn try_from(said: Said) -> Result<Self, Self::Error> {
        let number = |text: &str| text.trim().parse::<f64>().ok();
        let share = match said {
            Said::Number(share) => Some(share),
            Said::Text(text) => match text.trim().strip_suffix('%') {
                Some(percent) => number(percent).map(|percent| percent / 100.0),
                None => number(&text),
            },
        };
        let share = share.filter(|share| (0.0..=1.0).contains(share));
        share.map(Self).ok_or("otlp.sample is a share from 0 to 1, such as 0.01, or one like 1%")
    }
}

impl OtlpConfig {
    /// The address without a path of a signal, and the headers; `None` if nothing is sent.
    pub(crate) fn collector(&self) -> Result<Option<(String, HeaderMap)>, Error> {
        let base = self.endpoint.trim().trim_end_matches('/');
        let base = base.trim_end_matches("/v1/traces").trim_end_matches("/v1/metrics");
        if base.is_empty() {
            return Ok(None);
        }
        if !is_endpoint(base) {
            let text = "otlp.endpoint must look like http://localhost:4318; credentials go into otlp.headers";
            return Err(Error::Invalid(text.to_owned()));
        }
        let header = |pair: &str| {
            let (name, value) = pair.split_once('=')?;
            let value: Vec<u8> = percent_decode_str(value.trim()).collect();
            Some((HeaderName::try_from(name.trim()).ok()?, HeaderValue::try_from(value).ok()?))
        };
        let pairs = self.headers.0.split(',').filter(|pair| !pair.trim().is_empty());
        let headers = pairs.map(header).collect::<Option<_>>();
        let wrong = || Error::Invalid("otlp.headers must be name=value,name=value".to_owned());
        Ok(Some((base.to_owned(), headers.ok_or_else(wrong)?)))
    }
}

fn is_endpoint(text: &str) -> bool {
    text.parse::<Uri>().is_ok_and(|uri| {
        matches!(uri.scheme_str(), Some("http" | "https"))
            && uri.authority().is_some_and(|at| !at.as_str().contains('@'))
            && uri.query().is_none()
    })
}

type Variable = (String, String);

/// The settings that OpenTelemetry's own variables stand for, each with its variable. They are set for all programs of a
/// machine: those that a node cannot follow are passed over, and never keep it from starting.
pub(super) fn standard(env: &[Variable]) -> Vec<(&'static str, &Variable)> {
    read_standard(env).unwrap_or_default()
}

/// Why a node cannot follow OpenTelemetry's own variables, if they name a collector.
#[must_use]
pub fn otlp_passed_over(env: &[Variable]) -> Option<&'static str> {
    read_standard(env).err()
}

fn read_standard(env: &[Variable]) -> Result<Vec<(&'static str, &Variable)>, &'static str> {
    let said = |name: &str| env.iter().find(|(known, _)| known == name);
    let is =
        |name, value: &str| said(name).is_some_and(|it| it.1.trim().eq_ignore_ascii_case(value));
    let (endpoint, headers) =
        (said("OTEL_EXPORTER_OTLP_ENDPOINT"), said("OTEL_EXPORTER_OTLP_HEADERS"));
    let text = |it: Option<&Variable>| it.map(|it| it.1.clone()).unwrap_or_default();
    let mut config = OtlpConfig { endpoint: text(endpoint), ..OtlpConfig::default() };
    match config.collector() {
        Ok(None) => return Ok(Vec::new()),
        _ if is("OTEL_SDK_DISABLED", "true") => return Ok(Vec::new()),
        _ if is("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc") => {
            return Err(
                "nodes speak OTLP over HTTP only; set otlp.endpoint to the collector's port 4318",
            );
        }
        Err(_) => return Err("it must look like http://localhost:4318"),
        Ok(Some(_)) => config.headers = Secret(text(headers)),
    }
    config.collector().map_err(|_| "OTEL_EXPORTER_OTLP_HEADERS must be name=value,name=value")?;
    let both = [("otlp.endpoint", endpoint), ("otlp.headers", headers)];
    Ok(both.into_iter().filter_map(|(key, variable)| Some((key, variable?))).collect())
}

#[cfg(test)]
mod tests {
    use crate::config::load;

    fn otlp(env: &[(&str, &str)]) -> Result<super::OtlpConfig, String> {
        let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        load(None, env, &[]).map(|loaded| loaded.config.otlp).map_err(|error| error.to_string())
    }

    #[test]
    fn a_share_is_a_fraction_or_has_a_percent_sign() {
        let share = |text| otlp(&[("CALLBOARD__OTLP__SAMPLE", text)]).map(|it| it.sample.0);
        assert_eq!([share("1"), share(" 0.25 "), share("50 %")], [Ok(1.0), Ok(0.25), Ok(0.5)]);
        for wrong in ["10", "-1", "NaN", "0,5", ""] {
            assert!(share(wrong).is_err_and(|text| text.contains("0 to 1")), "{wrong}");
        }
    }

    #[test]
    fn the_standard_variables_count_last_and_their_headers_go_to_their_collector_only() {
        let theirs = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://localhost:4318/v1/traces/");
        let headers = ("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Basic%20a2V5, x=1");
        let collector = |env: &[_]| otlp(env).expect("it starts").collector().expect("sound");
        let (base, sent) = collector(&[theirs, headers]).expect("it is on");
        assert_eq!((base.as_str(), sent.len()), ("http://localhost:4318", 2));
        assert_eq!(sent["authorization"], "Basic a2V5");
        let own = ("CALLBOARD__OTLP__ENDPOINT", "https://own.example");
        let (base, sent) = collector(&[own, theirs, headers]).expect("it is on");
        assert_eq!((base.as_str(), sent.len()), ("https://own.example", 0));
        assert_eq!(collector(&[theirs, ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")]), None);
        assert_eq!(collector(&[(theirs.0, "localhost:4317")]), None);
        let refused = otlp(&[(own.0, "http://me:secret@localhost")]).expect_err("it is refused");
        assert!(refused.contains("otlp.headers") && !refused.contains("secret"), "{refused}");
    }
}
