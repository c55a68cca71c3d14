//! The address and port of a `udp` entry in `cluster.peers`.

use std::{
    net::{Ipv4Addr, SocketAddrV4},
    str::FromStr,
};

use super::interfaces::Interface;

/// The default UDP port. It has the same number as the default TCP port for peers.
const PORT: u16 = 7072;

/// Where queries are sent: a multicast group, the broadcast address of one network, or 255.255.255.255 for all networks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination(SocketAddrV4);

impl FromStr for Destination {
    type Err = String;

    /// Parses the text after `udp:`.
    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = match text.trim().trim_start_matches("//") {
            "" => Some(SocketAddrV4::new(Ipv4Addr::BROADCAST, PORT)),
            both if both.contains(':') => both.parse().ok(),
            ip if ip.contains('.') => ip.parse().ok().map(|ip| SocketAddrV4::new(ip, PORT)),
            port => port.parse().ok().map(|port| SocketAddrV4::new(Ipv4Addr::BROADCAST, port)),
        };
        parsed.filter(|address| address.port() != 0).map(Self).ok_or_else(|| {
            format!(
                "\"udp:{text}\" is not valid; use udp, udp:PORT, udp:ADDRESS or udp:ADDRESS:PORT, with an IPv4 \
                 broadcast or multicast address"
            )
        })
    }
}

impl Destination {
    /// Returns the address to use on an interface, or `None` if the destination belongs to another network.
    pub(super) fn on(self, interface: &Interface) -> Option<SocketAddrV4> {
        let ip = *self.0.ip();
        let broadcast = interface.broadcast();
        if ip.is_multicast() {
            return Some(self.0);
        }
        (ip.is_broadcast() || ip == broadcast).then(|| SocketAddrV4::new(broadcast, self.0.port()))
    }
}
