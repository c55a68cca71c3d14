//! The errors of connectors.

use std::time::Duration;

/// A result with a connector [`Error`].
pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// A failure. Its text is shown to viewers, so it must never contain a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    /// A definition is invalid, or uses a secret or host that this process does not allow.
    #[error("{0}")]
    Definition(String),
    /// A broker is unreachable, or has rejected the credentials or a request. The connector connects again.
    #[error("{0}")]
    Broker(String),
    /// The broker limits the rate of requests. The connection works, so the request is repeated later.
    #[error("{0}")]
    Throttled(String),
    /// The log no longer has the entries that were read. The text says how that shows.
    #[error("the log was truncated: {0}")]
    Truncated(String),
    /// A request to Callboard has failed.
    #[error("{0}")]
    Node(String),
    #[error("the connector crashed, and starts again; see the log of callboard-connect")]
    Panic,
    #[error("the connector did not drain in time; the unconfirmed events will be sent again")]
    DrainTimeout,
}

impl From<callboard::Error> for Error {
    fn from(error: callboard::Error) -> Self {
        Self::Node(format!("a request to Callboard failed: {error}"))
    }
}

/// Formats an error with its causes. Client libraries often put the useful text into the innermost one.
pub(crate) fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Why an event was not published.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    /// The broker will never accept this event, which becomes a dead letter.
    #[error("{0}")]
    Rejected(String),
    /// The connection works, and the broker may accept this event later. It may have specified a delay.
    #[error("{0}")]
    Retry(String, Option<Duration>),
    /// The connection or the credentials do not work. Events wait until the sink has connected again.
    #[error("{0}")]
    Disconnected(String),
}
