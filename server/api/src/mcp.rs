//! The adapter for the Model Context Protocol. It has no sessions, so any node can serve any request.

mod arguments;
mod message;
mod oauth;
mod result;
mod runs;
mod tool;
mod tools;

use std::sync::Arc;

use callboard_data_plane::transcode::JSON;
use callboard_proto::gateway::v1::InvokeRequest;
use callboard_transport::auth::{AuthContext, MCP};
use callboard_types::{CallError, ErrorKind, Tick, limits};
use http::{HeaderMap, Method, Request, Response, StatusCode, header::ALLOW};
use serde_json::json;
use tonic::body::Body;

pub use self::oauth::ProtectedResource;
use self::{
    message::{Envelope, Failure, Message, REVISIONS},
    tools::Tools,
};
use crate::{
    api::Api,
    headers,
    rest::{request::json_text, response::buffered},
};

/// How long a client may cache the list of tools, in milliseconds.
const LIST_TTL_MS: u64 = 60_000;

/// The settings of the MCP endpoint.
#[derive(Debug)]
pub struct McpSettings {
    /// The OAuth metadata to publish.
    pub resource: Option<ProtectedResource>,
}

pub(crate) struct Mcp {
    api: Arc<Api>,
    resource: Option<ProtectedResource>,
    tools: Tools,
}

/// An authenticated request.
struct Context<'a> {
    api: &'a Api,
    auth: AuthContext,
    system: &'a str,
    headers: &'a HeaderMap,
}

fn is_endpoint(path: &str) -> bool {
    matches!(path, "/mcp" | "/mcp/")
}

impl Mcp {
    pub(crate) fn new(api: &Arc<Api>, settings: McpSettings) -> Self {
        let tools = Tools::new(api.gateway.router().catalog_reader());
        Self { api: Arc::clone(api), resource: settings.resource, tools }
    }

    pub(crate) fn serves(&self, path: &str) -> bool {
        is_endpoint(path) || self.resource.as_ref().is_some_and(|it| it.is_metadata_path(path))
    }

    pub(crate) async fn serve(&self, request: Request<Body>) -> Response<Body> {
        let (head, body) = request.into_parts();
        let mut head = Request::from_parts(head, ());
        if let Some(resource) = self.resource.as_ref().filter(|_| !is_endpoint(head.uri().path())) {
            return resource.metadata();
        }
        let outcome = self.answer(&mut head, body).await;
        outcome.unwrap_or_else(|failure| {
            let mut response = failure.response(None);
            match response.status() {
                StatusCode::UNAUTHORIZED => {
                    oauth::challenge(
                        self.resource.as_ref(),
                        head.headers(),
                        response.headers_mut(),
                    );
                }
                StatusCode::METHOD_NOT_ALLOWED => {
                    response.headers_mut().insert(ALLOW, http::HeaderValue::from_static("POST"));
                }
                _ => {}
            }
            response
        })
    }

    async fn answer(&self, head: &mut Request<()>, body: Body) -> Result<Response<Body>, Failure> {
        let api = &*self.api;
        let auth = api.authenticator.authenticate(head, MCP)?;
        if head.method() != Method::POST {
            return Err(Failure::method_not_allowed());
        }
        let body = api.read_body(body).await?;
        let envelope = Envelope::parse(json_text(&body)?)?;
        let Some(id) = envelope.id else {
            let mut accepted = Response::default();
            *accepted.status_mut() = StatusCode::ACCEPTED;
            return Ok(accepted);
        };
        let outcome = async {
            let message = Message::check(&envelope, head.headers_mut())?;
            let system = system_of(head)?;
            let cx = Context { api, auth, system: &system, headers: head.headers() };
            let fields = self.dispatch(&cx, &message).await?;
            Ok::<_, Failure>(message.response(id, &fields))
        };
        Ok(match outcome.await {
            Ok(text) => buffered(JSON, HeaderMap::new(), api.charge_reply(text)),
            Err(failure) if failure.is_unauthenticated() => return Err(failure),
            Err(failure) => failure.response(Some(id)),
        })
    }

