//! Confirms lease renewals on the leader, after a quorum has confirmed its leadership.
//!
//! In a quorum round, the leader asks a majority of the voters whether it is still the leader. A round can confirm only
//! the renewals that arrived before it started. Renewals that arrive during a round therefore wait for the next round,
//! which confirms them all together.
//!
//! Nothing here touches the disk. A standalone node is its own quorum, so its rounds cost nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
};

use callboard_proto::peer::v1::{NodeLease, RenewLeaseRequest, RenewLeaseResponse};
use callboard_types::{ClusterClock, NodeId, NodeState, Tick};
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::{
    lease::{
        LeaseTracker, RenewalResult, Timings,
        time::{Clocks, TimeEstimate},
    },
    metrics,
    propose::Proposer,
};

/// The length to which the leader shortens a node's store failure, because it passes those of all nodes on.
const STORE_FAILURE_CHARS_MAX: usize = 200;
/// The capacity of the queue of renewals that wait for a round. Renewals beyond it are dropped, and their nodes send
/// new ones.
const QUEUE: usize = 1_024;
/// The placeholder that a leader sends instead of the cluster time while that time is unknown.
const UNKNOWN: i64 = -1;

/// Accepts renewals on the leader. On other nodes it replies without a confirmation. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Confirmer {
    queue: mpsc::Sender<Renewal>,
    registry: RenewalRegistry,
}

/// The leader's record of each node's renewals. Shared with the leader reconciler, which acts on it. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct RenewalRegistry(Arc<Mutex<RegistryState>>);

#[derive(Debug)]
struct RegistryState {
    tracker: LeaseTracker,
    clocks: Clocks,
    /// The latest renewal of each node, for status output. Unlike the lease tracker, it survives a change of leader.
    arrivals: BTreeMap<NodeId, Arrival>,
    /// The nodes that are marked as down but have renewed since, with their incarnations.
    returned_nodes: BTreeMap<NodeId, u64>,
    /// True if the nodes have different versions of the time zone database.
    zones_differ: bool,
}

/// The latest renewal of a node.
#[derive(Clone, Debug)]
pub(crate) struct Arrival {
    pub(crate) at: Tick,
    pub(crate) view_version: u64,
    pub(crate) version: String,
    pub(crate) time_zones: String,
    pub(crate) store_failure: String,
}

/// A renewal that is waiting for a quorum round.
pub(crate) struct Renewal {
    node: NodeId,
    request: RenewLeaseRequest,
    arrived: Tick,
    result: RenewalResult,
    reply: oneshot::Sender<RenewLeaseResponse>,
}

/// The task that runs the quorum rounds.
pub(crate) struct QuorumRounds {
    pub(crate) proposer: Proposer,
    queue: mpsc::Receiver<Renewal>,
    registry: RenewalRegistry,
}

// === impl Confirmer ===

impl Confirmer {
    pub(crate) fn new(proposer: Proposer, timings: Timings) -> (Self, QuorumRounds) {
        let (sender, queue) = mpsc::channel(QUEUE);
        let registry_state = RegistryState {
            tracker: LeaseTracker::new(timings),
            clocks: Clocks::default(),
            arrivals: BTreeMap::new(),
            returned_nodes: BTreeMap::new(),
            zones_differ: false,
        };
        let registry = RenewalRegistry(Arc::new(Mutex::new(registry_state)));
        (
            Self { queue: sender, registry: registry.clone() },
            QuorumRounds { proposer, queue, registry },
        )
    }

    pub(crate) fn registry(&self) -> &RenewalRegistry {
        &self.registry
    }

    /// Queues a renewal from `node` for the next quorum round and returns the response.
    pub(crate) async fn renew(
        &self,
        node: NodeId,
        request: RenewLeaseRequest,
    ) -> RenewLeaseResponse {
        let (answer, answered) = oneshot::channel();
        let arrived = Tick::now();
        let result = {
            let mut registry_state = self.registry.0.lock();
            registry_state.clocks.record_renewal(node, request.wall_us, request.trip_us, arrived);
            registry_state.tracker.on_renewal(node, request.incarnation, arrived)
        };
        let renewal = Renewal { node, request, arrived, result, reply: answer };
        if self.queue.try_send(renewal).is_err() {
            return RenewLeaseResponse::default();
        }
        answered.await.unwrap_or_default()
    }
}

