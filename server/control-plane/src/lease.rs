//! Leases decide which nodes may serve their shards and which are considered down. This module has two pure state
//! machines and their timings.
//!
//! * [`Holder`]: the node's side. It sends renewals and computes how long the node may serve.
//! * [`LeaseTracker`]: the leader's side. It receives renewals and detects expired leases.
//!
//! The same messages carry the cluster [`time`].
//!
//! Two nodes never serve the same shard, for this reason. A renewal is sent at `s` and received later, at `r`. The
//! holder serves until `s + lease − margin` by its own clock, and the leader waits until `r + lease + margin` by its
//! own. Because `s` is before `r`, the clocks' origins do not matter. Their rates may differ as long as twice the
//! margin covers the drift: 10 % each with a `lease` of 2 s and a `margin` of 200 ms.
//!
//! A new leader has no record of the renewals that its predecessor confirmed, but all of them were sent before a
//! majority voted for the new leader. It therefore waits as if every node had renewed at the election. Finally, a node
//! serves only after it has applied everything that was committed when the leader confirmed the renewal, so it cannot
//! miss the loss of its shards.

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
        "the lease ({lease:?}) minus the margin ({margin:?}) and the renewal interval \
         ({renewal:?}) must be more than twice the longest election timeout ({election_max:?}): \
         otherwise every change of leader stops all nodes. Lengthen the lease, or shorten the others"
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
