//! Queries, and reads of logs, call histories and resumable streams. They are live if the request accepts a stream.

use std::sync::Arc;

use callboard_data_plane::{catalog::TypeRuntime, queries::TEXT_PARAMETERS_ENTRY};
use callboard_proto::{
    gateway::v1::{InvokeRequest, invoke_request::Argument},
    types::v1::ActorId,
};
use callboard_types::{
    CallError, ErrorKind,
    call_history::CALLS_ACTION,
    queries::{LOG_ACTION, QUERY_ACTION},
    streams,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tonic::body::Body;

use super::{
    HttpResult,
    actors::{call_result, call_typed},
    not_allowed,
    request::RestRequest,
    response::{Content, LAST_EVENT_ID},
    stream::{END_EVENT_ID, Source, no_content},
};
use crate::{
    error::{HttpError, invalid},
    headers,
    services::{System, rule::Rule},
};

/// The last segment of a log's path.
pub(crate) const LOG: &str = ":log";
/// The last segment of a call history's path.
pub(crate) const CALLS: &str = ":calls";
/// The suffix of the system's name in the path for ad-hoc queries.
pub(crate) const AD_HOC: &str = ":query";

/// Serves `/v1/SYSTEM/TYPE:NAME`.
pub(super) async fn declared(
    req: &RestRequest,
    actor_type: &TypeRuntime,
    name: &str,
    body: Body,
) -> HttpResult {
    let view = &actor_type.view;
    let has_body = req.matches_method("POST");
    // Without this check, a GET could run an action of a type that has no keys.
    let Some(query) = actor_type.queries.queries.get(name) else {
        let text = format!(
            "type {} declares no query {name:?}; see /openapi.json for its queries",
            view.name
        );
        let error = CallError::new(ErrorKind::UnknownAction, text);
        return Err(req.api.gateway.router().unless_stale(error).into());
    };
    if !has_body && !req.matches_method("GET") {
        return Err(not_allowed(&["GET", "POST"]));
    }
    let lookup = |system: &System| system.types.get(&view.name)?.methods.get(name).cloned();
    if !query.input_type.is_empty()
        && let Some(method) = req.api.services.find(&view.system, lookup).await
    {
        let rule = Arc::new(Rule::plain(method, has_body));
        return call_typed(req, rule, Vec::new(), None, body).await;
    }
    let system = view.system.to_string();
    let r#type = view.name.to_string();
    let argument = if has_body { json_body(req, body).await? } else { text_parameters(req) };
    let mut call = call(req, ActorId { system, r#type, key: String::new() }, name, argument)?;
    if !has_body {
        call.metadata.insert(TEXT_PARAMETERS_ENTRY.to_owned(), "true".to_owned());
    }
    call_result(req, call, None, Source::Query).await
}

/// Serves `/v1/SYSTEM:query`.
pub(super) async fn ad_hoc(req: &RestRequest, system: &str, body: Body) -> HttpResult {
    if !req.matches_method("POST") {
        return Err(not_allowed(&["POST"]));
    }
    let actor = ActorId { system: system.to_owned(), ..ActorId::default() };
    let call = call(req, actor, QUERY_ACTION, json_body(req, body).await?)?;
    call_result(req, call, None, Source::Query).await
}

/// Serves `/v1/SYSTEM/TYPE/KEY/:log`.
pub(super) async fn log(req: &RestRequest, actor: ActorId) -> HttpResult {
    if !req.matches_method("GET") {
        return Err(not_allowed(&["GET"]));
    }
    let range = range(req, "a log", &["after", "before", "limit", "newestFirst", "deletions"])?;
    call_result(req, call(req, actor, LOG_ACTION, range)?, None, Source::Log).await
}

/// Serves `/v1/SYSTEM/TYPE/KEY/:calls`.
pub(super) async fn calls(req: &RestRequest, actor: ActorId) -> HttpResult {
    if !req.matches_method("GET") {
        return Err(not_allowed(&["GET"]));
    }
    let range = range(req, "a call history", &["before", "limit"])?;
    call_result(req, call(req, actor, CALLS_ACTION, range)?, None, Source::Query).await
}

/// Serves the action `read` of a resumable stream.
pub(super) async fn stream(req: &RestRequest, actor: ActorId, body: Body) -> HttpResult {
    let argument = match req.matches_method("POST") {
        true => json_body(req, body).await?,
        false if !req.matches_method("GET") => return Err(not_allowed(&["GET", "POST"])),
        false if req.header(LAST_EVENT_ID) == END_EVENT_ID => return Ok(no_content()),
        false => range(req, "a stream", &["after", "wait"])?,
    };
    call_result(req, call(req, actor, streams::READ, argument)?, None, Source::Resumable).await
}

/// Returns the position at which the reader of a resumable stream continues after a page.
pub(super) fn next_position(page: &Content) -> Option<String> {
    #[derive(Deserialize)]
    struct Page {
        position: u64,
    }
    let Content::Json(text) = page else { return None };
    Some(serde_json::from_slice::<Page>(text).ok()?.position.to_string())
}

/// Returns the position of the last entry in a page of a log.
pub(super) fn last_position(page: &Content) -> Option<String> {
    #[derive(Deserialize)]
    struct Page {
        entries: Vec<Entry>,
    }
    #[derive(Deserialize)]
    struct Entry {
        position: u64,
    }
    let Content::Json(text) = page else { return None };
    Some(serde_json::from_slice::<Page>(text).ok()?.entries.last()?.position.to_string())
}

fn call(
    req: &RestRequest,
    actor: ActorId,
    action: &str,
    argument: String,
) -> Result<InvokeRequest, CallError> {
    Ok(InvokeRequest {
        actor: Some(actor),
        action: action.to_owned(),
        argument: Some(Argument::JsonText(argument)),
        ..headers::call(req.head.headers())?
    })
}

async fn json_body(req: &RestRequest, body: Body) -> Result<String, HttpError> {
    if let Some((name, _)) = req.query.first() {
        let text =
            format!("with POST, send the parameter {name:?} in the JSON body, not in the URL");
        return Err(invalid(text).into());
    }
    let body = req.bytes(body).await?;
    let text = req.json(&body)?;
    Ok(if text == "null" { "{}" } else { text }.to_owned())
}

/// Converts the URL's parameters to a JSON object of strings. A repeated parameter becomes an array.
fn text_parameters(req: &RestRequest) -> String {
    let mut parameters = Map::new();
    for (name, text) in &req.query {
        match parameters.entry(name).or_insert(Value::Null) {
            unset @ Value::Null => *unset = json!(text),
            Value::Array(list) => list.push(json!(text)),
            first => *first = json!([first.take(), text]),
        }
    }
    Value::Object(parameters).to_string()
}

/// Converts the URL's parameters, which must be among `names`, to the argument of a read.
fn range(req: &RestRequest, subject: &str, names: &[&str]) -> Result<String, CallError> {
    let number = |name: &str, text: &str| {
        let error = |_| invalid(format!("{name} must be a non-negative integer, but is {text:?}"));
        text.parse::<u64>().map(Value::from).map_err(error)
    };
    let mut range = Map::new();
    for (name, text) in &req.query {
        let value = match (name.as_str(), text.parse::<bool>()) {
            (name, _) if !names.contains(&name) => {
                let (last, others) = names.split_last().unwrap_or((&"", &[]));
                let others = others.join(", ");
                return Err(invalid(format!(
                    "unknown parameter {name:?}; {subject} takes {others} and {last}"
                )));
            }
            ("after" | "before" | "limit", _) => number(name, text)?,
            (_, Ok(flag)) => flag.into(),
            (_, Err(_)) => return Err(invalid(format!("{name} must be true or false"))),
        };
        if range.insert(name.clone(), value).is_some() {
            return Err(invalid(format!("the parameter {name} appears more than once")));
        }
    }
    // Prefer the header. `EventSource` reconnects with its original URL, which has an outdated position.
    let resumed = req.header(LAST_EVENT_ID);
    if !resumed.is_empty() {
        range.insert("after".to_owned(), number("the header Last-Event-ID", resumed)?);
    }
    Ok(Value::Object(range).to_string())
}
