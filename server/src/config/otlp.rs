//! The `otlp` settings, which control the export of traces and metrics to an OpenTelemetry collector over OTLP/HTTP.

use std::{collections::BTreeMap, path::PathBuf};

use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

use super::{Error, Secret};

/// Settings for exporting traces and metrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct OtlpConfig {
    /// The collector's OTLP/HTTP base URL, such as `http://localhost:4318`. The node appends `/v1/traces` and
    /// `/v1/metrics`. If no endpoint is set, nothing is sent. Settings that are not set fall back to the standard
    /// `OTEL_` variables; see docs/monitoring.md.
    pub endpoint: String,
    /// The complete URL for traces. Overrides `endpoint`.
    pub traces_endpoint: String,
    /// The complete URL for metrics. Overrides `endpoint`.
    pub metrics_endpoint: String,
    /// Headers to send with each request, as `name=value,name=value` with percent-encoding. Printed settings show
    /// "redacted" in place of the value.
    pub headers: Secret,
    /// Headers for traces. Overrides `headers`. Printed settings show "redacted" in place of the value.
    pub traces_headers: Secret,
    /// Headers for metrics. Overrides `headers`. Printed settings show "redacted" in place of the value.
    pub metrics_headers: Secret,
    /// A PEM file with the CAs for verifying the collector's certificate. If empty, the operating system's CAs are
    /// used.
    pub ca: PathBuf,
    /// Whether to send traces.
    pub traces: bool,
    /// The fraction of calls to trace: a number from 0 to 1, or a percentage such as `1%`. It applies only to calls
    /// without a `traceparent`. A call with a `traceparent` is traced if its sampled flag is set.
    pub sample: Share,
    /// The interval between metric exports, in milliseconds. 0 disables the export of metrics.
    pub metrics_ms: u64,
    /// The node's `service.name` resource attribute.
    pub service_name: String,
    /// Additional resource attributes, as `name=value,name=value` with percent-encoding, for example
    /// `deployment.environment.name=staging`.
    pub resource_attributes: String,
}

impl Default for OtlpConfig {
    fn default() -> Self {
        Self {
            endpoint: String::new(),
            traces_endpoint: String::new(),
            metrics_endpoint: String::new(),
            headers: Secret::default(),
            traces_headers: Secret::default(),
            metrics_headers: Secret::default(),
            traces: true,
            ca: PathBuf::new(),
            sample: Share(0.01),
            metrics_ms: 60_000,
            service_name: "callboard".to_owned(),
            resource_attributes: String::new(),
        }
    }
}

/// A number from 0 to 1.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "NumberOrText")]
pub struct Share(pub f64);

// Parsing rejects NaN, so equality is reflexive.
impl Eq for Share {}

#[derive(Deserialize)]
#[serde(untagged)]
enum NumberOrText {
    Number(f64),
    Text(String),
}

impl TryFrom<NumberOrText> for Share {
    type Error = &'static str;

    fn try_from(given: NumberOrText) -> Result<Self, Self::Error> {
        let number = |text: &str| text.trim().parse::<f64>().ok();
        let share = match given {
            NumberOrText::Number(share) => Some(share),
            NumberOrText::Text(text) => match text.trim().strip_suffix('%') {
                Some(percent) => number(percent).map(|percent| percent / 100.0),
                None => number(&text),
            },
        };
        let share = share.filter(|share| (0.0..=1.0).contains(share));
        share.map(Self).ok_or(
            "otlp.sample must be a number from 0 to 1, such as 0.01, or a percentage such as 1%",
        )
    }
}

/// A kind of telemetry (traces or metrics), which OpenTelemetry calls a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    Traces,
    Metrics,
}

impl Signal {
    pub(crate) const ALL: [Self; 2] = [Self::Traces, Self::Metrics];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Traces => "traces",
            Self::Metrics => "metrics",
        }
    }
}

