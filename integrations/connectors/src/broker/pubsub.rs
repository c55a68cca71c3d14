//! Google Cloud Pub/Sub: the connection to one topic or subscription, and its errors.

mod access;
pub(super) mod sink;
pub(super) mod source;

use std::time::Duration;

use gcloud_googleapis::iam::v1::{TestIamPermissionsRequest, iam_policy_client::IamPolicyClient};
use google_cloud_auth::credentials::{CacheableResource, Credentials};
use serde::Deserialize;
use tonic::{Code, Request, Response, Status, metadata::MetadataMap, transport::Channel};

use crate::{
    error::{Error, Result, with_causes},
    policy::SecretName,
    settings::Span,
    tls::Tls,
};

/// Single requests fail routinely, and reconnecting would abandon the messages of all other requests.
const ATTEMPTS_MAX: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The limit for obtaining a token. The library retries an unreachable token service for much longer.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    subscription: Option<String>,
    topic: Option<String>,
    credentials: Option<SecretName>,
    endpoint: Option<String>,
    emulator: Option<String>,
    tls: Option<Tls>,
    wait_time: Option<Span>,
    ordering: Option<bool>,
}

/// The full name of a topic or subscription.
struct Resource {
    /// `topic` or `subscription`.
    kind: &'static str,
    name: String,
}

impl Resource {
    fn parse(kind: &'static str, name: Option<&str>) -> Result<Self> {
        let name = name.unwrap_or_default().trim();
        let parts: Vec<_> = name.split('/').collect();
        match parts[..] {
            ["projects", _, kinds, _] if kinds == format!("{kind}s") && !parts.contains(&"") => {
                Ok(Self { kind, name: name.to_owned() })
            }
            _ => {
                Err(invalid(&format!("`{kind}` must have the form projects/PROJECT/{kind}s/NAME")))
            }
        }
    }
}

struct Connection {
    channel: Channel,
    /// `None` for an emulator.
    credentials: Option<Credentials>,
    resource: Resource,
}

impl Connection {
    /// Sends a request with the current token, and repeats it after a transient failure.
    async fn call<M: Clone, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        message: M,
        send: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<R, Status> {
        let mut attempt = 1;
        loop {
            let mut request = Request::new(message.clone());
            *request.metadata_mut() = self.metadata().await?;
            request.set_timeout(REQUEST_TIMEOUT);
            match send(self.channel.clone(), request).await {
                Err(status) if attempt < ATTEMPTS_MAX && is_transient(&status) => {
                    tokio::time::sleep(RETRY_DELAY * attempt).await;
                    attempt += 1;
                }
                result => return result.map(Response::into_inner),
            }
        }
    }

    async fn metadata(&self) -> Result<MetadataMap, Status> {
        let Some(credentials) = &self.credentials else { return Ok(MetadataMap::new()) };
        let headers = credentials.headers(http::Extensions::new());
        let mut metadata = match tokio::time::timeout(TOKEN_TIMEOUT, headers).await {
            Ok(Ok(CacheableResource::New { data, .. })) => MetadataMap::from_headers(data),
            Ok(Err(error)) => return Err(Status::unauthenticated(with_causes(&error))),
            _ => return Err(Status::unauthenticated("the token service did not respond")),
        };

        self.route_by(self.resource.kind, &mut metadata);
        Ok(metadata)
    }

    /// Adds the header by which Google routes a request. `field` is the request's field that names the resource.
    fn route_by(&self, field: &str, metadata: &mut MetadataMap) {
        let mut route = url::form_urlencoded::Serializer::new(String::new());
        let route = route.append_pair(field, &self.resource.name).finish();
        metadata.insert("x-goog-request-params", route.parse().expect("the text is URL-encoded"));
    }

    /// Checks that the resource can be used. The subscriber and publisher roles may not read it, so this tests the
    /// permission instead. Emulators have no permissions, and receive the request `read`.
    async fn check<R>(
        &self,
        permission: &str,
        read: impl Future<Output = Result<R, Status>>,
    ) -> Result<()> {
        let result = match self.credentials {
            None => read.await.map(drop),
            Some(_) => self.test_permission(permission).await,
        };
        match result {
            // Checks count against the administrator quota, which must not stop the flow of messages.
            Err(status) if status.code() == Code::ResourceExhausted => Ok(()),
            result => result.map_err(|status| self.failure("use", &status)),
        }
    }

    async fn test_permission(&self, permission: &str) -> Result<(), Status> {
        let resource = self.resource.name.clone();
        let message = TestIamPermissionsRequest { resource, permissions: vec![permission.into()] };
        let granted = self.call(message, |channel, mut request| async {
            self.route_by("resource", request.metadata_mut());
            IamPolicyClient::new(channel).test_iam_permissions(request).await
        });
        if granted.await?.permissions.is_empty() {
            return Err(Status::permission_denied(format!("{permission} is not granted")));
        }
        Ok(())
    }

    fn failure(&self, action: &str, status: &Status) -> Error {
        let Resource { kind, name } = &self.resource;
        let text = std::error::Error::source(status).map(with_causes);
        let text = text.unwrap_or_else(|| status.message().into());
        let role = if *kind == "topic" { "publisher" } else { "subscriber" };
        let cause = match status.code() {
            Code::Unauthenticated => {
                format!("the credentials do not work ({text}); check the key and the clock")
            }
            Code::PermissionDenied => format!(
                "the credentials lack a permission ({text}); check the name, and grant roles/pubsub.{role}"
            ),
            Code::NotFound => "it does not exist; create it, or correct the name".into(),
            code => format!("{code:?}: {text}"),
        };
        let text = format!("cannot {action} the Pub/Sub {kind} {name:?}: {cause}");
        if status.code() == Code::ResourceExhausted {
            Error::Throttled(text)
        } else {
            Error::Broker(text)
        }
    }
}

fn is_transient(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Internal | Code::Aborted | Code::Unknown)
}

fn invalid(text: &str) -> Error {
    Error::Definition(text.into())
}
