//! Limits the number of open connections, in total and per IP address.

use std::{collections::HashMap, net::IpAddr, sync::Arc};

use parking_lot::Mutex;

use crate::metrics::CONNECTIONS_OPEN;

/// Counts open connections. The lock is taken only when a connection opens or closes.
#[derive(Debug)]
pub(super) struct ConnectionLimits {
    max: usize,
    per_ip_max: usize,
    open: Mutex<Open>,
}

#[derive(Debug, Default)]
struct Open {
    total: usize,
    by_ip: HashMap<IpAddr, usize>,
}

/// The permit for one open connection. Dropping it frees the slot.
#[derive(Debug)]
pub(super) struct Permit {
    caps: Arc<ConnectionLimits>,
    ip: IpAddr,
}

/// The limit that was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LimitReached {
    Total,
    Address,
}

impl LimitReached {
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Total => "limit",
            Self::Address => "address_limit",
        }
    }
}

impl ConnectionLimits {
    pub(super) fn new(max: usize, per_ip_max: usize) -> Arc<Self> {
        Arc::new(Self { max, per_ip_max, open: Mutex::default() })
    }

    pub(super) fn open(&self) -> usize {
        self.open.lock().total
    }

    pub(super) fn admit(self: &Arc<Self>, ip: IpAddr) -> Result<Permit, LimitReached> {
        // An IPv4 client on a dual-stack socket has a mapped address, which must count as the same client.
        let ip = ip.to_canonical();
        let mut open = self.open.lock();
        if open.total >= self.max {
            return Err(LimitReached::Total);
        }
        let count = open.by_ip.entry(ip).or_default();
        if *count >= self.per_ip_max {
            return Err(LimitReached::Address);
        }
        *count += 1;
        open.total += 1;
        ::metrics::gauge!(CONNECTIONS_OPEN).increment(1.0);
        Ok(Permit { caps: Arc::clone(self), ip })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut open = self.caps.open.lock();
        open.total -= 1;
        if let Some(here) = open.by_ip.get_mut(&self.ip) {
            *here -= 1;
            if *here == 0 {
                open.by_ip.remove(&self.ip);
            }
        }
        ::metrics::gauge!(CONNECTIONS_OPEN).decrement(1.0);
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::*;

    #[test]
    fn closing_a_connection_makes_room_for_the_next_one() {
        let caps = ConnectionLimits::new(2, 1);
        let near = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let far = IpAddr::V6(Ipv6Addr::LOCALHOST);
        let first = caps.admit(near).expect("room");
        assert_eq!(caps.admit(near).expect_err("one per address"), LimitReached::Address);
        let _second = caps.admit(far).expect("room");
        assert_eq!(caps.admit(far).expect_err("two in all"), LimitReached::Total);
        drop(first);
        caps.admit(near).expect("room again");
    }

    #[test]
    fn an_ipv4_peer_counts_once_however_it_came() {
        let caps = ConnectionLimits::new(9, 1);
        let v4 = Ipv4Addr::new(192, 0, 2, 1);
        let _held = caps.admit(IpAddr::V4(v4)).expect("room");
        assert!(caps.admit(IpAddr::V6(v4.to_ipv6_mapped())).is_err());
    }
}
