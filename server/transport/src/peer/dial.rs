//! Opens a connection to a peer: TCP, TLS, HTTP/2 and the client side of the handshake.

use std::{
    fmt, io,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use callboard_proto::peer::v1::{
    OpenRequest, OpenResponse, handshake_service_client::HandshakeServiceClient,
};
use callboard_types::{ErrorKind, NodeId};
use futures::{FutureExt, future::BoxFuture};
use http::{HeaderValue, Request, Response, Uri, uri::Authority};
use hyper::{
    body::Incoming,
    client::conn::http2::{self, SendRequest},
};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio_rustls::{client::TlsStream, rustls};
use tokio_util::either::Either;
use tonic::{Code, Status, body::Body};
use tower::Service;

use super::{
    CONNECT_TIMEOUT, HANDSHAKE_BYTES_MAX, HANDSHAKE_TIMEOUT, Inner, KEEPALIVE_INTERVAL,
    KEEPALIVE_TIMEOUT, PeerError, PeerIdentity, SESSION_KEY,
    handshake::{MYSELF, REFUSED_KEY},
    proof::{Answer, Digest, Nonce, Offer, Secret},
};
use crate::{accept::Binding, server, status::from_status};

/// The message for a broken connection. Other code recognizes this error by its text, because generated clients keep
/// only the text if the connection broke before the call.
const BROKEN: &str = "the connection to the peer broke";

/// The identity of the node that responded to a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerInfo {
    /// The node's cluster id. Empty if it has none yet.
    pub cluster_id: String,
    /// The node's id. [`NodeId::ZERO`] if it has none yet.
    pub node: NodeId,
}

/// The peer to connect to.
#[derive(Clone, Debug)]
pub(super) struct Target {
    /// The peer's node id, or [`NodeId::ZERO`] if only its address is known.
    pub(super) node: NodeId,
    pub(super) address: String,
}

/// An authenticated connection. It closes when its last clone is dropped.
#[derive(Clone)]
pub(super) struct PeerConnection {
    wire: Http2Connection,
    token: HeaderValue,
    /// This node's id at the time the session was opened.
    own: NodeId,
    pub(super) peer_info: PeerInfo,
}

/// An HTTP/2 connection as a tower service, used for the handshake and all later calls.
#[derive(Clone)]
pub(super) struct Http2Connection {
    sender: SendRequest<Body>,
    authority: Authority,
}

/// An outgoing handshake. Its nonce is registered while it lasts, so that the node can detect that it has dialed
/// itself.
struct Attempt<'a> {
    inner: &'a Inner,
    nonce: Nonce,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            NodeId::ZERO => f.write_str(&self.address),
            node => write!(f, "node {node} at {}", self.address),
        }
    }
}

// === impl PeerConnection ===

impl PeerConnection {
    /// Connects and authenticates both sides. The connection is driven on the current runtime.
    pub(super) async fn open(identity: &PeerIdentity, to: &Target) -> Result<Self, PeerError> {
        let (wire, binding) = Http2Connection::connect(identity, to).await?;
        let secrets = identity.0.secrets.load_full();
        let opened =
            Self::shake_hands(identity, to, &wire, binding.as_ref(), &secrets.current).await;
        match (&opened, &secrets.previous) {
            // The peer may not have the new secret yet.
            (Err(error), Some(previous)) if error.is_secret_mismatch() => {
                Self::shake_hands(identity, to, &wire, binding.as_ref(), previous).await
            }
            _ => opened,
        }
    }

    async fn shake_hands(
        identity: &PeerIdentity,
        to: &Target,
        wire: &Http2Connection,
        binding: Option<&Binding>,
        secret: &Secret,
    ) -> Result<Self, PeerError> {
        let attempt = Attempt::begin(&identity.0);
        let offer = Offer {
            protocol: *identity.0.protocols.end(),
            cluster_id: identity.cluster_id(),
            from_node: identity.node().0,
            to_node: to.node.0,
            nonce: &attempt.nonce,
            binding,
        };
        let request = OpenRequest {
            protocol: offer.protocol,
            cluster_id: offer.cluster_id.to_owned(),
            from_node: offer.from_node,
            to_node: offer.to_node,
            nonce: Bytes::copy_from_slice(offer.nonce),
            proof: Bytes::copy_from_slice(&secret.prove_offer(&offer)),
        };
        let mut client = HandshakeServiceClient::new(wire.clone())
            .max_decoding_message_size(HANDSHAKE_BYTES_MAX);
        let response = first_call(identity, to, client.open(request)).await?;
        let token = check(identity, to, &offer, &response, secret)?;
        identity.0.last_seen.record(NodeId(response.node_id), to.address.parse().ok());
        let peer_info =
            PeerInfo { cluster_id: response.cluster_id, node: NodeId(response.node_id) };
        Ok(Self {
            wire: wire.clone(),
            token: token_header(&token),
            own: NodeId(offer.from_node),
            peer_info,
        })
    }

