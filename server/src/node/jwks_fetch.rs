//! Fetches the JWT issuer's public keys (JWKS) at startup, periodically, and when a token is signed with an unknown
//! key.

use std::{path::PathBuf, sync::Arc, time::Duration};

use callboard_transport::auth::jwt::{Issuer as Trusted, JwtVerifier};
use http_body_util::{BodyExt, Limited};

use crate::{
    config::AccessConfig,
    http_client::{self, HttpClient},
    node::{Error, config_error},
};

/// The interval between periodic fetches.
const REFRESH_INTERVAL: Duration = Duration::from_mins(10);
/// The minimum time between fetches. Without it, anyone could trigger fetches by sending tokens with unknown keys.
const PAUSE: Duration = Duration::from_secs(10);
/// The timeout of a request to the issuer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a response, in bytes.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// The maximum number of redirects per request.
const REDIRECTS_MAX: usize = 5;
/// The path of the OpenID Connect discovery document.
const DISCOVERY: &str = ".well-known/openid-configuration";

/// An issuer whose tokens the node accepts.
pub(super) struct Issuer {
    pub(super) tokens: Arc<JwtVerifier>,
    name: String,
    keys: Source,
}

/// The location of the issuer's keys.
enum Source {
    File(PathBuf),
    Url(HttpClient, String),
    Discovered(HttpClient),
}

/// Returns the configured issuer, if there is one.
pub(super) fn of(config: &AccessConfig, mcp_audience: &str) -> Result<Option<Issuer>, Error> {
    let name = config.jwt_issuer.clone();
    if name.is_empty() {
        return Ok(None);
    }
    let given = config.jwt_keys.as_str();
    let web = || http_client::client("access.jwt_ca", &config.jwt_ca).map_err(invalid);
    let keys = if given.is_empty() {
        require_https(&name)?;
        Source::Discovered(web()?)
    } else if given.contains("://") {
        require_https(given)?;
        Source::Url(web()?, given.to_owned())
    } else {
        Source::File(given.into())
    };
    let or_default =
        |given: &str, default: &str| if given.is_empty() { default } else { given }.to_owned();
    let trusted = Trusted {
        name: name.clone(),
        audience: config.jwt_audience.clone(),
        mcp_audience: mcp_audience.to_owned(),
        subject: or_default(&config.jwt_subject, "sub"),
        groups: or_default(&config.jwt_groups, "groups"),
    };
    Ok(Some(Issuer { tokens: Arc::new(JwtVerifier::new(trusted)), name, keys }))
}

fn invalid(text: String) -> Error {
    config_error(&crate::config::Error::Invalid(text))
}

/// Requires HTTPS, except on loopback. An attacker who could replace the keys in transit could forge tokens.
fn require_https(url: &str) -> Result<(), Error> {
    let uri: http::Uri = url.parse().map_err(|error| {
        invalid(format!("\"{}\" is not a valid issuer URL: {error}", url.escape_debug()))
    })?;
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback =
        host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
    if uri.scheme_str() == Some("https") || is_loopback {
        return Ok(());
    }
    Err(invalid(format!("the issuer's keys must be fetched over https://, not from {url}")))
}

impl Issuer {
    /// Refreshes the issuer's public keys for as long as the node runs.
    pub(super) async fn refresh_periodically(self) {
        loop {
            tokio::time::sleep(PAUSE).await;
            let _ = tokio::time::timeout(REFRESH_INTERVAL, self.tokens.key_missing()).await;
            self.refresh().await;
        }
    }

    /// Fetches the issuer's public keys again. Keeps the current keys if that fails.
    pub(super) async fn refresh(&self) {
        let issuer = &self.name;
        match self.fetch().await {
            Ok(0) => tracing::warn!(issuer, "the JWT issuer has no usable key"),
            Ok(keys) => tracing::debug!(issuer, keys, "fetched the JWT issuer's keys"),
            Err(error) => {
                tracing::warn!(
                    issuer,
                    error,
                    "failed to fetch the JWT issuer's keys; keeping the current keys"
                );
            }
        }
    }

    async fn fetch(&self) -> Result<usize, String> {
        let text = match &self.keys {
            Source::File(path) => {
                let bytes = tokio::fs::read(path).await;
                let bytes = bytes.map_err(|error| format!("{}: {error}", path.display()))?;
                callboard_types::text::decode(bytes)?
            }
            Source::Url(web, url) => get(web, url).await?,
            Source::Discovered(web) => {
                let at = format!("{}/{DISCOVERY}", self.name.trim_end_matches('/'));
                let document: serde_json::Value = serde_json::from_str(&get(web, &at).await?)
                    .map_err(|error| format!("{at}: {error}"))?;
                if let Some(discovered) = document["issuer"].as_str().filter(|it| *it != self.name)
                {
                    tracing::warn!(
                        configured = self.name,
                        discovered,
                        "the issuer name in the OpenID discovery document differs from access.jwt_issuer; tokens with \
                         the discovered name are rejected"
                    );
                }
                let keys =
                    document["jwks_uri"].as_str().ok_or_else(|| format!("{at} has no jwks_uri"))?;
                require_https(keys).map_err(|error| error.to_string())?;
                get(web, keys).await?
            }
        };
        self.tokens.set_keys(&text)
    }
}

async fn get(web: &HttpClient, url: &str) -> Result<String, String> {
    let fetched = tokio::time::timeout(TIMEOUT, follow_redirects(web, url)).await;
    let fetched = fetched.unwrap_or_else(|_| Err("the request timed out".into()));
    fetched.map_err(|error| format!("{url}: {}", http_client::with_causes(&*error)))
}

async fn follow_redirects(
    web: &HttpClient,
    url: &str,
) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    let mut url = url::Url::parse(url)?;
    for _ in 0..=REDIRECTS_MAX {
        let answer = web.get(url.as_str().parse()?).await?;
        let location = answer.headers().get(http::header::LOCATION);
        if let Some(location) = location.filter(|_| answer.status().is_redirection()) {
            let next = url.join(location.to_str()?)?;
            // Plain HTTP is allowed only for a loopback issuer, and only within the same origin.
            if next.scheme() != "https" && next.origin() != url.origin() {
                return Err(format!("it redirects to {next}, which is not https://").into());
            }
            url = next;
            continue;
        }
        if !answer.status().is_success() {
            return Err(answer.status().to_string().into());
        }
        let body = Limited::new(answer.into_body(), RESPONSE_BYTES_MAX).collect().await?;
        return Ok(String::from_utf8(body.to_bytes().to_vec())?);
    }
    Err(format!("more than {REDIRECTS_MAX} redirects").into())
}
