//! Leases decide which nodes may serve their shards and which are considered down. This module has two pure state
//! machines and their timings.
//!
//! * [`Holder`]: the node's side. It sends renewals and computes how long the node may serve.
//! * [`Keeper`]: the leader's lease tracker. It receives renewals and detects expired leases.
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
pub mod keeper;
pub mod time;

use std::time::Duration;

pub use holder::{Grant, Holder, Standing};
pub use keeper::{Heard, Keeper};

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

/// The error for timings under which leases would expire at every change of leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the lease ({lease:?}) minus the margin ({margin:?}) and the renewal interval ({renewal:?}) must be more \
         than twice the longest election timeout ({election_max:?}): otherwise every change of leader stops all \
         nodes. Lengthen the lease, or shorten the others"
)]
pub struct TimingsError {
    lease: Duration,
    margin: Duration,
    renewal: Duration,
    election_max: Duration,
}

impl Timings {
    /// Checks that a lease outlasts one failed election and its retry.
    ///
    /// # Errors
    /// The lease is too short, or the margin or renewal interval is zero.
    pub fn check(&self) -> Result<(), TimingsError> {
        let rest = self.lease.saturating_sub(self.margin).saturating_sub(self.renewal);
        if rest > 2 * self.election_max && !self.margin.is_zero() && !self.renewal.is_zero() {
            return Ok(());
        }
        let Self { renewal, lease, margin, election_max } = *self;
        Err(TimingsError { lease, margin, renewal, election_max })
    }

    /// Returns how long a holder serves after sending a renewal, in microseconds.
    fn served(&self) -> u64 {
        micros(self.lease.saturating_sub(self.margin))
    }

    /// Returns how long the leader waits after receiving a renewal, in microseconds.
    fn awaited(&self) -> u64 {
        micros(self.lease.saturating_add(self.margin))
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
