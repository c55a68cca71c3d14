//! Builds the URL and the headers of an HTTP sink's requests.

use std::collections::BTreeMap;

use callboard_http::signature;
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use ring::hmac;
use serde::Deserialize;
use url::Url;

use crate::{
    broker::webhook::{TRANSPORT_HEADERS, standard::Secrets},
    error::{Error, Result, SendError},
    event::{self, Outgoing},
    policy::{Policy, SecretName, Text},
    settings::Span,
    tls::Tls,
};

/// The ASCII characters that CloudEvents percent-encodes in headers.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');
const CREDENTIAL_HEADERS: [&str; 4] =
    ["authorization", "cookie", "proxy-authorization", "x-api-key"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    url: Text,
    #[serde(default)]
    headers: BTreeMap<String, Text>,
    bearer_token: Option<SecretName>,
    standard_webhooks: Option<Signing>,
    cloudevents: Option<CloudEvents>,
    pub(super) timeout: Option<Span>,
    #[serde(default)]
    pub(super) reject_statuses: Vec<u16>,
    pub(super) tls: Option<Tls>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Signing {
    key: Secrets,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct CloudEvents {
    source: String,
    r#type: String,
}

/// The settings of a sink with the current values of their secrets.
pub(super) struct Target {
    pub(super) url: Url,
    headers: HeaderMap,
    keys: Vec<hmac::Key>,
    cloudevents: Option<CloudEvents>,
}

impl Target {
    pub(super) fn new(settings: &Settings, policy: &Policy) -> Result<Self> {
        let url = policy.url(&policy.text(&settings.url)?, &[("https", 443), ("http", 80)])?;
        if settings.tls.is_some() && url.scheme() != "https" {
            return Err(Error::Definition("with `tls`, the url must start with https://".into()));
        }
        let cloudevents = settings.cloudevents.clone();
        if cloudevents.as_ref().is_some_and(|it| it.source.is_empty() || it.r#type.is_empty()) {
            return Err(Error::Definition(
                "cloudevents: `source` and `type` must not be empty".into(),
            ));
        }
        let mut headers = HeaderMap::new();
        for (name, value) in &settings.headers {
            if matches!(value, Text::Plain(_))
                && CREDENTIAL_HEADERS.contains(&name.to_lowercase().as_str())
            {
                return Err(Error::Definition(format!(
                    "headers.{name}: a definition must not contain a secret; refer to it as {{secret: NAME}}"
                )));
            }
            set(&mut headers, name, &policy.text(value)?).map_err(Error::Definition)?;
        }
        if let Some(token) = &settings.bearer_token {
            let value = format!("Bearer {}", policy.secret(token)?);
            set(&mut headers, "authorization", &value).map_err(Error::Definition)?;
        }
        headers.values_mut().for_each(|value| value.set_sensitive(true));
        let keys = settings.standard_webhooks.as_ref().map(|it| it.key.standard_keys(policy));
        Ok(Self { url, headers, keys: keys.transpose()?.unwrap_or_default(), cloudevents })
    }

    /// Returns the headers for an event. Metadata cannot replace the sink's own headers, except for `ce-type`.
    pub(super) fn headers(&self, event: &Outgoing) -> Result<HeaderMap, SendError> {
        let mut headers = HeaderMap::new();
        let mut add = |name: &str, value: &str| {
            let is_attribute = name.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("ce-"));
            let encoded = is_attribute.then(|| utf8_percent_encode(value, ESCAPED).to_string());
            set(&mut headers, name, encoded.as_deref().unwrap_or(value))
                .map_err(SendError::Rejected)
        };
        let (key, encoding) = event.key_headers(|key| header_value(key).is_some());
        let mut sink_headers = vec![
            ("idempotency-key", event.id.as_str()),
            (event::ID, &event.id),
            (signature::ID, &event.id),
            (event::KEY, &key),
            (event::KEY_ENCODING, encoding),
            ("content-type", &event.content_type),
        ];
        if let Some(CloudEvents { source, r#type }) = &self.cloudevents {
            add("ce-type", r#type)?;
            sink_headers.extend([
                ("ce-specversion", "1.0"),
                ("ce-id", &event.id),
                ("ce-source", source),
                ("ce-partitionkey", &event.key),
            ]);
        }
        for (name, value) in &event.headers {
            add(name, value)?;
        }
        for (name, value) in sink_headers.into_iter().filter(|(_, value)| !value.is_empty()) {
            add(name, value)?;
        }
        if !self.keys.is_empty() {
            let time = signature::unix_seconds().to_string();
            add(signature::TIMESTAMP, &time)?;
            add(
                signature::SIGNATURE,
                &signature::signatures(&self.keys, &event.id, &time, &event.payload),
            )?;
        }
        headers.extend(self.headers.clone());
        // The client omits the length of an empty body, and some servers then respond with 411.
        headers.insert(http::header::CONTENT_LENGTH, event.payload.len().into());
        Ok(headers)
    }
}

/// Returns `None` if HTTP would change the text.
fn header_value(text: &str) -> Option<HeaderValue> {
    HeaderValue::from_bytes(text.as_bytes()).ok().filter(|_| text.trim_ascii() == text)
}

fn set(headers: &mut HeaderMap, name: &str, value: &str) -> Result<(), String> {
    let problem = |cause: &str| format!("the HTTP header {name:?} {cause}");
    let name: HeaderName = name.parse().map_err(|_| problem("has an invalid name"))?;
    if TRANSPORT_HEADERS.contains(&name.as_str()) {
        return Err(problem("controls the connection, and cannot be set"));
    }
    let value = header_value(value).ok_or_else(|| {
        problem("cannot contain a control character, or start or end with a space")
    })?;
    headers.try_insert(name, value).map(drop).map_err(|_| problem("exceeds the number of headers"))
}
