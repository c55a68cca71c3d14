//! Rate-limits the log messages about peers that this node cannot connect to. It logs at most one line per minute for
//! each address and reason, across all channels.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, Ordering},
};

use callboard_types::Tick;
use parking_lot::Mutex;

use super::{PeerError, dial::Target, handshake::SECRET};

/// The minimum time between two log lines for the same address and reason, in milliseconds.
const PAUSE_MILLIS: u64 = 60_000;
/// The maximum number of entries. The table is cleared when it is full.
const ADDRESSES_MAX: usize = 1_024;

/// The time of the last log line for each address and reason.
#[derive(Debug, Default)]
pub(super) struct Complaints {
    told: Mutex<HashMap<(String, &'static str), Told>>,
    /// True once any peer has proved that it has this node's secret.
    is_known: AtomicBool,
}

#[derive(Clone, Copy, Debug)]
struct Told {
    at: Tick,
    /// True if a connection has succeeded since that log line.
    is_over: bool,
}

// === impl Complaints ===

impl Complaints {
    /// Records a successful connection to the peer.
    pub(super) fn connected(&self, to: &Target) {
        self.is_known.store(true, Ordering::Relaxed);
        let mut told = self.told.lock();
        for (_, told) in told.iter_mut().filter(|((address, _), _)| *address == to.address) {
            told.is_over = true;
        }
    }

    /// Logs a failed connection attempt, unless the same failure was logged recently. A failure that needs no operator
    /// action is logged only once per outage.
    pub(super) fn failed(&self, to: &Target, error: &PeerError, now: Tick) {
        if !self.is_due(to, error, now) {
            return;
        }
        if !error.is_of_secrets() {
            tracing::warn!(%error, "failed to connect to a peer; retrying");
        } else if self.is_known.load(Ordering::Relaxed) {
            tracing::warn!(
                "{to} has a different secret from this node and its peers; set cluster.secret (or \
                     cluster.secret_file) of {to} to their secret, and restart it"
            );
        } else {
            tracing::warn!(
                "{to} has a different secret from this node; set cluster.secret (or cluster.secret_file) of \
                     this node to that of {to}, and restart this node"
            );
        }
    }

    fn is_due(&self, to: &Target, error: &PeerError, now: Tick) -> bool {
        let mut told = self.told.lock();
        if told.len() >= ADDRESSES_MAX {
            told.clear();
        }
        let reason = if error.is_of_secrets() { SECRET } else { error.label() };
        let key = (to.address.clone(), reason);
        let is_due = told.get(&key).is_none_or(|told| {
            let may_be_said = told.is_over || error.is_refusal();
            may_be_said && now >= told.at.plus_millis(PAUSE_MILLIS)
        });
        if is_due {
            told.insert(key, Told { at: now, is_over: false });
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::NodeId;

    use super::*;

    #[test]
    fn the_log_hears_of_a_peer_once_a_minute_and_of_what_mends_itself_once() {
        let complaints = Complaints::default();
        let to = |address: &str| Target { node: NodeId(2), address: address.into() };
        let secret = PeerError::WrongSecret { peer: "b:1".into() };
        let silent = PeerError::Unreachable { peer: "b:1".into(), reason: "refused".into() };
        let lines = |to: &Target, error: &PeerError, seconds: std::ops::Range<u64>| {
            let attempts = seconds.map(|at| Tick(0).plus_millis(at * 1_000));
            attempts.filter(|now| complaints.is_due(to, error, *now)).count()
        };
        assert_eq!(lines(&to("b:1"), &secret, 0..120), 2);
        assert_eq!(lines(&to("c:1"), &secret, 0..60), 1, "another peer");
        assert_eq!(lines(&to("b:1"), &silent, 120..3_600), 1, "it may be down for days");
        complaints.connected(&to("b:1"));
        assert_eq!(lines(&to("b:1"), &silent, 3_600..7_200), 1, "it went down again");
    }
}
