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
pub(super) struct DialFailureLog {
    logged: Mutex<HashMap<(String, &'static str), LastLogged>>,
    /// True once any peer has proved that it has this node's secret.
    has_authenticated_peer: AtomicBool,
}

#[derive(Clone, Copy, Debug)]
struct LastLogged {
    at: Tick,
    /// True if a connection has succeeded since the failure was last logged.
    has_reconnected: bool,
}

// === impl DialFailureLog ===

impl DialFailureLog {
    /// Records a successful connection to the peer.
    pub(super) fn connected(&self, to: &Target) {
        self.has_authenticated_peer.store(true, Ordering::Relaxed);
        let mut logged = self.logged.lock();
        for (_, logged) in logged.iter_mut().filter(|((address, _), _)| *address == to.address) {
            logged.has_reconnected = true;
        }
    }

    /// Logs a failed connection attempt, unless the same failure was logged recently. A failure that needs no operator
    /// action is logged only once per outage.
    pub(super) fn failed(&self, to: &Target, error: &PeerError, now: Tick) {
        if !self.is_due(to, error, now) {
            return;
        }
        if !error.is_secret_mismatch() {
            tracing::warn!(%error, "failed to connect to a peer; retrying");
        } else if self.has_authenticated_peer.load(Ordering::Relaxed) {
            tracing::warn!(
                "{to} has a different secret from this node and its peers; set cluster.secret (or \
                 cluster.secret_file) of {to} to their secret (the secret that this node uses), and restart {to}"
            );
        } else {
            tracing::warn!(
                "{to} has a different secret from this node; set cluster.secret (or cluster.secret_file) of this \
                 node to the secret that {to} uses, and restart this node"
            );
        }
    }

    fn is_due(&self, to: &Target, error: &PeerError, now: Tick) -> bool {
        let mut logged = self.logged.lock();
        if logged.len() >= ADDRESSES_MAX {
            logged.clear();
        }
        let reason = if error.is_secret_mismatch() { SECRET } else { error.label() };
        let key = (to.address.clone(), reason);
        let is_due = logged.get(&key).is_none_or(|logged| {
            let may_repeat = logged.has_reconnected || error.is_refusal();
            may_repeat && now >= logged.at.plus_millis(PAUSE_MILLIS)
        });
        if is_due {
            logged.insert(key, LastLogged { at: now, has_reconnected: false });
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::NodeId;

    use super::*;

    #[test]
    fn rejections_are_logged_once_a_minute_and_outages_once() {
        let complaints = DialFailureLog::default();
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
