//! Proposes commands to the Raft leader, which may be this node or a peer.

use std::{sync::Arc, time::Duration};

use async_recursion::async_recursion as boxed;
use callboard_types::{CallError, ClusterClock, ErrorKind, Millis, NodeId, Retry, Tick};
use openraft::{
    ReadPolicy,
    async_runtime::watch::WatchReceiver,
    error::{ClientWriteError, RaftError},
    impls::ProgressResponder,
};

use crate::{
    machine::{Command, schedules::ChangeResult},
    peers::{PEER_MESSAGE_BYTES_MAX, Peers},
    raft::{
        state_machine::Replicated,
        types::{LeaderId, Proposal, Raft, Reply},
    },
    view::Publisher,
};

/// The timeout for a proposal, including elections. It allows for twice the longest election timeout and for a slow
/// disk.
pub(crate) const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a quorum to confirm this node's leadership. If the node is still the leader, the confirmation
/// normally arrives sooner.
const READ_INDEX_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause before a proposal is retried with the current leader.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The maximum size of an encoded command. A log entry and its framing must fit in one peer message.
const COMMAND_BYTES_MAX: usize = PEER_MESSAGE_BYTES_MAX - 64 * 1024;

/// Proposes commands. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Proposer {
    pub(crate) raft: Raft,
    pub(crate) replicated: Replicated,
    pub(crate) publisher: Publisher,
    pub(crate) peers: Peers,
    /// The source of the timestamps in commands.
    pub(crate) clock: ClusterClock,
}

/// The reason that one attempt to propose a command failed.
enum AttemptError {
    /// The target node is not the leader, or there is no leader. The proposal can be retried.
    NotLeader,
    /// A permanent error. A retry would fail too.
    Refused(CallError),
}

impl std::fmt::Debug for Proposer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Proposer").field("node", self.raft.node_id()).finish_non_exhaustive()
    }
}

impl Proposer {
    /// Returns the number of log entries that the slowest voter lacks, or 0 if this node is not the leader.
    pub(crate) fn replication_lag(&self) -> u64 {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (Some(matched), Some(last)) = (&metrics.replication, metrics.last_log_index) else {
            return 0;
        };
        let voters = metrics.membership_config.membership().voter_ids();
        let indexes =
            voters.filter_map(|voter| Some(matched.get(&voter)?.map_or(0, |at| at.index)));
        last.saturating_sub(indexes.min().unwrap_or(last))
    }

    /// Returns true if a member responds in time, or is this node.
    pub(crate) async fn ping(&self, node: NodeId, timeout: Duration) -> bool {
        let view = self.publisher.current();
        let Some(known) = view.node_of(node) else { return false };
        // Every member responds to the lease query immediately, even on older releases.
        let request = self.peers.list_leases(node.0, &known.peer_address, false, timeout);
        node.0 == *self.raft.node_id() || request.await.is_ok()
    }

    /// Returns the current cluster time.
    ///
    /// # Errors
    /// `StoreUnavailable` if the node has just started and has not received the cluster time yet.
    pub(crate) fn now(&self) -> Result<Millis, CallError> {
        let micros = self.clock.micros_at(Tick::now());
        micros.map(|micros| Millis(micros / 1_000)).ok_or_else(|| {
            let text = "this node has not received the cluster time from the leader yet; nothing was done. Try \
                again, or use another node";
            CallError::new(ErrorKind::StoreUnavailable, text)
        })
    }

    /// Returns the time that schedules follow: [`now`](Self::now) plus the test clock's offset.
    pub(crate) fn advanced_now(&self) -> Result<Millis, CallError> {
        Ok(self.now()?.advanced(self.clock.offset_ms()))
    }

    /// Returns an upper bound on the current cluster time.
    pub(crate) fn latest(&self) -> Millis {
        self.clock.latest_at(Tick::now())
    }