    /// Returns true if the connection is open and was authenticated with the id `own`. A joining node starts without an
    /// id, so it must open new sessions once it has been assigned an id.
    pub(super) fn serves(&self, own: NodeId) -> bool {
        self.own == own && !self.wire.sender.is_closed()
    }

    /// Returns true if both are the same session.
    pub(super) fn is(&self, other: &Self) -> bool {
        self.token == other.token
    }

    pub(super) async fn send(
        mut self,
        mut request: Request<Body>,
    ) -> Result<Response<Incoming>, Status> {
        request.headers_mut().insert(SESSION_KEY, self.token);
        self.wire.call(request).await
    }
}

/// Waits for the response to a `HandshakeService` call.
pub(super) async fn first_call<T>(
    identity: &PeerIdentity,
    to: &Target,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, PeerError> {
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        // A broken connection here suggests that the peer rejected our certificate. In TLS 1.3, the server checks it
        // only after the client has finished its handshake, so the rejection shows at the first call.
        Ok(Err(status)) if identity.0.tls.is_mutual() && status.message().contains(BROKEN) => {
            let reason =
                "the peer closed the connection after receiving this node's certificate".to_owned();
            Err(PeerError::Certificate { peer: to.to_string(), reason })
        }
        Ok(Err(status)) => Err(refusal(to, &status)),
        Err(_) => Err(unreachable(to, &timeout_message(HANDSHAKE_TIMEOUT))),
    }
}

/// Converts the error status of a handshake to a [`PeerError`].
fn refusal(to: &Target, status: &Status) -> PeerError {
    let peer = to.to_string();
    let error = from_status(status);
    let is_typed = matches!(error.kind, ErrorKind::PeerRefused | ErrorKind::ProtocolVersion);
    match status.code() {
        _ if error.metadata.get(REFUSED_KEY).is_some_and(|why| why == MYSELF) => {
            PeerError::Myself { peer }
        }
        _ if is_typed => PeerError::Refused { peer, error },
        Code::Unavailable | Code::DeadlineExceeded => {
            PeerError::Unreachable { peer, reason: status.message().to_owned() }
        }
        _ => PeerError::NotANode { peer, reason: status.message().to_owned() },
    }
}

/// Verifies the peer's handshake response and returns the session token.
fn check(
    identity: &PeerIdentity,
    to: &Target,
    offer: &Offer<'_>,
    response: &OpenResponse,
    secret: &Secret,
) -> Result<Digest, PeerError> {
    let peer = || to.to_string();
    let Ok(nonce) = <&Nonce>::try_from(response.nonce.as_ref()) else {
        let reason = "the nonce in its handshake response is not 32 bytes long".to_owned();
        return Err(PeerError::NotANode { peer: peer(), reason });
    };
    let answer = Answer {
        protocol: response.protocol,
        cluster_id: &response.cluster_id,
        node: response.node_id,
        nonce,
    };
    if !secret.verify_answer(offer, &answer, &response.proof) {
        return Err(PeerError::WrongSecret { peer: peer() });
    }
    let protocols = &identity.0.protocols;
    if !protocols.contains(&response.protocol) {
        let min = *protocols.start();
        let max = *protocols.end();
        return Err(PeerError::Version { peer: peer(), theirs: response.protocol, min, max });
    }
    if !offer.cluster_id.is_empty() && response.cluster_id != offer.cluster_id {
        let theirs = response.cluster_id.clone();
        let ours = offer.cluster_id.to_owned();
        return Err(PeerError::ForeignCluster { peer: peer(), theirs, ours });
    }
    if offer.to_node != 0 && response.node_id != offer.to_node {
        return Err(PeerError::OtherNode { peer: peer(), theirs: response.node_id });
    }
    Ok(secret.token(offer, &answer))
}

// === impl Attempt ===

impl<'a> Attempt<'a> {
    fn begin(inner: &'a Inner) -> Self {
        let nonce = rand::random();
        inner.dialing.lock().push(nonce);
        Self { inner, nonce }
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.inner.dialing.lock().retain(|nonce| *nonce != self.nonce);
    }
}

// === impl Http2Connection ===

