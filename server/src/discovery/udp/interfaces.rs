//! Lists the machine's IPv4 network interfaces.

use std::{
    io,
    net::{IpAddr, Ipv4Addr},
};

use nix::{
    ifaddrs::{InterfaceAddress, getifaddrs},
    net::if_::InterfaceFlags,
};

/// The maximum number of interfaces that discovery uses. Each needs two sockets.
const INTERFACES_MAX: usize = 32;

/// One address of a network interface.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Interface {
    pub(crate) name: String,
    pub(crate) ip: Ipv4Addr,
    mask: Ipv4Addr,
}

impl Interface {
    /// Returns `None` unless the interface is connected to an IPv4 network that has a broadcast address.
    fn usable(found: InterfaceAddress) -> Option<Self> {
        let ip = found.address?.as_sockaddr_in()?.ip();
        let mask = found.netmask?.as_sockaddr_in()?.ip();
        let is_connected = found.flags.contains(InterfaceFlags::IFF_RUNNING);
        let can_broadcast = ip.is_loopback() || found.flags.contains(InterfaceFlags::IFF_BROADCAST);
        let interface = Self { name: found.interface_name, ip, mask };
        (is_connected && can_broadcast && mask.to_bits().count_zeros() > 1).then_some(interface)
    }

    pub(super) fn broadcast(&self) -> Ipv4Addr {
        self.ip | !self.mask
    }

    /// Returns true if `ip` is in this interface's network.
    pub(super) fn contains(&self, ip: Ipv4Addr) -> bool {
        ip & self.mask == self.ip & self.mask
    }
}

/// Returns the interfaces on which to announce a listener, one per network. A listener on all addresses is announced on
/// loopback only if the machine has no other network.
pub(super) fn of(listener: IpAddr) -> io::Result<Vec<Interface>> {
    let mut usable = getifaddrs()?.filter_map(Interface::usable);
    if !listener.is_unspecified() {
        let IpAddr::V4(ip) = listener else { return Ok(Vec::new()) };
        let matching = usable.find(|interface| interface.contains(ip));
        return Ok(matching.map(|interface| Interface { ip, ..interface }).into_iter().collect());
    }
    let mut networks: Vec<Interface> = Vec::new();
    for interface in usable {
        if networks.iter().all(|known| known.broadcast() != interface.broadcast()) {
            networks.push(interface);
        }
    }
    if networks.iter().any(|interface| !interface.ip.is_loopback()) {
        networks.retain(|interface| !interface.ip.is_loopback());
    }
    networks.truncate(INTERFACES_MAX);
    Ok(networks)
}

/// Returns the name of the interface that has the default route. It is known only on Linux.
pub(crate) fn with_default_route() -> Option<String> {
    std::fs::read_to_string("/proc/net/route").ok()?.lines().find_map(|route| {
        let (name, rest) = route.split_once('\t')?;
        rest.starts_with("00000000").then(|| name.to_owned())
    })
}
