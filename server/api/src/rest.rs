//! HTTP/JSON: the paths that every actor and channel has, and those of `google.api.http` rules.

mod actors;
mod channels;
mod fields;
pub(crate) mod request;
pub(crate) mod response;

use std::sync::Arc;

use callboard_data_plane::transcode;
use callboard_types::{CallError, ErrorKind};
use http::{
    HeaderMap, Method as HttpMethod, Request, Response, StatusCode, header::CONTENT_LENGTH,
};
use tonic::body::Body;

use crate::{
    api::Api,
    failure::{ALLOWED, Failure},
    headers::decoded,
    openapi,
    services::{Method, System, rule::Rule},
};
use request::Asked;

type Answer = Result<Response<Body>, Failure>;

/// The rule that a request goes by.
struct Found(Arc<Rule>);

impl AsRef<Method> for Found {
    fn as_ref(&self) -> &Method {
        &self.0.method
    }
}

pub(crate) async fn serve(api: &Arc<Api>, request: Request<Body>) -> Response<Body> {
    let method = request.method().clone();
    let (head, body) = request.into_parts();
    let answer = async { route(&Asked::new(api, head)?, body).await };
    let mut response = answer.await.unwrap_or_else(|failure| failure.response(None));
    if method == HttpMethod::OPTIONS && response.status() == StatusCode::METHOD_NOT_ALLOWED {
        *response.status_mut() = StatusCode::NO_CONTENT;
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    if method == HttpMethod::HEAD || response.status() == StatusCode::NO_CONTENT {
        *response.body_mut() = Body::empty();
    }
    response
}

/// Users' rules may begin with `/v1` too. They cannot take away the paths of types that exist, nor those of `EventSource`.
async fn route(asked: &Asked, body: Body) -> Answer {
    let encoded: Vec<&str> = asked.head.uri().path().split_terminator('/').skip(1).collect();
    let path = encoded.iter().map(|segment| decoded("the path", segment.as_bytes()));
    let path = path.collect::<Result<Vec<_>, _>>()?;
    let path: Vec<&str> = path.iter().map(AsRef::as_ref).collect();
    let (api, router) = (&asked.api, asked.api.gateway.router());
    let type_of = |system, name| router.catalog().type_of(system, name).cloned();
    match path[..] {
        ["openapi.json"] => return describe(asked).await,
        ["v1", "channels", channel] if asked.wants_events() => {
            return channels::serve(asked, channel, body).await;
        }
        ["v1", system, name, ref rest @ ..] if api.describes(&asked.visitor, system) => {
            if let Some(actor_type) = type_of(system, name) {
                return actors::serve(asked, &actor_type.view, rest, body).await;
            }
        }
        _ => {}
    }
    let system = crate::headers::system(asked.head.headers())?;
    let look = |system: &System| {
        let rule = system.rules_for(&encoded).find(|rule| asked.is(&rule.http_method)).cloned();
        // The path of a service without a package does not look like a method's.
        let plain = || match path[..] {
            [service, method] if asked.is("POST") => system.method(service, method),
            _ => None,
        };
        rule.or_else(|| Some(Arc::new(Rule::plain(plain()?, true)))).map(Found)
    };
    if api.describes(&asked.visitor, &system)
        && let Some(Found(rule)) = api.services.find(&system, look).await
    {
        let values = rule.template.values(&encoded)?;
        return actors::call_typed(asked, rule, values, None, body).await;
    }
    if let ["v1", "channels", channel] = path[..] {
        return channels::serve(asked, channel, body).await;
    }
    Err(unrouted(asked, &system, &encoded, &path).await)
}

/// Why nothing has this path, as far as the visitor may know it.
async fn unrouted(asked: &Asked, system: &str, encoded: &[&str], path: &[&str]) -> Failure {
    let (api, router) = (&asked.api, asked.api.gateway.router());
    let services = if api.describes(&asked.visitor, system) {
        api.services.of(system).await
    } else {
        Arc::default()
    };
    let others = services.rules_for(encoded);
    let others: Vec<&str> = others.map(|rule| rule.http_method.as_str()).collect();
    if !others.is_empty() {
        return not_allowed(&others);
    }
    let (system, why) = match path {
        ["v1", system, name, ..] if api.describes(&asked.visitor, system) => {
            (*system, router.catalog().require(system, name).err())
        }
        _ => (system, None),
    };
    if !api.describes(&asked.visitor, system)
        && let Err(refusal) = api.enter(&asked.visitor, system)
    {
        return refusal.into();
    }
    let mut error =
        why.filter(|why| why.kind == ErrorKind::UnknownType).unwrap_or_else(no_such_path);
    if let Some(fault) = services.types.values().find_map(|service| service.faults.first()) {
        error.message = format!("{}. Note that {fault}", error.message);
    }
    router.unless_behind(error).into()
}

fn no_such_path() -> CallError {
    let text = "no system that you may use has this path. /openapi.json lists what hosts registered; an action is called by \
                POST /v1/SYSTEM/TYPE/KEY/ACTION, with %2F for a slash in the key";
    CallError::new(ErrorKind::UnknownAction, text)
}

fn not_allowed(methods: &[&str]) -> Failure {
    let head = methods.contains(&"GET").then_some("HEAD");
    let mut allowed: Vec<&str> = methods.iter().copied().chain(head).chain(["OPTIONS"]).collect();
    allowed.sort_unstable();
    allowed.dedup();
    let allowed = allowed.join(", ");
    let error = CallError::new(ErrorKind::InvalidArgument, format!("this path takes {allowed}"));
    Failure { status: StatusCode::METHOD_NOT_ALLOWED, error: error.with(ALLOWED, allowed) }
}

async fn describe(asked: &Asked) -> Answer {
    if !asked.is("GET") {
        return Err(not_allowed(&["GET"]));
    }
    let (api, system) = (&asked.api, asked.system()?);
    if !api.describes(&asked.visitor, &system) {
        api.enter(&asked.visitor, &system)?;
    }
    let router = api.gateway.router();
    router.require_system(&router.catalog(), &system)?;
    let text = openapi::text(api, system).await?;
    Ok(response::whole(transcode::JSON, HeaderMap::new(), text))
}
