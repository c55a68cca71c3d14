//! Calls and states over HTTP/JSON.

use std::sync::Arc;

use callboard_data_plane::transcode;
use callboard_proto::{
    gateway::v1::{
        GetStateRequest, InvokeMode, InvokeRequest, InvokeResponse, invoke_request::Argument,
        invoke_response::Reply,
    },
    types::v1::ActorId,
};
use callboard_types::{CallError, ErrorKind, Kind, Permission, TypeView};
use futures::StreamExt as _;
use http::{HeaderMap, Response, StatusCode, header::ACCEPT};
use prost::Message as _;
use serde_json::json;
use tonic::body::Body;

use super::{
    Answer, fields, no_such_path, not_allowed,
    request::Asked,
    response::{self, Content, Framing},
};
use crate::{
    failure::{Failure, invalid},
    headers::{self, Attached},
    services::{System, rule::Rule},
};

/// What follows `/v1/SYSTEM/TYPE`: a key, where the type has one actor for each, and an action.
pub(super) async fn serve(asked: &Asked, view: &TypeView, path: &[&str], body: Body) -> Answer {
    let has_keys = view.definition.kind == Kind::Unnamed;
    let (key, action) = match *path {
        [] => ("", None),
        [key] if has_keys || (key == &*view.name && asked.is("GET")) => (key, None),
        [action] => ("", Some(action)),
        [key, action] => (key, Some(action)),
        _ => return Err(no_such_path().into()),
    };
    let actor = ActorId {
        system: view.system.to_string(),
        r#type: view.name.to_string(),
        key: key.to_owned(),
    };
    let Some(action) = action else { return state(asked, actor).await };
    let look = |system: &System| system.types.get(&view.name)?.methods.get(action).cloned();
    let typed = match view.definition.service.as_str() {
        "" => None,
        _ => asked.api.services.find(&view.system, look).await,
    };
    let reads = match (&typed, view.definition.actions.get(action)) {
        (Some(method), _) => method.read_only,
        (None, Some(known)) => known.read_only,
        (None, None) => view.definition.is_default_read(action),
    };
    let methods: &[&str] = if reads { &["GET", "POST"] } else { &["POST"] };
    if !methods.iter().any(|method| asked.is(method)) {
        return Err(not_allowed(methods));
    }
    if let Some(method) = typed {
        let rule = Arc::new(Rule::plain(method, asked.is("POST")));
        return call_typed(asked, rule, Vec::new(), Some(key), body).await;
    }
    if !asked.query.is_empty() {
        return Err(invalid(
            "an action without a proto takes its argument as JSON in the body, not in the query",
        )
        .into());
    }
    let text = asked.json(&asked.bytes(body).await?)?.to_owned();
    let call = InvokeRequest {
        actor: Some(actor),
        action: action.to_owned(),
        argument: Some(Argument::JsonText(text)),
        ..headers::call(asked.head.headers())?
    };
    Ok(answer(asked, call, None).await?)
}

/// Calls a method by a rule, with the `values` of its variables. `key` is the actor's, if the path has it beside those.
pub(super) async fn call_typed(
    asked: &Asked,
    rule: Arc<Rule>,
    values: Vec<String>,
    key: Option<&str>,
    body: Body,
) -> Answer {
    let method = Arc::clone(&rule.method);
    let mut message = fields::request(asked, &rule, values, asked.bytes(body).await?)?;
    if let (Some(field), Some(key)) = (&method.key, key) {
        fields::set_text(&mut message, field, "", key.to_owned())?;
    }
    let call = method.call(asked.head.headers(), key, message.encode_to_vec().into())?;
    drop(message);
    let answer = answer(asked, call, Some(rule)).await;
    Ok(answer
        .unwrap_or_else(|error| Failure::from(error).response(Some(method.input.parent_pool()))))
}

