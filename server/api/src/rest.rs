//! The HTTP/JSON adapter. Routes requests to the built-in paths of actors, queries and channels, and to
//! `google.api.http` rules.

mod accept;
pub(crate) mod actors;
pub(crate) mod channels;
mod fields;
pub(crate) mod queries;
pub(crate) mod request;
pub(crate) mod response;
mod stream;

use std::sync::Arc;

use callboard_data_plane::transcode;
use callboard_types::{CallError, ErrorKind, streams};
use http::{
    HeaderMap, Method as HttpMethod, Request, Response, StatusCode, header::CONTENT_LENGTH,
};
use tonic::body::Body;

use crate::{
    api::Api,
    error::{ALLOWED, HttpError},
    headers::decoded,
    openapi,
    services::{Method, System, rule::Rule, template},
};
use channels::CHANNEL;
use request::RestRequest;

type HttpResult = Result<Response<Body>, HttpError>;

/// The HTTP rule that matched a request, and the path segments that it matched.
struct RuleMatch<'a>(Arc<Rule>, &'a [&'a str]);

impl AsRef<Method> for RuleMatch<'_> {
    fn as_ref(&self) -> &Method {
        &self.0.method
    }
}

pub(crate) async fn serve(api: &Arc<Api>, request: Request<Body>) -> Response<Body> {
    let method = request.method().clone();
    let is_event_source = method == HttpMethod::GET
        && request::wants_events(request.headers())
        && is_subscription(api, request.uri().path());
    let (head, body) = request.into_parts();
    let answer = match RestRequest::new(api, head) {
        Ok(ref req) => route(req, body).await,
        Err(error) if is_event_source => channels::refuse(api, error),
        Err(error) => Err(error.into()),
    };
    let mut response = answer.unwrap_or_else(|failure| failure.response(None));
    if method == HttpMethod::OPTIONS && response.status() == StatusCode::METHOD_NOT_ALLOWED {
        *response.status_mut() = StatusCode::NO_CONTENT;
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    if method == HttpMethod::HEAD || response.status() == StatusCode::NO_CONTENT {
        *response.body_mut() = Body::empty();
    }
    response
}

/// Returns true for the built-in paths of channels, declared queries, logs and resumable streams.
fn is_subscription(api: &Api, path: &str) -> bool {
    match path.split('/').collect::<Vec<_>>()[..] {
        ["", "v1", "channels", ..] | ["", "v1", _, _, .., queries::LOG] => true,
        ["", "v1", system, name, _, streams::READ] => {
            api.type_of(system, name).is_some_and(|it| it.definition.is_stream())
        }
        // A user's HTTP rule with a custom verb has the same form.
        ["", "v1", system, last] => last.split_once(':').is_some_and(|(name, query)| {
            api.gateway.router().catalog().is_read([system, name, ""], query)
        }),
        _ => false,
    }
}

/// Dispatches a request by its path.
///
/// A user's HTTP rule (`google.api.http`) may have a path that starts with `/v1`, like the built-in paths. If both
/// match, the built-in path wins in two cases: it names a registered actor type, or the request subscribes to channels
/// with server-sent events.
///
/// A future is as large as its largest branch, and is copied several times per request. The rarer branches are boxed.
async fn route(req: &RestRequest, body: Body) -> HttpResult {
    let sent: Vec<&str> = match req.head.uri().path() {
        "/" => Vec::new(),
        path => path.split('/').skip(1).collect(),
    };
    let encoded = sent.strip_suffix(&[""]).unwrap_or(&sent);
    let path = encoded.iter().map(|segment| decoded("the path", segment.as_bytes()));
    let path = path.collect::<Result<Vec<_>, _>>()?;
    let path: Vec<&str> = path.iter().map(AsRef::as_ref).collect();
    let api = &req.api;
    match path[..] {
        ["openapi.json"] => return Box::pin(serve_openapi(req)).await,
        ["v1", "channels"] if req.wants_events() && req.parameters(CHANNEL).count() > 0 => {
            return channels::serve_many(req);
        }
        ["v1", "channels", channel] if req.wants_events() => {
            return Box::pin(channels::serve(req, channel, body)).await;
        }
        ["v1", system, name, ref rest @ ..] if api.may_describe(&req.auth, system) => {
            if let Some(actor_type) = api.type_of(system, name) {
                return actors::serve(req, &actor_type.view, rest, body).await;
            }
        }
        _ => {}
    }
    Box::pin(route_by_rule(req, &sent, &path, body)).await
}

/// Dispatches a request to a user's HTTP rule, or else to the remaining built-in paths. `path` is `sent` without its
/// percent-encoding and without a final slash.
async fn route_by_rule(req: &RestRequest, sent: &[&str], path: &[&str], body: Body) -> HttpResult {
    let encoded = &sent[..path.len()];
    let api = &req.api;
    let system = crate::headers::system(req.head.headers())?;
    let lookup = |system: &System| {
        // Also match `/Service/Method`. If a service has no package, the router does not recognize its paths as RPC
        // paths, so its requests arrive here.
        let find_method = || match path[..] {
            [service, method] if req.matches_method("POST") => system.method(service, method),
            _ => None,
        };
        find_rule(req, system, sent)
            .or_else(|| Some(RuleMatch(Arc::new(Rule::plain(find_method()?, true)), encoded)))
    };
    if api.may_describe(&req.auth, &system)
        && let Some(RuleMatch(rule, matched)) = api.services.find(&system, lookup).await
    {
        let values = rule.template.values(matched)?;
        return actors::call_typed(req, rule, values, None, body).await;
    }
    match path[..] {
        ["v1", "channels"] => channels::serve_many(req),
        ["v1", "channels", channel] => Box::pin(channels::serve(req, channel, body)).await,
        ["v1", last]
            if let Some(system) = last.strip_suffix(queries::AD_HOC)
                && api.may_describe(&req.auth, system) =>
        {
            Box::pin(queries::ad_hoc(req, system, body)).await
        }
        ["v1", system, last]
            if let Some((name, query)) = last.split_once(':')
                && api.may_describe(&req.auth, system)
                && let Some(actor_type) = api.type_of(system, name) =>
        {
            Box::pin(queries::declared(req, &actor_type, query, body)).await
        }
        _ => Err(Box::pin(no_route_error(req, &system, encoded, path)).await),
    }
}

/// Finds the HTTP rule for a request.
///
/// If the path ends with a slash, a `**` wildcard includes the slash in its value. Other rules ignore the slash, unless
/// a value could be missing after it. For example, `DELETE /books/` may be `DELETE /books/{id}` with an empty id, so it
/// must not match a rule that deletes all books.
fn find_rule<'a>(req: &RestRequest, system: &System, sent: &'a [&'a str]) -> Option<RuleMatch<'a>> {
    let rule_for = |path: &[&str]| {
        system.rules_for(path).find(|rule| req.matches_method(&rule.http_method)).cloned()
    };
    let as_sent = rule_for(sent).map(|rule| RuleMatch(rule, sent));
    let Some(trimmed) = sent.strip_suffix(&[""]) else { return as_sent };
    if !req.matches_method("GET") && rule_for(&[trimmed, &[template::ANY_VALUE]].concat()).is_some()
    {
        return as_sent;
    }
    match (as_sent, rule_for(trimmed)) {
        (Some(found), Some(rule)) if Arc::ptr_eq(&found.0, &rule) => Some(found),
        (_, Some(rule)) => Some(RuleMatch(rule, trimmed)),
        (found, None) => found,
    }
}

/// Returns the error for a path that matches no route, with only the detail that the caller is allowed to see.
async fn no_route_error(
    req: &RestRequest,
    system: &str,
    encoded: &[&str],
    path: &[&str],
) -> HttpError {
    let api = &req.api;
    let router = req.api.gateway.router();
    let services = if api.may_describe(&req.auth, system) {
        api.services.of(system).await
    } else {
        Arc::default()
    };
    let rules = services.rules_for(encoded);
    let allowed: Vec<&str> = rules.map(|rule| rule.http_method.as_str()).collect();
    if allowed.iter().any(|method| req.matches_method(method)) {
        let text = "the path ends with a slash where a value is expected; add the value, or remove the slash";
        return CallError::new(ErrorKind::UnknownAction, text).into();
    }
    if !allowed.is_empty() {
        return not_allowed(&allowed);
    }
    if path == ["mcp"] {
        let text = "the MCP endpoint is off; turn it on with the setting mcp.enabled";
        return CallError::new(ErrorKind::UnknownAction, text).into();
    }
    if path == ["v1", "socket"] {
        let text = "this path needs a WebSocket upgrade over HTTP/1.1; a proxy must forward the Upgrade header";
        return CallError::new(ErrorKind::UnknownAction, text).into();
    }
    let (system, lookup_error) = match path {
        ["v1", system, name, ..] if api.may_describe(&req.auth, system) => {
            let name = name.split(':').next().unwrap_or_default();
            (*system, router.catalog().require(system, name).err())
        }
        _ => (system, None),
    };
    if let Err(refusal) = check_system(req, system, path) {
        return refusal.into();
    }
    let mut error = lookup_error
        .filter(|error| error.kind == ErrorKind::UnknownType)
        .unwrap_or_else(no_such_path);
    if let Some(fault) = services.types.values().find_map(|service| service.rule_errors.first()) {
        error.message = format!("{}. Note that {fault}", error.message);
    }
    router.unless_stale(error).into()
}

/// Rejects a caller that has no permission in the system. The audit record names the system from the path if that
/// system exists. The response does not depend on whether the system exists, so that it does not reveal which systems
/// exist.
fn check_system(req: &RestRequest, system: &str, path: &[&str]) -> Result<(), CallError> {
    let api = &req.api;
    let auth = &req.auth;
    let path_system = match path {
        ["v1", named, _, ..] if api.gateway.router().catalog().systems().of(named).is_some() => {
            named
        }
        _ => system,
    };
    let entered = if api.may_describe(auth, path_system) {
        Ok(())
    } else {
        api.check_system_access(auth, path_system)
    };
    match entered {
        Err(_) if api.may_describe(auth, system) => Ok(()),
        Err(refusal)
            if refusal.kind == ErrorKind::PermissionDenied && path.first() == Some(&"v1") =>
        {
            let text = "the caller has no role in the requested system; nothing was run. Run `callboard access \
                explain` to see which access rules apply";
            Err(CallError::new(ErrorKind::PermissionDenied, text))
        }
        entered => entered,
    }
}

fn no_such_path() -> CallError {
    let text = "this path does not exist in any system that you can access. See /openapi.json for the registered \
        paths. To call an action, POST to /v1/SYSTEM/TYPE/KEY/ACTION. If the actor key contains a slash, encode the \
        slash as %2F";
    CallError::new(ErrorKind::UnknownAction, text)
}

fn not_allowed(methods: &[&str]) -> HttpError {
    let head = methods.contains(&"GET").then_some("HEAD");
    let mut allowed: Vec<&str> = methods.iter().copied().chain(head).chain(["OPTIONS"]).collect();
    allowed.sort_unstable();
    allowed.dedup();
    let allowed = allowed.join(", ");
    let error = CallError::new(
        ErrorKind::InvalidArgument,
        format!("method not allowed; this path accepts {allowed}"),
    );
    HttpError { status: StatusCode::METHOD_NOT_ALLOWED, error: error.with(ALLOWED, allowed) }
}

async fn serve_openapi(req: &RestRequest) -> HttpResult {
    if !req.matches_method("GET") {
        return Err(not_allowed(&["GET"]));
    }
    let api = &req.api;
    let system = req.system()?;
    if !api.may_describe(&req.auth, &system) {
        api.check_system_access(&req.auth, &system)?;
    }
    let router = api.gateway.router();
    router.require_system(&router.catalog(), &system)?;
    let text = openapi::text(api, system).await?;
    Ok(response::buffered(transcode::JSON, HeaderMap::new(), text))
}
