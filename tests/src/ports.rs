//! Reserves loopback ports for the processes that a test starts.

use std::{
    net::{Ipv4Addr, TcpListener, UdpSocket},
    sync::Mutex,
};

use rand::RngExt as _;

/// The range to choose ports from. It is below the ephemeral range, from which the kernel picks the source ports of
/// outgoing connections. Otherwise a client could get the port of a stopped node, and even connect to itself.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// Attempts before giving up.
const ATTEMPTS: usize = 1_000;

/// The sockets that hold this process's reservations. A test process reserves a TCP port by binding the UDP port with
/// the same number, and other test processes then skip that number. Nodes do not use UDP, so they are not affected.
static TAKEN: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());

/// Returns a free TCP port, and reserves it against other callers until this process exits.
///
/// # Panics
/// Panics if no free port is found.
#[must_use]
pub fn free() -> u16 {
    for _ in 0..ATTEMPTS {
        let port = rand::rng().random_range(PORTS);
        let Ok(taken) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)) else { continue };
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            TAKEN.lock().expect("the lock is not poisoned").push(taken);
            return port;
        }
    }
    panic!("no port on loopback is free among {PORTS:?}");
}
