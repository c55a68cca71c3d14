//! Decides when a stopping node gives up on its cluster.

use std::time::Duration;

use callboard_types::{Lease, Tick};

/// How often the lease is checked.
const INTERVAL: Duration = Duration::from_millis(20);

/// Runs `work`. Returns `None` once the node is isolated: its lease has been expired for `grace`, and no majority
/// answers.
///
/// An expired lease alone does not show isolation. On slow machines an election can outlast the lease, and the cluster
/// then takes over the shards and calls a moment later.
pub(super) async fn unless_isolated<T, Probe: Future<Output = bool>>(
    lease: &Lease,
    grace: Duration,
    majority_answers: impl Fn() -> Probe,
    work: impl Future<Output = T>,
) -> Option<T> {
    let isolated = async {
        let mut connected = Tick::now();
        loop {
            let now = Tick::now();
            if lease.holds_at(now) {
                connected = now;
            } else if Duration::from_micros(now.micros_since(connected)) >= grace {
                // The lease may have been renewed during the probe.
                if !majority_answers().await && !lease.holds_at(Tick::now()) {
                    return;
                }
                connected = Tick::now();
            }
            tokio::time::sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        done = work => Some(done),
        () = isolated => None,
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::sync::watch;

    use super::*;

    const GRACE: Duration = Duration::from_millis(50);

    #[tokio::test]
    async fn a_node_without_a_lease_or_a_majority_stops_waiting() {
        let never = pending::<()>();
        assert_eq!(unless_isolated(&Lease::lapsed(), GRACE, || ready(false), never).await, None);
    }

    #[tokio::test]
    async fn a_node_without_a_lease_waits_while_a_majority_answers() {
        let (count, mut probes) = watch::channel(0);
        let majority_answers = || {
            count.send_modify(|count| *count += 1);
            ready(true)
        };
        let work = async { probes.wait_for(|count| *count >= 3).await.is_ok() };
        let done = unless_isolated(&Lease::lapsed(), GRACE, majority_answers, work).await;
        assert_eq!(done, Some(true));
    }

    #[tokio::test]
    async fn a_node_waits_while_its_lease_holds_or_has_only_short_gaps() {
        let lease = Lease::lapsed();
        let renewed = async {
            for _ in 0..20 {
                lease.extend_to(Tick::now().plus_millis(30));
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let done = unless_isolated(&lease, Duration::from_secs(60), || ready(false), renewed).await;
        assert_eq!(done, Some(()));
        let work = tokio::time::sleep(2 * GRACE);
        let done = unless_isolated(&Lease::unlimited(), GRACE, || ready(false), work).await;
        assert_eq!(done, Some(()));
    }
}
