//! Finds the nodes on the local network by UDP broadcast or multicast.
//!
//! Each node sends a query on each of its interfaces once a second. The other nodes reply with an announcement of their
//! peer port. `packet` has the format, `machine` decides which packets to accept, and `link` has the sockets of one
//! interface. This module keeps one link running for each of the node's `interfaces`.

mod destination;
pub(crate) mod interfaces;
mod link;
mod machine;
mod packet;

use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, SocketAddrV4},
    time::Duration,
};

use callboard_transport::peer::PeerIdentity;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

pub use destination::Destination;
use interfaces::Interface;
use link::Link;

/// The interval between checks for added and removed interfaces.
const INTERFACES_INTERVAL: Duration = Duration::from_secs(5);

/// The interfaces in use, each with the peer addresses that were found on it.
pub(crate) type Found = BTreeMap<Interface, Vec<SocketAddrV4>>;

/// A node's UDP discovery. It stops when it is dropped.
pub(crate) struct UdpDiscovery {
    destination: Destination,
    /// The address that the peer port is bound to.
    peer: SocketAddr,
    identity: PeerIdentity,
    links: BTreeMap<Interface, AbortOnDropHandle<()>>,
    found: watch::Sender<Found>,
}

impl UdpDiscovery {
    /// Starts discovery on the interfaces that the peer port listens on. Fails if there is none, or if a socket cannot
    /// be opened.
    pub(crate) fn start(
        destination: Destination,
        peer: SocketAddr,
        identity: PeerIdentity,
    ) -> io::Result<Self> {
        let links = BTreeMap::new();
        let found = watch::Sender::default();
        let mut discovery = Self { destination, peer, identity, links, found };
        discovery.update_links()?;
        if discovery.links.is_empty() {
            return Err(io::Error::other(format!(
                "listen.peer ({peer}) is not on a connected IPv4 network that matches cluster.peers"
            )));
        }
        Ok(discovery)
    }

    pub(crate) fn found(&self) -> watch::Receiver<Found> {
        self.found.subscribe()
    }

    /// Follows changes of the interfaces, and publishes the peer addresses of all links to `seeds`.
    pub(crate) async fn run(mut self, seeds: watch::Sender<Vec<String>>) {
        let mut peers = self.found();
        let mut checks = tokio::time::interval(INTERFACES_INTERVAL);
        loop {
            seeds
                .send_replace(peers.borrow().values().flatten().map(ToString::to_string).collect());
            tokio::select! {
                _ = peers.changed() => {}
                _ = checks.tick() => {
                    if let Err(error) = self.update_links() {
                        tracing::warn!(%error, "failed to start UDP discovery on a new interface; retrying");
                    }
                }
            }
        }
    }

    fn update_links(&mut self) -> io::Result<()> {
        let mut current = interfaces::of(self.peer.ip())?;
        self.links.retain(|interface, _| current.contains(interface));
        self.found.send_modify(|found| found.retain(|interface, _| current.contains(interface)));
        current.retain(|interface| !self.links.contains_key(interface));
        for interface in current {
            let Some(to) = self.destination.on(&interface) else { continue };
            let link = Link::open(interface.clone(), to, self.peer.port(), self.identity.clone())
                .map_err(|error| {
                io::Error::other(format!("{to} on {}: {error}", interface.name))
            })?;
            tracing::info!(interface = interface.name, %to, "looking for peers by UDP");
            self.found.send_modify(|found| drop(found.insert(interface.clone(), Vec::new())));
            let task = tokio::spawn(link.run(self.found.clone()));
            self.links.insert(interface, AbortOnDropHandle::new(task));
        }
        Ok(())
    }
}
