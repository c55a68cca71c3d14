//! Amazon SQS: the settings, the client and its errors.

mod batcher;
mod message;
pub(super) mod sink;
pub(super) mod source;

use std::time::Duration;

use aws_sdk_sqs::{
    Client, Config,
    config::{
        BehaviorVersion, Region, SharedHttpClient, StalledStreamProtectionConfig,
        retry::RetryConfig, timeout::TimeoutConfig,
    },
    error::{ProvideErrorMetadata, SdkError},
    types::QueueAttributeName::ApproximateNumberOfMessages,
};
use aws_smithy_http_client::tls::{TlsContext, TrustStore};
use serde::Deserialize;
use tokio_rustls::rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};

use super::aws;
use crate::{
    error::{Error, Result, with_causes},
    policy::Policy,
    settings::Span,
    tls::Tls,
};

const SCHEMES: [(&str, u16); 2] = [("https", 443), ("http", 80)];
/// Single requests fail routinely, and reconnecting would abandon the messages of all other requests.
const ATTEMPTS_MAX: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(100);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit of a request with its retries. It exceeds the longest poll.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(28);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    queue_url: String,
    region: Option<String>,
    endpoint: Option<String>,
    credentials: Option<aws::Credentials>,
    tls: Option<Tls>,
    wait_time: Option<Span>,
    visibility_timeout: Option<Span>,
    base64: Option<bool>,
}

/// A client for one queue.
struct Connection {
    client: Client,
    url: String,
    name: String,
}

impl Connection {
    fn new(settings: &Settings, policy: &Policy) -> Result<Self> {
        let url = settings.queue_url.trim().trim_end_matches('/');
        let (host, name) = host_and_name(url).ok_or_else(|| {
            invalid("queue_url must be a URL such as https://sqs.REGION.amazonaws.com/ACCOUNT/NAME")
        })?;
        let endpoint = policy.url(settings.endpoint.as_deref().unwrap_or(url), &SCHEMES)?;
        let region = settings.region.as_deref().or_else(|| region_of(host));
        let region = region.ok_or_else(|| invalid("queue_url names no region; add `region`"))?;
        let credentials = aws::provider(settings.credentials.as_ref(), region, policy)?;
        let is_secure = endpoint.scheme() == "https";
        if !is_secure && (settings.tls.is_some() || settings.credentials.is_none()) {
            return Err(invalid("an http:// address needs `credentials`, and cannot have `tls`"));
        }
        let retries = RetryConfig::standard().with_max_attempts(ATTEMPTS_MAX);
        let timeouts = TimeoutConfig::builder().connect_timeout(CONNECT_TIMEOUT);
        let config = Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .region(Region::new(region.to_owned()))
            .endpoint_url(endpoint.origin().ascii_serialization())
            .credentials_provider(credentials)
            .http_client(http_client(is_secure, settings.tls.as_ref(), policy)?)
            .retry_config(retries.with_initial_backoff(RETRY_DELAY))
            .timeout_config(timeouts.operation_timeout(REQUEST_TIMEOUT).build())
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled());
        Ok(Self { client: Client::from_conf(config.build()), url: url.into(), name: name.into() })
    }

    /// Returns the approximate number of visible messages.
    async fn backlog(&self) -> Result<Option<u64>> {
        let request = self.client.get_queue_attributes().queue_url(&self.url);
        let response = Box::pin(request.attribute_names(ApproximateNumberOfMessages).send()).await;
        let response = response.map_err(|error| self.failure("GetQueueAttributes", &error))?;
        Ok(response.attributes.and_then(|all| all.get(&ApproximateNumberOfMessages)?.parse().ok()))
    }

    fn failure<E>(&self, action: &str, error: &SdkError<E>) -> Error
    where
        E: std::error::Error + ProvideErrorMetadata + 'static,
    {
        let code = error.code().unwrap_or_default();
        let code_contains = |parts: &[&str]| parts.iter().any(|part| code.contains(part));
        let message = error.message().unwrap_or_default();
        let status = error.raw_response().map(|response| response.status().as_u16());
        let has_throttling_code = code_contains(&["Throttl", "OverLimit"]);
        let cause = if code_contains(&["AccessDenied"]) {
            format!("the credentials lack a permission ({code}: {message})")
        } else if (matches!(status, Some(401 | 403)) && !has_throttling_code)
            || code_contains(&["Signature", "Token", "UnrecognizedClient", "InvalidSecurity"])
        {
            // The message is left out, because it quotes the signed request with its session token.
            format!(
                "the credentials were rejected ({code}); check the key, the region and the clock"
            )
        } else if code_contains(&["NonExistentQueue", "QueueDoesNotExist"]) {
            "the queue does not exist; create it, or correct queue_url".into()
        } else if code.is_empty() {
            with_causes(error)
        } else {
            format!("{code}: {message}")
        };
        let text = format!("{action} failed on the SQS queue {:?}: {cause}", self.name);
        if has_throttling_code || status == Some(429) {
            Error::Throttled(text)
        } else {
            Error::Broker(text)
        }
    }

    fn is_fifo(&self) -> bool {
        self.name.ends_with(".fifo")
    }
}

fn invalid(text: &str) -> Error {
    Error::Definition(text.into())
}

fn host_and_name(url: &str) -> Option<(&str, &str)> {
    let (host, path) = url.split_once("://")?.1.split_once('/')?;
    (!url.contains(['@', '?', '#'])).then_some((host, path.rsplit('/').next()?))
}

/// Finds the region in the host name of a public, FIPS, VPC or legacy endpoint.
fn region_of(host: &str) -> Option<&str> {
    let labels: Vec<_> = host.split('.').collect();
    labels.windows(3).find_map(|labels| match *labels {
        ["sqs" | "sqs-fips", region, _] | [region, "queue", "amazonaws"] => Some(region),
        _ => None,
    })
}

fn http_client(is_secure: bool, tls: Option<&Tls>, policy: &Policy) -> Result<SharedHttpClient> {
    let builder = aws_smithy_http_client::Builder::new();
    if !is_secure {
        return Ok(builder.build_http());
    }
    if tls.is_some_and(|tls| tls.certificate.is_some() || tls.key.is_some()) {
        return Err(invalid("SQS does not use client certificates; `tls` accepts only `ca`"));
    }
    let mut trusted = TrustStore::default();
    if let Some(ca) = tls.and_then(|tls| tls.ca.as_ref()) {
        let pem = policy.text(ca)?;
        // The client panics on a certificate that it cannot parse.
        let mut roots = RootCertStore::empty();
        let is_valid = CertificateDer::pem_slice_iter(pem.as_bytes())
            .all(|parsed| parsed.is_ok_and(|certificate| roots.add(certificate).is_ok()));
        if !is_valid || roots.is_empty() {
            return Err(invalid("tls.ca is not a PEM certificate"));
        }
        trusted = TrustStore::empty().with_pem_certificate(pem);
    }
    let context = TlsContext::builder().with_trust_store(trusted).build();
    let context = context.map_err(|error| invalid(&with_causes(&error)))?;
    Ok(builder.tls_provider(aws::TLS).tls_context(context).build_https())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_comes_from_each_form_of_queue_url() {
        for host in [
            "sqs.us-east-2.amazonaws.com",
            "sqs-fips.us-east-2.amazonaws.com",
            "vpce-1.sqs.us-east-2.vpce.amazonaws.com",
            "us-east-2.queue.amazonaws.com",
        ] {
            assert_eq!(region_of(host), Some("us-east-2"), "{host}");
        }
        assert_eq!(region_of("sqs.internal:9324"), None);
    }
}
