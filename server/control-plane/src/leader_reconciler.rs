//! The leader reconciler: maintains the Raft membership, node states, the cluster version and shard placement.
//!
//! The loop runs on every node but acts only on the leader. The loop itself only checks the state and makes decisions.
//! Slow work runs concurrently in task slots, one task per slot, so a membership change that waits for a slow node
//! cannot delay a failover. Tasks are dropped when the leadership ends, and the next leader decides again from the
//! committed state.

mod down_nodes;
mod held_types;
mod voters;

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use callboard_types::{CallError, ClusterView, ErrorKind, NodeId, NodeState, Tick};
use futures::{FutureExt, future::BoxFuture};
use openraft::{BasicNode, ChangeMembers, async_runtime::watch::WatchReceiver};

use crate::{
    Options,
    confirm::RenewalRegistry,
    machine::{
        Command,
        command::{NodeUp, NodesDown, PlanMoves, RemoveNode, SetClusterVersion},
        placement::planner,
    },
    metrics,
    propose::Proposer,
    raft::types::LeaderId,
    transfer::transfer_leadership,
};
use down_nodes::DownNodes;
use held_types::HeldTypes;
use voters::{Change, DesiredNode, Group};

/// The interval between checks while there is work to do. A change of the cluster view also triggers a check.
const INTERVAL: Duration = Duration::from_millis(50);
/// The interval between checks while the leader is idle, and on other nodes.
const IDLE_INTERVAL: Duration = Duration::from_millis(250);
/// The longest expected gap between two checks, in microseconds. After a longer gap, the leader assumes that its own
/// process was stalled, and restarts its failure detection.
const STALL_MICROS: u64 = 1_000_000;
/// The maximum number of shards that move at the same time. Each move redirects the shard's calls and reloads its
/// actors.
const MOVES_AT_A_TIME: usize = 64;
/// The pause between two placement plans, in milliseconds.
const PLAN_PAUSE_MILLIS: u64 = 20;
/// The maximum number of log entries that a learner may lack and still be promoted to voter.
const PROMOTION_LAG_MAX: u64 = 100;
/// How long a voter may be down before a running learner replaces it. The timeout is longer than a restart takes.
const VOTER_DOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node must be down before a new node at the same address is treated as its replacement.
///
/// The old node may only have moved, and its address may have been reused immediately. This timeout gives it time to
/// announce its new address.
const SUCCESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before a task slot is used again after a failed task.
const FAILURE_PAUSE_MILLIS: u64 = 500;

/// The task that performs the leader's duties while this node is the leader.
pub(crate) struct LeaderReconciler {
    options: Options,
    proposer: Proposer,
    roll: RenewalRegistry,
    absences: DownNodes,
    held_types: HeldTypes,
    /// The most recently processed cluster view.
    last_view: Arc<ClusterView>,
    membership: TaskSlot,
    commands: TaskSlot,
    placement: TaskSlot,
    /// The last state version for which the planner found no shards to move.
    settled: Arc<AtomicU64>,
}

/// A slot for one task that runs concurrently with the loop.
#[derive(Default)]
struct TaskSlot {
    work: Option<BoxFuture<'static, Result<(), CallError>>>,
    /// The earliest time at which the next task may start.
    not_before: Tick,
}

// === impl TaskSlot ===

impl TaskSlot {
    fn is_free(&self, now: Tick) -> bool {
        self.work.is_none() && now >= self.not_before
    }

    fn start(
        &mut self,
        what: &'static str,
        work: impl Future<Output = Result<(), CallError>> + Send + 'static,
    ) {
        let logged = work.inspect(move |done| match done {
            Ok(()) => tracing::debug!(what, "done"),
            Err(error) => tracing::warn!(%error, what, "leader task failed; retrying"),
        });
        self.work = Some(logged.boxed());
    }

    /// Waits for the task to finish. Never completes if the slot is empty.
    async fn done(&mut self) {
        let Some(work) = &mut self.work else {
            return std::future::pending().await;
        };
        let result = work.await;
        self.work = None;
        if result.is_err() {
            self.not_before = Tick::now().plus_millis(FAILURE_PAUSE_MILLIS);
        }
    }
}

// === impl LeaderReconciler ===

impl LeaderReconciler {
    pub(crate) fn new(options: Options, proposer: Proposer, roll: RenewalRegistry) -> Self {
        Self {
            options,
            proposer,
            roll,
            absences: DownNodes::default(),
            held_types: HeldTypes::default(),
            last_view: Arc::default(),
            membership: TaskSlot::default(),
            commands: TaskSlot::default(),
            placement: TaskSlot::default(),
            settled: Arc::default(),
        }
    }

