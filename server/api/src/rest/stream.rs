//! Sends the messages of a streaming action, a live query or a log as server-sent events, JSON lines or raw bytes.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use callboard_data_plane::gateway::Items;
use callboard_proto::gateway::v1::{InvokeRequest, InvokeResponse};
use callboard_types::CallError;
use futures::{FutureExt as _, StreamExt as _, stream};
use http::{HeaderMap, Response, StatusCode};
use prost_reflect::DescriptorPool;
use serde_json::json;
use tonic::body::Body;

use super::{
    actors::content,
    channels, queries,
    request::RestRequest,
    response::{self, Content, EVENTS, LAST_EVENT_ID, LINES, event, with_keep_alive},
};
use crate::{error, headers::ReplyMetadata, services::rule::Rule};

/// How long the response headers are held back while waiting for the first message. An error during the wait is
/// reported with its HTTP status. When the wait ends, the headers are sent anyway, so that proxies do not time out.
const FIRST_MESSAGE_WAIT: Duration = Duration::from_secs(10);
/// The id of every event of an action's stream. `EventSource` sends it back in `Last-Event-ID` when it reconnects
/// automatically. That lets the node recognize the reconnect and not run the action again. The stream cannot be
/// resumed.
const ACTION_EVENT_ID: &str = "once";
/// The id of the last event of a resumable stream, for the same purpose.
pub(super) const END_EVENT_ID: &str = "end";

/// How the messages of a stream are delimited.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Framing {
    Events,
    Lines,
    /// Raw bytes without delimiters. An error aborts the response.
    Bytes,
}

/// The origin of a stream's messages, which determines what happens when `EventSource` reconnects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// The action is not run again.
    Action,
    /// The stream starts again with the current result.
    Query,
    /// The stream resumes after the last position.
    Log,
    /// The stream resumes after the last position, unless it has ended.
    Resumable,
}

/// Turns the messages of one call into the frames of its response.
struct Frames {
    framing: Framing,
    source: Source,
    rule: Option<Arc<Rule>>,
    messages: Items<InvokeResponse>,
    /// Reply metadata that arrived after the headers were sent. It is sent with the next frame.
    metadata: Option<Content>,
}

/// Calls an action and streams its messages.
pub(super) async fn respond(
    req: &RestRequest,
    call: InvokeRequest,
    rule: Option<Arc<Rule>>,
    framing: Framing,
    source: Source,
) -> Result<Response<Body>, CallError> {
    if source == Source::Action && req.header(LAST_EVENT_ID) == ACTION_EVENT_ID {
        return Ok(no_content());
    }
    let api = Arc::clone(&req.api);
    let auth = req.auth.clone();
    let mut opening = async move { api.stream(auth, call).await }.boxed();
    let opened = match framing {
        // For raw bytes, wait for the first message however long it takes. It supplies the content type, and a raw
        // stream cannot carry keep-alives.
        Framing::Bytes => Some((&mut opening).await),
        _ => tokio::time::timeout(FIRST_MESSAGE_WAIT, &mut opening).await.ok(),
    };
    let opened = match opened.transpose() {
        Err(error) if source != Source::Action && framing == Framing::Events => {
            return channels::refuse(&req.api, error).map_err(|failure| failure.error);
        }
        opened => opened?,
    };
    let mut content_type = if framing == Framing::Events { EVENTS } else { LINES }.to_owned();
    let (headers, frames) = match opened {
        Some((head, messages)) => {
            let headers = ReplyMetadata::from_reply(&head).into_headers();
            if framing == Framing::Bytes {
                content(rule.as_deref(), head)?.content_type().clone_into(&mut content_type);
            }
            (headers, Frames { framing, source, rule, messages, metadata: None }.into_stream())
        }
        None => {
            let frames = opening.map(move |opened| {
                let (metadata, messages) = match opened {
                    Ok((head, messages)) => (late_metadata(&head), messages),
                    Err(error) => (None, stream::iter([Err(error)]).boxed()),
                };
                Frames { framing, source, rule, messages, metadata }.into_stream()
            });
            // Start with a keep-alive, because proxies hold back the headers until the body starts.
            let first = stream::iter(framing.keep_alive().map(|frame| Ok(frame.to_vec())));
            (HeaderMap::new(), first.chain(frames.flatten_stream()).boxed())
        }
    };
    let frames = match framing.keep_alive() {
        Some(frame) => with_keep_alive(frames, frame),
        None => frames,
    };
    Ok(response::streamed(&req.api, &content_type, headers, frames))
}