    /// Returns the fields of a request's result, as the inside of a JSON object.
    async fn dispatch(&self, cx: &Context<'_>, message: &Message<'_>) -> Result<String, Failure> {
        let capabilities = r#""capabilities":{"tools":{}}"#;
        match (message.method, message.is_stateless) {
            ("tools/call", _) => self.call(cx, message).await,
            ("tools/list", _) => Box::pin(self.list(cx, message)).await,
            ("server/discover", true) => Ok(format!(
                r#""supportedVersions":{},{capabilities},{}"#,
                json!(REVISIONS),
                caching()
            )),
            ("initialize", false) => {
                let revision = message.negotiated_revision();
                let server = message::SERVER_INFO;
                Ok(format!(
                    r#""protocolVersion":"{revision}",{capabilities},"serverInfo":{server}"#
                ))
            }
            ("ping", false) => Ok(String::new()),
            _ => Err(message.unknown_method()),
        }
    }

    async fn list(&self, cx: &Context<'_>, message: &Message<'_>) -> Result<String, Failure> {
        let router = cx.api.gateway.router();
        router.budget().admit()?;
        cx.auth.check_rules_current(router.lease(), Tick::now())?;
        if !cx.api.may_describe(&cx.auth, cx.system) {
            cx.api.check_system_access(&cx.auth, cx.system)?;
        }
        router.require_system(&router.catalog(), cx.system)?;
        let tools = self.tools.of(cx.system).await;
        let after = message.params.cursor.as_deref().unwrap_or_default();
        let mut listed = tools
            .values()
            .filter(|it| it.name.as_str() > after && it.is_listed(&cx.auth))
            .peekable();
        let mut text = String::from(r#""tools":["#);
        while let Some(tool) = listed.next() {
            text.push_str(&tool.listing);
            match listed.peek() {
                Some(_) if text.len() >= limits::PAGE_BYTES => {
                    return Ok(format!(
                        r#"{text}],"nextCursor":{},{}"#,
                        json!(tool.name),
                        caching()
                    ));
                }
                Some(_) => text.push(','),
                None => {}
            }
        }
        Ok(format!("{text}],{}", caching()))
    }

    async fn call(&self, cx: &Context<'_>, message: &Message<'_>) -> Result<String, Failure> {
        let name = message
            .params
            .name
            .as_deref()
            .ok_or_else(|| Failure::invalid_params("tools/call needs a `name`"))?;
        let router = cx.api.gateway.router();
        cx.auth.check_rules_current(router.lease(), Tick::now())?;
        let tools = self.tools.of(cx.system).await;
        // A caller must not learn of the tools that it may not use.
        let Some(tool) = tools.get(name).filter(|tool| tool.admits(&cx.auth)) else {
            let text =
                format!("Unknown tool {name:.128?}, or the caller may not use it; see tools/list");
            return Err(
                match router.unless_stale(CallError::new(ErrorKind::UnknownAction, text)) {
                    unknown if unknown.kind == ErrorKind::UnknownAction => {
                        Failure::invalid_params(unknown.message)
                    }
                    stale => stale.into(),
                },
            );
        };
        let outcome =
            async { tool.call(cx, message.params.arguments, message.call(cx.headers)?).await };
        match outcome.await {
            Err(error)
                if error.kind == ErrorKind::Unauthenticated && error.from_actor.is_none() =>
            {
                Err(error.into())
            }
            outcome => Ok(outcome.unwrap_or_else(|error| result::of_error(&error))),
        }
    }
}

impl Context<'_> {
    /// Makes a call, and returns its reply as JSON.
    async fn call(&self, request: InvokeRequest) -> Result<String, CallError> {
        result::json_of(self.api.gateway.call(&self.auth, request).await?)
    }
}

fn caching() -> String {
    format!(r#""ttlMs":{LIST_TTL_MS},"cacheScope":"private""#)
}

/// Returns the system from the query parameter `system`, because many clients cannot set headers, or from the header.
fn system_of(head: &Request<()>) -> Result<std::borrow::Cow<'_, str>, CallError> {
    let mut parameters = head.uri().query().into_iter().flat_map(|query| query.split('&'));
    match parameters.find_map(|it| it.strip_prefix("system=")) {
        Some(system) => headers::decoded("the query", system.as_bytes()),
        None => headers::system(head.headers()),
    }
}