// === impl RenewalRegistry ===

impl RenewalRegistry {
    /// Records that this node has become the leader.
    pub(crate) fn elected(&self, now: Tick) {
        let mut registry_state = self.0.lock();
        registry_state.tracker.elected(now);
        registry_state.clocks.clear();
    }

    /// Records that the leader's process was paused and may have unread renewals.
    pub(crate) fn on_pause(&self, now: Tick) {
        self.0.lock().tracker.on_pause(now);
    }

    /// Records that this node has lost the leadership.
    pub(crate) fn on_leadership_lost(&self) {
        let mut registry_state = self.0.lock();
        registry_state.tracker.on_leadership_lost();
        registry_state.clocks.clear();
        registry_state.returned_nodes.clear();
    }

    /// Updates the members from the committed state, as (node, incarnation, is down).
    pub(crate) fn set_members(&self, now: Tick, members: &[(NodeId, u64, bool)]) {
        let mut registry_state = self.0.lock();
        let live_members = members.iter().filter(|(_, _, down)| !down);
        registry_state
            .tracker
            .set_members(now, live_members.map(|(node, incarnation, _)| (*node, *incarnation)));
        let is_member = |node| members.iter().any(|(member, ..)| *member == node);
        registry_state.arrivals.retain(|node, _| is_member(*node));
        registry_state.clocks.retain(is_member);
        registry_state
            .returned_nodes
            .retain(|node, incarnation| members.contains(&(*node, *incarnation, true)));
    }

    /// Returns the nodes that have not renewed for longer than any lease can last.
    pub(crate) fn expired(&self, now: Tick) -> Vec<(NodeId, u64)> {
        self.0.lock().tracker.expired(now)
    }

    /// Returns when the next lease expires if no renewal arrives.
    pub(crate) fn wake_at(&self) -> Tick {
        self.0.lock().tracker.wake_at()
    }

    /// Returns a node that is marked as down but has renewed since, with its incarnation.
    pub(crate) fn returned_node(&self) -> Option<(NodeId, u64)> {
        self.0
            .lock()
            .returned_nodes
            .first_key_value()
            .map(|(node, incarnation)| (*node, *incarnation))
    }

    /// Returns the age and contents of each node's latest renewal.
    pub(crate) fn leases(&self, timings: &Timings, now: Tick) -> Vec<NodeLease> {
        let registry_state = self.0.lock();
        let lease_ms =
            u64::try_from((timings.lease + timings.margin).as_millis()).unwrap_or(u64::MAX);
        let leases = registry_state.arrivals.iter().map(|(node, arrival)| {
            let age = now.micros_since(arrival.at) / 1_000;
            NodeLease {
                node_id: node.0,
                renewed_ago_ms: Some(age),
                remaining_ms: lease_ms.saturating_sub(age),
                view_version: arrival.view_version,
                version: arrival.version.clone(),
                time_zones: arrival.time_zones.clone(),
                store_failure: arrival.store_failure.clone(),
            }
        });
        leases.collect()
    }

    /// Returns the median time of the voters' clocks, or `None` while it is unknown.
    fn time(&self, voters: &[NodeId], clock: &ClusterClock) -> Option<TimeEstimate> {
        let registry_state = self.0.lock();
        let now = Tick::now();
        let before = clock.micros_at(now);
        let before = before.map(|time_us| TimeEstimate { time_us, error_us: clock.error_us() });
        registry_state.clocks.time(voters.iter().copied(), now, before)
    }

