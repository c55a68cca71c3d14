//! Starts UDP discovery, and chooses the address to advertise for ports that listen on all addresses.

use std::{fs, net::Ipv4Addr, time::Duration};

use callboard_transport::peer::PeerIdentity;
use tokio::sync::watch;

use super::{Addresses, Background, Error, membership, startup};
use crate::{
    Config,
    discovery::udp::{Found, UdpDiscovery, interfaces},
};

/// How long a node with several networks looks for a peer on another machine, if it can start without one.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(2_500);
/// The file in the data directory that names the interface on which peers were last found. The first node to restart
/// after an outage needs this hint, because no peer responds to it.
const INTERFACE_FILE: &str = "discovery.interface";

/// The results of UDP discovery. Both are `None` unless `cluster.peers` has a `udp` entry.
#[derive(Default)]
pub(super) struct Lan {
    /// The peer addresses of other nodes.
    pub(super) seeds: Option<watch::Receiver<Vec<String>>>,
    /// The address to advertise instead of 0.0.0.0, if one is needed.
    pub(super) ip: Option<Ipv4Addr>,
}

impl Lan {
    pub(super) async fn discover(
        config: &Config,
        bound: Addresses,
        identity: Option<&PeerIdentity>,
        background: &mut Background,
    ) -> Result<Self, Error> {
        let (Some(destination), Some(peer), Some(identity)) =
            (config.cluster.udp_entries().next(), bound.peer, identity)
        else {
            return Ok(Self::default());
        };
        let discovery = UdpDiscovery::start(destination, peer, identity.clone())
            .map_err(|error| Error::Cluster(format!("failed to start UDP discovery: {error}")))?;
        let mut found = discovery.found();
        let (sender, seeds) = watch::channel(Vec::new());
        background.spawn(discovery.run(sender));
        let ports =
            [(bound.gateway, &config.listen.advertise), (peer, &config.listen.advertise_peer)];
        let mut ip = None;
        if ports.iter().any(|(bound, given)| bound.ip().is_unspecified() && given.is_empty()) {
            search(config, &mut found).await;
            let peers = found.borrow().clone();
            ip = choose_ip(config, &peers);
        }
        Ok(Self { seeds: Some(seeds), ip })
    }
}

/// On a machine with several networks, waits for a peer that shows which of them the cluster uses.
async fn search(config: &Config, found: &mut watch::Receiver<Found>) {
    let is_decided = |found: &Found| found.len() == 1 || with_remote_peer(found).is_some();
    startup::report("looking for peers by UDP, to choose the address to advertise");
    // A new node that has no other source of peers cannot start before it has found enough of them anyway.
    if membership::is_new(config) && config.cluster.peers.len() == 1 {
        let needed = config.cluster.bootstrap_expect.checked_sub(1).unwrap_or(1);
        let has_enough = |found: &Found| found.values().any(|peers| peers.len() >= needed);
        drop(found.wait_for(|found| is_decided(found) || has_enough(found)).await);
    }
    drop(tokio::time::timeout(SEARCH_TIMEOUT, found.wait_for(is_decided)).await);
}

/// Returns the interface with the most peers on other machines. Peers on this machine respond on every interface.
fn with_remote_peer(found: &Found) -> Option<&interfaces::Interface> {
    let counts = found.iter().map(|(interface, peers)| {
        (peers.iter().filter(|peer| *peer.ip() != interface.ip).count(), interface)
    });
    counts.filter(|(count, _)| *count > 0).max().map(|(_, interface)| interface)
}

fn choose_ip(config: &Config, found: &Found) -> Option<Ipv4Addr> {
    let data = &config.node.data;
    let first = found.keys().next()?;
    let file = data.join(INTERFACE_FILE);
    if let Some(interface) = with_remote_peer(found).or((found.len() == 1).then_some(first)) {
        // The control plane reports a data directory that cannot be written.
        let _ = fs::create_dir_all(data).and_then(|()| fs::write(file, &interface.name));
        return Some(interface.ip);
    }
    let find_by_name = |name: String| found.keys().find(|interface| interface.name == name);
    if let Some(interface) = fs::read_to_string(file).ok().and_then(find_by_name) {
        return Some(interface.ip);
    }
    let ip = interfaces::with_default_route().and_then(find_by_name).unwrap_or(first).ip;
    tracing::warn!(
        advertised = %ip,
        "this machine has several networks, and no other machine responded; if the cluster uses another network, \
         set listen.peer to this machine's address in it"
    );
    Some(ip)
}
