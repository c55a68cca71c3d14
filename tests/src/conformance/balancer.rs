//! A round-robin TCP load balancer on loopback.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};
use tokio_util::task::AbortOnDropHandle;

use super::{check::Failure, server::FakeServer};

/// Dropping the balancer closes its port and its connections.
pub(super) struct Balancer {
    pub(super) address: String,
    targets: watch::Sender<Vec<SocketAddr>>,
    _task: AbortOnDropHandle<()>,
}

impl Balancer {
    pub(super) async fn start(servers: &[FakeServer]) -> Result<Self, Failure> {
        let failed = |error| Failure::of("a port for the load balancer", error);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?.to_string();
        let (targets, current) = watch::channel(servers.iter().map(FakeServer::address).collect());
        Ok(Self {
            address,
            targets,
            _task: AbortOnDropHandle::new(tokio::spawn(forward(listener, current))),
        })
    }

    /// Sets the servers for new connections.
    pub(super) fn route_to(&self, servers: &[FakeServer]) {
        self.targets.send_replace(servers.iter().map(FakeServer::address).collect());
    }
}

async fn forward(listener: TcpListener, targets: watch::Receiver<Vec<SocketAddr>>) {
    let mut connections = JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        let targets = targets.borrow();
        let target = targets[connections.len() % targets.len()];
        connections.spawn(async move {
            let mut server = TcpStream::connect(target).await?;
            client.set_nodelay(true).and(server.set_nodelay(true))?;
            copy_bidirectional(&mut client, &mut server).await
        });
    }
}
