//! Confirms lease renewals on the leader, after a quorum has confirmed its leadership.
//!
//! A quorum round must start after a renewal arrives, so renewals that arrive during a round wait for the next one,
//! which serves them all. Nothing here touches the disk. A standalone node is its own quorum, so its rounds cost
//! nothing.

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
        Heard, Keeper, Timings,
        time::{Clocks, Reading},
    },
    metrics,
    propose::Proposer,
};

/// The capacity of the queue of renewals that wait for a round. Renewals beyond it are dropped, and their nodes send
/// new ones.
const QUEUE: usize = 1_024;
/// The time that a leader reports while the cluster time is unknown.
const UNKNOWN: i64 = -1;

/// Accepts renewals on the leader. On other nodes it replies without a confirmation. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Confirmer {
    queue: mpsc::Sender<Renewal>,
    roll: Roll,
}

/// The leader's record of each node's renewals. Shared with the leader reconciler, which acts on it. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Roll(Arc<Mutex<Book>>);

#[derive(Debug)]
struct Book {
    keeper: Keeper,
    clocks: Clocks,
    /// The latest renewal of each node, for status output. Unlike the lease tracker, it survives a change of leader.
    arrivals: BTreeMap<NodeId, Arrival>,
    /// The nodes that are marked as down but have renewed since, with their incarnations.
    back: BTreeMap<NodeId, u64>,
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
}

/// A renewal that is waiting for a quorum round.
pub(crate) struct Renewal {
    node: NodeId,
    request: RenewLeaseRequest,
    arrived: Tick,
    heard: Heard,
    answer: oneshot::Sender<RenewLeaseResponse>,
}

/// The task that runs the quorum rounds.
pub(crate) struct Rounds {
    pub(crate) proposer: Proposer,
    queue: mpsc::Receiver<Renewal>,
    roll: Roll,
}

// === impl Confirmer ===

impl Confirmer {
    pub(crate) fn new(proposer: Proposer, timings: Timings) -> (Self, Rounds) {
        let (sender, queue) = mpsc::channel(QUEUE);
        let book = Book {
            keeper: Keeper::new(timings),
            clocks: Clocks::default(),
            arrivals: BTreeMap::new(),
            back: BTreeMap::new(),
            zones_differ: false,
        };
        let roll = Roll(Arc::new(Mutex::new(book)));
        (Self { queue: sender, roll: roll.clone() }, Rounds { proposer, queue, roll })
    }

    pub(crate) fn roll(&self) -> &Roll {
        &self.roll
    }

    /// Queues a renewal from `node` for the next quorum round and returns the response.
    pub(crate) async fn renew(
        &self,
        node: NodeId,
        request: RenewLeaseRequest,
    ) -> RenewLeaseResponse {
        let (answer, answered) = oneshot::channel();
        let arrived = Tick::now();
        let heard = {
            let mut book = self.roll.0.lock();
            book.clocks.heard(node, request.wall_us, request.trip_us, arrived);
            book.keeper.heard(node, request.incarnation, arrived)
        };
        let renewal = Renewal { node, request, arrived, heard, answer };
        if self.queue.try_send(renewal).is_err() {
            return RenewLeaseResponse::default();
        }
        answered.await.unwrap_or_default()
    }
}

// === impl RenewalRegistry ===

impl Roll {
    /// Records that this node has become the leader.
    pub(crate) fn elected(&self, now: Tick) {
        let mut book = self.0.lock();
        book.keeper.elected(now);
        book.clocks.clear();
    }

    /// Records that the leader's process was paused and may have unread renewals.
    pub(crate) fn paused(&self, now: Tick) {
        self.0.lock().keeper.paused(now);
    }

    /// Records that this node has lost the leadership.
    pub(crate) fn deposed(&self) {
        let mut book = self.0.lock();
        book.keeper.deposed();
        book.clocks.clear();
        book.back.clear();
    }

    /// Updates the members from the committed state, as (node, incarnation, is down).
    pub(crate) fn members(&self, now: Tick, members: &[(NodeId, u64, bool)]) {
        let mut book = self.0.lock();
        let up = members.iter().filter(|(_, _, down)| !down);
        book.keeper.members(now, up.map(|(node, life, _)| (*node, *life)));
        let is_member = |node| members.iter().any(|(member, ..)| *member == node);
        book.arrivals.retain(|node, _| is_member(*node));
        book.clocks.retain(is_member);
        book.back.retain(|node, life| members.contains(&(*node, *life, true)));
    }

