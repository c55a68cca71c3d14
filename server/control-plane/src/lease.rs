//! Leases decide which nodes may serve their shards and which are considered down. This module has two pure state
//! machines and their timings.
//!
//! * [`Holder`]: the node's side. It sends renewals and computes how long the node may serve.
//! * [`LeaseTracker`]: the leader's side. It receives renewals and detects expired leases.
//!
//! The same messages carry the cluster [`time`].
//!
//! The timings guarantee that two nodes never serve the same shard. Suppose that a node sends a renewal at time `s`,
//! and the leader receives it at time `r`:
//!
//! * The node serves until `s + lease − margin`, by the node's clock.
//! * The leader reassigns the node's shards no earlier than `r + lease + margin`, by the leader's clock.
//!
//! Because `s` is before `r`, the node stops first, even if the clocks show different times. The clocks may also run at
//! different rates, as long as twice the margin covers the drift. With a `lease` of 2 s and a `margin` of 200 ms, each
//! clock may drift by 10 %.
//!
//! A new leader does not know which renewals its predecessor confirmed. All of them were sent before a majority voted
//! for the new leader, so the new leader can safely treat every node as if it had renewed at the election.
//!
//! Before a node uses a confirmed renewal, it applies every log entry that was committed at the time of the
//! confirmation. If its shards have been reassigned, the node therefore finds out before it serves again.

pub mod holder;
pub mod time;
pub mod tracker;

use std::time::Duration;

pub use holder::{Grant, Holder, MemberStatus};
pub use tracker::{LeaseTracker, RenewalResult};

/// The lease timings. They must be the same on every node of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timings {
    /// The interval between renewals.
    pub renewal: Duration,
    /// How long a lease lasts after the renewal was sent, before the margin is subtracted.
    pub lease: Duration,
    /// The safety margin: the holder stops this much earlier, and the leader waits this much longer.
    pub margin: Duration,
    /// The longest time that a node waits for a leader before it starts an election.
    pub election_max: Duration,
}

impl Default for Timings {
    fn default() -> Self {
        Self {
            renewal: Duration::from_millis(250),
            lease: Duration::from_secs(2),
            margin: Duration::from_millis(200),
            election_max: Duration::from_millis(600),
        }
    }
}

/// The reason why [`Timings`] are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimingsError {
    /// Without a margin, clock drift could let two nodes serve the same shard.
    #[error("the lease margin must be greater than zero")]
    ZeroMargin,
    /// The renewal interval is zero.
    #[error("the lease renewal interval must be greater than zero")]
    ZeroRenewal,
    /// Leases would expire at every change of leader.
    #[error(
        "the lease is too short, so every change of leader would stop all nodes: lease ({lease:?}) - margin \
         ({margin:?}) - renewal interval ({renewal:?}) must be more than twice the longest election timeout \
         ({election_max:?}). Lengthen the lease, or shorten one of the other three settings"
    )]
    LeaseTooShort {
        /// The lease duration.
        lease: Duration,
        /// The safety margin.
        margin: Duration,
        /// The interval between renewals.
        renewal: Duration,
        /// The longest election timeout.
        election_max: Duration,
    },
}

impl Timings {
    /// Checks that a lease outlasts one failed election and its retry.
    ///
    /// # Errors
    /// The lease is too short, or the margin or renewal interval is zero.
    pub fn check(&self) -> Result<(), TimingsError> {
        let Self { renewal, lease, margin, election_max } = *self;
        if margin.is_zero() {
            return Err(TimingsError::ZeroMargin);
        }
        if renewal.is_zero() {
            return Err(TimingsError::ZeroRenewal);
        }
        if lease.saturating_sub(margin).saturating_sub(renewal) <= 2 * election_max {
            return Err(TimingsError::LeaseTooShort { lease, margin, renewal, election_max });
        }
        Ok(())
    }

    /// Returns how long a holder serves after sending a renewal, in microseconds.
    fn serve_micros(&self) -> u64 {
        micros(self.lease.saturating_sub(self.margin))
    }

    /// Returns how long the leader waits after receiving a renewal, in microseconds.
    fn wait_micros(&self) -> u64 {
        micros(self.lease.saturating_add(self.margin))
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
