//! Exponential backoff with full jitter, so that clients do not all retry at the same moment.

use std::time::Duration;

const FIRST: Duration = Duration::from_millis(50);
/// With this limit, a client with three addresses finds a restarted node within a second.
const RECONNECT_MAX: Duration = Duration::from_millis(300);
const REJECTION_MAX: Duration = Duration::from_secs(5);

/// The current upper bounds of the two kinds of delay.
#[derive(Default)]
pub(super) struct Backoff {
    reconnect: Duration,
    rejection: Duration,
}

impl Backoff {
    /// The delay after a node was unavailable.
    pub(super) fn reconnect(&mut self) -> Duration {
        next(&mut self.reconnect, RECONNECT_MAX)
    }

    /// The delay after a node rejected a request, such as a call to a full mailbox.
    pub(super) fn rejection(&mut self) -> Duration {
        next(&mut self.rejection, REJECTION_MAX)
    }
}

fn next(bound: &mut Duration, max: Duration) -> Duration {
    *bound = (*bound * 2).clamp(FIRST, max);
    bound.mul_f64(rand::random())
}
