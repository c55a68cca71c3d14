//! The keys of the issuer of tokens: fetched at start, now and then, and when a token comes that was signed with another.

use std::{path::PathBuf, sync::Arc, time::Duration};

use callboard_transport::door::tokens::{Issuer as Trusted, Tokens};
use http_body_util::{BodyExt, Limited};

use crate::{
    config::AccessConfig,
    node::{Error, settings},
    web::{self, Web},
};

/// How often the keys are fetched anew.
const EVERY: Duration = Duration::from_mins(10);
/// How long at least from one attempt to the next: strangers can send tokens with unknown keys as often as they like.
const PAUSE: Duration = Duration::from_secs(10);
/// How long the issuer may take.
const PATIENCE: Duration = Duration::from_secs(10);
/// Most bytes of an answer.
const ANSWER_BYTES_MAX: usize = 1024 * 1024;
/// Where an issuer says where its keys are.
const DISCOVERY: &str = ".well-known/openid-configuration";

/// An issuer whose tokens the node takes.
pub(super) struct Issuer {
    pub(super) tokens: Arc<Tokens>,
    name: String,
    keys: Source,
}

/// Where the keys are.
enum Source {
    File(PathBuf),
    Url(Web, String),
    Discovered(Web),
}

/// The issuer of the settings, if there is one.
pub(super) fn of(config: &AccessConfig) -> Result<Option<Issuer>, Error> {
    let name = config.jwt_issuer.clone();
    if name.is_empty() {
        return Ok(None);
    }
    let given = config.jwt_keys.as_str();
    let web = || web::client("access.jwt_ca", &config.jwt_ca).map_err(invalid);
    let keys = if given.is_empty() {
        check_private(&name)?;
        Source::Discovered(web()?)
    } else if given.contains("://") {
        check_private(given)?;
        Source::Url(web()?, given.to_owned())
    } else {
        Source::File(given.into())
    };
    let groups = if config.jwt_groups.is_empty() { "groups" } else { &config.jwt_groups };
    let audience = config.jwt_audience.clone();
    let trusted = Trusted { name: name.clone(), audience, groups: groups.to_owned() };
    Ok(Some(Issuer { tokens: Arc::new(Tokens::new(trusted)), name, keys }))
}

fn invalid(text: String) -> Error {
    settings(&crate::config::Error::Invalid(text))
}

/// Whoever can change keys on their way can sign tokens.
fn check_private(url: &str) -> Result<(), Error> {
    let uri: http::Uri = url.parse().map_err(|error| {
        invalid(format!("\"{}\" is no address of an issuer: {error}", url.escape_debug()))
    })?;
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let near =
        host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
    if uri.scheme_str() == Some("https") || near {
        return Ok(());
    }
    Err(invalid(format!("the keys of an issuer come over https:// only, and not from {url}")))
}

impl Issuer {
    /// Keeps the keys fresh.
    pub(super) async fn follow(self) {
        loop {
            tokio::time::sleep(PAUSE).await;
            let _ = tokio::time::timeout(EVERY, self.tokens.key_missing()).await;
            self.refresh().await;
        }
    }

    /// Reads the keys anew. Those that are known stay if that fails.
    pub(super) async fn refresh(&self) {
        let issuer = &self.name;
        match self.fetch().await {
            Ok(0) => tracing::warn!(issuer, "the issuer of tokens has no key that can be used"),
            Ok(keys) => tracing::debug!(issuer, keys, "the keys of the issuer are known"),
            Err(error) => {
                tracing::warn!(issuer, error, "its keys cannot be read; those that are known stay");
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
                let said: serde_json::Value = serde_json::from_str(&get(web, &at).await?)
                    .map_err(|error| format!("{at}: {error}"))?;
                let keys =
                    said["jwks_uri"].as_str().ok_or_else(|| format!("{at} names no jwks_uri"))?;
                check_private(keys).map_err(|error| error.to_string())?;
                get(web, keys).await?
            }
        };
        self.tokens.set_keys(&text)
    }
}

async fn get(web: &Web, url: &str) -> Result<String, String> {
    let fail = |error: &dyn std::fmt::Display| format!("{url}: {error}");
    let uri = url.parse().map_err(|error: http::uri::InvalidUri| fail(&error))?;
    let asked = async {
        let answer = web.get(uri).await.map_err(|error| fail(&error))?;
        if !answer.status().is_success() {
            return Err(fail(&answer.status()));
        }
        let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect().await;
        let body = body.map_err(|error| fail(&error))?.to_bytes();
        String::from_utf8(body.to_vec()).map_err(|error| fail(&error))
    };
    tokio::time::timeout(PATIENCE, asked).await.map_err(|_| fail(&"no answer in time"))?
}