/// Answers an automatic reconnect after the end of a stream. Status 204 makes `EventSource` stop reconnecting.
pub(super) fn no_content() -> Response<Body> {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

fn late_metadata(head: &InvokeResponse) -> Option<Content> {
    let headers = ReplyMetadata::new(&head.metadata).into_headers();
    let entries =
        headers.iter().map(|(name, it)| (name.as_str(), String::from_utf8_lossy(it.as_bytes())));
    (!headers.is_empty()).then(|| Content::of(&json!(entries.collect::<BTreeMap<_, _>>())))
}

// === impl Framing ===

impl Framing {
    /// The media types of a stream of JSON messages, the default first.
    pub(super) const OFFERS: [(&str, Self); 3] =
        [(LINES, Self::Lines), ("application/jsonl", Self::Lines), (EVENTS, Self::Events)];

    /// Returns the frame to send while the stream is idle.
    fn keep_alive(self) -> Option<&'static [u8]> {
        match self {
            Self::Events => Some(response::COMMENT),
            // Send a space, which JSON allows before a value. An empty line would break clients that parse every line.
            Self::Lines => Some(b" "),
            Self::Bytes => None,
        }
    }
}

// === impl Frames ===

impl Frames {
    fn into_stream(self) -> Items<Vec<u8>> {
        Box::pin(stream::unfold(Some(self), |open| async {
            let mut frames = open?;
            let next = frames.messages.next().await;
            let next = next.map(|reply| content(frames.rule.as_deref(), reply?));
            let last = match (next, frames.framing) {
                (Some(Ok(message)), _) => {
                    return Some((Ok(frames.frame("", message)), Some(frames)));
                }
                (Some(Err(error)), Framing::Bytes) => Err(error),
                (Some(Err(error)), _) => {
                    let status = error::as_json(&error, frames.protos());
                    Ok(frames.frame("error", Content::Json(status)))
                }
                (None, Framing::Events) => Ok(frames.frame("end", Content::of(&json!({})))),
                (None, _) => return None,
            };
            Some((last, None))
        }))
    }

    /// Returns the descriptors that are used to decode the details of the action's errors.
    fn protos(&self) -> Option<&DescriptorPool> {
        self.rule.as_ref().map(|rule| rule.method.input.parent_pool())
    }

    /// Encodes one message in the stream's framing. `name` is the event name, which is empty for an ordinary result.
    fn frame(&mut self, name: &str, content: Content) -> Vec<u8> {
        let metadata = self.metadata.take();
        match (self.framing, content) {
            (Framing::Events, content) => {
                let id = match self.source {
                    Source::Action => ACTION_EVENT_ID.to_owned(),
                    Source::Query => String::new(),
                    Source::Log => queries::last_position(&content).unwrap_or_default(),
                    Source::Resumable if name == "end" => END_EVENT_ID.to_owned(),
                    Source::Resumable => queries::next_position(&content).unwrap_or_default(),
                };
                let frame = event(name, &id, content);
                match metadata {
                    Some(metadata) => [event("metadata", &id, metadata), frame].concat(),
                    None => frame,
                }
            }
            (Framing::Bytes, Content::Bytes(_, data)) => data.into(),
            (_, content) => {
                let name = if name.is_empty() { "result" } else { name };
                let mut line = [b"{\"", name.as_bytes(), b"\":", &content.line()].concat();
                if let Some(metadata) = metadata {
                    line.extend(b",\"metadata\":".iter().chain(&metadata.line()));
                }
                line.extend(b"}\n");
                line
            }
        }
    }
}
