//! Channels over HTTP: `POST` publishes a message, and `GET` subscribes with server-sent events.

use std::{collections::BTreeSet, sync::Arc};

use callboard_data_plane::{convert, transcode};
use callboard_proto::{
    gateway::v1::{
        PublishRequest, SubscribeRequest, SubscribeResponse, channel_message, publish_request,
        subscribe_response::Item,
    },
    types::v1::Payload,
};
use callboard_types::{CallError, Retry};
use futures::{StreamExt as _, stream};
use http::HeaderMap;
use percent_encoding::utf8_percent_encode;
use serde_json::json;
use tonic::body::Body;

use super::{
    HttpResult, not_allowed,
    request::RestRequest,
    response::{self, COMMENT, Content, EVENTS, LAST_EVENT_ID, event},
};
use crate::{
    api::Api,
    error::{self, invalid},
    headers,
};

/// The query parameter of `/v1/channels` that selects a channel.
pub(crate) const CHANNEL: &str = "channel";
/// The query parameter that substitutes for `Last-Event-ID`. A page cannot set that header when it resubscribes with a
/// renewed token.
pub(crate) const RESUME: &str = "last_event_id";

/// The state of one event stream.
struct Subscriber {
    api: Arc<Api>,
    system: String,
    /// True if the data of each event is an object with the channel and the message.
    names_channel: bool,
}

/// Serves `/v1/channels?channel=A&channel=B`: many channels over one connection.
pub(super) fn serve_many(req: &RestRequest) -> HttpResult {
    if !req.matches_method("GET") {
        return Err(not_allowed(&["GET"]));
    }
    let channels: BTreeSet<_> = req.parameters(CHANNEL).map(str::to_owned).collect();
    if channels.is_empty() {
        return Err(
            invalid("no channel was specified; use /v1/channels?channel=A&channel=B").into()
        );
    }
    subscribe(req, channels.into_iter().collect(), true)
}

/// Serves `/v1/channels/CHANNEL`.
pub(super) async fn serve(req: &RestRequest, channel: &str, body: Body) -> HttpResult {
    if req.parameters(CHANNEL).next().is_some() {
        let text = "both the path and the query specify a channel; to subscribe to several channels, use \
            /v1/channels?channel=A&channel=B";
        return Err(invalid(text).into());
    }
    let system = req.system()?;
    let channel = channel.to_owned();
    if req.matches_method("GET") {
        return subscribe(req, vec![channel], false);
    }
    if !req.matches_method("POST") {
        return Err(not_allowed(&["GET", "POST"]));
    }
    let text = req.json(&req.bytes(body).await?)?.to_owned();
    let call = headers::call(req.head.headers())?;
    let request = PublishRequest {
        system,
        channel,
        message: Some(publish_request::Message::JsonText(text)),
        request_id: call.request_id,
        metadata: call.metadata,
        timeout_ms: call.timeout_ms,
        age_ms: call.age_ms,
        ..PublishRequest::default()
    };
    let published = req.api.gateway.channels().publish(&req.auth, request).await?;
    Ok(Content::of(&json!({ "requestId": published.request_id }))
        .response(&req.api, HeaderMap::new()))
}

/// Opens an event stream. The gateway authorizes each channel, and rejects the whole subscription if any channel is
/// denied.
fn subscribe(req: &RestRequest, channels: Vec<String>, names_channel: bool) -> HttpResult {
    let system = req.system()?;
    // Prefer the header. `EventSource` reconnects with its original URL, so the query may have an outdated position.
    let header = Some(req.header(LAST_EVENT_ID)).filter(|id| !id.is_empty());
    let last_id = header.or_else(|| req.parameters(RESUME).next()).unwrap_or_default();
    let resume_token = last_id.split('/').next().unwrap_or_default().to_owned();
    let request = SubscribeRequest { system, channels, resume_token, as_json_text: true };
    let received = match req.api.gateway.channels().subscribe(&req.auth, &request) {
        Ok(received) => req.api.while_authorized(req.auth.clone(), received),
        Err(error) if req.wants_events() => return refuse(&req.api, error),
        Err(error) => return Err(error.into()),
    };
    let api = Arc::clone(&req.api);
    let subscriber = Arc::new(Subscriber { api, system: request.system, names_channel });
    // Box the future, so that its memory is allocated only while a message is being converted, and not for every idle
    // subscriber.
    let events = received.then(move |received| {
        let subscriber = Arc::clone(&subscriber);
        Box::pin(async move {
            Ok(match received {
                Ok(received) => to_event(&subscriber, received).await,
                Err(error) => error_event(&error),
            })
        })
    });
    let events = response::with_keep_alive(events.boxed(), COMMENT);
    Ok(response::streamed(&req.api, EVENTS, HeaderMap::new(), events))
}

/// Rejects a subscription. `EventSource` stops for good at any status other than 200, but reconnects when a stream
/// ends. A retryable error is therefore sent as an event.
pub(super) fn refuse(api: &Arc<Api>, error: CallError) -> HttpResult {
    if error.retry() == Retry::Never {
        return Err(error.into());
    }
    let events = stream::iter([Ok(error_event(&error))]).boxed();
    Ok(response::streamed(api, EVENTS, HeaderMap::new(), events))
}

fn error_event(error: &CallError) -> Vec<u8> {
    event("error", "", Content::Json(error::as_json(error, None)))
}

async fn to_event(subscriber: &Subscriber, received: SubscribeResponse) -> Vec<u8> {
    let Subscriber { api, system, names_channel } = subscriber;
    match received.item {
        Some(Item::Subscribed(from)) => {
            event("subscribed", &from.resume_token, Content::of(&json!({})))
        }
        Some(Item::Missed(lost)) => {
            event("missed", "", Content::of(&json!({ "messages": lost.messages })))
        }
        Some(Item::Message(message)) => {
            let mut content = content(api, system, message.body).await;
            if *names_channel {
                let start = format!(r#"{{"channel":{},"message":"#, json!(message.channel));
                content = Content::Json([start.as_bytes(), &content.line(), b"}"].concat());
            }
            // Include the message id in the event id. The web page needs it to detect duplicates, and cannot read it
            // from any other field.
            let id = utf8_percent_encode(&message.id, headers::ENCODED);
            event("", &format!("{}/{id}", message.resume_token), content)
        }
        None => Vec::new(),
    }
}

/// Returns the content of a channel message.
pub(crate) async fn content(
    api: &Api,
    system: &str,
    body: Option<channel_message::Body>,
) -> Content {
    match body {
        Some(channel_message::Body::JsonText(text)) => Content::Json(text.into()),
        Some(channel_message::Body::Payload(payload)) => {
            payload_content(api, system, payload).await
        }
        Some(channel_message::Body::Json(_)) | None => Content::of(&json!(null)),
    }
}

/// Converts a protobuf message to JSON if a service in the system describes its type. Otherwise returns the raw bytes.
async fn payload_content(api: &Api, system: &str, payload: Payload) -> Content {
    let payload = convert::payload_from_proto(Some(payload));
    let services = api.services.of(system).await;
    let mut pools = services.types.values().map(|service| service.descriptor.parent_pool());
    let descriptor = pools.find_map(|pool| pool.get_message_by_name(&payload.type_url));
    let message = descriptor.and_then(|descriptor| transcode::decoded(descriptor, &payload).ok());
    match message.and_then(|message| transcode::message_text(&message).ok()) {
        Some(text) => Content::Json(text),
        None => Content::Bytes(payload.content_type, payload.data),
    }
}
