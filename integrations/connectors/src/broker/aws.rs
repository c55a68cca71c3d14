//! The AWS credentials that Amazon SQS and Amazon MSK share.

use std::time::Duration;

use aws_config::{
    BehaviorVersion, Region, default_provider::credentials::DefaultCredentialsChain,
    provider_config::ProviderConfig,
};
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider, future};
use aws_smithy_http_client::tls::{Provider, rustls_provider::CryptoMode};
use serde::Deserialize;
use tokio::{
    sync::{Mutex, OnceCell},
    time::Instant,
};

use crate::{
    error::{Error, Result},
    policy::{Policy, SecretName, Text},
};

/// The TLS implementation for requests to AWS.
pub(super) const TLS: Provider = Provider::Rustls(CryptoMode::Ring);

/// How long the process's credentials are reused. The Kafka client asks for them once per partition when it connects.
const REUSE_TIME: Duration = Duration::from_secs(30);

/// An access key.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Credentials {
    access_key_id: Text,
    secret_access_key: SecretName,
    /// Only temporary credentials have a token.
    session_token: Option<SecretName>,
}

/// Returns the given access key, or else the identity of this process. It uses no network until it is asked.
pub(super) fn provider(
    credentials: Option<&Credentials>,
    region: &str,
    policy: &Policy,
) -> Result<SharedCredentialsProvider> {
    // The region becomes part of the token service's host name.
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if region.is_empty() || !region.chars().all(is_plain) {
        return Err(Error::Definition(format!(
            "{region:?} is not an AWS region, such as eu-west-1"
        )));
    }
    let Some(credentials) = credentials else {
        policy.check_cloud_identity()?;
        let region = Region::new(region.to_owned());
        let identity = ProcessIdentity { region, chain: OnceCell::new(), recent: Mutex::default() };
        return Ok(SharedCredentialsProvider::new(identity));
    };
    let token = credentials.session_token.as_ref();
    Ok(SharedCredentialsProvider::new(aws_credential_types::Credentials::new(
        one_word("access_key_id", &policy.text(&credentials.access_key_id)?)?,
        one_word("secret_access_key", &policy.secret(&credentials.secret_access_key)?)?,
        token.map(|name| one_word("session_token", &policy.secret(name)?)).transpose()?,
        None,
        "definition",
    )))
}

/// Rejects text that cannot be part of a header, such as a whole credentials file.
fn one_word(field: &str, text: &str) -> Result<String> {
    let text = text.trim();
    if text.is_empty() || !text.chars().all(|c| c.is_ascii_graphic()) {
        return Err(Error::Definition(format!(
            "credentials.{field} must contain only the value, without spaces or line breaks"
        )));
    }
    Ok(text.to_owned())
}

/// The default credential chain of AWS: the environment, a profile, a web identity, the container, and the instance.
#[derive(Debug)]
struct ProcessIdentity {
    region: Region,
    chain: OnceCell<DefaultCredentialsChain>,
    recent: Mutex<Option<(Instant, aws_credential_types::Credentials)>>,
}

impl ProcessIdentity {
    async fn build_chain(&self) -> DefaultCredentialsChain {
        let client = aws_smithy_http_client::Builder::new().tls_provider(TLS).build_https();
        let config = ProviderConfig::without_region()
            .with_behavior_version(Some(BehaviorVersion::latest()))
            .with_http_client(client);
        let chain = DefaultCredentialsChain::builder().configure(config);
        chain.region(self.region.clone()).build().await
    }
}

impl ProvideCredentials for ProcessIdentity {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(async {
            let chain = self.chain.get_or_init(|| Box::pin(self.build_chain())).await;
            let mut recent = self.recent.lock().await;
            if let Some((_, keys)) = recent.as_ref().filter(|(time, _)| time.elapsed() < REUSE_TIME)
            {
                return Ok(keys.clone());
            }
            Ok(recent.insert((Instant::now(), chain.provide_credentials().await?)).1.clone())
        })
    }
}
