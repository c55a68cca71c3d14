//! Cluster operations for operators, and the steps that a node takes before it shuts down.

use std::time::Duration;

use async_recursion::async_recursion as boxed;
use callboard_proto::peer::v1::NodeLease;
use callboard_types::{CallError, ClusterView, ErrorKind, NodeId, NodeState, Tick};
use futures::{StreamExt, stream::FuturesUnordered};

use super::Handle;
use crate::{
    machine::{
        Command,
        command::{PlanMoves, RemoveType, SetNodeState},
        placement::planner,
    },
    propose::{PROPOSAL_TIMEOUT, stopped},
    raft::types::LogId,
    recover,
    transfer::transfer_leadership,
};

/// The timeout for querying the leader about leases. If the query times out, the cluster status is returned without
/// lease data.
const LEASES_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a voter may take to respond before a stopping node counts it as unreachable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a new leader after requesting a leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of requests for one leadership transfer. Each causes an election, during which the cluster cannot
/// commit anything.
const TRANSFER_ATTEMPTS: u32 = 3;
/// The maximum number of moves in one command.
const MOVES_MAX: usize = 4_096;
/// How long a snapshot may take.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

impl Handle {
    /// Returns the cluster's committed command version.
    #[must_use]
    pub fn cluster_version(&self) -> u32 {
        self.proposer.replicated.read().machine.cluster_version()
    }

    /// Returns how many shards `node` owns according to this node's view.
    #[must_use]
    pub fn shards_of(&self, node: NodeId) -> u32 {
        count_owned_shards(&self.proposer.publisher.current(), node)
    }

    /// Returns the leader's record of every node's lease, or `None` if no leader responds.
    #[boxed]
    pub async fn leases(&self) -> Option<Vec<NodeLease>> {
        let (leader, address) = self.proposer.leader()?;
        if leader == self.node.0 {
            self.proposer.leadership()?;
            return Some(self.confirmer.registry().leases(&self.timings, Tick::now()));
        }
        let answer = self.proposer.peers.list_leases(leader, &address, false, LEASES_TIMEOUT).await;
        answer.ok().filter(|answer| answer.leading).map(|answer| answer.leases)
    }

    /// Starts or cancels the draining of a node.
    ///
    /// # Errors
    /// Fails if there is no such node. Can also fail with [`ErrorKind::StoreUnavailable`]; see
    /// [`Handle::register_types`].
    pub async fn set_draining(&self, node: NodeId, draining: bool) -> Result<u64, CallError> {
        let command = SetNodeState { node, draining };
        self.proposer.propose(&Command::SetNodeState(command)).await
    }

    /// Prepares this node for shutdown by moving its shards away and, if it is the leader, transferring the leadership.
    ///
    /// Returns true if the node owns no shards afterwards. Returns false if no other node can take the shards or
    /// `timeout` elapses. The remaining shards then move when the node's lease expires.
    pub async fn drain_self(&self, timeout: Duration) -> bool {
        if self.is_removed() {
            return true;
        }
        if !self.has_peers() {
            return self.shards_of(self.node) == 0;
        }
        let drained = tokio::time::timeout(timeout, async {
            if let Err(error) = self.set_draining(self.node, true).await {
                tracing::warn!(%error, "failed to start draining this node before shutdown");
                return false;
            }
            self.until_drained(self.node).await
        });
        let drained = drained.await.unwrap_or(false);
        if self.is_leader()
            && let Err(error) = self.transfer_leader(NodeId::ZERO).await
        {
            tracing::warn!(%error, "failed to transfer leadership before shutdown; the other nodes will elect a new leader");
        }
        drained
    }

    /// Returns true if an expired lease can still be renewed: the control plane has not failed, and a majority of the
    /// voters responds to a probe. The cluster does not need to have a leader.
    #[boxed]
    pub async fn can_renew_lease(&self) -> bool {
        if self.fatal.borrow().is_some() {
            return false;
        }
        let view = self.proposer.publisher.current();
        let voters = view.nodes.iter().filter(|node| node.voter).map(|node| node.id).collect();
        self.is_majority_reachable(voters).await
    }

    pub(super) async fn is_majority_reachable(&self, voters: Vec<NodeId>) -> bool {
        let mut answers: FuturesUnordered<_> =
            voters.into_iter().map(|voter| self.is_reachable(voter)).collect();
        let mut missing = answers.len() / 2 + 1;
        while missing > 0
            && let Some(answered) = answers.next().await
        {
            missing -= usize::from(answered);
        }
        missing == 0
    }

    async fn is_reachable(&self, node: NodeId) -> bool {
        self.proposer.ping(node, PROBE_TIMEOUT).await
    }

