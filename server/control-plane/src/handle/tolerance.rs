//! Computes the cluster's fault tolerance from the leader's latest renewals. The view is not enough: it shows a node as
//! up until its lease expires, or forever if no majority remains to mark it as down.

use std::time::Duration;

use callboard_proto::peer::v1::NodeLease;
use callboard_types::{NodeState, NodeView, Tick};

use super::Handle;
use crate::{Tolerance, metrics};

/// The number of lease renewals that a node may miss before it counts as unresponsive.
const RENEWALS_MISSED_MAX: u32 = 3;
/// The minimum time without a renewal before a node counts as unresponsive. The minimum keeps a node that is merely
/// busy from being reported.
const UNRESPONSIVE_AFTER_MIN: Duration = Duration::from_secs(1);

impl Handle {
    /// Queries the leader for recent renewals, computes the tolerance, and updates the metric.
    pub async fn tolerance(&self) -> Tolerance {
        let mut nodes = self.view().borrow().nodes.clone();
        let leases = if nodes.len() > 1 { self.leases().await } else { None };
        for node in &mut nodes {
            if self.is_unresponsive(node, leases.as_deref()) {
                node.state = NodeState::Down;
            }
        }
        let tolerance =
            Tolerance::of(&nodes, leases.is_some() && self.lease.is_valid_at(Tick::now()));
        metrics::losses_tolerated(tolerance.losses);
        tolerance
    }

    /// Returns true if the node is not marked as down, but the leader's `leases` show no recent renewal from it.
    pub(crate) fn is_unresponsive(&self, node: &NodeView, leases: Option<&[NodeLease]>) -> bool {
        let silence = (self.timings.renewal * RENEWALS_MISSED_MAX).max(UNRESPONSIVE_AFTER_MIN);
        let lease = leases.into_iter().flatten().find(|lease| lease.node_id == node.id.0);
        let renewed_ago = lease.and_then(|lease| lease.renewed_ago_ms).map(Duration::from_millis);
        // A node without a peer address is standalone and sends no renewals.
        let renews = node.state != NodeState::Down && !node.peer_address.is_empty();
        renews && renewed_ago.is_none_or(|ago| ago > silence)
    }
}