    /// Returns the id of the last known leader and its address in the Raft membership.
    pub(crate) fn leader(&self) -> Option<(u64, String)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        let node = metrics.membership_config.membership().get_node(&leader);
        Some((leader, node.map(|node| node.addr.clone()).unwrap_or_default()))
    }

    /// Returns the last log index that `node` acknowledged, or 0 if this node is not the leader.
    pub(crate) fn acknowledged_by(&self, node: u64) -> u64 {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&node)?);
        matched.map_or(0, |log_id| log_id.index)
    }

    /// Returns the last index of this node's log.
    pub(crate) fn last_log_index(&self) -> u64 {
        self.raft.metrics().borrow_watched().last_log_index.unwrap_or_default()
    }

    /// Returns this node's current Raft term.
    pub(crate) fn term(&self) -> u64 {
        self.raft.metrics().borrow_watched().current_term
    }

    /// Confirms with a quorum that this node is still the leader. Responses from before this call do not count.
    ///
    /// Returns a log index that is committed and has been applied on this node. No earlier leader can have confirmed an
    /// entry beyond that index.
    #[boxed]
    pub(crate) async fn read_index(&self) -> Option<u64> {
        let request = self.raft.ensure_linearizable(ReadPolicy::ReadIndex);
        match tokio::time::timeout(READ_INDEX_TIMEOUT, request).await {
            Ok(Ok(read)) => Some(read.log_id().index),
            Ok(Err(error)) => {
                tracing::debug!(%error, "failed to confirm leadership with a quorum");
                None
            }
            Err(_) => None,
        }
    }

    /// Commits the command and waits until this node's cluster view includes it. Returns the view version that includes
    /// the command.
    ///
    /// # Errors
    /// The state machine's error if it rejects the command, or [`ErrorKind::StoreUnavailable`] if no leader is
    /// available before the timeout. Every command is safe to propose again.
    #[boxed]
    pub(crate) async fn propose(&self, command: &Command) -> Result<u64, CallError> {
        let applied = async {
            let reply = self.propose_until_committed(command).await?;
            let mut view = self.publisher.subscribe();
            let reached = view.wait_for(|view| view.version >= reply.version).await;
            reached.map_err(|_| stopped())?;
            Ok(reply.version)
        };
        self.with_timeout(command, applied).await
    }

    /// Commits schedule changes and waits until this node's schedules include them. Returns the result of each change.
    ///
    /// # Errors
    /// The same as [`propose`](Self::propose). Batches are deduplicated by id, so they are safe to propose again.
    #[boxed]
    pub(crate) async fn propose_changes(
        &self,
        command: &Command,
    ) -> Result<Vec<ChangeResult>, CallError> {
        let applied = async {
            let reply = self.propose_until_committed(command).await?;
            let mut version = self.publisher.schedules();
            let reached = version.wait_for(|version| *version >= reply.schedules_version).await;
            reached.map_err(|_| stopped())?;
            Ok(reply.results)
        };
        self.with_timeout(command, applied).await
    }

    async fn with_timeout<T>(
        &self,
        command: &Command,
        applied: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let recorder = Arc::clone(&self.replicated.read().recorder);
        let attempt = tokio::time::timeout(PROPOSAL_TIMEOUT, async {
            let result = applied.await;
            recorder.uploaded().await;
            result
        });
        attempt.await.unwrap_or_else(|_| {
            let cause = match recorder.upload_failure() {
                Some(why) => format!("backup.wait_for_upload is set, and {why}"),
                None => {
                    "the control plane has no leader that can reach a majority of the nodes".into()
                }
            };
            let text = format!(
                "the command {} timed out after {} s, because {cause}; it is safe to try again",
                command.name(),
                PROPOSAL_TIMEOUT.as_secs()
            );
            Err(CallError::new(ErrorKind::StoreUnavailable, text))
        })
    }

    async fn propose_until_committed(&self, command: &Command) -> Result<Reply, CallError> {
        let proposal = Proposal::new(command);
        if proposal.as_bytes().len() > COMMAND_BYTES_MAX {
            let text = format!(
                "this change to the cluster metadata takes {} bytes, but the limit is {COMMAND_BYTES_MAX}; \
                 register fewer types at a time",
                proposal.as_bytes().len()
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        let reply = loop {
            match self.attempt(command, &proposal).await {
                Ok(reply) => break reply,
                Err(AttemptError::Refused(error)) => return Err(error),
                // A newly elected leader rejects proposals until a majority has responded to it.
                Err(AttemptError::NotLeader) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        };
        reply.outcome.clone()?;
        Ok(reply)
    }

    async fn attempt(&self, command: &Command, proposal: &Proposal) -> Result<Reply, AttemptError> {
        let Some((leader, address)) = self.leader() else {
            return Err(AttemptError::NotLeader);
        };
        if leader == *self.raft.node_id() {
            return self.apply_locally(command, proposal.clone()).await;
        }
        match self.peers.propose(leader, &address, proposal, PROPOSAL_TIMEOUT).await {
            Ok(reply) => Ok(reply),
            Err(error) if error.retry() == Retry::Never => Err(AttemptError::Refused(error)),
            Err(error) => {
                tracing::debug!(%error, leader, "failed to forward a command to the leader");
                Err(AttemptError::NotLeader)
            }
        }
    }

    /// Proposes a command only if this node has been the leader continuously since `leadership` began. Waits until the
    /// command is applied locally.
    ///
    /// Use this for decisions that are based on reports to the leader, such as lease renewals. Those reports are out of
    /// date once another node has been the leader, even if this node is elected again later.
    ///
    /// # Errors
    /// The state machine's error if it rejects the command, or [`ErrorKind::NotOwner`] if that leadership has ended.
    pub(crate) async fn propose_as(
        &self,
        leadership: LeaderId,
        command: &Command,
    ) -> Result<(), CallError> {
        let ended =
            || CallError::new(ErrorKind::NotOwner, "this node no longer leads the control plane");
        let (responder, written) = ProgressResponder::complete_only();
        let write = self.raft.write(Proposal::new(command)).with_leader(leadership);
        write.responder(responder).await.map_err(|_| stopped())?;
        match written.await {
            Ok(Ok(written)) => written.data.outcome,
            Ok(Err(_)) | Err(_) => Err(ended()),
        }
    }

    /// Returns the id of this node's current leadership, or `None` if it is not the leader.
    pub(crate) fn leadership(&self) -> Option<LeaderId> {
        self.raft.as_leader().ok().map(|leader| leader.to_committed_leader_id())
    }

    /// Applies a proposal that a follower forwarded to this node as the leader.
    pub(crate) async fn apply_for_peer(&self, proposal: Proposal) -> Result<Reply, CallError> {
        let command = proposal.command().map_err(|error| {
            CallError::new(
                ErrorKind::InvalidArgument,
                format!("failed to decode the command: {error}"),
            )
        })?;
        self.apply_locally(&command, proposal).await.map_err(|miss| match miss {
            AttemptError::Refused(error) => error,
            AttemptError::NotLeader => {
                CallError::new(ErrorKind::NotOwner, "this node does not lead the control plane")
            }
        })
    }

    /// Checks that every member supports the command, according to this node's copy of the membership.
    ///
    /// # Errors
    /// [`ErrorKind::StoreUnavailable`] if a member is too old. The command can be retried later.
    pub(crate) fn check_admitted(&self, command: &Command) -> Result<(), CallError> {
        self.check_version(command.name(), command.needs_version())
    }

    /// Returns true if every member supports the given command version.
    pub(crate) fn cluster_supports(&self, version: u32) -> bool {
        self.replicated.read().machine.admits_version(version)
    }

    /// Checks that every member supports command version `version`. `what` names the operation in the error.
    ///
    /// # Errors
    /// The same as [`check_admitted`](Self::check_admitted).
    pub(crate) fn check_version(&self, what: &str, version: u32) -> Result<(), CallError> {
        let state = self.replicated.read();
        if state.machine.admits_version(version) {
            return Ok(());
        }
        let members = state.machine.members();
        let older = members.filter(|(_, member)| *member.commands().end() < version);
        let older: Vec<String> = older.map(|(id, _)| id.to_string()).collect();
        let text = format!(
            "the cluster uses command version {}, but {what} needs version {version}. These nodes run an older \
             version of callboard: [{}]. Nothing was done; try again when every node runs the newer version",
            state.machine.cluster_version(),
            older.join(", "),
        );
        Err(CallError::new(ErrorKind::StoreUnavailable, text))
    }

    async fn apply_locally(
        &self,
        command: &Command,
        proposal: Proposal,
    ) -> Result<Reply, AttemptError> {
        {
            self.check_admitted(command).map_err(AttemptError::Refused)?;
            let state = self.replicated.read();
            if matches!(command, Command::ChangeSchedules(batch) if batch.changes.is_empty()) {
                // An empty batch asks for the leader's schedules version, so that the sender can catch up to it. Add a
                // dummy result, because the encoding of a reply without results omits that version.
                return Ok(Reply {
                    results: vec![Ok(None)],
                    schedules_version: state.schedules_version,
                    ..Reply::new(state.version, Ok(()))
                });
            }
            // Use a dry run to keep commands that change nothing out of the log. Otherwise the log would grow whenever
            // a host reconnects or retries a rejected registration. Only commands that are often repeated get a dry
            // run: the others almost always change something, and a dry run copies one pointer per actor type.
            if may_be_repeated(command) && !state.machine.cluster_id().is_empty() {
                let tried = state.dry_run(command.clone());
                if !tried.changed {
                    return Ok(Reply::new(state.version, tried.outcome));
                }
            }
        }
        match self.raft.client_write(proposal).await {
            Ok(written) => Ok(written.data),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => {
                Err(AttemptError::NotLeader)
            }
            // Every command is idempotent, so it is safe to retry when the result is lost.
            Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_))) => {
                Err(AttemptError::NotLeader)
            }
            Err(RaftError::APIError(error)) => {
                Err(AttemptError::Refused(CallError::new(ErrorKind::Internal, error.to_string())))
            }
            Err(RaftError::Fatal(_)) => Err(AttemptError::Refused(stopped())),
        }
    }
}

/// Returns true for commands that callers, hosts and joining nodes send repeatedly.
fn may_be_repeated(command: &Command) -> bool {
    matches!(
        command,
        Command::CreateSystem(_)
            | Command::RegisterTypes(_)
            | Command::TypesOffered(_)
            | Command::TypesOfferedWith(_)
            | Command::TypesAnnotated(_)
            | Command::AllocateNode(_)
            | Command::SetNodeState(_)
            | Command::RemoveNode(_)
            | Command::NodeStarted(_)
            | Command::ChangeAccess(_)
    )
}

/// Returns the error for a control plane that has stopped because the node is shutting down.
pub(crate) fn stopped() -> CallError {
    CallError::new(
        ErrorKind::ShuttingDown,
        "the control plane of this node stopped; try another node, or retry after this node restarts",
    )
}
