//! Sends and receives the discovery packets of one interface.

use std::{
    io,
    net::{SocketAddr, SocketAddrV4},
    time::Duration,
};

use callboard_transport::{
    metrics::DISCOVERY_IGNORED,
    peer::{DiscoveryKey, PeerIdentity},
};
use socket2::{Domain, Socket, Type};
use tokio::{net::UdpSocket, sync::watch, time::MissedTickBehavior};

use super::{
    Found,
    interfaces::Interface,
    machine::Machine,
    packet::{Ignored, PACKET_BYTES, Packet},
};

/// The interval between queries.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed receive, which avoids a busy loop.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The sockets and the state of one interface.
pub(super) struct Link {
    interface: Interface,
    destination: SocketAddrV4,
    /// The socket that receives queries. All nodes on the machine share its port.
    shared: UdpSocket,
    /// The socket that sends all packets and receives announcements. A unicast packet to the shared port would reach
    /// only one of the machine's nodes.
    own: UdpSocket,
    /// The address of `own`.
    source: SocketAddrV4,
    identity: PeerIdentity,
    keys: Vec<DiscoveryKey>,
    machine: Machine,
    /// True if the last query could not be sent.
    is_failing: bool,
}

impl Link {
    pub(super) fn open(
        interface: Interface,
        destination: SocketAddrV4,
        peer_port: u16,
        identity: PeerIdentity,
    ) -> io::Result<Self> {
        let socket = || Socket::new(Domain::IPV4, Type::DGRAM, None);
        let shared = socket()?;
        let own = socket()?;
        shared.set_reuse_address(true)?;
        if destination.ip().is_multicast() {
            // By default, Linux also delivers the packets of interfaces on which other sockets joined the group.
            #[cfg(target_os = "linux")]
            shared.set_multicast_all_v4(false)?;
            shared.join_multicast_v4(destination.ip(), &interface.ip)?;
            own.set_multicast_if_v4(&interface.ip)?;
        } else {
            own.set_broadcast(true)?;
        }
        let own = bind(own, SocketAddrV4::new(interface.ip, 0))?;
        Ok(Self {
            source: SocketAddrV4::new(interface.ip, own.local_addr()?.port()),
            shared: bind(shared, destination)?,
            own,
            interface,
            destination,
            keys: identity.discovery_keys(),
            identity,
            machine: Machine::new(rand::random(), peer_port),
            is_failing: false,
        })
    }

    /// Runs until the future is dropped, and keeps this interface's entry in `found` up to date.
    pub(super) async fn run(mut self, found: watch::Sender<Found>) {
        let mut queries = tokio::time::interval(QUERY_INTERVAL);
        queries.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = queries.tick() => self.query().await,
                (bytes, from) = receive(&self.shared) => self.on_packet(&bytes, from).await,
                (bytes, from) = receive(&self.own) => self.on_packet(&bytes, from).await,
            }
            let peers = self.machine.peers();
            found.send_if_modified(|found| match found.get_mut(&self.interface) {
                Some(known) if *known != peers => {
                    tracing::info!(
                        ?peers,
                        interface = self.interface.name,
                        "peer addresses changed"
                    );
                    *known = peers;
                    true
                }
                _ => false,
            });
        }
    }

    /// Sends one query per key, because during a rotation some nodes have only one of the secrets.
    async fn query(&mut self) {
        self.keys = self.identity.discovery_keys();
        for key in &self.keys {
            let query = self.machine.next_query().encode(key, self.source);
            let sent = self.own.send_to(&query, self.destination).await;
            if let (Err(error), false) = (&sent, self.is_failing) {
                tracing::warn!(%error, to = %self.destination, "failed to send a discovery query; retrying");
            }
            self.is_failing = sent.is_err();
        }
    }

    async fn on_packet(&mut self, bytes: &[u8], from: SocketAddrV4) {
        match self.reply_to(bytes, from) {
            // If the reply is lost, the next query repeats the exchange.
            Ok(Some(reply)) => drop(self.own.send_to(&reply, from).await),
            Ok(None) => {}
            Err(why) => metrics::counter!(DISCOVERY_IGNORED, "reason" => why.label()).increment(1),
        }
    }

    fn reply_to(&mut self, bytes: &[u8], from: SocketAddrV4) -> Result<Option<Vec<u8>>, Ignored> {
        if !self.interface.contains(*from.ip()) {
            return Err(Ignored::OtherNetwork);
        }
        let (packet, key) = Packet::decode(bytes, &self.keys, from)?;
        let reply = self.machine.receive(packet, *from.ip())?;
        Ok(reply.map(|reply| reply.encode(key, self.source)))
    }
}

fn bind(socket: Socket, address: SocketAddrV4) -> io::Result<UdpSocket> {
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    UdpSocket::from_std(socket.into())
}

async fn receive(socket: &UdpSocket) -> (Vec<u8>, SocketAddrV4) {
    // The extra byte reveals a packet that is too long.
    let mut buffer = [0; PACKET_BYTES + 1];
    loop {
        match socket.recv_from(&mut buffer).await {
            Ok((length, SocketAddr::V4(from))) => return (buffer[..length].to_vec(), from),
            _ => tokio::time::sleep(ERROR_PAUSE).await,
        }
    }
}
