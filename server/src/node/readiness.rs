//! Monitors the node's readiness and reports it to probes and load balancers.

use std::time::Duration;

use callboard_control_plane::{Handle as ControlHandle, Tolerance, tolerance::Outlook};
use callboard_data_plane::plane::Handle as DataHandle;
use callboard_types::Tick;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic_health::{ServingStatus, server::HealthReporter};

use crate::admin::Readiness;

/// The interval between readiness checks and metrics upkeep.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The extra pause, per node in the cluster, between queries for the cluster's fault tolerance. A larger cluster is
/// queried less often, because the leader's response is larger.
const TOLERANCE_PAUSE_PER_NODE: Duration = Duration::from_millis(20);
/// The number of consecutive checks that must see a change in fault tolerance before it is logged.
const CHECKS_BEFORE_LOGGING: u32 = 5;

/// The readiness monitor. The node is ready while commits succeed, the leader is known, and the node's lease is valid.
///
/// There is no separate check that the cluster view is up to date. A lease is extended only after the view has caught
/// up with the committed log, so the view is at least as recent as the last renewal.
pub(super) struct ReadinessMonitor {
    pub(super) data: DataHandle,
    pub(super) control: ControlHandle,
    pub(super) health: HealthReporter,
    pub(super) ready: watch::Sender<Readiness>,
    /// Cancelled when shutdown starts. The node then reports that it is not ready.
    pub(super) leaving: CancellationToken,
}

impl ReadinessMonitor {
    pub(super) async fn run(self) {
        let tolerance = watch::Sender::new(Tolerance::default());
        // Use two loops, because the leader may respond slowly and readiness checks must not wait for it.
        let asking = async {
            let mut logged = ToleranceLog::default();
            loop {
                let now = self.control.tolerance().await;
                if logged.should_log(&now) {
                    log(&now);
                }
                tolerance.send_replace(now);
                let nodes = u32::try_from(self.control.view().borrow().nodes.len());
                let pause = TOLERANCE_PAUSE_PER_NODE.saturating_mul(nodes.unwrap_or(u32::MAX));
                tokio::time::sleep(CHECK_INTERVAL + pause).await;
            }
        };
        let checking = async {
            let mut lease_log = LeaseLog::default();
            loop {
                let mut changes = tolerance.subscribe();
                let _ = tokio::time::timeout(CHECK_INTERVAL, changes.changed()).await;
                let warning = warning(&changes.borrow());
                lease_log.update(self.control.lease().is_valid_at(Tick::now()));
                self.check(warning).await;
            }
        };
        tokio::select! {
            () = asking => {}
            () = checking => {}
            () = self.leaving.cancelled() => {}
        }
        self.publish(Readiness::default()).await;
    }

    /// Runs the first check, before the node reports that it has started.
    pub(super) async fn initial_check(&self) {
        self.check(String::new()).await;
    }

    fn has_majority(&self) -> bool {
        self.control.view().borrow().leader.is_some()
            && self.control.lease().is_valid_at(Tick::now())
    }

    async fn check(&self, warning: String) {
        let obstacle = match self.data.store_failure() {
            Some(cause) => Some(format!("the state store cannot be written: {cause}")),
            None => {
                (!self.has_majority()).then(|| "cannot reach a majority of the cluster".to_owned())
            }
        };
        self.publish(Readiness { ready: obstacle.is_none(), obstacle, warning }).await;
    }

    async fn publish(&self, now: Readiness) {
        let ready = now.ready;
        if self.ready.send_replace(now).ready != ready {
            let status = if ready { ServingStatus::Serving } else { ServingStatus::NotServing };
            self.health.set_service_status("readiness", status).await;
            self.health.set_service_status("", status).await;
        }
    }
}

fn warning(tolerance: &Tolerance) -> String {
    match tolerance.advice.as_str() {
        "" => String::new(),
        advice if tolerance.outlook == Outlook::NoMajority => {
            format!("no leader with a majority is responding. If this persists, {advice}")
        }
        advice => format!("losing one more voter would stop the cluster: {advice}"),
    }
}

/// Logs the start and the end of each period in which the node refuses calls because its lease has expired.
#[derive(Default)]
struct LeaseLog {
    /// `None` until the node has had its first lease.
    was_valid: Option<bool>,
}

impl LeaseLog {
    fn update(&mut self, is_valid: bool) {
        match (self.was_valid, is_valid) {
            (None, false) => return,
            (Some(true), false) => tracing::warn!(
                "this node's lease has expired, so it cannot serve calls; check that most nodes are running, \
                 can reach each other and get enough CPU time"
            ),
            (Some(false), true) => tracing::info!("this node has a lease again"),
            _ => {}
        }
        self.was_valid = Some(is_valid);
    }
}

/// Keeps brief changes in fault tolerance out of the log. A busy or starting node occasionally misses a renewal.
#[derive(Default)]
struct ToleranceLog {
    advice: String,
    /// The number of consecutive checks whose advice differed from the logged advice.
    differed: u32,
}

impl ToleranceLog {
    /// Returns true if a lasting change should be logged. Loss of the majority is ignored, because every election
    /// briefly looks like such a loss.
    fn should_log(&mut self, now: &Tolerance) -> bool {
        let differs = now.outlook != Outlook::NoMajority && now.advice != self.advice;
        self.differed = if differs { self.differed + 1 } else { 0 };
        let lasts = self.differed >= CHECKS_BEFORE_LOGGING;
        if lasts {
            *self = Self { advice: now.advice.clone(), differed: 0 };
        }
        lasts
    }
}

fn log(now: &Tolerance) {
    if now.advice.is_empty() {
        tracing::info!("the cluster can tolerate the loss of a voter");
    } else if now.outlook == Outlook::Recovering {
        tracing::info!("{}", warning(now));
    } else {
        tracing::warn!("{}", warning(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_logged_once_and_only_if_it_lasts() {
        let (fine, mut logged) = (Tolerance::default(), ToleranceLog::default());
        let at_risk = Tolerance { advice: "start node 3".into(), ..Tolerance::default() };
        assert!(![&at_risk, &fine].repeat(10).into_iter().any(|now| logged.should_log(now)));
        for now in [&at_risk, &fine] {
            assert_eq!((0..20).filter(|_| logged.should_log(now)).count(), 1);
        }
    }
}