    /// Waits until the node owns no shards or no other node can take them. Returns true if it owns none.
    pub(super) async fn until_drained(&self, node: NodeId) -> bool {
        let mut view = self.view();
        let ended = view.wait_for(|view| {
            count_owned_shards(view, node) == 0 || !others_take_shards(view, node)
        });
        ended.await.is_ok_and(|view| count_owned_shards(&view, node) == 0)
    }

    /// Removes a type, which frees its name for reuse. The caller must first make sure that the store has no data of
    /// the type and that this node has no host of it.
    ///
    /// # Errors
    /// Fails if another node may still have a host of the type. Can also fail with [`ErrorKind::StoreUnavailable`]; see
    /// [`Handle::register_types`].
    pub async fn remove_type(&self, system: &str, name: &str) -> Result<(), CallError> {
        let system = system.to_owned();
        let name = name.to_owned();
        let command = Command::RemoveType(RemoveType { system, name, node: self.node });
        self.proposer.check_admitted(&command)?;
        self.proposer.propose(&command).await.map(drop)
    }

    /// Balances each type's shards across the nodes that have a host of the type, and returns the number of moving
    /// shards. This starts all moves at once, whereas the leader's automatic balancing moves a few shards at a time.
    ///
    /// # Errors
    /// [`ErrorKind::StoreUnavailable`]; see [`Handle::register_types`].
    pub async fn rebalance(&self) -> Result<u32, CallError> {
        let machine = self.proposer.replicated.read().machine.clone();
        let planned = tokio::task::spawn_blocking(move || planner::plan(&machine, usize::MAX));
        let moves = planned.await.map_err(|_| stopped())?;
        for moves in moves.chunks(MOVES_MAX) {
            let command = PlanMoves { moves: moves.to_vec() };
            self.proposer.propose(&Command::PlanMoves(command)).await?;
        }
        let view = self.proposer.publisher.current();
        let shards = view.types.iter().flat_map(|view| view.shards.iter());
        Ok(u32::try_from(shards.filter(|owner| owner.is_moving()).count()).unwrap_or(u32::MAX))
    }

    /// Writes a snapshot of the cluster metadata to this node's disk, so that its log can be truncated. Returns the
    /// last log index that the snapshot includes.
    ///
    /// # Errors
    /// [`ErrorKind::ShuttingDown`] if the control plane has stopped, or [`ErrorKind::StoreUnavailable`] if the snapshot
    /// is not written in time.
    #[boxed]
    pub async fn take_snapshot(&self) -> Result<u64, CallError> {
        let raft = &self.proposer.raft;
        let applied = self.proposer.replicated.read().applied_index();
        raft.trigger().snapshot().await.map_err(|_| stopped())?;
        let written = raft.wait(Some(SNAPSHOT_TIMEOUT));
        let is_there = |log_id: LogId| log_id.index >= applied;
        let written =
            written.metrics(|metrics| metrics.snapshot.is_some_and(is_there), "a snapshot");
        let metrics = written.await.map_err(|error| {
            CallError::new(
                ErrorKind::StoreUnavailable,
                format!("the snapshot is not on disk yet: {error}. The write may still complete in the background"),
            )
        })?;
        Ok(metrics.snapshot.map_or(applied, |log_id| log_id.index))
    }

    /// Transfers the leadership to the voter `to`, or to any other voter if `to` is [`NodeId::ZERO`]. Returns the new
    /// leader and its term.
    ///
    /// # Errors
    /// The node is not a voter, there is no leader, or no other node took over in time.
    #[boxed]
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(NodeId, u64), CallError> {
        let unavailable = |text: &str| CallError::new(ErrorKind::StoreUnavailable, text);
        let (old_leader, _) = self
            .proposer
            .leader()
            .ok_or_else(|| unavailable("the control plane currently has no leader; try again"))?;
        let is_wanted =
            |leader: NodeId| if to == NodeId::ZERO { leader.0 != old_leader } else { leader == to };
        // Retry the request with each new leader. The old leader stops its heartbeats even if the transfer cannot be
        // delivered. A voter other than the target can then win the election.
        let requests = async {
            let mut view = self.view();
            for attempt in 0..TRANSFER_ATTEMPTS {
                if attempt > 0 {
                    self.until_transfer_retry(to).await;
                }
                let mut term = self.proposer.term();
                let leader =
                    self.proposer.leader().filter(|(current, _)| !is_wanted(NodeId(*current)));
                if let Some((leader, address)) = leader {
                    match self.request_transfer(leader, &address, to).await {
                        Err(error) if error.kind != ErrorKind::NotOwner => return error,
                        _ => term += 1,
                    }
                }
                // Wait for a leader. After a request, it must be the leader of a later term.
                if view.wait_for(|view| view.term >= term && view.leader.is_some()).await.is_err() {
                    return stopped();
                }
            }
            std::future::pending().await
        };
        let mut view = self.view();
        let changed = view.wait_for(|view| view.leader.is_some_and(is_wanted));
        let changed =
            async { changed.await.map(|view| (view.leader.unwrap_or_default(), view.term)) };
        tokio::select! {
            biased;
            changed = changed => changed.map_err(|_| stopped()),
            error = requests => Err(error),
            () = tokio::time::sleep(TRANSFER_TIMEOUT) => Err(unavailable(
                "no other node has taken over as the leader yet; run `callboard cluster status` to see the current \
                 leader",
            )),
        }
    }

