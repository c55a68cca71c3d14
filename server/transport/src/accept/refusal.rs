//! Connections that are closed before they are served: what is counted, and what the log says to do about it.

use std::{collections::HashMap, fmt, io, net::SocketAddr};

use callboard_types::Tick;
use parking_lot::Mutex;

use crate::metrics::CONNECTIONS_REFUSED;

/// Pause between two lines of the same, in milliseconds.
const PAUSE_MILLIS: u64 = 60_000;

/// Why a connection is closed.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The other side ended it.
    Gone(io::Error),
    /// It did not begin in time.
    Late,
    /// Plain text, where TLS is spoken.
    PlainText,
    /// TLS, where plain text is spoken.
    Tls,
    /// HTTP/1.1.
    Http1,
    /// Nothing that is known.
    Garbage,
    /// The two sides did not agree, or one did not trust the other.
    Handshake(io::Error),
    /// The client's certificate is good, and does not say who the client is.
    Nameless(String),
}

/// What the log of one listener heard when.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    told: Mutex<HashMap<&'static str, Tick>>,
}

/// Counts a connection that is closed before it is served.
pub(super) fn count(reason: &'static str) {
    ::metrics::counter!(CONNECTIONS_REFUSED, "reason" => reason).increment(1);
}

// === impl Refusal ===

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Self {
        Self::Gone(error)
    }
}

impl Refusal {
    fn label(&self) -> &'static str {
        match self {
            Self::Gone(_) => "gone",
            Self::Late => "preface_timeout",
            Self::PlainText => "plain_text",
            Self::Tls => "tls",
            Self::Http1 => "http1",
            Self::Garbage => "preface_wrong",
            Self::Handshake(_) => "handshake",
            Self::Nameless(_) => "certificate",
        }
    }

    /// True if there is somebody who can do something about it.
    fn is_news(&self) -> bool {
        !matches!(self, Self::Gone(_) | Self::Late | Self::Garbage)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gone(error) => write!(f, "the other side ended it: {error}"),
            Self::Late => f.write_str("it did not begin in time"),
            Self::PlainText => f.write_str(
                "it speaks plain text, and this port has TLS: use https://, and name the CA of this node's certificate \
                 (CALLBOARD_CA)",
            ),
            Self::Tls => f.write_str(
                "it speaks TLS, and this port has plain text: use http://, or give the node a certificate \
                 (listen.tls_cert)",
            ),
            Self::Http1 => f.write_str(
                "it speaks HTTP/1.1, and this port is for other nodes: callers go to listen.gateway, health and metrics \
                 are at listen.admin",
            ),
            Self::Garbage => f.write_str("it does not speak HTTP"),
            Self::Handshake(error) => write!(
                f,
                "TLS failed: {error}. A caller must know the CA of this node's certificate (CALLBOARD_CA); this node \
                 must know the CA of a caller's (listen.tls_client_ca); between nodes, cluster.tls_ca"
            ),
            Self::Nameless(reason) => {
                write!(f, "its certificate does not say who it is: {reason}. Give it another one")
            }
        }
    }
}

// === impl Refusals ===

impl Refusals {
    /// Counts the refusal, and tells the log unless it heard the same a moment ago. What is left is the error that ends the
    /// connection.
    pub(super) fn close(&self, refusal: &Refusal, from: SocketAddr, at: SocketAddr) -> io::Error {
        let label = refusal.label();
        count(label);
        if refusal.is_news() && self.is_due(label, Tick::now()) {
            tracing::warn!(%from, %at, "a connection was closed: {refusal}");
        }
        io::Error::new(io::ErrorKind::InvalidData, label)
    }

    fn is_due(&self, label: &'static str, now: Tick) -> bool {
        let mut told = self.told.lock();
        let is_due = told.get(label).is_none_or(|at| now >= at.plus_millis(PAUSE_MILLIS));
        if is_due {
            told.insert(label, now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_hears_once_a_minute_of_each_kind() {
        let refusals = Refusals::default();
        let lines = |label, seconds: std::ops::Range<u64>| {
            let times = seconds.map(|at| Tick(0).plus_millis(at * 1_000));
            times.filter(|now| refusals.is_due(label, *now)).count()
        };
        assert_eq!(lines(Refusal::Tls.label(), 0..120), 2);
        assert_eq!(lines(Refusal::PlainText.label(), 119..120), 1, "another kind");
    }
}
