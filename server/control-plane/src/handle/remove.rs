//! Removes a node from the cluster.
//!
//! The node is drained and then deleted from the cluster metadata. The leader reconciler then ends its vote. Only after
//! that does the leader tell the node, which exits.

use std::time::Duration;

use async_recursion::async_recursion as boxed;
use callboard_types::{CallError, ErrorKind, NodeId, NodeState};

use super::Handle;
use crate::{
    Fatal,
    machine::{Command, command::RemoveNode},
};

/// How long to wait for a removed node to leave the Raft group. This allows for three membership changes, each of which
/// may be delayed by an election.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

impl Handle {
    /// Removes a node permanently. A node that is not down is drained first, for at most `timeout`. When this returns,
    /// the cluster no longer needs the node, which may be this one.
    ///
    /// # Errors
    /// Fails if no node ever had this id, if the node could not be drained in time, or if the other nodes could not
    /// continue without it. Can also fail with [`ErrorKind::StoreUnavailable`]. After an error, the node may still be a
    /// member, and may still be draining.
    #[boxed]
    pub async fn remove_node(&self, node: NodeId, timeout: Duration) -> Result<(), CallError> {
        let view = self.proposer.publisher.current();
        let is_up = view.node_of(node).is_some_and(|known| known.state != NodeState::Down);
        if is_up && view.nodes.len() > 1 {
            self.check_majority_without(node).await?;
            self.drain_for_removal(node, timeout).await?;
            // Another node may have stopped during the drain.
            self.check_majority_without(node).await?;
        }
        let removal = async {
            self.proposer.propose(&Command::RemoveNode(RemoveNode { node })).await?;
            // Check only now, because the proposal has brought the local state up to date.
            if !self.proposer.replicated.read().machine.has_issued(node) {
                let text = format!(
                    "the cluster has never had a node {node}; `callboard cluster status` lists its nodes"
                );
                return Err(CallError::new(ErrorKind::InvalidArgument, text));
            }
            self.until_out_of_group(node).await
        };
        tokio::select! {
            removed = removal => removed,
            // The leader stops replicating to a removed node, whose own log may therefore never show the removal.
            Fatal::Removed(_) = self.fatal(), if node == self.node => Ok(()),
        }
    }

    /// Returns true once the leader has told this running node that it was removed.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        matches!(*self.fatal.borrow(), Some(Fatal::Removed(_)))
    }

    /// Waits until the demotion of every removed voter has committed. Returns early after `timeout`, or if this node is
    /// removed or fails.
    #[boxed]
    pub async fn until_voters_are_members(&self, timeout: Duration) {
        let are_members = || {
            let state = self.proposer.replicated.read();
            let voters: Vec<u64> = state.membership.membership().voter_ids().collect();
            voters.iter().all(|voter| state.machine.member(NodeId(*voter)).is_some())
        };
        let wait = self.proposer.raft.wait(Some(timeout));
        tokio::select! {
            _ = wait.metrics(|_| are_members(), "pending demotions") => {}
            _ = self.fatal() => {}
        }
    }

    /// Checks that the remaining nodes can form a majority. Otherwise the membership change would stop the cluster.
    async fn check_majority_without(&self, node: NodeId) -> Result<(), CallError> {
        let view = self.proposer.publisher.current();
        let others = || view.nodes.iter().filter(|other| other.id != node);
        let mut voters: Vec<NodeId> = others().filter(|it| it.voter).map(|it| it.id).collect();
        if voters.is_empty() {
            // A learner succeeds the only voter.
            voters.extend(others().find(|it| it.state == NodeState::Up).map(|it| it.id));
        }
        if self.is_majority_reachable(voters).await {
            return Ok(());
        }
        let text = format!(
            "node {node} was not removed, because too few of the other nodes are up to form a majority without it. \
             First start or remove the nodes that `callboard cluster status` does not show as up"
        );
        Err(CallError::new(ErrorKind::StoreUnavailable, text))
    }

    async fn drain_for_removal(&self, node: NodeId, timeout: Duration) -> Result<(), CallError> {
        self.set_draining(node, true).await?;
        if tokio::time::timeout(timeout, self.until_drained(node)).await == Ok(true) {
            return Ok(());
        }
        let text = format!(
            "node {node} still owns {} shards: no other node can take them, or calls on those shards are \
             still running. The node continues to drain. Try again when `callboard cluster status` shows \
             that the node owns no shards. Alternatively, stop the node and try again when it is shown as \
             down",
            self.shards_of(node)
        );
        Err(CallError::new(ErrorKind::StoreUnavailable, text))
    }

    async fn until_out_of_group(&self, node: NodeId) -> Result<(), CallError> {
        let wait = self.proposer.raft.wait(Some(REMOVAL_TIMEOUT));
        let left = wait.metrics(
            |metrics| metrics.membership_config.membership().get_node(&node.0).is_none(),
            "a removal",
        );
        left.await.map(drop).map_err(|_| {
            let text = format!(
                "node {node} was removed, but the leader has not yet taken it out of the consensus group; the leader \
                 keeps trying"
            );
            CallError::new(ErrorKind::StoreUnavailable, text)
        })
    }
}
