//! Converts the `tls` and `sasl` sections to the client's configuration.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use krafka::auth::{
    AuthConfig, ClientCredentials, CredentialProvider, OAuthBearerToken, OidcTokenProvider,
    TlsConfig,
};
use serde::Deserialize;
use tokio::{sync::Mutex, time::Instant};

use crate::{
    error::{Error, Result},
    policy::{Policy, SecretName, Text},
    tls::Tls,
};

/// The time limit of one request to a broker or to the token endpoint.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// krafka would request tokens without a pause if they are valid for less than 30 seconds.
const TOKEN_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The credentials of one client.
pub(super) struct Auth {
    pub(super) config: AuthConfig,
    _tokens: Option<Arc<OidcTokenProvider>>,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "mechanism")]
pub(super) enum Sasl {
    #[serde(rename = "PLAIN", alias = "plain")]
    Plain(Login),
    #[serde(rename = "SCRAM-SHA-256", alias = "scram-sha-256")]
    Scram256(Login),
    #[serde(rename = "SCRAM-SHA-512", alias = "scram-sha-512")]
    Scram512(Login),
    #[serde(rename = "OAUTHBEARER", alias = "oauthbearer")]
    OAuth(OAuth),
    #[cfg(feature = "msk")]
    #[serde(rename = "AWS_MSK_IAM", alias = "aws_msk_iam")]
    Iam(msk::Iam),
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Login {
    username: Text,
    password: SecretName,
}

/// The OAuth 2.0 client credentials grant.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OAuth {
    token_url: String,
    /// The certificates to trust for `token_url`.
    token_ca: Option<Text>,
    client_id: Text,
    client_secret: SecretName,
    scope: Option<String>,
    audience: Option<String>,
    #[serde(default)]
    extensions: BTreeMap<String, String>,
}

pub(super) fn config(tls: Option<&Tls>, sasl: Option<&Sasl>, policy: &Policy) -> Result<Auth> {
    let mut tokens = None;
    let config = match sasl {
        None => AuthConfig::plaintext(),
        Some(Sasl::Plain(login)) => login.config(AuthConfig::sasl_plain, policy)?,
        Some(Sasl::Scram256(login)) => login.config(AuthConfig::sasl_scram_sha256, policy)?,
        Some(Sasl::Scram512(login)) => login.config(AuthConfig::sasl_scram_sha512, policy)?,
        Some(Sasl::OAuth(oauth)) => AuthConfig::sasl_oauthbearer_provider(Tokens {
            provider: Arc::downgrade(tokens.insert(Arc::new(oauth.provider(policy)?))),
            next_request: Instant::now().into(),
        }),
        #[cfg(feature = "msk")]
        Some(Sasl::Iam(iam)) => iam.config(policy)?.with_tls(TlsConfig::new().with_native_roots()),
    };
    let config = match tls {
        Some(tls) => config.with_tls(tls_config(tls, policy)?),
        None => config,
    };
    Ok(Auth { config, _tokens: tokens })
}

fn tls_config(tls: &Tls, policy: &Policy) -> Result<TlsConfig> {
    // krafka takes only PEM text. This call validates it with the same errors as for other brokers.
    tls.client_config(policy)?;
    let config = match &tls.ca {
        Some(ca) => TlsConfig::new().with_ca_cert_pem(policy.text(ca)?),
        None => TlsConfig::new().with_native_roots(),
    };
    let (Some(certificate), Some(key)) = (&tls.certificate, &tls.key) else { return Ok(config) };
    Ok(config.with_client_cert_pem(policy.text(certificate)?, policy.secret(key)?.into_bytes()))
}

impl Login {
    fn config(
        &self,
        mechanism: fn(String, String) -> AuthConfig,
        policy: &Policy,
    ) -> Result<AuthConfig> {
        let username = policy.text(&self.username)?;
        let password = policy.secret(&self.password)?;
        // NUL separates the fields of a PLAIN message.
        if username.is_empty() || username.contains('\0') || password.contains('\0') {
            return Err(Error::Definition(
                "sasl.username and sasl.password must not be empty or contain NUL characters"
                    .into(),
            ));
        }
        Ok(mechanism(username, password))
    }
}

impl OAuth {
    fn provider(&self, policy: &Policy) -> Result<OidcTokenProvider> {
        // The provider follows no redirects, so this is the only host that it contacts.
        let url = policy
            .url(&self.token_url, &[("https", 443)])
            .map_err(|error| Error::Definition(format!("sasl.token_url: {error}")))?;
        let id = policy.text(&self.client_id)?;
        let secret = policy.secret(&self.client_secret)?;
        let mut builder = OidcTokenProvider::builder(url)
            .credentials(ClientCredentials::secret(id, secret))
            .request_timeout(REQUEST_TIMEOUT);
        builder = match &self.token_ca {
            Some(ca) => builder.ca_cert_pem(policy.text(ca)?),
            None => builder.native_roots(),
        };
        for (name, value) in [("scope", &self.scope), ("audience", &self.audience)] {
            if let Some(value) = value {
                builder = builder.form_parameter(name, value);
            }
        }
        for (name, value) in &self.extensions {
            builder = builder.sasl_extension(name, value);
        }
        builder.build().map_err(|error| Error::Definition(format!("sasl: {error}")))
    }
}

/// Requests tokens only while the [`Auth`] exists, because krafka never stops the task that renews them.
struct Tokens {
    provider: Weak<OidcTokenProvider>,
    next_request: Mutex<Instant>,
}

impl CredentialProvider<OAuthBearerToken> for Tokens {
    async fn credentials(&self) -> krafka::Result<OAuthBearerToken> {
        let mut next_request = self.next_request.lock().await;
        tokio::time::sleep_until(*next_request).await;
        *next_request = Instant::now() + TOKEN_INTERVAL_MIN;
        match self.provider.upgrade() {
            Some(provider) => Box::pin(provider.credentials()).await,
            None => std::future::pending().await,
        }
    }
}

#[cfg(feature = "msk")]
mod msk {
    use aws_credential_types::provider::{ProvideCredentials as _, SharedCredentialsProvider};
    use krafka::{
        KrafkaError,
        auth::{AuthConfig, AwsMskIamCredentials},
    };

    use crate::{
        broker::aws,
        error::{Result, with_causes},
        policy::Policy,
    };

    #[derive(Debug, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    pub(crate) struct Iam {
        region: String,
        credentials: Option<aws::Credentials>,
    }

    impl Iam {
        pub(super) fn config(&self, policy: &Policy) -> Result<AuthConfig> {
            let provider = aws::provider(self.credentials.as_ref(), &self.region, policy)?;
            let region = self.region.clone();
            Ok(AuthConfig::aws_msk_iam_provider(move || load(provider.clone(), region.clone())))
        }
    }

    async fn load(
        provider: SharedCredentialsProvider,
        region: String,
    ) -> krafka::Result<AwsMskIamCredentials> {
        let credentials = provider.provide_credentials().await;
        let credentials = credentials.map_err(|error| KrafkaError::auth(with_causes(&error)))?;
        let keys = AwsMskIamCredentials::new(
            credentials.access_key_id(),
            credentials.secret_access_key(),
            region,
        );
        Ok(match credentials.session_token() {
            Some(token) => keys.with_session_token(token),
            None => keys,
        })
    }
}
