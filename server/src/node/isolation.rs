//! Detects that a stopping node is isolated from its cluster, so that it stops waiting for other nodes.

use std::time::Duration;

use callboard_types::{Lease, Tick};

/// How often the lease is checked.
const INTERVAL: Duration = Duration::from_millis(20);

/// Detects that a stopping node is isolated: its lease has expired, and a probe shows that the lease will not be
/// renewed.
///
/// An expired lease alone does not show isolation. On slow machines an election can outlast the lease, and the cluster
/// then takes over the shards and calls a moment later.
pub(super) struct Isolation<Probe> {
    lease: Lease,
    can_renew: Probe,
    /// True if the last probe failed. A probe can take seconds, so it is not repeated unless the lease becomes valid
    /// again.
    confirmed: bool,
}

impl<Probe: Fn() -> Answer, Answer: Future<Output = bool>> Isolation<Probe> {
    pub(super) fn new(lease: Lease, can_renew: Probe) -> Self {
        Self { lease, can_renew, confirmed: false }
    }

    /// Runs `work` and returns its result. Abandons it and returns `None` if the lease has been expired for `grace` and
    /// the node turns out to be isolated.
    pub(super) async fn run_unless_isolated<T>(
        &mut self,
        grace: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            done = work => Some(done),
            () = self.detected(grace) => None,
        }
    }

    async fn detected(&mut self, grace: Duration) {
        let mut connected = Tick::now();
        loop {
            let now = Tick::now();
            if self.lease.is_valid_at(now) {
                (connected, self.confirmed) = (now, false);
            } else if Duration::from_micros(now.micros_since(connected)) >= grace {
                self.confirmed = self.confirmed || !(self.can_renew)().await;
                connected = Tick::now();
                // The lease may have been renewed during the probe.
                if self.confirmed && !self.lease.is_valid_at(connected) {
                    return;
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        cell::Cell,
        future::{pending, ready},
    };

    use tokio::sync::watch;

    use super::*;

    const GRACE: Duration = Duration::from_millis(50);

    #[tokio::test]
    async fn an_isolated_node_stops_waiting_and_probes_only_once() {
        let probes = Cell::new(0);
        let mut isolation = Isolation::new(Lease::lapsed(), || {
            probes.set(probes.get() + 1);
            ready(false)
        });
        assert_eq!(isolation.run_unless_isolated(GRACE, pending::<()>()).await, None);
        assert_eq!(isolation.run_unless_isolated(GRACE, pending::<()>()).await, None);
        assert_eq!(probes.get(), 1);
    }

    #[tokio::test]
    async fn a_node_without_a_lease_waits_while_a_majority_answers() {
        let (count, mut probes) = watch::channel(0);
        let mut isolation = Isolation::new(Lease::lapsed(), || {
            count.send_modify(|count| *count += 1);
            ready(true)
        });
        let work = async { probes.wait_for(|count| *count >= 3).await.is_ok() };
        assert_eq!(isolation.run_unless_isolated(GRACE, work).await, Some(true));
    }

    #[tokio::test]
    async fn a_node_waits_if_its_lease_holds_or_returns_during_the_probe() {
        for lease in [Lease::unlimited(), Lease::lapsed()] {
            let mut isolation = Isolation::new(lease.clone(), || {
                lease.extend_to(Tick::NEVER);
                ready(false)
            });
            assert_eq!(
                isolation.run_unless_isolated(GRACE, tokio::time::sleep(4 * GRACE)).await,
                Some(())
            );
        }
    }

    #[tokio::test]
    async fn a_gap_shorter_than_the_grace_period_does_not_end_the_wait() {
        let mut isolation = Isolation::new(Lease::lapsed(), || ready(false));
        let work = tokio::time::sleep(GRACE);
        assert_eq!(isolation.run_unless_isolated(Duration::from_secs(60), work).await, Some(()));
    }
}