async fn answer(
    asked: &Asked,
    mut call: InvokeRequest,
    rule: Option<Arc<Rule>>,
) -> Result<Response<Body>, CallError> {
    let api = &asked.api;
    if asked.header("prefer").split(',').any(|wish| transcode::is(wish, "respond-async")) {
        call.set_mode(InvokeMode::Async);
        let accepted = api.gateway.call(&asked.visitor, call).await?;
        let json = json!({ "requestId": accepted.request_id, "durable": accepted.durable });
        let mut response = Content::of(&json).response(api, Attached::to(&accepted).into_headers());
        *response.status_mut() = StatusCode::ACCEPTED;
        return Ok(response);
    }
    let streams = rule.as_ref().filter(|rule| rule.method.descriptor.is_server_streaming());
    let framing = match streams {
        Some(rule) if rule.answers_bytes() => Some(Framing::Bytes),
        _ => Framing::asked_for(asked.header(ACCEPT)).or(streams.map(|_| Framing::Lines)),
    };
    let Some(framing) = framing else {
        let reply = api.gateway.call(&asked.visitor, call).await.map_err(in_terms_of_http)?;
        let headers = Attached::to(&reply).into_headers();
        return Ok(content(rule.as_deref(), reply)?.response(api, headers));
    };
    // `EventSource` connects again when a stream has ended, until it is told this.
    if asked.header(response::LAST_EVENT_ID) == response::ACTION_EVENT_ID {
        let mut response = Response::default();
        *response.status_mut() = StatusCode::NO_CONTENT;
        return Ok(response);
    }
    let (head, messages) = api.stream(asked.visitor.clone(), call).await?;
    let headers = Attached::to(&head).into_headers();
    let content_type = match framing {
        Framing::Events => response::EVENTS.to_owned(),
        Framing::Lines => response::LINES.to_owned(),
        Framing::Bytes => content(rule.as_deref(), head)?.content_type().to_owned(),
    };
    let protos = rule.as_ref().map(|rule| rule.method.input.parent_pool().clone());
    let messages = messages.map(move |reply| content(rule.as_deref(), reply?)).boxed();
    Ok(response::streamed(api, &content_type, headers, framing.frames(messages, protos)))
}

/// Of an action without a proto, only its actor's node knows that it streams.
fn in_terms_of_http(mut error: CallError) -> CallError {
    if error.kind == ErrorKind::InvalidArgument && error.metadata.contains_key("streaming") {
        let (lines, events) = (response::LINES, response::EVENTS);
        error.message = format!(
            "the action answers a stream, and was not run; say Accept: {lines} or {events}"
        );
    }
    error
}

fn content(rule: Option<&Rule>, reply: InvokeResponse) -> Result<Content, CallError> {
    if let Some(rule) = rule {
        return fields::response(rule, reply);
    }
    Ok(match reply.reply {
        Some(Reply::JsonText(text)) => Content::Json(text.into()),
        Some(Reply::Payload(other)) => Content::Bytes(other.content_type, other.data),
        Some(Reply::Json(_)) | None => Content::of(&json!(null)),
    })
}

async fn state(asked: &Asked, actor: ActorId) -> Answer {
    if !asked.is("GET") {
        let mut failure = not_allowed(&["GET"]);
        failure.error.message +=
            ": it is that of a state. An action is at /v1/SYSTEM/TYPE/KEY/ACTION";
        return Err(failure);
    }
    let mut visitor = asked.visitor.clone();
    visitor.needs = Permission::View;
    let request = GetStateRequest { actor: Some(actor), as_json: false, as_json_text: true };
    let read = asked.api.gateway.read_state(&visitor, request).await?;
    let content = match read.state {
        _ if !read.exists => {
            return Err(
                CallError::new(ErrorKind::UnknownActor, "the actor has no state yet").into()
            );
        }
        None => Content::of(&json!(null)),
        Some(other) if read.json_text.is_empty() => Content::Bytes(other.content_type, other.data),
        Some(_) => Content::Json(read.json_text.into()),
    };
    let mut headers = HeaderMap::new();
    headers.insert(headers::REVISION, read.revision.into());
    Ok(content.response(&asked.api, headers))
}
