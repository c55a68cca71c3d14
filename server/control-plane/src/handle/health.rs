//! Collects the inputs of the [health report](crate::health). The view is not enough: it shows a node as up until its
//! lease expires, or forever if no majority remains to mark it as down.

use std::{collections::BTreeMap, time::Duration};

use async_recursion::async_recursion as boxed;
use callboard_proto::{
    control::v1::{GetClusterStatusResponse, HealthReport},
    peer::v1::NodeLease,
};
use callboard_types::{ClusterView, NodeState, NodeView, Tick};
use futures::future::join_all;

use super::Handle;
use crate::{
    grpc::cluster::status,
    health::{self, Observations},
    metrics,
};

/// The number of lease renewals that a node may miss before it counts as unresponsive.
const RENEWALS_MISSED_MAX: u32 = 3;
/// The minimum time without a renewal before a node counts as unresponsive. The minimum keeps a node that is merely
/// busy from being reported.
const UNRESPONSIVE_AFTER_MIN: Duration = Duration::from_secs(1);
/// How long a node may take to reply to a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of consecutive pings that a node must miss before it counts as unreachable.
const PINGS_MISSED_MIN: u32 = 2;

/// The latest results of asking other nodes.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    /// The leader's reply, if it responded.
    leases: Option<Vec<NodeLease>>,
    /// The number of consecutive pings that each node has missed.
    missed: BTreeMap<u64, u32>,
    is_stopping: bool,
}

impl Handle {
    /// Returns the health report, using the latest replies of other nodes. Never waits.
    #[must_use]
    pub fn health(&self) -> HealthReport {
        let view = self.view().borrow().clone();
        let leases = self.observed.lock().leases.clone();
        let report = self.assess(&self.status_of(&view, leases.as_deref()), leases.as_deref());
        metrics::losses_tolerated(report.losses_tolerated);
        report
    }

    /// Queries the leader, and returns the health report with the cluster status on which it is based.
    #[boxed]
    pub async fn fresh_health(&self) -> (HealthReport, GetClusterStatusResponse) {
        let leases = self.leases().await;
        let view = self.view().borrow().clone();
        let mut status = self.status_of(&view, leases.as_deref());
        status::count_shards(&mut status, &view);
        (self.assess(&status, leases.as_deref()), status)
    }

    /// Queries the leader for [`health`](Self::health).
    #[boxed]
    pub async fn observe_leases(&self) {
        let leases = self.leases().await;
        self.observed.lock().leases = leases;
    }

    /// Pings all other nodes for [`health`](Self::health).
    #[boxed]
    pub async fn observe_peers(&self) {
        let view = self.view().borrow().clone();
        let others = view.nodes.iter().map(|node| node.id).filter(|id| *id != self.node);
        let pings =
            others.map(|id| async move { (id.0, self.proposer.ping(id, PING_TIMEOUT).await) });
        let silent = join_all(pings).await.into_iter().filter(|(_, replied)| !replied);
        let missed = &mut self.observed.lock().missed;
        let count = |id| missed.get(&id).map_or(1, |count| count.saturating_add(1));
        *missed = silent.map(|(id, _)| (id, count(id))).collect();
    }

    /// Makes the health report say that the node is shutting down.
    pub fn report_stopping(&self) {
        self.observed.lock().is_stopping = true;
    }

    /// Returns the cluster status without shard counts.
    pub(crate) fn status_of(
        &self,
        view: &ClusterView,
        leases: Option<&[NodeLease]>,
    ) -> GetClusterStatusResponse {
        let has_lease = self.lease.is_valid_at(Tick::now());
        let mut status = status::of(view, self.cluster_version(), has_lease, leases);
        for (shown, node) in status.nodes.iter_mut().zip(&view.nodes) {
            shown.unresponsive = self.is_unresponsive(node, leases);
        }
        status
    }

    fn assess(
        &self,
        status: &GetClusterStatusResponse,
        leases: Option<&[NodeLease]>,
    ) -> HealthReport {
        let store = self.store.as_ref().map(|store| store.health()).unwrap_or_default();
        let failing = leases.into_iter().flatten().filter(|lease| !lease.store_failure.is_empty());
        let observed = self.observed.lock();
        let unreachable = observed.missed.iter().filter(|(_, count)| **count >= PINGS_MISSED_MIN);
        let seen = Observations {
            store,
            is_stopping: observed.is_stopping,
            unreachable: unreachable.map(|(id, _)| *id).collect(),
            store_failures: failing.map(|it| (it.node_id, it.store_failure.clone())).collect(),
        };
        drop(observed);
        health::assess(status, &seen)
    }

    /// Returns true if the node is not marked as down, but the leader's `leases` show no recent renewal from it.
    fn is_unresponsive(&self, node: &NodeView, leases: Option<&[NodeLease]>) -> bool {
        let silence = (self.timings.renewal * RENEWALS_MISSED_MAX).max(UNRESPONSIVE_AFTER_MIN);
        let lease = leases.into_iter().flatten().find(|lease| lease.node_id == node.id.0);
        let renewed_ago = lease.and_then(|lease| lease.renewed_ago_ms).map(Duration::from_millis);
        // A node without a peer address is standalone and sends no renewals.
        let renews = node.state != NodeState::Down && !node.peer_address.is_empty();
        renews && renewed_ago.is_none_or(|ago| ago > silence)
    }
}
