//! Starts a new incarnation of this node by committing its start and its current addresses.
//!
//! Each process generates a random incarnation number. The state machine keeps the latest one per node. When it
//! changes, the epochs of the node's shards are raised, so that an earlier incarnation cannot commit. A renewal from an
//! earlier incarnation is rejected as superseded.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use callboard_proto::peer::v1::{GreetRequest, GreetResponse};
use callboard_types::{CallError, ErrorKind, NodeId, Retry, Tick};
use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;

use crate::{
    Fatal, Options,
    incarnations::Incarnations,
    machine::{COMMAND_VERSIONS, Command, command::NodeStarted},
    peer_context::PeerContext,
    peers::AddressClaim,
    propose::Proposer,
    rate_limited_log::RateLimitedLog,
};

/// The pause between proposal attempts, and between rounds of greetings that got no reply.
const PAUSE: Duration = Duration::from_millis(100);
/// The interval between greetings after a peer has replied, until the start is committed.
const GREET_INTERVAL: Duration = Duration::from_secs(1);
/// How many consecutive rounds of greetings must show that a leader does not list this node as a member. The node then
/// concludes that it was removed.
const UNKNOWN_MAX: u32 = 3;
/// How long a node may take to reply to a greeting.
const GREET_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for an entry that this node has just acknowledged to appear in its own log.
const LOG_TIMEOUT: Duration = Duration::from_millis(500);

/// Advice for a node that runs on an old copy of its data directory.
const ADVICE: &str = "this data directory is an old copy of the node's directory. Check whether another process is \
    running as this node. (1) If so, leave that process running, and give this process its own data directory. (2) \
    If not, and the node last ran on this directory with an older version of callboard, delete control/lives.json \
    and start again. (3) In any other case, remove the node from the cluster, empty the directory and join again";

/// The startup of a new incarnation.
pub(crate) struct Startup {
    pub(crate) incarnations: Incarnations,
    pub(crate) options: Options,
    pub(crate) proposer: Proposer,
    pub(crate) peer_context: PeerContext,
}

/// The result of one round of greetings.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct GreetingRound {
    /// True if another node of the cluster replied.
    replied: bool,
    /// True if a leader does not list this node as a member.
    unknown: bool,
}

impl Startup {
    /// Proposes the start of this incarnation until it is committed and applied locally.
    ///
    /// # Errors
    /// The node was removed, another process runs as this node, or the cluster does not support this version.
    pub(crate) async fn begin(&self, first: GreetingRound) -> Result<(), Fatal> {
        let result = tokio::select! {
            begun = self.keep_proposing() => begun,
            greeted = self.keep_greeting(first) => greeted.map(|never| match never {}),
        };
        // A node whose incarnation is committed may start elections, even if no peer replied to a greeting.
        self.proposer.raft.runtime_config().elect(result.is_ok());
        result
    }

    async fn keep_proposing(&self) -> Result<(), Fatal> {
        let mut log_limiter = RateLimitedLog::default();
        loop {
            let pause = tokio::time::sleep(PAUSE);
            if let Some(previous_incarnation) = self.known_incarnation() {
                if !self.incarnations.may_contain(previous_incarnation) {
                    return Err(self.old_copy_error());
                }
                // Without a leader nothing can be proposed, so the incarnation need not be recorded yet.
                if self.proposer.leader().is_some() {
                    self.incarnations.record(previous_incarnation).await?;
                    match self.proposer.propose(&self.command(previous_incarnation)).await {
                        Ok(_) => return self.incarnations.on_committed(previous_incarnation).await,
                        Err(error) if is_final(&error) => return Err(Fatal::Failed(error.message)),
                        // Retry without logging. Either the local state lags behind the leader's and will catch up, or
                        // a peer is unreachable, which is logged elsewhere.
                        Err(error) if error.kind == ErrorKind::PeerRefused => {}
                        Err(error) if log_limiter.is_due(&error.message, Tick::now()) => {
                            tracing::info!(%error, "failed to commit this node's start; retrying");
                        }
                        Err(_) => {}
                    }
                }
            }
            pause.await;
        }
    }

    /// Keeps exchanging addresses with the other nodes. This node may not know the current leader, and that leader may
    /// have an old address for this node.
    async fn keep_greeting(&self, first: GreetingRound) -> Result<Infallible, Fatal> {
        let mut replied = first.replied;
        let mut unknown = 0;
        loop {
            tokio::time::sleep(if replied { GREET_INTERVAL } else { PAUSE }).await;
            let round = self.greet_peers().await?;
            replied |= round.replied;
            // Require several rounds in a row, because a newly elected leader's member list can briefly be out of date.
            unknown = if round.unknown { unknown + 1 } else { 0 };
            if unknown >= UNKNOWN_MAX {
                return Err(Fatal::RemovedWhileOffline(self.node()));
            }
        }
    }

    fn node(&self) -> NodeId {
        NodeId(*self.proposer.raft.node_id())
    }

    /// Returns this node's previous incarnation according to the local state, or `None` if that state does not list the
    /// node as a member yet.
    fn known_incarnation(&self) -> Option<u64> {
        self.incarnation_of(self.node())
    }

    fn incarnation_of(&self, node: NodeId) -> Option<u64> {
        let state = self.proposer.replicated.read();
        state.machine.member(node).map(|member| member.incarnation())
    }

