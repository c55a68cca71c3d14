//! A round-robin TCP load balancer on loopback.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
    time::timeout,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    check::{Check, Failure},
    fixture::START_TIMEOUT,
    server::FakeServer,
};

/// Dropping the balancer closes its port and its connections.
pub(super) struct Balancer {
    pub(super) address: String,
    targets: watch::Sender<Vec<SocketAddr>>,
    /// Each open connection holds a receiver.
    open: watch::Sender<()>,
    _task: AbortOnDropHandle<()>,
}

impl Balancer {
    pub(super) async fn start(servers: &[FakeServer]) -> Result<Self, Failure> {
        let failed = |error| Failure::of("a port for the load balancer", error);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?.to_string();
        let (targets, current) = watch::channel(servers.iter().map(FakeServer::address).collect());
        let open = watch::Sender::new(());
        Ok(Self {
            address,
            targets,
            _task: AbortOnDropHandle::new(tokio::spawn(forward(listener, current, open.clone()))),
            open,
        })
    }

    /// Waits until no connection is open.
    pub(super) async fn until_disconnected(&self) -> Check {
        let closed = timeout(START_TIMEOUT, self.open.closed()).await;
        closed.map_err(|_| Failure("the client did not close its connection".to_owned()))
    }

    /// Sets the servers for new connections.
    pub(super) fn route_to(&self, servers: &[FakeServer]) {
        self.targets.send_replace(servers.iter().map(FakeServer::address).collect());
    }
}

async fn forward(
    listener: TcpListener,
    targets: watch::Receiver<Vec<SocketAddr>>,
    open: watch::Sender<()>,
) {
    let mut connections = JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        let targets = targets.borrow();
        let target = targets[connections.len() % targets.len()];
        let open = open.subscribe();
        connections.spawn(async move {
            let _open = open;
            let mut server = TcpStream::connect(target).await?;
            client.set_nodelay(true).and(server.set_nodelay(true))?;
            copy_bidirectional(&mut client, &mut server).await
        });
    }
}