    /// Returns the nodes that have not renewed for longer than any lease can last.
    pub(crate) fn due(&self, now: Tick) -> Vec<(NodeId, u64)> {
        self.0.lock().keeper.due(now)
    }

    /// Returns when the next lease expires if no renewal arrives.
    pub(crate) fn wake_at(&self) -> Tick {
        self.0.lock().keeper.wake_at()
    }

    /// Returns a node that is marked as down but has renewed since, with its incarnation.
    pub(crate) fn back(&self) -> Option<(NodeId, u64)> {
        self.0.lock().back.first_key_value().map(|(node, life)| (*node, *life))
    }

    /// Returns the age and contents of each node's latest renewal.
    pub(crate) fn leases(&self, timings: &Timings, now: Tick) -> Vec<NodeLease> {
        let book = self.0.lock();
        let whole = u64::try_from((timings.lease + timings.margin).as_millis()).unwrap_or(u64::MAX);
        let leases = book.arrivals.iter().map(|(node, arrival)| {
            let age = now.micros_since(arrival.at) / 1_000;
            NodeLease {
                node_id: node.0,
                renewed_ago_ms: Some(age),
                remaining_ms: whole.saturating_sub(age),
                view_version: arrival.view_version,
                version: arrival.version.clone(),
                time_zones: arrival.time_zones.clone(),
            }
        });
        leases.collect()
    }

    /// Returns the median time of the voters' clocks, or `None` while it is unknown.
    fn time(&self, voters: &[NodeId], clock: &ClusterClock) -> Option<Reading> {
        let book = self.0.lock();
        let now = Tick::now();
        let before = clock.micros_at(now);
        let before = before.map(|time_us| Reading { time_us, error_us: clock.error_us() });
        book.clocks.time(voters.iter().copied(), now, before)
    }

    /// Records a renewal after a successful quorum round.
    fn note(&self, renewal: &Renewal, down: bool) {
        let request = &renewal.request;
        let arrival = Arrival {
            at: renewal.arrived,
            view_version: request.view_version,
            version: request.version.chars().take(64).collect(),
            time_zones: request.time_zones.chars().take(64).collect(),
        };
        let mut book = self.0.lock();
        let is_news = book
            .arrivals
            .get(&renewal.node)
            .is_none_or(|before| before.time_zones != arrival.time_zones);
        book.arrivals.insert(renewal.node, arrival);
        if is_news {
            book.compare_zones();
        }
        if down {
            book.back.insert(renewal.node, request.incarnation);
        }
    }
}

// === impl RegistryState ===

impl Book {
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

// === impl Rounds ===

impl Rounds {
    /// Runs until every [`Confirmer`] is dropped.
    pub(crate) async fn run(mut self) -> Result<(), Infallible> {
        let mut batch = Vec::new();
        while self.queue.recv_many(&mut batch, QUEUE).await > 0 {
            let began = Tick::now();
            let confirmed = self.proposer.read_index().await;
            if confirmed.is_some() {
                metrics::round_confirmed(Tick::now().micros_since(began), batch.len());
            }
            for renewal in batch.drain(..) {
                let answer = self.judge(&renewal, confirmed);
                // The requester may have timed out; it will send another renewal.
                let _ = renewal.answer.send(answer);
            }
        }
        Ok(())
    }

    /// Builds the response to a renewal from the state that this node has applied by the end of the round.
    fn judge(&self, renewal: &Renewal, confirmed: Option<u64>) -> RenewLeaseResponse {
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
            answer.removed = true;
            return answer;
        };
        if member.life() != renewal.request.incarnation {
            // A node renews only after its own start is applied, so a different incarnation here must be newer.
            answer.superseded = true;
            return answer;
        }
        let down = member.state() == NodeState::Down;
        self.roll.note(renewal, down);
        // A proposal of an earlier leader may have marked the node as down since the renewal arrived.
        answer.confirmed = renewal.heard == Heard::Counts && !down;
        // Require everything applied so far, not just the round's read index, so that the node sees every later
        // decision about it.
        answer.applied_at_least = state.applied_index();
        let time = self.roll.time(&voters, &self.proposer.clock);
        (answer.time_us, answer.time_error_us) =
            time.map_or((UNKNOWN, 0), |time| (time.time_us, time.error_us));
        answer
    }
}
