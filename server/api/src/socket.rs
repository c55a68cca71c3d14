//! The WebSocket adapter, which multiplexes calls and subscriptions on one connection. `docs/browser.md` describes its
//! frames. This module performs the opening handshake (RFC 6455).
//!
//! The node does not offer WebSockets over HTTP/2 (RFC 8441), so browsers open a separate HTTP/1.1 connection.

mod frames;
mod request;
mod session;
mod writer;

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use callboard_transport::accept::ConnectInfo;
use callboard_types::CallError;
use http::{
    HeaderValue, Method, Request, Response, StatusCode, Version,
    header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE},
};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::body::Body;

use crate::{
    api::Api,
    error::{HttpError, invalid},
    headers,
    rest::request::TOKEN,
};

/// The version of the WebSocket protocol, and the constant that its handshake hashes.
const VERSION: &str = "13";
const HANDSHAKE_GUID: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The WebSockets of a node.
pub(crate) struct Sockets {
    api: Arc<Api>,
    sessions: TaskTracker,
    closing: CancellationToken,
}

/// Returns true if the request opens a WebSocket. Other requests to the same path may match a user's HTTP rule.
pub(crate) fn is_upgrade(request: &Request<Body>) -> bool {
    request.uri().path() == "/v1/socket"
        && headers::text(request.headers(), UPGRADE).eq_ignore_ascii_case("websocket")
}

impl Sockets {
    pub(crate) fn new(api: &Arc<Api>) -> Self {
        Self {
            api: Arc::clone(api),
            sessions: TaskTracker::new(),
            closing: CancellationToken::new(),
        }
    }

    /// Responds to a handshake, and starts the socket's session on the current thread.
    pub(crate) fn accept(&self, head: Request<()>) -> Response<Body> {
        self.upgrade(head).unwrap_or_else(|error| {
            let mut response = HttpError::from(error).response(None);
            response.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static(VERSION));
            response
        })
    }

    fn upgrade(&self, head: Request<()>) -> Result<Response<Body>, CallError> {
        let header = |name| headers::text(head.headers(), name);
        let key = header(SEC_WEBSOCKET_KEY);
        let is_valid = head.method() == Method::GET
            && head.version() == Version::HTTP_11
            && header(CONNECTION).split(',').any(|it| it.trim().eq_ignore_ascii_case("upgrade"))
            && header(SEC_WEBSOCKET_VERSION) == VERSION
            && STANDARD.decode(key).is_ok_and(|nonce| nonce.len() == 16);
        let Some(info) = head.extensions().get::<ConnectInfo>().filter(|_| is_valid) else {
            return Err(invalid(
                "invalid WebSocket handshake; send an HTTP/1.1 GET with `Connection: Upgrade`, \
                 `Sec-WebSocket-Version: 13` and a Sec-WebSocket-Key",
            ));
        };
        if head.uri().query().is_some_and(|query| query.contains(TOKEN)) {
            return Err(invalid(
                "send the token in the socket's first frame, because URLs are often logged",
            ));
        }
        self.api.gateway.router().budget().admit()?;
        let proof = digest(&SHA1_FOR_LEGACY_USE_ONLY, [key, HANDSHAKE_GUID].concat().as_bytes());
        let api = Arc::clone(&self.api);
        let closing = self.closing.child_token();
        self.sessions.spawn(session::run(api, info.upgrade(), head, closing));
        let response = Response::builder()
            .status(StatusCode::SWITCHING_PROTOCOLS)
            .header(CONNECTION, "Upgrade")
            .header(UPGRADE, "websocket")
            .header(SEC_WEBSOCKET_ACCEPT, STANDARD.encode(proof));
        Ok(response.body(Body::empty()).expect("the headers are valid"))
    }

    /// Closes each socket once its calls have completed, and waits for all of them.
    pub(crate) async fn close(&self) {
        self.closing.cancel();
        self.sessions.close();
        self.sessions.wait().await;
    }
}
