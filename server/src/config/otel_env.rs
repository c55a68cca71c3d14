//! Translates OpenTelemetry's standard `OTEL_*` variables into `otlp.*` settings.
//!
//! These variables are often set for every program on a machine. The node's own settings therefore take precedence, and
//! an unsupported variable causes a warning, never an error.

use std::collections::BTreeMap;

use callboard_transport::certificates::certificates;
use toml::Value;

use super::{
    OtlpConfig, Signal, env_file,
    otlp::{parse_attributes, parse_headers, parse_url},
};

const EXPORTER: &str = "OTEL_EXPORTER_OTLP_";
const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
/// The prefixes of variables that would affect a node's traces or metrics. Variables for logs and for specific
/// languages are not relevant.
const RELEVANT: [&str; 11] = [
    EXPORTER,
    "OTEL_ATTRIBUTE_",
    "OTEL_BSP_",
    "OTEL_CONFIG_FILE",
    "OTEL_EVENT_",
    "OTEL_EXPERIMENTAL_CONFIG_FILE",
    "OTEL_LINK_",
    "OTEL_METRIC",
    "OTEL_PROPAGATORS",
    "OTEL_SPAN_",
    "OTEL_TRACES_",
];
/// Values of `OTEL_TRACES_EXPORTER` and `OTEL_METRICS_EXPORTER` that select a destination other than an OTLP collector.
const OTHER_EXPORTERS: [&str; 6] =
    ["console", "logging", "otlp/stdout", "prometheus", "zipkin", "jaeger"];

const NO_GRPC: &str =
    "nodes support OTLP only over HTTP; set otlp.endpoint to the collector's port 4318";
const BAD_URL: &str = "it must look like http://localhost:4318";
const BAD_HEADERS: &str = "the OTEL_EXPORTER_OTLP headers must be name=value,name=value";

/// The settings and warnings that result from the variables.
#[derive(Default)]
pub(super) struct Translation {
    /// Each entry is a setting's key, the variable that sets it, and its value.
    pub(super) settings: Vec<(&'static str, String, Value)>,
    pub(super) warnings: Vec<String>,
    /// The reason why `OTEL_EXPORTER_OTLP_ENDPOINT` is ignored, if it is.
    endpoint_ignored: Option<&'static str>,
}

/// Returns the reason why a node would ignore `OTEL_EXPORTER_OTLP_ENDPOINT`. Returns `None` if the variable is usable
/// or not set.
#[must_use]
pub fn otlp_endpoint_ignored(env: &[(String, String)]) -> Option<&'static str> {
    read(env, &OtlpConfig::default(), &|_| false).endpoint_ignored
}

/// Translates the variables. `own` holds the node's own settings, and `is_set` reports whether the operator set a given
/// setting.
pub(super) fn read(
    env: &[(String, String)],
    own: &OtlpConfig,
    is_set: &dyn Fn(&str) -> bool,
) -> Translation {
    let cleaned = env.iter().map(|(name, value)| (name.as_str(), env_file::clean(value)));
    // The specification treats an empty variable as one that is not set.
    let variables = cleaned.filter(|(name, value)| name.starts_with("OTEL_") && !value.is_empty());
    let mut reader = Reader {
        variables: variables.collect(),
        read: Vec::new(),
        is_set,
        out: Translation::default(),
    };
    if reader.get("OTEL_SDK_DISABLED").and_then(env_file::boolean) == Some(true) {
        reader.variables.clear();
    }
    let mut is_sending = [&own.endpoint, &own.traces_endpoint, &own.metrics_endpoint]
        .iter()
        .any(|url| !url.is_empty());
    // If the node's own settings name a collector, ignore the headers in `OTEL_*` variables. Those headers contain
    // credentials for the collector in `OTEL_*`, which may be a different collector.
    if ["otlp.endpoint", "otlp.traces_endpoint", "otlp.metrics_endpoint"].into_iter().any(is_set) {
        reader.ignore_all(
            |name| name.starts_with(EXPORTER),
            "the node's own otlp settings specify the collector",
        );
    } else {
        is_sending = reader.collectors();
    }
    reader.exporters();
    reader.resource(own);
    reader.ignore_all(
        |name| name.starts_with("OTEL_TRACES_SAMPLER"),
        "use otlp.sample to configure sampling",
    );
    reader.ignore_all(
        |name| RELEVANT.iter().any(|prefix| name.starts_with(prefix)),
        "nodes do not support this variable",
    );
    if !is_sending {
        // Without a collector, the other variables must be meant for other programs, so do not warn about them.
        reader.out.warnings.retain(|warning| warning.contains("_ENDPOINT"));
        reader.out.warnings.retain(|_| !is_set("otlp.endpoint"));
    }
    reader.out
}

