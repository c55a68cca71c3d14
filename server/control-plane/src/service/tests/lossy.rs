//! A Raft service that can lose a leadership transfer, as a network does.

use std::{
    convert::Infallible,
    future::ready,
    net::SocketAddr,
    task::{Context, Poll},
};

use parking_lot::Mutex;
use tokio::sync::watch;
use tonic::{
    Status,
    body::Body,
    codegen::{
        BoxFuture, Service,
        http::{Request, Response},
    },
    server::NamedService,
};

/// The peer addresses of the nodes that drop leadership transfers. Addresses are unique within this process.
static LOSING: Mutex<Vec<(SocketAddr, watch::Sender<()>)>> = Mutex::new(Vec::new());

/// Makes the node at `address` drop leadership transfers for as long as the returned receiver exists. The receiver is
/// notified of each one.
pub(super) fn lose_transfers(address: SocketAddr) -> watch::Receiver<()> {
    let (sender, lost) = watch::channel(());
    LOSING.lock().push((address, sender));
    lost
}

#[derive(Clone)]
pub(super) struct Lossy<S> {
    pub(super) address: SocketAddr,
    pub(super) service: S,
}

impl<S: NamedService> NamedService for Lossy<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Lossy<S>
where
    S: Service<Request<Body>, Future = BoxFuture<Response<Body>, Infallible>, Error = Infallible>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if request.uri().path().ends_with("/TransferLeader")
            && LOSING.lock().iter().any(|(at, lost)| *at == self.address && lost.send(()).is_ok())
        {
            return Box::pin(ready(Ok(Status::unavailable("lost by the test").into_http())));
        }
        self.service.call(request)
    }
}
