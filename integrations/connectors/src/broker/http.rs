//! The `http` sink: posts each event to one URL. The URL may be a secret, so errors name only its host.

mod request;

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use async_trait::async_trait;
use callboard_http::signature;
use http::{HeaderMap, header::RETRY_AFTER};
use parking_lot::Mutex;
use reqwest::{Client, Response, redirect};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls::ClientConfig};
use url::Url;

use self::request::{Settings, Target};
use super::{Connect, Context, Sink};
use crate::{
    error::{Error, Result, SendError, with_causes},
    event::Outgoing,
    policy::Policy,
    settings,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15);
const TIMEOUT_MAX: Duration = Duration::from_secs(120);

/// A response's body is read only so that the connection can be reused.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
const IDLE_CONNECTIONS_MAX: usize = 64;

struct HttpSink {
    client: Client,
    settings: Settings,
    policy: Arc<Policy>,
    target: Mutex<Arc<Target>>,
    timeout: Duration,
}

pub(super) fn sink(section: &Value, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
    let settings: Settings = settings::parse(section)?;
    let target = Arc::new(Target::new(&settings, cx.policy)?);
    let timeout = settings.timeout.map_or(DEFAULT_TIMEOUT, |span| span.0);
    if timeout > TIMEOUT_MAX {
        return Err(Error::Definition(format!("timeout: the maximum is {TIMEOUT_MAX:?}")));
    }
    if !settings.reject_statuses.iter().all(|status| (300..600).contains(status)) {
        return Err(Error::Definition("reject_statuses must be from 300 to 599".into()));
    }
    let tls = settings.tls.clone().unwrap_or_default().client_config(cx.policy)?;
    let policy = cx.policy.clone();
    Ok(Box::pin(async move {
        let probe = tokio::time::timeout(CONNECT_TIMEOUT, probe(&target.url, tls.clone())).await;
        probe.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|error| {
            Error::Broker(format!(
                "cannot connect to the HTTP endpoint {}: {error}",
                target.url.authority()
            ))
        })?;
        // A redirect or a proxy would lead to a host that the policy has not allowed.
        let client = Client::builder()
            .redirect(redirect::Policy::none())
            .no_proxy()
            .tls_backend_preconfigured(tls)
            .user_agent(concat!("callboard-connect/", env!("CARGO_PKG_VERSION")))
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(timeout)
            .build()
            .map_err(|error| Error::Broker(with_causes(&error)))?;
        Ok(Box::new(HttpSink { client, settings, policy, target: Mutex::new(target), timeout })
            as _)
    }))
}

/// Connects without sending a request, so that a wrong address or certificate is reported before the first event.
async fn probe(url: &Url, tls: ClientConfig) -> std::io::Result<()> {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let stream =
        TcpStream::connect((host, url.port_or_known_default().unwrap_or_default())).await?;
    if url.scheme() == "https" {
        let name = host.to_owned().try_into().map_err(std::io::Error::other)?;
        TlsConnector::from(Arc::new(tls)).connect(name, stream).await?;
    }
    Ok(())
}

#[async_trait]
impl Sink for HttpSink {
    async fn send(&self, event: &Outgoing) -> Result<(), SendError> {
        let target = self.target.lock().clone();
        let host = target.url.authority();
        let request = self.client.post(target.url.clone()).headers(target.headers(event)?);
        let mut response = request.body(event.payload.clone()).send().await.map_err(|error| {
            let error = error.without_url();
            let text =
                format!("the request to the HTTP endpoint {host} failed: {}", with_causes(&error));
            if error.is_connect() {
                SendError::Disconnected(text)
            } else {
                SendError::Retry(text, None)
            }
        })?;
        let mut bytes = 0;
        while bytes < RESPONSE_BYTES_MAX
            && let Ok(Some(chunk)) = response.chunk().await
        {
            bytes += chunk.len();
        }
        outcome(host, &response, &self.settings.reject_statuses)
    }

    /// Reads the secrets again, because a response of 401 does not make the sink reconnect.
    async fn check(&self) -> Result<()> {
        *self.target.lock() = Arc::new(Target::new(&self.settings, &self.policy)?);
        Ok(())
    }

    fn timeout(&self) -> Duration {
        // The request's own timeout must expire first, because it affects only one event.
        self.timeout + Duration::from_secs(1)
    }
}

/// Classifies a response. Its body is not quoted, because it may repeat the URL or the credentials.
fn outcome(host: &str, response: &Response, rejected: &[u16]) -> Result<(), SendError> {
    let text = || format!("the HTTP endpoint {host} responded with {}", response.status());
    let advice = match response.status().as_u16() {
        200..=299 => return Ok(()),
        status if rejected.contains(&status) => return Err(SendError::Rejected(text())),
        300..=399 => "; redirects are not followed, so set `url` to the final address",
        401 | 403 => "; check the credentials",
        404 => "; check `url`",
        // A receiver answers 409 to an idempotency key whose first request is still running.
        408 | 409 | 423 | 425 | 429 => "",
        400..=499 => return Err(SendError::Rejected(text())),
        _ => "",
    };
    Err(SendError::Retry(text() + advice, retry_after(response.headers())))
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let seconds = text.parse().ok().or_else(|| {
        let time = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
        time.as_secs().checked_sub(signature::unix_seconds())
    })?;
    (seconds > 0).then(|| Duration::from_secs(seconds))
}