    /// Records a renewal after a successful quorum round.
    fn record_renewal(&self, renewal: &Renewal, down: bool) {
        let request = &renewal.request;
        let arrival = Arrival {
            at: renewal.arrived,
            view_version: request.view_version,
            version: request.version.chars().take(64).collect(),
            time_zones: request.time_zones.chars().take(64).collect(),
            store_failure: request.store_failure.chars().take(STORE_FAILURE_CHARS_MAX).collect(),
        };
        let mut registry_state = self.0.lock();
        let zones_changed = registry_state
            .arrivals
            .get(&renewal.node)
            .is_none_or(|before| before.time_zones != arrival.time_zones);
        registry_state.arrivals.insert(renewal.node, arrival);
        if zones_changed {
            registry_state.compare_zones();
        }
        if down {
            registry_state.returned_nodes.insert(renewal.node, request.incarnation);
        }
    }
}

// === impl RegistryState ===

impl RegistryState {
    /// Logs when the nodes' time zone databases start or stop differing.
    fn compare_zones(&mut self) {
        let versions = self.arrivals.values().map(|arrival| arrival.time_zones.as_str());
        // Older nodes do not report a version.
        let versions: BTreeSet<&str> = versions.filter(|version| !version.is_empty()).collect();
        let differ = versions.len() > 1;
        if differ {
            tracing::warn!(
                ?versions,
                "nodes have different time zone databases, so schedules may fire an hour off; update tzdata \
                     on the machines. `callboard cluster status` shows each node's version"
            );
        } else if self.zones_differ {
            tracing::info!("all nodes have the same time zone database again");
        }
        self.zones_differ = differ;
    }
}

// === impl QuorumRounds ===

impl QuorumRounds {
    /// Runs until every [`Confirmer`] is dropped.
    pub(crate) async fn run(mut self) -> Result<(), Infallible> {
        let mut batch = Vec::new();
        while self.queue.recv_many(&mut batch, QUEUE).await > 0 {
            let started_at = Tick::now();
            let confirmed = self.proposer.read_index().await;
            if confirmed.is_some() {
                metrics::round_confirmed(Tick::now().micros_since(started_at), batch.len());
            }
            for renewal in batch.drain(..) {
                let answer = self.build_response(&renewal, confirmed);
                // The requester may have timed out; it will send another renewal.
                let _ = renewal.reply.send(answer);
            }
        }
        Ok(())
    }

    /// Builds the response to a renewal from the state that this node has applied by the end of the round.
    fn build_response(&self, renewal: &Renewal, confirmed: Option<u64>) -> RenewLeaseResponse {
        let (leader_id, voters) = {
            let metrics = self.proposer.raft.metrics();
            let metrics = metrics.borrow_watched();
            let voters = metrics.membership_config.membership().voter_ids().map(NodeId);
            (metrics.current_leader.unwrap_or_default(), voters.collect::<Vec<_>>())
        };
        let mut answer = RenewLeaseResponse { leader_id, ..RenewLeaseResponse::default() };
        if confirmed.is_none() {
            return answer;
        }
        let state = self.proposer.replicated.read();
        let Some(member) = state.machine.member(renewal.node) else {
            // The node exits when it learns of its removal. The change that ends its vote may need that vote.
            answer.removed = !state.is_voter(renewal.node);
            return answer;
        };
        if member.incarnation() != renewal.request.incarnation {
            // A node sends renewals only after its own `NodeStarted` command has been applied. If the state has a
            // different incarnation, that incarnation must have started later than the sender.
            answer.superseded = true;
            return answer;
        }
        let is_down = member.state() == NodeState::Down;
        self.registry.record_renewal(renewal, is_down);
        // Check `is_down` too: an earlier leader's proposal may have marked the node as down since the renewal arrived.
        answer.confirmed = renewal.result == RenewalResult::Accepted && !is_down;
        // Before the node uses this lease, it must apply every entry that the leader has applied. The round's read
        // index would not be enough, because later entries may also affect the node.
        answer.applied_at_least = state.applied_index();
        let time = self.registry.time(&voters, &self.proposer.clock);
        (answer.time_us, answer.time_error_us) =
            time.map_or((UNKNOWN, 0), |time| (time.time_us, time.error_us));
        answer
    }
}
