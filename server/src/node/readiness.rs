//! Keeps the node's health report up to date, and passes it on to probes, metrics and the log.

use std::{sync::Arc, time::Duration};

use callboard_control_plane::{Handle as ControlHandle, health::Reason};
use callboard_data_plane::plane::Handle as DataHandle;
use callboard_proto::control::v1::{HealthProblem, HealthReport};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tonic_health::{ServingStatus, server::HealthReporter};

use super::StoreMonitor;

/// The interval between two reports.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The extra pause, per node in the cluster, between queries of other nodes. A larger cluster is queried less often,
/// because there are more nodes to ask and the leader's response is larger.
const PAUSE_PER_NODE: Duration = Duration::from_millis(20);
/// The number of consecutive checks that must see a change in fault tolerance before it is logged.
const CHECKS_BEFORE_LOGGING: u32 = 5;

/// The readiness monitor. The node is ready while it can use the database and its lease is valid.
///
/// There is no separate check that the cluster view is up to date. A lease is extended only after the view has caught
/// up with the committed log, so the view is at least as recent as the last renewal.
pub(super) struct ReadinessMonitor {
    pub(super) data: DataHandle,
    pub(super) control: ControlHandle,
    pub(super) store: Arc<StoreMonitor>,
    pub(super) health: HealthReporter,
    pub(super) report: watch::Sender<HealthReport>,
    /// Cancelled when shutdown starts. The node then reports that it is not ready.
    pub(super) leaving: CancellationToken,
}

impl ReadinessMonitor {
    /// Publishes the first report, and then keeps it up to date on a new task.
    pub(super) async fn start(self) -> JoinHandle<()> {
        self.check().await;
        tokio::spawn(self.run())
    }

    async fn run(self) {
        // Use separate loops, because other nodes may respond slowly and the report must not wait for them.
        let asking_leader = async {
            loop {
                self.control.observe_leases().await;
                self.pause().await;
            }
        };
        let asking_peers = async {
            loop {
                self.pause().await;
                self.control.observe_peers().await;
            }
        };
        let checking = async {
            let mut lease_log = LeaseLog::default();
            let mut tolerance_log = ToleranceLog::default();
            loop {
                let report = self.check().await;
                let lacks = |reason: Reason| reason.find(&report).is_none();
                let has_lease = lacks(Reason::NoLease) && lacks(Reason::NoMajority);
                lease_log.update(has_lease);
                // Every election briefly leaves the tolerance unknown.
                if has_lease && lacks(Reason::LeaderUnconfirmed) {
                    tolerance_log.update(&report);
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = asking_leader => {}
            () = asking_peers => {}
            () = checking => {}
            () = self.leaving.cancelled() => {}
        }
        self.control.report_stopping();
        self.check().await;
    }

    /// Builds and publishes the report.
    async fn check(&self) -> HealthReport {
        self.store.set_data_failure(self.data.store_failure().map(|cause| cause.to_string()));
        let report = self.control.health();
        let before = self.report.send_replace(report.clone());
        if before.ready != report.ready || Reason::Starting.find(&before).is_some() {
            let status =
                if report.ready { ServingStatus::Serving } else { ServingStatus::NotServing };
            self.health.set_service_status("readiness", status).await;
            self.health.set_service_status("", status).await;
        }
        report
    }

    async fn pause(&self) {
        let nodes = u32::try_from(self.control.view().borrow().nodes.len()).unwrap_or(u32::MAX);
        tokio::time::sleep(CHECK_INTERVAL + PAUSE_PER_NODE.saturating_mul(nodes)).await;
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
    fn update(&mut self, report: &HealthReport) {
        let lasting = Reason::NoFaultTolerance.find(report);
        let problem = lasting.or_else(|| Reason::AwaitingVoters.find(report));
        if !self.should_log(problem.map_or("", |problem| &problem.advice)) {
            return;
        }
        match problem {
            Some(HealthProblem { text, advice, .. }) if lasting.is_some() => {
                tracing::warn!("{text}: {advice}");
            }
            Some(HealthProblem { text, advice, .. }) => tracing::info!("{text}: {advice}"),
            None => tracing::info!("the cluster can tolerate the loss of a voter"),
        }
    }

    /// Returns true if a lasting change should be logged.
    fn should_log(&mut self, advice: &str) -> bool {
        self.differed = if advice == self.advice { 0 } else { self.differed + 1 };
        let is_persistent = self.differed >= CHECKS_BEFORE_LOGGING;
        if is_persistent {
            *self = Self { advice: advice.to_owned(), differed: 0 };
        }
        is_persistent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_logged_once_and_only_if_it_lasts() {
        let mut logged = ToleranceLog::default();
        let changes = ["start node 3", ""];
        assert!(!changes.repeat(10).into_iter().any(|advice| logged.should_log(advice)));
        for advice in changes {
            assert_eq!((0..20).filter(|_| logged.should_log(advice)).count(), 1);
        }
    }
}