    /// Waits before retrying a transfer, until every node has had time to renew its lease and the target responds.
    async fn until_transfer_retry(&self, to: NodeId) {
        loop {
            tokio::time::sleep(2 * self.timings.renewal).await;
            if to == NodeId::ZERO || self.is_reachable(to).await {
                return;
            }
        }
    }

    /// Asks the leader to start a transfer. A node that has lost the leadership ignores the request.
    async fn request_transfer(
        &self,
        leader: u64,
        address: &str,
        to: NodeId,
    ) -> Result<(), CallError> {
        if leader == self.node.0 {
            return transfer_leadership(&self.proposer, to.0).await.map(drop);
        }
        self.proposer.peers.hand_over(leader, address, to.0, TRANSFER_TIMEOUT).await.map(drop)
    }

    /// Returns a checksummed backup of the cluster metadata, for use with [`crate::FirstStart::Recover`]. It contains
    /// everything that was committed before the call.
    ///
    /// # Errors
    /// [`ErrorKind::StoreUnavailable`] if a majority of the nodes is unreachable.
    pub async fn backup(&self) -> Result<Vec<u8>, CallError> {
        self.backup_of(&self.committed_metadata().await?)
    }

    /// Returns a copy of the cluster metadata that includes everything committed before the call.
    ///
    /// # Errors
    /// The same as for [`backup`](Self::backup).
    pub async fn committed_metadata(&self) -> Result<recover::MetadataSnapshot, CallError> {
        let unknown = || {
            let text = "cannot read the latest cluster metadata, because the control plane has no leader that can reach \
                 a majority of the nodes; try again";
            CallError::new(ErrorKind::StoreUnavailable, text)
        };
        let (leader, address) = self.proposer.leader().ok_or_else(unknown)?;
        let index = if leader == self.node.0 {
            self.proposer.read_index().await.ok_or_else(unknown)?
        } else {
            let peers = &self.proposer.peers;
            let answer = peers.list_leases(leader, &address, true, TRANSFER_TIMEOUT).await?;
            if !answer.leading {
                return Err(unknown());
            }
            answer.applied_at_least
        };
        let caught_up = self.proposer.raft.wait(Some(PROPOSAL_TIMEOUT));
        let caught_up = caught_up.applied_index_at_least(Some(index), "a backup").await;
        caught_up.map_err(|error| {
            CallError::new(
                ErrorKind::StoreUnavailable,
                format!("this node has not caught up with the leader: {error}"),
            )
        })?;
        Ok(recover::MetadataSnapshot(self.proposer.replicated.read().clone()))
    }

    /// Builds a [`backup`](Self::backup) from cluster metadata that was read earlier.
    ///
    /// # Errors
    /// The backup cannot be encrypted.
    pub fn backup_of(&self, agreed: &recover::MetadataSnapshot) -> Result<Vec<u8>, CallError> {
        let backup = recover::backup(&agreed.0);
        let sealed = self.cipher.seal(recover::ENCRYPTION_CONTEXT, backup);
        sealed.map_err(|error| CallError::new(ErrorKind::Internal, error.to_string()))
    }

    /// Returns true if the cluster has other nodes.
    fn has_peers(&self) -> bool {
        self.proposer.publisher.current().nodes.len() > 1
    }
}

fn count_owned_shards(view: &ClusterView, node: NodeId) -> u32 {
    let owners = view.types.iter().flat_map(|view| view.shards.iter());
    u32::try_from(owners.filter(|owner| owner.node == node).count()).unwrap_or(u32::MAX)
}

/// Returns true if a node other than `node` can be assigned shards.
fn others_take_shards(view: &ClusterView, node: NodeId) -> bool {
    view.nodes.iter().any(|other| other.id != node && other.state == NodeState::Up)
}
