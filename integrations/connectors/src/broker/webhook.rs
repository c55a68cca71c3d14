//! The `webhook` source: turns authenticated HTTP requests into events.

mod auth;
mod cloudevents;
mod encoding;
mod headers;
pub(super) mod standard;

use bytes::Bytes;
use callboard_http::signature;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use serde_json::Value;

pub(super) use self::headers::TRANSPORT_HEADERS;
use self::{
    auth::Authenticator,
    headers::{HeaderFilter, Refusal, media_type, text},
};
use super::{Context, Received, Source, Webhook};
use crate::{
    error::Result,
    event::{self, Event},
    routing::{Format, SourceSettings},
    settings,
};

const ID_HEADERS: [&str; 3] = [signature::ID, "idempotency-key", event::ID];

struct Endpoint {
    name: String,
    authenticator: Authenticator,
    headers: HeaderFilter,
    format: Format,
}

pub(super) fn source(section: &Value, common: &SourceSettings, cx: Context<'_>) -> Result<Source> {
    let authenticator = Authenticator::new(settings::parse(section)?, cx.policy)?;
    let headers = HeaderFilter::new(common, authenticator.header());
    if cx.is_new {
        headers.check()?;
    }
    Ok(Source::Webhook(Box::new(Endpoint {
        name: cx.name.into(),
        authenticator,
        headers,
        format: common.format,
    })))
}

impl Webhook for Endpoint {
    fn receive(&self, request: &Request<Bytes>) -> Received {
        match *request.method() {
            Method::POST | Method::PUT => self
                .accept(request)
                .unwrap_or_else(|(status, text)| Received::Refused(status, text)),
            _ => Received::Handshake(handshake(request)),
        }
    }
}

impl Endpoint {
    /// Authenticates a request, decompresses its body and converts it to events.
    fn accept(&self, request: &Request<Bytes>) -> Result<Received, Refusal> {
        let headers = request.headers();
        let expand = || encoding::expand(headers, request.body());
        let (body, signed_id) = match self.authenticator.verify(headers, request.body()) {
            Ok(signed_id) => (expand()?, signed_id),
            // Some senders sign the body before they compress it.
            Err(cause) => {
                let can_recheck = self.authenticator.covers_body()
                    && headers.contains_key(header::CONTENT_ENCODING);
                let body =
                    can_recheck.then(expand).transpose().or_else(|refusal| match refusal.0 {
                        StatusCode::SERVICE_UNAVAILABLE => Err(refusal),
                        _ => Ok(None),
                    })?;
                body.and_then(|body| {
                    self.authenticator.verify(headers, &body).ok().map(|id| (body, id))
                })
                .ok_or_else(|| {
                    (
                        StatusCode::UNAUTHORIZED,
                        format!("the request's credentials are not valid: {cause}"),
                    )
                })?
            }
        };
        let signed_id = signed_id.or_else(|| self.authenticator.id_in_body(&body));
        Ok(Received::Events(self.events(headers, &body, signed_id)?, body))
    }

    fn events(
        &self,
        headers: &HeaderMap,
        body: &Bytes,
        signed_id: Option<String>,
    ) -> Result<Vec<Event>, Refusal> {
        let mut event = Event {
            id: ID_HEADERS.iter().find_map(|name| text(headers, name)).map(str::to_owned),
            subject: self.name.clone(),
            headers: self.headers.apply(headers)?,
            payload: Some(body.clone()),
            ..Event::default()
        };
        let invalid =
            |cause| (StatusCode::BAD_REQUEST, format!("the CloudEvent is not valid: {cause}"));
        // A signed id takes precedence, because a replayed request can change the other headers.
        match media_type(text(headers, "content-type").unwrap_or_default()).as_str() {
            "application/cloudevents+json" => cloudevents::structured(&event, body)
                .map(|event| vec![Event { id: signed_id.or(event.id), ..event }])
                .map_err(invalid),
            "application/cloudevents-batch+json" => {
                cloudevents::batch(&event, body).map_err(invalid)
            }
            other if other.starts_with("application/cloudevents") => Err((
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "send CloudEvents as JSON or in binary mode".into(),
            )),
            // A dead letter would use up the event's id, so that a corrected request would be a duplicate.
            "multipart/form-data" if !matches!(self.format, Format::Text | Format::Bytes) => Err((
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "send the form as application/x-www-form-urlencoded, or send JSON".into(),
            )),
            _ => {
                if headers.contains_key("ce-specversion") {
                    event = cloudevents::binary(event).map_err(invalid)?;
                }

                Ok(vec![Event { id: signed_id.or(event.id), ..event }])
            }
        }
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
