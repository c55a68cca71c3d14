//! Counts and logs connections that are closed before they are served.

use std::{collections::HashMap, fmt, io, net::SocketAddr};

use callboard_types::Tick;
use parking_lot::Mutex;

use crate::metrics::CONNECTIONS_REFUSED;

/// The minimum time between two log lines for the same reason, in milliseconds.
const PAUSE_MILLIS: u64 = 60_000;

/// Why a connection is closed.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The client closed the connection.
    Disconnected(io::Error),
    /// The client did not start HTTP in time.
    TimedOut,
    /// The client used plain text on a TLS port.
    PlainText,
    /// The client used TLS on a plain text port.
    Tls,
    /// The client used HTTP/1.1 on an HTTP/2-only port.
    Http1,
    /// The client used an unknown protocol.
    Garbage,
    /// The TLS handshake failed.
    Handshake(io::Error),
    /// The client's certificate is valid, but has no usable name.
    Nameless(String),
}

/// The time at which each reason was last logged for one listener.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    last_logged: Mutex<HashMap<&'static str, Tick>>,
}

/// Counts a connection that is closed before it is served.
pub(super) fn count(reason: &'static str) {
    ::metrics::counter!(CONNECTIONS_REFUSED, "reason" => reason).increment(1);
}

// === impl Refusal ===

impl From<io::Error> for Refusal {
    fn from(error: io::Error) -> Self {
        Self::Disconnected(error)
    }
}

impl Refusal {
    fn label(&self) -> &'static str {
        match self {
            Self::Disconnected(_) => "gone",
            Self::TimedOut => "preface_timeout",
            Self::PlainText => "plain_text",
            Self::Tls => "tls",
            Self::Http1 => "http1",
            Self::Garbage => "preface_wrong",
            Self::Handshake(_) => "handshake",
            Self::Nameless(_) => "certificate",
        }
    }

    /// Returns true if the reason indicates a misconfiguration that an operator can fix.
    fn is_actionable(&self) -> bool {
        !matches!(self, Self::Disconnected(_) | Self::TimedOut | Self::Garbage)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disconnected(error) => write!(f, "the client disconnected: {error}"),
            Self::TimedOut => f.write_str("the client connected, but did not start sending HTTP before the timeout"),
            Self::PlainText => f.write_str(
                "the client uses plain text, but this port requires TLS; use https://, and set CALLBOARD_CA \
                     to the CA of this node's certificate",
            ),
            Self::Tls => f.write_str(
                "the client uses TLS, but this port uses plain text; use http://, or give the node a \
                     certificate (listen.tls_cert)",
            ),
            Self::Http1 => f.write_str(
                "the client uses HTTP/1.1, but this port is only for traffic between nodes. Send calls to the \
                 address in listen.gateway. Send health checks and metrics requests to the address in listen.admin",
            ),
            Self::Garbage => f.write_str("the client does not use HTTP"),
            Self::Handshake(error) => write!(
                f,
                "TLS failed: {error}. A caller must trust the CA of this node's certificate (set CALLBOARD_CA). If \
                 the caller presents a client certificate, this node must trust that certificate's CA (set \
                 listen.tls_client_ca, or cluster.tls_ca if the caller is another node)"
            ),
            Self::Nameless(reason) => {
                write!(f, "the client's certificate has no usable name: {reason}. Issue a new certificate")
            }
        }
    }
}

// === impl Refusals ===

impl Refusals {
    /// Counts the refusal, and logs it unless the same reason was logged recently. Returns the error that closes the
    /// connection.
    pub(super) fn close(&self, refusal: &Refusal, from: SocketAddr, at: SocketAddr) -> io::Error {
        let label = refusal.label();
        count(label);
        if refusal.is_actionable() && self.is_due(label, Tick::now()) {
            tracing::warn!(%from, %at, "a connection was closed: {refusal}");
        }
        io::Error::new(io::ErrorKind::InvalidData, label)
    }

    fn is_due(&self, label: &'static str, now: Tick) -> bool {
        let mut last_logged = self.last_logged.lock();
        let is_due = last_logged.get(label).is_none_or(|at| now >= at.plus_millis(PAUSE_MILLIS));
        if is_due {
            last_logged.insert(label, now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_logged_once_a_minute() {
        let refusals = Refusals::default();
        let lines = |label, seconds: std::ops::Range<u64>| {
            let times = seconds.map(|at| Tick(0).plus_millis(at * 1_000));
            times.filter(|now| refusals.is_due(label, *now)).count()
        };
        assert_eq!(lines(Refusal::Tls.label(), 0..120), 2);
        assert_eq!(lines(Refusal::PlainText.label(), 119..120), 1, "another kind");
    }
}