/// The URL and headers for one signal. It does not implement `Debug`, because the headers contain credentials.
pub(crate) struct Destination {
    pub(crate) url: Uri,
    pub(crate) headers: HeaderMap,
}

impl OtlpConfig {
    pub(super) fn check(&self) -> Result<(), Error> {
        Signal::ALL.into_iter().try_for_each(|signal| self.destination(signal).map(drop))?;
        self.attributes().map(drop)
    }

    /// Returns the destination of a signal, or `None` if the signal is not exported. Validates the settings in either case.
    pub(crate) fn destination(&self, signal: Signal) -> Result<Option<Destination>, Error> {
        let name = signal.name();
        let (own_url, own_headers, is_on) = match signal {
            Signal::Traces => (&self.traces_endpoint, &self.traces_headers, self.traces),
            Signal::Metrics => (&self.metrics_endpoint, &self.metrics_headers, self.metrics_ms > 0),
        };
        let base = self.endpoint.trim().trim_end_matches('/');
        let base = base.trim_end_matches("/v1/traces").trim_end_matches("/v1/metrics");
        let (url_setting, url) = match (own_url.trim(), base) {
            ("", "") => return Ok(None),
            ("", base) => ("endpoint".to_owned(), format!("{base}/v1/{name}")),
            (url, _) => (format!("{name}_endpoint"), url.to_owned()),
        };
        let url = parse_url(&url).ok_or_else(|| {
            Error::Invalid(format!(
                "otlp.{url_setting} must be a URL such as http://localhost:4318; put credentials in otlp.headers"
            ))
        })?;
        let (headers_setting, headers) = match own_headers.0.trim() {
            "" => ("headers".to_owned(), self.headers.0.as_str()),
            own => (format!("{name}_headers"), own),
        };
        let headers = parse_headers(headers).ok_or_else(|| malformed(&headers_setting))?;
        Ok(is_on.then_some(Destination { url, headers }))
    }

    /// Returns the decoded `resource_attributes`.
    pub(crate) fn attributes(&self) -> Result<BTreeMap<String, String>, Error> {
        parse_attributes(&self.resource_attributes).ok_or_else(|| malformed("resource_attributes"))
    }
}

fn malformed(key: &str) -> Error {
    Error::Invalid(format!("otlp.{key} must be name=value,name=value"))
}

pub(super) fn parse_url(text: &str) -> Option<Uri> {
    text.parse::<Uri>().ok().filter(|uri| {
        matches!(uri.scheme_str(), Some("http" | "https"))
            && uri.authority().is_some_and(|at| !at.as_str().contains('@'))
            && uri.query().is_none()
    })
}

pub(super) fn parse_headers(text: &str) -> Option<HeaderMap> {
    let header = |(name, value): (&str, &str)| {
        let value: Vec<u8> = percent_decode_str(value).collect();
        Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?))
    };
    pairs(text).map(|pair| header(pair?)).collect()
}

pub(super) fn parse_attributes(text: &str) -> Option<BTreeMap<String, String>> {
    let decode = |text: &str| Some(percent_decode_str(text).decode_utf8().ok()?.into_owned());
    pairs(text)
        .map(|pair| pair.and_then(|(name, value)| Some((decode(name)?, decode(value)?))))
        .collect()
}

/// Splits `name=value,name=value` into pairs. Yields `None` for a malformed pair.
fn pairs(text: &str) -> impl Iterator<Item = Option<(&str, &str)>> {
    text.split(',').filter(|pair| !pair.trim().is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=')?;
        Some((name.trim(), value.trim())).filter(|(name, _)| !name.is_empty())
    })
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
    fn credentials_in_an_endpoint_are_refused_and_not_shown() {
        for name in ["CALLBOARD__OTLP__ENDPOINT", "CALLBOARD__OTLP__METRICS_ENDPOINT"] {
            let refused = otlp(&[(name, "http://me:secret@localhost")]).expect_err("it is refused");
            assert!(refused.contains("otlp.headers") && !refused.contains("secret"), "{refused}");
        }
    }
}