    fn command(&self, previous_incarnation: u64) -> Command {
        Command::NodeStarted(NodeStarted {
            node: self.node(),
            incarnation: self.incarnations.own(),
            previous_incarnation,
            address: self.options.address.clone(),
            peer_address: self.options.peer_address.clone(),
            commands_min: COMMAND_VERSIONS.0,
            commands_max: COMMAND_VERSIONS.1,
        })
    }

    /// Exchanges current addresses with all known nodes, because the committed addresses may be stale after a restart.
    /// Enables elections once another node has replied and the checks pass.
    ///
    /// # Errors
    /// The node was removed, or its data directory is an old copy.
    pub(crate) async fn greet_peers(&self) -> Result<GreetingRound, Fatal> {
        let (addresses, own_version) = self.addresses();
        let request = self.greeting();
        let peers = self.peer_context.peers();
        let asking = addresses.iter().map(|address| {
            let request = request.clone();
            async move { (address, peers.greet(address, request, GREET_TIMEOUT).await) }
        });
        let mut round = GreetingRound::default();
        for (address, answer) in join_all(asking).await {
            let Ok(answer) = answer
                .inspect_err(|error| tracing::debug!(%error, address, "no reply to greeting"))
            else {
                continue;
            };
            if answer.cluster_id != request.cluster_id || answer.group != request.group {
                tracing::warn!(address, "the node at this address belongs to another cluster");
                continue;
            }
            self.check(&answer, &request, own_version).await?;
            if answer.node_id != request.node_id {
                round.replied = true;
                let since = self.incarnation_of(NodeId(answer.node_id)).unwrap_or_default();
                let claim =
                    AddressClaim { address: address.clone(), incarnations: answer.lives, since };
                peers.record_claim(answer.node_id, claim);
            }
            round.unknown |= answer.leading && !answer.sender_known;
        }
        if round.replied {
            self.proposer.raft.runtime_config().elect(true);
        }
        Ok(round)
    }

    fn greeting(&self) -> GreetRequest {
        let mut request = GreetRequest {
            folder_id: self.peer_context.data_dir_id().into(),
            peer_address: self.options.peer_address.clone(),
            last_log_index: self.proposer.last_log_index(),
            lives: self.incarnations.to_announce(),
            ..GreetRequest::default()
        };
        if let Some(identity) = self.peer_context.peers().identity() {
            request.cluster_id.clone_from(&identity.cluster_id);
            request.group.clone_from(&identity.group);
            request.node_id = identity.node_id;
        }
        request
    }

    /// Checks whether a peer's reply shows that this node was removed or runs on an old copy of its data directory.
    async fn check(
        &self,
        answer: &GreetResponse,
        request: &GreetRequest,
        own_version: Option<u64>,
    ) -> Result<(), Fatal> {
        // Trust the peer only if its view is newer than this node's.
        let is_newer = answer.view_version > own_version.unwrap_or_default();
        if is_newer && !self.incarnations.may_contain(answer.sender_life) {
            return Err(self.old_copy_error());
        }
        if is_newer && own_version.is_some() && !answer.sender_known {
            return Err(Fatal::RemovedWhileOffline(self.node()));
        }
        if answer.acknowledged > request.last_log_index && !self.reaches(answer.acknowledged).await
        {
            return Err(Fatal::Failed(format!(
                "the Raft log in this data directory ends at index {}, but this node (node {}) has already \
                 acknowledged index {}: {}",
                request.last_log_index,
                self.node(),
                answer.acknowledged,
                ADVICE
            )));
        }
        Ok(())
    }

    /// Waits briefly for the local log to reach `index`, and returns true if it does. This node may have received and
    /// acknowledged more entries since it sent its greeting.
    async fn reaches(&self, index: u64) -> bool {
        let log = self.proposer.raft.wait(Some(LOG_TIMEOUT));
        log.log_index_at_least(Some(index), "the acknowledged index").await.is_ok()
    }

    fn old_copy_error(&self) -> Fatal {
        Fatal::Failed(format!(
            "another process was started as node {} since this data directory was last used: {ADVICE}",
            self.node()
        ))
    }

    /// Returns the addresses at which other nodes may be reachable, and the local view version. The version is `None`
    /// if the local view does not list this node as a member.
    fn addresses(&self) -> (BTreeSet<String>, Option<u64>) {
        let mut addresses: BTreeSet<String> =
            self.options.seeds().map(|seeds| seeds.current()).into_iter().flatten().collect();
        let state = self.proposer.replicated.read();
        let members = state.machine.members();
        addresses.extend(members.map(|(_, member)| member.peer_address().to_string()));
        let metrics = self.proposer.raft.metrics();
        let group = metrics.borrow_watched().membership_config.clone();
        addresses.extend(group.membership().nodes().map(|(_, node)| node.addr.clone()));
        addresses.extend(self.peer_context.peers().claimed_addresses());
        addresses.remove("");
        addresses.remove(&self.options.peer_address);
        (addresses, state.machine.member(self.node()).map(|_| state.version))
    }
}

/// Returns true if this node's version is incompatible. A removal is detected by greetings instead, because a removed
/// node must keep running for as long as the cluster needs its vote.
fn is_final(error: &CallError) -> bool {
    error.retry() == Retry::Never && error.metadata.contains_key("cluster_version")
}
