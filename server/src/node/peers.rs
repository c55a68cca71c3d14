//! Serves the peer port, which other nodes connect to. It opens before the node is a member, because nodes that create
//! a cluster together must contact each other first. Forwarded calls are accepted once the data plane has started.

use std::{
    convert::Infallible,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use callboard_control_plane::OpenedControlPlane;
use callboard_data_plane::grpc::forward::Forwarding;
use callboard_proto::peer::v1::{
    forward_service_server::ForwardServiceServer, store_move_service_server::StoreMoveServiceServer,
};
use callboard_transport::{
    accept,
    peer::{PeerGuard, PeerIdentity},
    server::configure,
    status::to_status,
};
use callboard_types::{CallError, ErrorKind};
use futures::future::BoxFuture;
use http::{Request, Response};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{body::Body, server::NamedService, transport::Server};
use tower::Service;

use super::{Background, gateway::accept_until};
use crate::store_move::MoveSteps;

/// The maximum number of peer connections, in total and per IP address. Each node needs only a few, and one
/// unauthenticated client must not use up all of them.
pub(super) const LIMITS: (usize, usize) = (1_024, 256);

/// The services whose components start after the port has opened.
#[derive(Clone, Debug, Default)]
pub(super) struct LateServices {
    pub(super) forwarding: LateForwarding,
    pub(super) moves: MoveSteps,
}

/// A placeholder for the forwarding service, which is set once the data plane has started. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct LateForwarding(Arc<OnceLock<ForwardServiceServer<Forwarding>>>);

// === impl LateForwarding ===

impl LateForwarding {
    /// Starts accepting calls forwarded by other nodes.
    pub(super) fn open(&self, service: ForwardServiceServer<Forwarding>) {
        self.0.get_or_init(|| service);
    }
}

impl NamedService for LateForwarding {
    const NAME: &'static str = ForwardServiceServer::<Forwarding>::NAME;
}

impl Service<Request<Body>> for LateForwarding {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if let Some(service) = self.0.get() {
            return Box::pin(service.clone().call(request));
        }
        let text = "this node is still starting; the call was not run. Retry it";
        let error = CallError::new(ErrorKind::ShuttingDown, text).retry_after(100);
        Box::pin(std::future::ready(Ok(to_status(&error).into_http())))
    }
}

/// Starts to serve the peer port, if the node has one.
pub(super) fn start(
    port: Option<((accept::Acceptor, accept::Incoming), &PeerIdentity)>,
    opened: &OpenedControlPlane,
    stop: &CancellationToken,
    alarm: &watch::Sender<Option<String>>,
    background: &mut Background,
) -> LateServices {
    let late = LateServices::default();
    if let Some(((acceptor, incoming), identity)) = port {
        background.spawn(serve(incoming, identity, opened, late.clone(), stop.clone()));
        background.spawn(accept_until(acceptor, stop.clone(), alarm.clone()));
    }
    late
}

/// Serves other nodes until `stop` is cancelled. Run it on the control plane's runtime, so that a worker that is busy
/// with actors cannot delay a heartbeat.
fn serve(
    incoming: accept::Incoming,
    identity: &PeerIdentity,
    opened: &OpenedControlPlane,
    late: LateServices,
    stop: CancellationToken,
) -> impl Future<Output = ()> + Send + use<> {
    let server = configure(Server::builder())
        .layer(PeerGuard::new(identity.clone()))
        .add_service(identity.handshake_service())
        .add_service(opened.peer_service().into_server())
        .add_service(opened.membership_service().into_server())
        .add_service(StoreMoveServiceServer::new(late.moves))
        .add_service(late.forwarding);
    async move {
        let serving = server.serve_with_incoming_shutdown(incoming, stop.cancelled_owned());
        if let Err(error) = serving.await {
            tracing::error!(%error, "the peer listener failed");
        }
    }
}
