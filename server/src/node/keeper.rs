//! Readiness: what probes and balancers are told.

use std::{sync::Arc, time::Duration};

use callboard_control_plane::Tolerance;
use callboard_data_plane::plane::Handle as DataHandle;
use callboard_types::{ClusterView, Lease, Tick};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic_health::{ServingStatus, server::HealthReporter};

use crate::{admin::Readiness, telemetry};

/// How often readiness is looked at, and metrics are put in order.
const KEEPER_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps readiness honest: the node is ready while commits work, it knows who leads, and its lease holds. A lease is only
/// extended once the node's view has caught up with what a majority agreed on, so the view is never older than that.
pub(super) struct Keeper {
    pub(super) data: DataHandle,
    pub(super) view: watch::Receiver<Arc<ClusterView>>,
    pub(super) lease: Lease,
    pub(super) health: HealthReporter,
    pub(super) ready: watch::Sender<Readiness>,
    /// Cancelled when the node begins to stop; readiness is over then.
    pub(super) leaving: CancellationToken,
}

impl Keeper {
    pub(super) async fn run(self) {
        loop {
            let pause = tokio::time::sleep(KEEPER_INTERVAL);
            if self.leaving.run_until_cancelled(pause).await.is_none() {
                return self.tell(Readiness::default()).await;
            }
            self.look().await;
            // Histograms keep every sample until somebody puts them into buckets, whether or not anybody scrapes.
            telemetry::metrics().run_upkeep();
        }
    }

    pub(super) async fn look(&self) {
        let view = self.view.borrow().clone();
        let has_majority = view.leader.is_some() && self.lease.holds_at(Tick::now());
        let obstacle = match self.data.store_failure() {
            Some(cause) => Some(format!("the state store cannot be written: {cause}")),
            None => (!has_majority).then(|| "no majority of the cluster is heard".to_owned()),
        };
        let advice = Tolerance::of(&view.nodes, view.leader.is_some()).advice;
        let warning = if advice.is_empty() {
            advice
        } else {
            format!("the next voter that is lost stops the cluster: {advice}")
        };
        self.tell(Readiness { ready: obstacle.is_none(), obstacle, warning }).await;
    }

    async fn tell(&self, now: Readiness) {
        let (ready, warning) = (now.ready, now.warning.clone());
        let before = self.ready.send_replace(now);
        if ready && before.warning != warning {
            if warning.is_empty() {
                tracing::info!("the cluster can lose a voter and go on");
            } else {
                tracing::warn!("{warning}");
            }
        }
        if before.ready != ready {
            let status = if ready { ServingStatus::Serving } else { ServingStatus::NotServing };
            self.health.set_service_status("readiness", status).await;
            self.health.set_service_status("", status).await;
        }
    }
}
