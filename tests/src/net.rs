//! A private network for fault injection. Each participant has its own network namespace, and this process runs the
//! switch between them. The switch can drop and delay frames and reset connections without the kernel's firewall or
//! queueing disciplines. The whole network disappears when this process exits, even after a crash.
//!
//! Root is not needed if the kernel allows user namespaces. Call [`enter`] first, before any other thread starts.

pub mod namespace;
pub mod packet;
pub mod rules;
pub mod switch;

use std::net::Ipv4Addr;

pub use namespace::{Namespace, enter};
pub use rules::{Effect, Port, Ports, Rule, Rules};
pub use switch::{Counters, Switch};

pub use crate::Error;
use crate::now;

/// The network prefix. The last byte of a participant's address is its switch port.
const NETWORK: [u8; 3] = [10, 203, 0];

/// Returns the IP address for a switch port.
#[must_use]
pub fn address(port: Port) -> Ipv4Addr {
    let [a, b, c] = NETWORK;
    Ipv4Addr::new(a, b, c, port)
}

/// Returns the switch port for an IP address, or `None` if the address is outside this network.
#[must_use]
pub fn port(address: [u8; 4]) -> Option<Port> {
    let [a, b, c, port] = address;
    ([a, b, c] == NETWORK && usize::from(port) < rules::PORTS_MAX).then_some(port)
}

/// Returns the MAC address for a switch port.
#[must_use]
pub fn hardware(port: Port) -> [u8; 6] {
    [2, 0xcb, 0, 0, 0, port]
}
