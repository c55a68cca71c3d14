//! Calls actions and reads actor state over HTTP/JSON.

use std::sync::Arc;

use callboard_data_plane::{budget::MemoryCategory, transcode};
use callboard_proto::{
    gateway::v1::{
        GetStateRequest, InvokeMode, InvokeRequest, InvokeResponse, invoke_request::Argument,
        invoke_response::Reply,
    },
    types::v1::ActorId,
};
use callboard_types::{CallError, ErrorKind, Kind, Permission, TypeView, streams};
use http::{
    HeaderMap, HeaderValue, StatusCode,
    header::{ACCEPT, VARY},
};
use prost::Message as _;
use serde_json::json;
use tonic::body::Body;

use super::{
    HttpResult,
    accept::Accept,
    fields, no_such_path, not_allowed, queries,
    request::RestRequest,
    response::{Content, EVENTS, LINES},
    stream::{self, Framing, Source},
};
use crate::{
    error::{HttpError, invalid},
    headers::{self, ReplyMetadata},
    services::{System, rule::Rule},
};

/// Serves a request under `/v1/SYSTEM/TYPE`. `path` is the remainder: the actor key, if the type is keyed, and the
/// action. Without an action, it returns the actor's state.
pub(super) async fn serve(
    req: &RestRequest,
    view: &TypeView,
    path: &[&str],
    body: Body,
) -> HttpResult {
    let has_keys = view.definition.kind == Kind::Unnamed;
    let (key, action) = match *path {
        [] => ("", None),
        [key] if has_keys || (key == &*view.name && req.matches_method("GET")) => (key, None),
        [action] => ("", Some(action)),
        [key, action] => (key, Some(action)),
        _ => return Err(no_such_path().into()),
    };
    let actor = || ActorId {
        system: view.system.to_string(),
        r#type: view.name.to_string(),
        key: key.to_owned(),
    };
    let Some(action) = action else { return Box::pin(state(req, actor())).await };
    if action == queries::LOG && !view.definition.actions.contains_key(action) {
        return Box::pin(queries::log(req, actor())).await;
    }
    if action == queries::CALLS && !view.definition.actions.contains_key(action) {
        return Box::pin(queries::calls(req, actor())).await;
    }
    if action == streams::READ && view.definition.is_stream() {
        return Box::pin(queries::stream(req, actor(), body)).await;
    }
    let lookup = |system: &System| system.types.get(&view.name)?.methods.get(action).cloned();
    let proto_method = match view.definition.service.as_str() {
        "" => None,
        // These paths name a run's actions, which have the same replies with and without a service.
        _ if view.definition.is_workflow() => None,
        _ => Box::pin(req.api.services.find(&view.system, lookup)).await,
    };
    let is_read_only = match (&proto_method, view.definition.actions.get(action)) {
        (Some(method), _) => method.read_only,
        (None, Some(known)) => known.read_only,
        (None, None) => view.definition.is_default_read(action),
    };
    let methods: &[&str] = if is_read_only { &["GET", "POST"] } else { &["POST"] };
    if !methods.iter().any(|method| req.matches_method(method)) {
        return Err(not_allowed(methods));
    }
    if let Some(method) = proto_method {
        let rule = Arc::new(Rule::plain(method, req.matches_method("POST")));
        return Box::pin(call_typed(req, rule, Vec::new(), Some(key), body)).await;
    }
    if !req.query.is_empty() {
        return Err(invalid(
            "this action has no protobuf definition, so send its argument as JSON in the body, not in the query",
        )
        .into());
    }
    // Keep the body, because the call is repeated if the action turns out to be streaming. While the body is kept, it
    // counts against the memory budget.
    let body =
        req.api.gateway.router().budget().hold(MemoryCategory::Calls, req.bytes(body).await?);
    let call = || {
        Ok::<_, HttpError>(InvokeRequest {
            actor: Some(actor()),
            action: action.to_owned(),
            argument: Some(Argument::JsonText(req.json(&body)?.to_owned())),
            ..headers::call(req.head.headers())?
        })
    };
    match call_result(req, call()?, None, Source::Action).await {
        // The action turned out to be streaming, and was not run. Without a proto, only the node that owns the actor
        // knows whether the action streams.
        Err(HttpError { mut error, .. }) if is_unread_stream(&error) => {
            let Some(framing) = Accept::of(req.head.headers()).choose(&Framing::OFFERS) else {
                error.message = format!(
                    "the action returns a stream and was not run; set the Accept header to {LINES} or {EVENTS}"
                );
                return Err(error.into());
            };
            Ok(Box::pin(stream::respond(req, call()?, None, framing, Source::Action)).await?)
        }
        answer => answer,
    }
}

fn is_unread_stream(error: &CallError) -> bool {
    error.kind == ErrorKind::InvalidArgument
        && error.from_actor.is_none()
        && error.metadata.contains_key("streaming")
}