    /// Runs until the future is dropped.
    pub(crate) async fn run(mut self) -> Result<(), Infallible> {
        let mut view = self.proposer.publisher.subscribe();
        let mut leadership = None;
        let mut last_check = Tick::now();
        loop {
            tokio::select! {
                () = tokio::time::sleep(self.check_interval(leadership.is_some())) => {}
                // This fails only if the publisher is dropped, and `self` owns the publisher.
                _ = view.changed() => {}
                () = self.membership.done() => {}
                () = self.commands.done() => {}
                () = self.placement.done() => {}
            }
            let now = Tick::now();
            let stalled = now.micros_since(last_check) > STALL_MICROS;
            last_check = now;
            self.track_nodes(now);
            metrics::replication_lag(self.proposer.replication_lag());
            let leads = self.proposer.leadership();
            if leads != leadership {
                (self.membership, self.commands, self.placement) = Default::default();
                self.settled.store(0, Ordering::Release);
                match leads {
                    Some(_) => self.roll.elected(now),
                    None => self.roll.on_leadership_lost(),
                }
                leadership = leads;
            } else if stalled && leads.is_some() {
                // This process was stalled, so missing renewals do not prove that other nodes failed.
                self.roll.on_pause(now);
            }
            if let Some(leadership) = leadership {
                self.reconcile(leadership, now);
            }
        }
    }

    /// Returns the time to wait before the next check.
    fn check_interval(&self, leads: bool) -> Duration {
        let now = Tick::now();
        if !leads {
            // This node won an election, but its leadership is not confirmed yet.
            let is_elected = self.last_view.leader == Some(self.last_view.node);
            return if is_elected { INTERVAL } else { IDLE_INTERVAL };
        }
        let slots = [&self.membership, &self.commands, &self.placement];
        let version = self.proposer.replicated.read().version;
        let is_idle = slots.iter().all(|slot| slot.is_free(now))
            && self.settled.load(Ordering::Acquire) == version;
        let silence = Duration::from_micros(self.roll.wake_at().micros_since(now));
        if is_idle { silence.clamp(INTERVAL, IDLE_INTERVAL) } else { INTERVAL }
    }

    /// Updates the peers' addresses, and records since when each node has been down. Runs on every node, so that a new
    /// leader already has this history.
    fn track_nodes(&mut self, now: Tick) {
        let view = self.proposer.publisher.current();
        if !Arc::ptr_eq(&view, &self.last_view) {
            self.proposer.peers.update_committed(self.proposer.replicated.read().machine.members());
            self.last_view = Arc::clone(&view);
        }
        self.absences.update(&view.nodes, now);
    }

    fn reconcile(&mut self, leadership: LeaderId, now: Tick) {
        let members: Vec<(NodeId, u64, bool)> = {
            let state = self.proposer.replicated.read();
            let members = state.machine.members();
            members.map(|(id, it)| (id, it.incarnation(), it.state() == NodeState::Down)).collect()
        };
        self.roll.set_members(now, &members);
        if self.membership.is_free(now)
            && let Some(change) = self.next_change(now)
        {
            tracing::info!(?change, "changing the Raft membership");
            let work = change_membership(self.proposer.clone(), change);
            self.membership.start("membership", work);
        }
        if self.commands.is_free(now)
            && let Some(command) = self.next_command(now)
        {
            let proposer = self.proposer.clone();
            let name = command.name();
            let work = async move { proposer.propose_as(leadership, &command).await };
            self.commands.start(name, work);
        }
        if self.placement.is_free(now) {
            self.plan_moves(leadership, now);
        }
    }

    /// Plans shard moves, unless the state is unchanged since the last empty plan. Planning visits every shard, so it
    /// runs on a blocking thread with a copy of the state.
    fn plan_moves(&mut self, leadership: LeaderId, now: Tick) {
        let state = {
            let state = self.proposer.replicated.read();
            if state.version == self.settled.load(Ordering::Acquire) {
                return;
            }
            state.clone()
        };
        let live_nodes =
            state.machine.members().filter(|(_, member)| member.state() == NodeState::Up);
        let live_nodes = live_nodes.map(|(id, _)| id).collect();
        let held_types = self.held_types.update(state.machine.eligibility(), &live_nodes, now);
        self.placement.not_before = now.plus_millis(PLAN_PAUSE_MILLIS);
        let proposer = self.proposer.clone();
        let settled = Arc::clone(&self.settled);
        let work = async move {
            let version = state.version;
            let planned =
                tokio::task::spawn_blocking(move || planner::plan(&state.machine, MOVES_AT_A_TIME));
            let mut moves = planned.await.unwrap_or_default();
            if moves.is_empty() {
                settled.store(version, Ordering::Release);
                return Ok(());
            }
            moves.retain(|it| !held_types.contains(&it.type_id));
            if moves.is_empty() {
                return Ok(());
            }
            metrics::moves_planned(moves.len());
            tracing::info!(moves = moves.len(), "planned shard moves");
            let command = Command::PlanMoves(PlanMoves { moves });
            proposer.propose_as(leadership, &command).await
        };
        self.placement.start("placement", work);
    }

