//! The `webhook` source: turns authenticated HTTP requests into events.

mod auth;
mod cloudevents;
pub(super) mod standard;

use bytes::Bytes;
use callboard_http::signature;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use serde_json::Value;

use self::auth::Authenticator;
use super::{Context, Received, Source, Webhook};
use crate::{
    error::Result,
    event::{self, Event, Header},
    settings,
};

/// The headers that describe the HTTP connection instead of the event.
pub(super) const TRANSPORT_HEADERS: [&str; 12] = [
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
/// Senders and proxies invent their own headers for credentials, so a name that contains one of these is not passed on.
const CONFIDENTIAL: [&str; 17] = [
    "access-key",
    "api-key",
    "api_key",
    "apikey",
    "assertion",
    "authentication",
    "authorization",
    "cookie",
    "credential",
    "hmac",
    "jwt",
    "oidc",
    "password",
    "secret",
    "signature",
    "subscription-key",
    "token",
];
/// These are confidential only as whole words, unlike in `author` and `assignee`.
const CONFIDENTIAL_WORDS: [&str; 2] = ["auth", "sig"];
const ID_HEADERS: [&str; 3] = [signature::ID, "idempotency-key", event::ID];
/// The limit for the headers that are passed on. Every event of a batch has a copy of them.
const HEADER_BYTES_MAX: usize = 16 << 10;

type Refusal = (StatusCode, String);

struct Endpoint {
    name: String,
    authenticator: Authenticator,
}

pub(super) fn source(section: &Value, cx: Context<'_>) -> Result<Source> {
    let authenticator = Authenticator::new(settings::parse(section)?, cx.policy)?;
    Ok(Source::Webhook(Box::new(Endpoint { name: cx.name.into(), authenticator })))
}

impl Webhook for Endpoint {
    fn receive(&self, request: &Request<Bytes>) -> Received {
        match *request.method() {
            Method::POST | Method::PUT => match self.events(request) {
                Ok(events) => Received::Events(events),
                Err((status, text)) => Received::Refused(status, text),
            },
            _ => Received::Handshake(handshake(request)),
        }
    }
}

impl Endpoint {
    fn events(&self, request: &Request<Bytes>) -> Result<Vec<Event>, Refusal> {
        let headers = request.headers();
        let signed_id = self.authenticator.verify(headers, request.body()).map_err(|cause| {
            (StatusCode::UNAUTHORIZED, format!("the request's credentials are not valid: {cause}"))
        })?;
        if text(headers, "content-encoding").is_some_and(|it| !it.eq_ignore_ascii_case("identity"))
        {
            return Err((
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "send the body without a Content-Encoding".into(),
            ));
        }
        let mut event = Event {
            id: ID_HEADERS.iter().find_map(|name| text(headers, name)).map(str::to_owned),
            subject: self.name.clone(),
            headers: self.public_headers(headers)?,
            payload: Some(request.body().clone()),
            ..Event::default()
        };
        let invalid =
            |cause| (StatusCode::BAD_REQUEST, format!("the CloudEvent is not valid: {cause}"));
        // A signed id takes precedence, because a replayed request can change the other headers.
        match media_type(text(headers, "content-type").unwrap_or_default()).as_str() {
            "application/cloudevents+json" => cloudevents::structured(&event, request.body())
                .map(|event| vec![Event { id: signed_id.or(event.id), ..event }])
                .map_err(invalid),
            "application/cloudevents-batch+json" => {
                cloudevents::batch(&event, request.body()).map_err(invalid)
            }
            other if other.starts_with("application/cloudevents") => Err((
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "send CloudEvents as JSON or in binary mode".into(),
            )),
            _ => {
                if headers.contains_key("ce-specversion") {
                    event = cloudevents::binary(event).map_err(invalid)?;
                }

                Ok(vec![Event { id: signed_id.or(event.id), ..event }])
            }
        }
    }

    fn public_headers(&self, headers: &HeaderMap) -> Result<Vec<Header>, Refusal> {
        let is_public = |name: &str| {
            !TRANSPORT_HEADERS.contains(&name)
                && !CONFIDENTIAL.iter().any(|part| name.contains(part))
                && !name.split(['-', '_']).any(|word| CONFIDENTIAL_WORDS.contains(&word))
                && self.authenticator.header() != Some(name)
        };
        let public = headers.iter().filter(|(name, _)| is_public(name.as_str()));
        let public: Vec<_> = public
            .map(|(name, value)| Header::new(name.as_str(), value.as_bytes().to_vec()))
            .collect();
        if public.iter().map(|it| it.name.len() + it.value.len()).sum::<usize>() > HEADER_BYTES_MAX
        {
            let text = format!("the headers are larger than {HEADER_BYTES_MAX} bytes");
            return Err((StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, text));
        }
        Ok(public)
    }
}

/// Answers the CloudEvents validation request and unsupported methods. A callback URL in the request is never used.
fn handshake(request: &Request<Bytes>) -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    let headers = response.headers_mut();
    headers.insert(header::ALLOW, HeaderValue::from_static("POST, PUT, OPTIONS"));
    if request.method() != Method::OPTIONS {
        *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    } else if let Some(origin) = request.headers().get("webhook-request-origin") {
        headers.insert("webhook-allowed-origin", origin.clone());
        headers.insert("webhook-allowed-rate", HeaderValue::from_static("*"));
    }
    response
}

/// Returns the value of a header, unless it is empty or not UTF-8.
fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    std::str::from_utf8(headers.get(name)?.as_bytes()).ok().filter(|text| !text.is_empty())
}

fn media_type(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}
