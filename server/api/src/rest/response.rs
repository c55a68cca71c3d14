//! Responses of HTTP/JSON: whole, as server-sent events, or as JSON lines.

use std::{sync::Arc, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use callboard_data_plane::{gateway::Items, transcode};
use connectrpc::http_body::Frame;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{
    HeaderMap, HeaderValue, Response,
    header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS},
};
use http_body_util::{Full, StreamBody};
use prost_reflect::DescriptorPool;
use serde_json::{Value, json};
use tonic::body::Body;

use crate::{api::Api, failure};

pub(crate) const EVENTS: &str = "text/event-stream";
pub(crate) const LINES: &str = "application/x-ndjson";
pub(crate) const BYTES: &str = "application/octet-stream";
pub(super) const LAST_EVENT_ID: &str = "last-event-id";
/// The id of all events of an action. Its stream cannot be resumed, and is not to begin anew behind the back of a page.
pub(super) const ACTION_EVENT_ID: &str = "once";
/// How long a stream of events may be silent. Proxies end silent connections after 30 to 60 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// A reply, a state or a message.
pub(super) enum Content {
    Json(Vec<u8>),
    /// With their content type.
    Bytes(String, Bytes),
}

/// How the messages of a stream follow each other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Framing {
    Events,
    Lines,
    /// With nothing between them. An error breaks the response off.
    Bytes,
}

// === impl Content ===

impl Content {
    pub(super) fn of(json: &Value) -> Self {
        Self::Json(json.to_string().into())
    }

    pub(super) fn content_type(&self) -> &str {
        match self {
            Self::Json(_) => transcode::JSON,
            Self::Bytes(content_type, _) => content_type,
        }
    }

    pub(super) fn response(self, api: &Api, headers: HeaderMap) -> Response<Body> {
        match self {
            Self::Json(mut text) => {
                text.push(b'\n');
                whole(transcode::JSON, headers, api.hold(text))
            }
            Self::Bytes(content_type, data) => whole(&content_type, headers, api.hold(data)),
        }
    }

    /// As JSON in one line. A line break in JSON is white space; bytes are a string in base64.
    fn line(self) -> Vec<u8> {
        match self {
            Self::Json(mut text) => {
                text.retain(|byte| !matches!(byte, b'\n' | b'\r'));
                text
            }
            Self::Bytes(_, data) => format!("\"{}\"", STANDARD.encode(data)).into(),
        }
    }
}

// === impl Framing ===

impl Framing {
    /// The first that the header `Accept` names.
    pub(super) fn asked_for(accept: &str) -> Option<Self> {
        let known =
            [(EVENTS, Self::Events), (LINES, Self::Lines), ("application/jsonl", Self::Lines)];
        let named = |wanted| known.into_iter().find(|(name, _)| transcode::is(wanted, name));
        accept.split(',').find_map(named).map(|(_, framing)| framing)
    }

    /// What is sent for the messages of an action. `protos` describe the details of its errors.
    pub(super) fn frames(
        self,
        messages: Items<Content>,
        protos: Option<DescriptorPool>,
    ) -> Items<Vec<u8>> {
        let frames = stream::unfold(Some((messages, protos)), move |open| async move {
            let (mut messages, protos) = open?;
            let last = match (messages.next().await, self) {
                (Some(Ok(message)), _) => {
                    return Some((Ok(self.frame("", message)), Some((messages, protos))));
                }
                (Some(Err(error)), Self::Bytes) => Err(error),
                (Some(Err(error)), _) => {
                    Ok(self.frame("error", Content::of(&failure::as_json(&error, protos.as_ref()))))
                }
                (None, Self::Events) => Ok(self.frame("end", Content::of(&json!({})))),
                (None, _) => return None,
            };
            Some((last, None))
        });
        if self == Self::Events { kept_alive(frames.boxed()) } else { frames.boxed() }
    }

    fn frame(self, name: &str, content: Content) -> Vec<u8> {
        match (self, content) {
            (Self::Events, content) => event(name, ACTION_EVENT_ID, content),
            (Self::Bytes, Content::Bytes(_, data)) => data.into(),
            (_, content) => {
                let name = if name.is_empty() { "result" } else { name };
                [&b"{\""[..], name.as_bytes(), b"\":", &content.line(), b"}\n"].concat()
            }
        }
    }
}

/// A server-sent event. One without a name is a message.
pub(super) fn event(name: &str, id: &str, data: Content) -> Vec<u8> {
    let mut text = Vec::new();
    for (field, value) in
        [("event: ", name.as_bytes()), ("id: ", id.as_bytes()), ("data: ", &data.line())]
    {
        if !value.is_empty() {
            [field.as_bytes(), value, b"\n"].iter().for_each(|part| text.extend_from_slice(part));
        }
    }
    text.push(b'\n');
    text
}

/// The same events, with a comment whenever there was none for a while.
pub(super) fn kept_alive(events: Items<Vec<u8>>) -> Items<Vec<u8>> {
    Box::pin(stream::unfold(events, |mut events| async move {
        let next = tokio::time::timeout(SILENCE_MAX, events.next()).await;
        Some((next.unwrap_or_else(|_| Some(Ok(b":\n\n".into())))?, events))
    }))
}

pub(crate) fn whole(content_type: &str, mut headers: HeaderMap, data: Bytes) -> Response<Body> {
    headers.insert(CONTENT_LENGTH, data.len().into());
    with_headers(content_type, headers, Body::new(Full::new(data)))
}

pub(super) fn streamed(
    api: &Arc<Api>,
    content_type: &str,
    mut headers: HeaderMap,
    frames: Items<Vec<u8>>,
) -> Response<Body> {
    // nginx holds a response back until it has ended, unless it is told this.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    let api = Arc::clone(api);
    let frames = frames.map_ok(move |frame| Frame::data(api.hold(frame)));
    with_headers(content_type, headers, Body::new(StreamBody::new(frames)))
}

fn with_headers(content_type: &str, mut headers: HeaderMap, body: Body) -> Response<Body> {
    let content_type = HeaderValue::try_from(content_type).ok().filter(|it| !it.is_empty());
    headers.insert(CONTENT_TYPE, content_type.unwrap_or(HeaderValue::from_static(BYTES)));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    let mut response = Response::new(body);
    *response.headers_mut() = headers;
    response
}
