//! Reserves loopback ports for the processes that a test starts.

use std::{
    net::{Ipv4Addr, TcpListener, UdpSocket},
    sync::Mutex,
};

use rand::Rng as _;

/// A range below the ephemeral ports. While a node is down, a client therefore cannot take its port or connect to
/// itself on it.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// Attempts before giving up.
const ATTEMPTS: usize = 1_000;

/// The reservations. Binding the UDP port with the same number, which no node uses, keeps other test processes from
/// choosing a port.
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
