//! Builds HTTP/JSON responses and formats server-sent events.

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
use serde_json::Value;
use tonic::body::Body;

use crate::api::Api;

pub(crate) const EVENTS: &str = "text/event-stream";
pub(crate) const LINES: &str = "application/x-ndjson";
pub(crate) const BYTES: &str = "application/octet-stream";
pub(crate) const LAST_EVENT_ID: &str = "last-event-id";
/// The keep-alive frame for server-sent events. It is a comment, which clients ignore.
pub(super) const COMMENT: &[u8] = b":\n\n";
/// How long a stream may be idle before a keep-alive is sent. Proxies close idle connections after 30 to 60 seconds.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// The content of a reply, an actor's state or a channel message.
pub(crate) enum Content {
    Json(Vec<u8>),
    /// Raw bytes and their content type.
    Bytes(String, Bytes),
}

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
                buffered(transcode::JSON, headers, api.charge_reply(text))
            }
            Self::Bytes(content_type, data) => {
                buffered(&content_type, headers, api.charge_reply(data))
            }
        }
    }

    /// Returns the content as one line of JSON. Line breaks in JSON are only white space and are removed. Raw bytes
    /// become a base64 string.
    pub(crate) fn line(self) -> Vec<u8> {
        match self {
            Self::Json(mut text) => {
                text.retain(|byte| !matches!(byte, b'\n' | b'\r'));
                text
            }
            Self::Bytes(_, data) => format!("\"{}\"", STANDARD.encode(data)).into(),
        }
    }
}

/// Formats a server-sent event. An empty `name` produces the default `message` event.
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

/// Inserts `keep_alive` into a stream whenever it has been idle for `KEEP_ALIVE_INTERVAL`.
pub(super) fn with_keep_alive(frames: Items<Vec<u8>>, keep_alive: &'static [u8]) -> Items<Vec<u8>> {
    Box::pin(stream::unfold(frames, move |mut frames| async move {
        let next = tokio::time::timeout(KEEP_ALIVE_INTERVAL, frames.next()).await;
        Some((next.unwrap_or_else(|_| Some(Ok(keep_alive.to_vec())))?, frames))
    }))
}

pub(crate) fn buffered(content_type: &str, mut headers: HeaderMap, data: Bytes) -> Response<Body> {
    headers.insert(CONTENT_LENGTH, data.len().into());
    with_headers(content_type, headers, Body::new(Full::new(data)))
}

pub(super) fn streamed(
    api: &Arc<Api>,
    content_type: &str,
    mut headers: HeaderMap,
    frames: Items<Vec<u8>>,
) -> Response<Body> {
    // Without this header, nginx buffers the response until it ends.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    let api = Arc::clone(api);
    let frames = frames.map_ok(move |frame| Frame::data(api.charge_reply(frame)));
    with_headers(content_type, headers, Body::new(StreamBody::new(frames)))
}

fn with_headers(content_type: &str, mut headers: HeaderMap, body: Body) -> Response<Body> {
    let content_type = match content_type {
        transcode::JSON => Some(const { HeaderValue::from_static(transcode::JSON) }),
        other => HeaderValue::try_from(other).ok().filter(|it| !it.is_empty()),
    };
    headers.insert(CONTENT_TYPE, content_type.unwrap_or(const { HeaderValue::from_static(BYTES) }));
    headers.insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
    headers.entry(CACHE_CONTROL).or_insert(const { HeaderValue::from_static("no-store") });
    let mut response = Response::new(body);
    *response.headers_mut() = headers;
    response
}