struct Reader<'a> {
    variables: BTreeMap<&'a str, &'a str>,
    /// The names of the variables that have already been handled.
    read: Vec<String>,
    is_set: &'a dyn Fn(&str) -> bool,
    out: Translation,
}

impl<'a> Reader<'a> {
    fn get(&mut self, name: &str) -> Option<&'a str> {
        self.read.push(name.to_owned());
        self.variables.get(name).copied()
    }

    /// Returns the name and value of a signal's exporter variable, falling back to the variable for all signals.
    fn option(&mut self, signal: Signal, option: &str) -> Option<(String, &'a str)> {
        let names = [
            format!("{EXPORTER}{}_{option}", signal.name().to_uppercase()),
            format!("{EXPORTER}{option}"),
        ];
        names.map(|name| self.get(&name).map(|value| (name, value))).into_iter().flatten().next()
    }

    /// Applies a setting, unless the operator or an earlier variable has already set it.
    fn set(&mut self, key: &'static str, variable: &str, value: impl Into<Value>) {
        if !(self.is_set)(key) && !self.out.settings.iter().any(|(known, ..)| *known == key) {
            self.out.settings.push((key, variable.to_owned(), value.into()));
        }
    }

    fn warn(&mut self, warning: String) {
        if !self.out.warnings.contains(&warning) {
            self.out.warnings.push(warning);
        }
    }

    fn ignore(&mut self, name: &str, why: &str) {
        self.read.push(name.to_owned());
        self.warn(format!("{name} is ignored: {why}"));
    }

    fn ignore_all(&mut self, matches: impl Fn(&str) -> bool, why: &str) {
        let is_unread =
            |name: &&str| !self.read.iter().any(|read| read == name) && !name.contains("_LOGS_");
        let names: Vec<&str> =
            self.variables.keys().copied().filter(is_unread).filter(|name| matches(name)).collect();
        for name in names {
            self.ignore(name, why);
        }
    }

    /// Applies the endpoints with their headers and CA. Returns true if any signal has a usable endpoint.
    fn collectors(&mut self) -> bool {
        let mut usable = Vec::new();
        let mut unusable = Vec::new();
        for signal in Signal::ALL {
            let Some((variable, url)) = self.option(signal, "ENDPOINT") else { continue };
            match self.unusable_reason(signal, url) {
                None => usable.push((signal, variable, url)),
                Some(why) => unusable.push((signal, variable, why)),
            }
        }
        for (signal, variable, why) in &unusable {
            if usable.is_empty() && variable == ENDPOINT {
                self.out.endpoint_ignored = Some(why);
            } else {
                self.warn(format!("no {} are sent to {variable}: {why}", signal.name()));
            }
        }
        for (signal, variable, url) in &usable {
            let (url_key, headers_key) = match signal {
                Signal::Traces => ("otlp.traces_endpoint", "otlp.traces_headers"),
                Signal::Metrics => ("otlp.metrics_endpoint", "otlp.metrics_headers"),
            };
            if variable != ENDPOINT {
                self.set(url_key, variable, *url);
            } else if unusable.is_empty() {
                self.set("otlp.endpoint", variable, *url);
            } else {
                // Set the endpoint for this signal only. `otlp.endpoint` would also enable the other signal, whose
                // variables are unusable.
                self.set(
                    url_key,
                    variable,
                    format!("{}/v1/{}", url.trim_end_matches('/'), signal.name()),
                );
            }
            if let Some((name, headers)) =
                self.option(*signal, "HEADERS").filter(|_| !(self.is_set)("otlp.headers"))
            {
                let is_general = name == format!("{EXPORTER}HEADERS");
                self.set(if is_general { "otlp.headers" } else { headers_key }, &name, headers);
            }
        }
        self.certificate();
        !usable.is_empty()
    }

    /// Returns the reason why a signal cannot be sent to its endpoint, if there is one.
    fn unusable_reason(&mut self, signal: Signal, url: &str) -> Option<&'static str> {
        match self.option(signal, "PROTOCOL") {
            Some((_, protocol)) if protocol.eq_ignore_ascii_case("grpc") => return Some(NO_GRPC),
            Some((name, protocol)) if !protocol.eq_ignore_ascii_case("http/protobuf") => {
                self.ignore(&name, "nodes always use http/protobuf");
            }
            _ => {}
        }
        let headers = self.option(signal, "HEADERS").map_or("", |(_, headers)| headers);
        match (parse_url(url), parse_headers(headers)) {
            (None, _) => Some(BAD_URL),
            (_, None) => Some(BAD_HEADERS),
            _ => None,
        }
    }

    fn certificate(&mut self) {
        let name = format!("{EXPORTER}CERTIFICATE");
        let Some(path) = self.get(&name) else { return };
        let pem = std::fs::read(path).map_err(|error| format!("cannot be read: {error}"));
        match pem.and_then(|pem| certificates(&pem)) {
            Ok(_) => self.set("otlp.ca", &name, path),
            Err(why) => self.ignore(&name, &format!("{path:?} {why}")),
        }
    }

    /// Disables the signals whose exporter is not OTLP, and applies the metrics export interval.
    fn exporters(&mut self) {
        for (name, key, off) in [
            ("OTEL_TRACES_EXPORTER", "otlp.traces", Value::Boolean(false)),
            ("OTEL_METRICS_EXPORTER", "otlp.metrics_ms", Value::Integer(0)),
        ] {
            let Some(list) = self.get(name).map(str::to_ascii_lowercase) else { continue };
            let has_exporter = |exporter: &str| list.split(',').any(|item| item.trim() == exporter);
            if has_exporter("otlp") {
                continue;
            }
            if (self.is_set)(key) {
                self.ignore(name, &format!("{key} is set"));
            } else if has_exporter("none") {
                self.set(key, name, off);
            } else if OTHER_EXPORTERS.into_iter().any(has_exporter) {
                self.warn(format!(
                    "{name} does not include otlp, so the node does not send this kind of telemetry"
                ));
                self.set(key, name, off);
            } else {
                self.ignore(name, "it must be otlp or none");
            }
        }
        let name = "OTEL_METRIC_EXPORT_INTERVAL";
        match self.get(name).map(str::parse::<u32>) {
            Some(Ok(millis @ 1..)) => self.set("otlp.metrics_ms", name, millis),
            Some(_) => self.ignore(name, "it must be a positive number of milliseconds"),
            None => {}
        }
    }

    fn resource(&mut self, own: &OtlpConfig) {
        let service_name = |text: &str| parse_attributes(text)?.remove("service.name");
        if service_name(&own.resource_attributes).is_some() {
            self.warn(
                "service.name in otlp.resource_attributes is ignored: set otlp.service_name"
                    .to_owned(),
            );
        }
        if let Some(service) = self.get("OTEL_SERVICE_NAME") {
            self.set("otlp.service_name", "OTEL_SERVICE_NAME", service);
        }
        let name = "OTEL_RESOURCE_ATTRIBUTES";
        let Some(attributes) = self.get(name) else { return };
        if parse_attributes(attributes).is_none() {
            return self.ignore(name, "it must be name=value,name=value");
        }
        self.set("otlp.resource_attributes", name, attributes);
        if let Some(service) = service_name(attributes) {
            self.set("otlp.service_name", name, service);
        }
    }
}

#[cfg(test)]
mod tests;