    /// Returns the most urgent maintenance command, if any is needed. In order of priority, the leader:
    ///
    /// * marks unresponsive nodes as down;
    /// * marks recovered nodes as up;
    /// * raises the cluster version;
    /// * removes a node that has been down for too long.
    fn next_command(&self, now: Tick) -> Option<Command> {
        let nodes = self.roll.expired(now);
        if !nodes.is_empty() {
            metrics::nodes_down(nodes.len());
            tracing::warn!(?nodes, "nodes missed their leases; reassigning their shards");
            return Some(Command::NodesDown(NodesDown { nodes }));
        }
        if let Some((node, incarnation)) = self.roll.returned_node() {
            tracing::info!(%node, "a node that was down is responding again");
            return Some(Command::NodeUp(NodeUp { node, incarnation }));
        }
        let state = self.proposer.replicated.read();
        let machine = &state.machine;
        if machine.cluster_id().is_empty() {
            return None;
        }
        let common_version = machine.members().map(|(_, member)| *member.commands().end()).min()?;
        if common_version > machine.cluster_version() {
            tracing::info!(
                version = common_version,
                "raising the cluster version now that every node supports it; earlier releases can no longer start on \
                 this cluster's data directories"
            );
            return Some(Command::SetClusterVersion(SetClusterVersion { version: common_version }));
        }
        if let Some((node, successor)) =
            self.absences.find_replaced(&self.last_view.nodes, SUCCESSION_TIMEOUT, now)
        {
            tracing::warn!(%node, %successor, "a down node is being removed from the cluster: a new node with an \
                empty data directory replaced it at the same address");
            return Some(Command::RemoveNode(RemoveNode { node }));
        }
        let node = self.absences.any_down_for(self.options.remove_down_after?, now)?;
        tracing::warn!(%node, "a node is being removed from the cluster: it was down for longer than the policy \
            allows");
        Some(Command::RemoveNode(RemoveNode { node }))
    }

    /// Returns the next change of the Raft membership, if any.
    fn next_change(&self, now: Tick) -> Option<Change> {
        let (group, matched, last) = {
            let metrics = self.proposer.raft.metrics();
            let metrics = metrics.borrow_watched();
            let membership = metrics.membership_config.membership();
            let nodes = membership.nodes().map(|(node, at)| (*node, at.addr.clone()));
            let group =
                Group { addresses: nodes.collect(), voters: membership.voter_ids().collect() };
            // Raft uses a joint configuration (old and new voters) during a membership change. This leader has no
            // change in progress, so an earlier change was interrupted. Complete it, which only the leader can do.
            if let [_, .., voters] = membership.get_joint_config().as_slice() {
                return Some(Change::Elect(voters.clone()));
            }
            let matched: BTreeMap<u64, u64> = metrics
                .replication
                .iter()
                .flatten()
                .map(|(node, matched)| (*node, matched.map_or(0, |log_id| log_id.index)))
                .collect();
            (group, matched, metrics.last_log_index.unwrap_or_default())
        };
        let local_id = *self.proposer.raft.node_id();
        let state = self.proposer.replicated.read();
        if state.machine.cluster_id().is_empty() {
            return None;
        }
        let desired: BTreeMap<u64, DesiredNode> = state
            .machine
            .members()
            .map(|(node, member)| {
                let address = member.peer_address().to_string();
                let caught_up =
                    matched.get(&node.0).is_some_and(|at| at + PROMOTION_LAG_MAX >= last);
                let ready = member.state() == NodeState::Up && caught_up;
                // The leader never replaces itself as a voter, even if the committed state marks it as down.
                let absent =
                    node.0 != local_id && self.absences.is_down_for(node, VOTER_DOWN_TIMEOUT, now);
                (node.0, DesiredNode { address, ready, absent })
            })
            .collect();
        voters::next(&group, &desired, self.options.voters_max)
    }
}

/// Changes the Raft membership. Returns when the change is committed or has failed.
async fn change_membership(proposer: Proposer, change: Change) -> Result<(), CallError> {
    let raft = &proposer.raft;
    let local_id = *raft.node_id();
    let at = |node: u64, address: &str| BTreeMap::from([(node, BasicNode::new(address))]);
    let members = match change {
        Change::Demote(gone) if gone.contains(&local_id) => {
            transfer_leadership(&proposer, 0).await?;
            // Occupy the task slot during the election, or the transfer would be requested in a busy loop.
            tokio::time::sleep(IDLE_INTERVAL).await;
            return Ok(());
        }
        Change::Demote(gone) => ChangeMembers::RemoveVoters(gone),
        Change::Remove(gone) => ChangeMembers::RemoveNodes(gone),
        Change::Move(node, address) => ChangeMembers::SetNodes(at(node, &address)),
        Change::Learn(node, address) => ChangeMembers::AddNodes(at(node, &address)),
        Change::Promote(nodes) => ChangeMembers::AddVoterIds(nodes),
        Change::Elect(voters) => ChangeMembers::ReplaceAllVoters(voters),
    };
    let changed = raft.change_membership(members, true).await;
    changed.map(|_| ()).map_err(|error| {
        CallError::new(
            ErrorKind::StoreUnavailable,
            format!("failed to change the Raft membership: {error}"),
        )
    })
}
