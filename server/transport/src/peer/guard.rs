//! The auth layer of the peer port. A client without a session can call only the handshake methods.
//!
//! The layer reads only headers, so a rejected request's body is never read and never reaches a service.

use std::{
    net::SocketAddr,
    task::{Context, Poll},
};

use callboard_types::{CallError, ErrorKind, NodeId};
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response};
use tonic::{Status, transport::server::TcpConnectInfo};
use tower::{Layer, Service};

use super::{
    HANDSHAKE_TIMEOUT, PeerIdentity, PeerNode, SESSION_KEY, SESSION_UNKNOWN_KEY, dial::token_of,
};
use crate::{metrics::PEER_REFUSED, status::to_status};

/// The methods that can be called without a session.
const HANDSHAKES: [&str; 2] =
    ["/callboard.peer.v1.HandshakeService/Open", "/callboard.peer.v1.HandshakeService/Redeem"];
/// The methods that a node without an id can call, to discover the cluster and join it.
const JOIN_METHODS: [&str; 2] =
    ["/callboard.peer.v1.MembershipService/Greet", "/callboard.peer.v1.MembershipService/Join"];

/// Rejects requests without a session with [`ErrorKind::PeerRefused`], before their body is read. Adds [`PeerNode`] to
/// the extensions of all other requests.
#[derive(Clone, Debug)]
pub struct PeerGuard {
    identity: PeerIdentity,
}

/// A service behind the guard.
#[derive(Clone, Debug)]
pub struct Guarded<S> {
    inner: S,
    identity: PeerIdentity,
}

// === impl PeerGuard ===

impl PeerGuard {
    /// Creates the guard for a node's peer port.
    #[must_use]
    pub fn new(identity: PeerIdentity) -> Self {
        Self { identity }
    }
}

impl<S> Layer<S> for PeerGuard {
    type Service = Guarded<S>;

    fn layer(&self, inner: S) -> Guarded<S> {
        Guarded { inner, identity: self.identity.clone() }
    }
}

// === impl Guarded ===

impl<S> Guarded<S> {
    /// Returns the peer whose session token the request carries. The error is a metric label and a message.
    fn admit(
        &self,
        path: &str,
        headers: &HeaderMap,
        remote: Option<SocketAddr>,
    ) -> Result<PeerNode, (&'static str, String)> {
        let mut tokens = headers.get_all(SESSION_KEY).iter();
        let (Some(token), None) = (tokens.next(), tokens.next()) else {
            let text = "the request has no peer session. This port is only for the nodes of a cluster, and a node must \
                 open a session first";
            return Err(("no_session", text.to_owned()));
        };
        let session = token_of(token).and_then(|token| self.identity.session(&token, remote));
        let Some(peer) = session else {
            let text =
                "the peer session is unknown or was evicted; repeat the handshake to open a new \
                session"
                    .to_owned();
            return Err(("unknown_session", text));
        };
        if peer.0 == NodeId::ZERO && !JOIN_METHODS.contains(&path) {
            return Err((
                "no_number",
                "the calling node has no id yet and must join the cluster first".to_owned(),
            ));
        }
        Ok(peer)
    }
}

impl<S, B, R> Service<Request<B>> for Guarded<S>
where
    S: Service<Request<B>, Response = Response<R>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
    R: Default + Send + 'static,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<R>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        if HANDSHAKES.contains(&request.uri().path()) {
            let answer = tokio::time::timeout(HANDSHAKE_TIMEOUT, self.inner.call(request));
            return Box::pin(async {
                answer.await.unwrap_or_else(|_| {
                    Ok(Status::deadline_exceeded("the handshake took too long").into_http())
                })
            });
        }
        let remote = request.extensions().get::<TcpConnectInfo>().and_then(|info| info.remote_addr);
        match self.admit(request.uri().path(), request.headers(), remote) {
            Ok(peer) => {
                request.extensions_mut().insert(peer);
                Box::pin(self.inner.call(request))
            }
            Err((label, text)) => {
                ::metrics::counter!(PEER_REFUSED, "reason" => label).increment(1);
                tracing::debug!(
                    ?remote,
                    reason = label,
                    "rejected an unauthenticated peer request"
                );
                let error = CallError::new(ErrorKind::PeerRefused, text);
                let mut response = to_status(&error).into_http();
                if label == "unknown_session" {
                    let set = HeaderValue::from_static("1");
                    response.headers_mut().insert(SESSION_UNKNOWN_KEY, set);
                }
                Box::pin(std::future::ready(Ok(response)))
            }
        }
    }
}
