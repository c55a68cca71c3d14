//! The requests to a schema registry.

use std::{fmt, time::Duration};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde::Deserialize;
use url::Url;

use crate::{
    error::{Error, Result, with_causes},
    policy::Policy,
    routing::RegistrySettings,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// The error codes for a missing subject, version and schema. A wrong URL gives the status 404 without them.
const NOT_FOUND: [u32; 3] = [40401, 40402, 40403];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Registered {
    pub(super) schema: String,
    pub(super) schema_type: Option<String>,
    pub(super) references: Option<Vec<Reference>>,
}

#[derive(PartialEq, Eq, Deserialize)]
pub(super) struct Reference {
    subject: String,
    version: i64,
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} of the subject {:?}", self.version, self.subject)
    }
}

#[derive(Deserialize)]
struct Failure {
    error_code: u32,
}

pub(super) struct Client {
    http: reqwest::Client,
    url: Url,
}

impl Client {
    pub(super) fn new(settings: &RegistrySettings, policy: &Policy) -> Result<Self> {
        Self::build(settings, policy)
            .map_err(|error| Error::Definition(format!("schema_registry: {error}")))
    }

    fn build(settings: &RegistrySettings, policy: &Policy) -> Result<Self> {
        let invalid = |text: &str| Error::Definition(text.into());
        let url = policy.url(&settings.url, &[("https", 443), ("http", 80)])?;
        if settings.tls.is_some() && url.scheme() != "https" {
            return Err(invalid("with `tls`, the url must start with https://"));
        }
        let credentials = match (&settings.username, &settings.password, &settings.bearer_token) {
            (None, None, None) => None,
            (Some(user), Some(password), None) => {
                let login = format!("{}:{}", policy.text(user)?, policy.secret(password)?);
                Some(format!("Basic {}", BASE64_STANDARD.encode(login)))
            }
            (None, None, Some(token)) => Some(format!("Bearer {}", policy.secret(token)?)),
            _ => {
                return Err(invalid(
                    "specify either `username` with `password`, or `bearer_token`",
                ));
            }
        };
        let mut headers = HeaderMap::new();
        let accept = "application/vnd.schemaregistry.v1+json, application/json";
        headers.insert(header::ACCEPT, HeaderValue::from_static(accept));
        if let Some(credentials) = credentials {
            let mut value = HeaderValue::try_from(credentials)
                .map_err(|_| invalid("bearer_token has a control character"))?;
            value.set_sensitive(true);
            headers.insert(header::AUTHORIZATION, value);
        }
        // A redirect or a proxy would lead to a host that the policy has not allowed.
        let http = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy()
            .tls_backend_preconfigured(
                settings.tls.clone().unwrap_or_default().client_config(policy)?,
            )
            .user_agent(concat!("callboard-connect/", env!("CARGO_PKG_VERSION")))
            .default_headers(headers)
            .timeout(REQUEST_TIMEOUT);
        Ok(Self { http: http.build().map_err(|error| invalid(&with_causes(&error)))?, url })
    }

    /// Not every registry has this path or lets every user read it, so most statuses prove nothing.
    pub(super) async fn check(&self) -> Result<()> {
        match self.get(&["schemas", "types"]).await? {
            (status @ StatusCode::UNAUTHORIZED, _) => Err(self.refused(status)),
            _ => Ok(()),
        }
    }

    pub(super) async fn by_id(&self, id: u32) -> Result<Option<Registered>> {
        self.schema(&["schemas", "ids", &id.to_string()]).await
    }

    pub(super) async fn by_reference(&self, reference: &Reference) -> Result<Option<Registered>> {
        self.schema(&["subjects", &reference.subject, "versions", &reference.version.to_string()])
            .await
    }

    async fn schema(&self, path: &[&str]) -> Result<Option<Registered>> {
        let (status, body) = self.get(path).await?;
        if status.is_success() {
            let schema = serde_json::from_slice(&body);
            return schema
                .map(Some)
                .map_err(|_| self.failed("the response is not a schema; check `url`"));
        }
        match serde_json::from_slice(&body) {
            Ok(Failure { error_code }) if NOT_FOUND.contains(&error_code) => Ok(None),
            _ => Err(self.refused(status)),
        }
    }

    async fn get(&self, path: &[&str]) -> Result<(StatusCode, Vec<u8>)> {
        let failed = |error: reqwest::Error| self.failed(&with_causes(&error.without_url()));
        let mut url = self.url.clone();
        url.path_segments_mut()
            .map_err(|()| self.failed("the url has no path"))?
            .pop_if_empty()
            .extend(path);
        let mut response = self.http.get(url).send().await.map_err(failed)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            body.extend_from_slice(&chunk);
            if body.len() > RESPONSE_BYTES_MAX {
                return Err(
                    self.failed(&format!("the response has more than {RESPONSE_BYTES_MAX} bytes"))
                );
            }
        }
        Ok((response.status(), body))
    }

    /// The body is not quoted, because it may repeat the credentials.
    fn refused(&self, status: StatusCode) -> Error {
        let advice = match status.as_u16() {
            401 | 403 => "; check the credentials",
            300..=499 if status != StatusCode::TOO_MANY_REQUESTS => "; check `url`",
            _ => "",
        };
        self.failed(&format!("it responded with {status}{advice}"))
    }

    fn failed(&self, cause: &str) -> Error {
        Error::Broker(format!(
            "cannot use the schema registry at {}: {cause}",
            self.url.authority()
        ))
    }
}
