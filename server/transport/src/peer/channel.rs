//! gRPC channels to peers. They connect lazily, can be cloned, and reconnect after a failure.

use std::{
    fmt,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use callboard_types::{NodeId, Tick};
use futures::future::BoxFuture;
use http::{Request, Response};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tonic::{Status, body::Body};
use tower::Service;

use super::{
    PeerError, PeerIdentity, SESSION_UNKNOWN_KEY,
    dial::{PeerConnection, PeerInfo, Target},
};
use crate::metrics::PEER_DIALS_FAILED;

/// The initial and maximum backoff after a failed connection attempt.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

/// Creates channels to other nodes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct PeerDialer {
    identity: PeerIdentity,
}

/// A channel to one peer, for the generated clients: `RaftServiceClient::new(channel)`. Clones share one connection.
///
/// The channel connects on the first call, and reconnects on the first call after a connection breaks. After a failed
/// attempt, calls fail immediately with the same error until a randomized, growing backoff has passed. A caller that
/// retries in a loop therefore cannot flood the peer, but should still use its own delay.
///
/// The status is [`tonic::Code::Unavailable`] if the peer is unreachable (the call was not sent) or the connection
/// broke (the call may have run). Other failures are typed errors. If the call was not sent, the status has a
/// [`PeerError`] as its source.
///
/// Only the receiver enforces a deadline (`grpc-timeout`), so also wrap calls in [`tokio::time::timeout`].
#[derive(Clone)]
pub struct PeerChannel(Arc<Shared>);

struct Shared {
    identity: PeerIdentity,
    to: Target,
    state: Mutex<State>,
    /// The lock that a call holds while it connects. Other calls wait for the result of that attempt.
    dialing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    live: Option<PeerConnection>,
    failures: u32,
    /// The error of the last attempt, and the end of the backoff.
    pause: Option<(PeerError, Tick)>,
}

// === impl PeerDialer ===

impl PeerDialer {
    /// Creates a dialer that authenticates as `identity`.
    #[must_use]
    pub fn new(identity: PeerIdentity) -> Self {
        Self { identity }
    }

    /// Creates a channel to the node at `address` (host:port, resolved on each attempt). Pass [`NodeId::ZERO`] if only
    /// the address is known. Each channel has its own connection, so traffic on one cannot delay another.
    #[must_use]
    pub fn channel(&self, to: NodeId, address: &str) -> PeerChannel {
        PeerChannel(Arc::new(Shared {
            identity: self.identity.clone(),
            to: Target { node: to, address: address.to_owned() },
            state: Mutex::default(),
            dialing: tokio::sync::Mutex::default(),
        }))
    }

    /// Performs only a handshake, and returns the identity of the node at `address`.
    ///
    /// # Errors
    /// Fails if the address is unreachable or the handshake is rejected.
    pub async fn identify(&self, address: &str) -> Result<PeerInfo, PeerError> {
        let to = Target { node: NodeId::ZERO, address: address.to_owned() };
        Ok(PeerConnection::open(&self.identity, &to).await?.peer_info)
    }
}

// === impl PeerChannel ===

impl fmt::Debug for PeerChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerChannel({})", self.0.to)
    }
}

impl Service<Request<Body>> for PeerChannel {
    type Response = Response<Incoming>;
    type Error = Status;
    type Future = BoxFuture<'static, Result<Response<Incoming>, Status>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let shared = Arc::clone(&self.0);
        Box::pin(async move { shared.send(request).await })
    }
}

// === impl Shared ===

impl Shared {
    async fn send(self: Arc<Self>, request: Request<Body>) -> Result<Response<Incoming>, Status> {
        let live = match self.live() {
            Some(live) => live,
            // Connect in a separate task, so that a slow connection still completes when callers with short deadlines
            // give up.
            None => match tokio::spawn(Arc::clone(&self).dial()).await {
                Ok(dialed) => dialed?,
                Err(_) => return Err(Status::unavailable("the node is stopping")),
            },
        };
        let response = live.clone().send(request).await?;
        if response.headers().contains_key(SESSION_UNKNOWN_KEY) {
            // The peer no longer has the session, so the next call must open a new one.
            let mut state = self.state.lock();
            state.live = state.live.take().filter(|current| !current.is(&live));
        }
        Ok(response)
    }

    fn live(&self) -> Option<PeerConnection> {
        let local_node = self.identity.node();
        self.state.lock().live.as_ref().filter(|live| live.serves(local_node)).cloned()
    }

    async fn dial(self: Arc<Self>) -> Result<PeerConnection, PeerError> {
        let _turn = self.dialing.lock().await;
        if let Some(live) = self.live() {
            return Ok(live);
        }
        {
            let state = self.state.lock();
            if let Some((error, until)) = &state.pause
                && Tick::now() < *until
            {
                return Err(error.clone());
            }
        }
        let opened = Box::pin(PeerConnection::open(&self.identity, &self.to)).await;
        let mut state = self.state.lock();
        match opened {
            Ok(live) => {
                *state = State { live: Some(live.clone()), failures: 0, pause: None };
                self.identity.0.dial_failures.connected(&self.to);
                Ok(live)
            }
            Err(error) => {
                ::metrics::counter!(PEER_DIALS_FAILED, "reason" => error.label()).increment(1);
                // A failure is normal while discovering peers: the configured addresses may include this node, and the
                // nodes of a new cluster start at different times.
                let expected = self.to.node == NodeId::ZERO && !error.is_refusal();
                if expected {
                    tracing::debug!(%error, "failed to connect to a possible peer");
                } else {
                    self.identity.0.dial_failures.failed(&self.to, &error, Tick::now());
                }
                let pause = backoff(state.failures);
                state.failures = state.failures.saturating_add(1);
                state.pause = Some((error.clone(), Tick::now().plus_millis(pause)));
                Err(error)
            }
        }
    }
}

/// Returns the delay in milliseconds after `failures` failed attempts. It is randomized, so that nodes that lost the
/// same peer do not all reconnect at once.
fn backoff(failures: u32) -> u64 {
    let first = BACKOFF.0.as_millis() as u64;
    let max_ms = BACKOFF.1.as_millis() as u64;
    let longest = first.saturating_mul(1 << failures.min(16)).min(max_ms);
    rand::random_range(longest / 2..=longest)
}