impl Http2Connection {
    pub(super) async fn connect(
        identity: &PeerIdentity,
        to: &Target,
    ) -> Result<(Self, Option<Binding>), PeerError> {
        let encrypted = identity.0.tls.connect(connect_tcp(identity, to).await?, &to.address);
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, encrypted).await {
            Ok(Ok((stream, binding))) => {
                Ok((Self::start_http2(to, Either::Right(stream)).await?, Some(binding)))
            }
            Ok(Err(error)) if identity.0.tls.is_mutual() || is_alert(&error) => {
                Err(PeerError::Certificate { peer: to.to_string(), reason: error.to_string() })
            }
            // An older release without peer TLS closes the connection, so retry in plain text. An attacker cannot use
            // this to force a downgrade. The handshake proof covers this node's newest protocol version, so a peer that
            // supports TLS sees that this node does too, and rejects plain text.
            Ok(Err(_)) => Ok((
                Self::start_http2(to, Either::Left(connect_tcp(identity, to).await?)).await?,
                None,
            )),
            Err(_) => Err(unreachable(to, &timeout_message(HANDSHAKE_TIMEOUT))),
        }
    }

    async fn start_http2(
        to: &Target,
        stream: Either<TcpStream, TlsStream<TcpStream>>,
    ) -> Result<Self, PeerError> {
        let authority = to.address.parse();
        let authority = authority.map_err(|_| {
            unreachable(to, &format!("\"{}\" is not a valid host:port", to.address))
        })?;
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(server::WINDOW_BYTES)
            .initial_connection_window_size(server::WINDOW_BYTES)
            .max_frame_size(server::FRAME_BYTES_MAX)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|error| unreachable(to, &error))?;
        let peer = to.to_string();
        tokio::spawn(connection.map(move |ended| {
            if let Err(error) = ended {
                tracing::debug!(peer, %error, "a connection to a peer broke");
            }
        }));
        Ok(Self { sender, authority })
    }
}

/// Returns true if the peer supports TLS and rejected the handshake.
fn is_alert(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(rustls::Error::AlertReceived(_)))
}

async fn connect_tcp(identity: &PeerIdentity, to: &Target) -> Result<TcpStream, PeerError> {
    match (connect_at(&to.address, to).await, identity.0.last_seen.fallback(to)) {
        (Err(error), Some(seen)) => connect_at(&seen.to_string(), to).await.map_err(|_| error),
        (connected, _) => connected,
    }
}

async fn connect_at(address: &str, to: &Target) -> Result<TcpStream, PeerError> {
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address))
        .await
        .map_err(|_| unreachable(to, &timeout_message(CONNECT_TIMEOUT)))?
        .map_err(|error| unreachable(to, &error))?;
    // Disable Nagle's algorithm, which makes each small frame wait for the previous one's ACK.
    stream.set_nodelay(true).map_err(|error| unreachable(to, &error))?;
    Ok(stream)
}

fn unreachable(to: &Target, reason: &dyn fmt::Display) -> PeerError {
    PeerError::Unreachable { peer: to.to_string(), reason: reason.to_string() }
}

fn timeout_message(time: Duration) -> String {
    format!("no response for {} s", time.as_secs())
}

impl Service<Request<Body>> for Http2Connection {
    type Response = Response<Incoming>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Incoming>, Status>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        self.sender.poll_ready(cx).map_err(|error| broken(&error))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let mut parts = std::mem::take(request.uri_mut()).into_parts();
        parts.scheme = Some(http::uri::Scheme::HTTP);
        parts.authority = Some(self.authority.clone());
        match Uri::from_parts(parts) {
            Ok(uri) => *request.uri_mut() = uri,
            Err(error) => {
                let status = Status::internal(format!("invalid request path: {error}"));
                return Box::pin(std::future::ready(Err(status)));
            }
        }
        let answer = self.sender.send_request(request);
        Box::pin(async move { answer.await.map_err(|error| broken(&error)) })
    }
}

/// Returns the status for a connection that closed before the response arrived. The call may have run.
fn broken(error: &hyper::Error) -> Status {
    Status::unavailable(format!("{BROKEN}: {error}"))
}

/// Encodes a session token as a metadata value.
fn token_header(token: &Digest) -> HeaderValue {
    let text: String = token.iter().map(|byte| format!("{byte:02x}")).collect();
    let mut value = HeaderValue::try_from(text).expect("hexadecimal digits");
    // Keep the token out of the HPACK table and out of debug output.
    value.set_sensitive(true);
    value
}

/// Reads a token from metadata.
pub(super) fn token_of(value: &HeaderValue) -> Option<Digest> {
    let digits = value.as_bytes();
    let mut token = Digest::default();
    if digits.len() != 2 * token.len() {
        return None;
    }
    for (byte, pair) in token.iter_mut().zip(digits.as_chunks::<2>().0) {
        *byte = u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok()?;
    }
    Some(token)
}