/// Calls a method through an HTTP rule. `values` are the values of the rule's variables. `key` is the actor's key, if
/// the path gives it separately.
pub(super) async fn call_typed(
    req: &RestRequest,
    rule: Arc<Rule>,
    values: Vec<String>,
    key: Option<&str>,
    body: Body,
) -> HttpResult {
    let method = Arc::clone(&rule.method);
    let key_field = method.key.as_ref().zip(key.map(str::to_owned));
    let bound: Vec<_> = rule.variables.iter().zip(values).chain(key_field).collect();
    let body = req.bytes(body).await?;
    let message = fields::request(req, &rule, &bound, body)?;
    let call = method.call(req.head.headers(), key, message.encode_to_vec().into())?;
    drop(message);
    let source = if method.is_query { Source::Query } else { Source::Action };
    let answer = call_result(req, call, Some(rule), source).await;
    Ok(answer.unwrap_or_else(|failure| failure.response(Some(method.input.parent_pool()))))
}

/// Makes a call, and responds in the format that the request asks for.
pub(super) async fn call_result(
    req: &RestRequest,
    mut call: InvokeRequest,
    rule: Option<Arc<Rule>>,
    source: Source,
) -> HttpResult {
    let api = &req.api;
    if source == Source::Action
        && req
            .header(&headers::PREFER)
            .split(',')
            .any(|preference| transcode::has_content_type(preference, "respond-async"))
    {
        call.set_mode(InvokeMode::Async);
        let accepted = api.gateway.call(&req.auth, call).await?;
        let json = json!({ "requestId": accepted.request_id, "durable": accepted.durable });
        let mut response =
            Content::of(&json).response(api, ReplyMetadata::from_reply(&accepted).into_headers());
        *response.status_mut() = StatusCode::ACCEPTED;
        return Ok(response);
    }
    let mut response = match negotiate(req, rule.as_deref())? {
        Some(framing) => Box::pin(stream::respond(req, call, rule, framing, source)).await?,
        None => {
            let reply = api.gateway.call(&req.auth, call).await?;
            let headers = ReplyMetadata::from_reply(&reply).into_headers();
            content(rule.as_deref(), reply)?.response(api, headers)
        }
    };
    // An action can enable caching through its reply metadata.
    if req.matches_method("GET") {
        response.headers_mut().append(VARY, HeaderValue::from_static("accept"));
    }
    Ok(response)
}

/// Chooses the response framing from the `Accept` header. `None` means a single reply without framing.
fn negotiate(req: &RestRequest, rule: Option<&Rule>) -> Result<Option<Framing>, HttpError> {
    let streams = rule.is_some_and(|rule| rule.method.descriptor.is_server_streaming());
    let mut ranges = req.head.headers().get_all(ACCEPT).iter();
    if !streams && ranges.all(|range| range == "*/*" || range == transcode::JSON) {
        return Ok(None);
    }
    let accept = Accept::of(req.head.headers());
    let [lines, jsonl, events] = Framing::OFFERS.map(|(name, framing)| (name, Some(framing)));
    let offers = [(transcode::JSON, None), lines, jsonl, events];
    if rule.is_some_and(Rule::returns_bytes) {
        // The action returns raw bytes with its own content type. Use another format only if the Accept header names it
        // explicitly, not through a wildcard.
        let accepted: Vec<_> = offers.into_iter().filter(|(name, _)| accept.names(name)).collect();
        return Ok(if streams { Some(Framing::Bytes) } else { accept.choose(&accepted).flatten() });
    }
    let offers = &offers[usize::from(streams)..];
    // If nothing matches, use the default format unless the header excludes it. RFC 9110 allows this, and it helps
    // clients whose HTTP library sends its own Accept header.
    let (name, default) = offers[0];
    accept.choose(offers).or((!accept.excludes(name)).then_some(default)).ok_or_else(|| {
        let names = offers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        let text = format!(
            "the Accept header allows none of the available response formats ({names}); the action \
            was not run"
        );
        HttpError { status: StatusCode::NOT_ACCEPTABLE, error: invalid(text) }
    })
}

pub(crate) fn content(rule: Option<&Rule>, reply: InvokeResponse) -> Result<Content, CallError> {
    if let Some(rule) = rule {
        return fields::response(rule, reply);
    }
    Ok(match reply.reply {
        Some(Reply::JsonText(text)) => Content::Json(text.into()),
        Some(Reply::Payload(other)) => Content::Bytes(other.content_type, other.data),
        Some(Reply::Json(_)) | None => Content::of(&json!(null)),
    })
}

async fn state(req: &RestRequest, actor: ActorId) -> HttpResult {
    if !req.matches_method("GET") {
        let mut failure = not_allowed(&["GET"]);
        failure.error.message += ". A path without an action only reads the actor's state. To call an action, use \
            /v1/SYSTEM/TYPE/KEY/ACTION";
        return Err(failure);
    }
    let mut auth = req.auth.clone();
    auth.needs = Permission::View;
    let request = GetStateRequest { actor: Some(actor), as_json: false, as_json_text: true };
    let stored = req.api.gateway.read_state(&auth, request).await?;
    let content = match stored.state {
        _ if !stored.exists => {
            return Err(
                CallError::new(ErrorKind::UnknownActor, "the actor has no state yet").into()
            );
        }
        None => Content::of(&json!(null)),
        Some(other) if stored.json_text.is_empty() => {
            Content::Bytes(other.content_type, other.data)
        }
        Some(_) => Content::Json(stored.json_text.into()),
    };
    let mut headers = HeaderMap::new();
    headers.insert(headers::REVISION, stored.revision.into());
    Ok(content.response(&req.api, headers))
}
