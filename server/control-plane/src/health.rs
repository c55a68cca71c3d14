//! Builds a node's health report. This module performs no I/O.
//!
//! `/readyz`, the gRPC health service, the metrics, `callboard cluster status` and the console all show this report, and
//! draw no conclusions of their own. No advice here destroys data, because a node cannot tell a lost machine from one
//! that is only unreachable.

use std::collections::{BTreeMap, BTreeSet};

use callboard_proto::control::v1::{
    self as control, GetClusterStatusResponse, HealthProblem, HealthReport,
};
use callboard_types::{Millis, NodeId, NodeState, NodeView};

use crate::tolerance::{Outlook, Tolerance};

/// The maximum number of other nodes whose problems a report lists.
const NODE_PROBLEMS_MAX: usize = 20;

/// The kind of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The node has not finished starting.
    Starting,
    /// The node is shutting down.
    Stopping,
    /// The node cannot read or write the database.
    DatabaseUnavailable,
    /// The database was restored to an earlier point, and the node has not caught up with that yet.
    DatabaseRolledBack,
    /// The node's lease has expired, and most voters do not respond to it.
    NoMajority,
    /// The node's lease has expired, although most voters may be running.
    NoLease,
    /// No leader has confirmed a majority, but the node's lease is still valid.
    LeaderUnconfirmed,
    /// Another node is down, or does not respond.
    NodeUnavailable,
    /// Another node cannot use the database.
    NodeWithoutDatabase,
    /// The cluster stops if it loses another voter.
    NoFaultTolerance,
    /// Like `NoFaultTolerance`, but only until new nodes can vote.
    AwaitingVoters,
    /// The database was recently restored to an earlier point.
    DatabaseRestored,
    /// Requests to the backup's location fail.
    BackupFailing,
    /// The backup is older than it should be.
    BackupOverdue,
    /// The store has moved, and the node's settings still name the old database.
    StoreUrlOutdated,
}

/// The condition of a node's state store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreHealth {
    /// Why the store cannot be used, if it cannot.
    pub failure: Option<String>,
    /// True from the detection of a restore until the node uses the database again.
    pub is_rolled_back: bool,
    /// When a restore was detected, if that was recently.
    pub restored_at: Option<Millis>,
    /// The automatic backup, if there is one.
    pub backup: Option<control::BackupStatus>,
    /// The problems of the backup and of a move.
    pub warnings: Vec<HealthProblem>,
}

/// What a node knows in addition to the cluster status.
#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The node's own store.
    pub store: StoreHealth,
    /// True once the node has begun to shut down.
    pub is_stopping: bool,
    /// The nodes that do not respond to this node.
    pub unreachable: BTreeSet<u64>,
    /// The store failures that nodes have reported to the leader.
    pub store_failures: BTreeMap<u64, String>,
}

impl Reason {
    /// Every reason.
    pub const ALL: [Self; 15] = [
        Self::Starting,
        Self::Stopping,
        Self::DatabaseUnavailable,
        Self::DatabaseRolledBack,
        Self::NoMajority,
        Self::NoLease,
        Self::LeaderUnconfirmed,
        Self::NodeUnavailable,
        Self::NodeWithoutDatabase,
        Self::NoFaultTolerance,
        Self::AwaitingVoters,
        Self::DatabaseRestored,
        Self::BackupFailing,
        Self::BackupOverdue,
        Self::StoreUrlOutdated,
    ];

    /// Returns the name in reports and metrics, which must not change.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Starting => "STARTING",
            Self::Stopping => "STOPPING",
            Self::DatabaseUnavailable => "DATABASE_UNAVAILABLE",
            Self::DatabaseRolledBack => "DATABASE_ROLLED_BACK",
            Self::NoMajority => "NO_MAJORITY",
            Self::NoLease => "NO_LEASE",
            Self::LeaderUnconfirmed => "LEADER_UNCONFIRMED",
            Self::NodeUnavailable => "NODE_UNAVAILABLE",
            Self::NodeWithoutDatabase => "NODE_WITHOUT_DATABASE",
            Self::NoFaultTolerance => "NO_FAULT_TOLERANCE",
            Self::AwaitingVoters => "AWAITING_VOTERS",
            Self::DatabaseRestored => "DATABASE_RESTORED",
            Self::BackupFailing => "BACKUP_FAILING",
            Self::BackupOverdue => "BACKUP_OVERDUE",
            Self::StoreUrlOutdated => "STORE_URL_OUTDATED",
        }
    }

    /// Returns the report's first problem with this reason.
    #[must_use]
    pub fn find(self, report: &HealthReport) -> Option<&HealthProblem> {
        report.problems.iter().find(|problem| problem.reason == self.name())
    }

    /// Builds a problem with this reason. A `node_id` of 0 stands for the whole cluster.
    #[must_use]
    pub fn problem(self, node_id: u64, text: impl Into<String>, advice: &str) -> HealthProblem {
        let blocking = matches!(
            self,
            Self::Starting
                | Self::Stopping
                | Self::DatabaseUnavailable
                | Self::DatabaseRolledBack
                | Self::NoMajority
                | Self::NoLease
        );
        let reason = self.name().to_owned();
        HealthProblem { reason, blocking, node_id, text: text.into(), advice: advice.to_owned() }
    }
}

/// Returns the report of a node that is waiting for a step of its startup.
#[must_use]
pub fn starting(step: &str) -> HealthReport {
    let problems = vec![Reason::Starting.problem(0, format!("starting: {step}"), "")];
    HealthReport { problems, ..HealthReport::default() }
}

/// Builds the report of the node whose view of the cluster is `status`.
#[must_use]
pub fn assess(status: &GetClusterStatusResponse, seen: &Observations) -> HealthReport {
    let nodes: Vec<NodeView> = status.nodes.iter().map(responsive_view).collect();
    let tolerance = Tolerance::of(&nodes, status.leader_answered && status.lease_held);
    let local_id = status.node_id;
    let mut problems = Vec::new();
    if seen.is_stopping {
        problems.push(Reason::Stopping.problem(local_id, "the node is shutting down", ""));
    }
    problems.extend(store_problem(local_id, &seen.store));
    problems.extend(quorum_problem(status, seen, &tolerance));
    let others = status.nodes.iter().filter(|node| node.node_id != local_id);
    let is_confirmed = tolerance.outlook != Outlook::Unconfirmed;
    let of_others = others.filter_map(|node| node_problem(node, seen, is_confirmed));
    problems.extend(of_others.take(NODE_PROBLEMS_MAX));
    problems.extend(seen.store.restored_at.map(restored));
    problems.extend(seen.store.warnings.iter().cloned());
    problems.sort_by_key(|problem| !problem.blocking);
    HealthReport {
        ready: !problems.iter().any(|problem| problem.blocking),
        database_available: seen.store.failure.is_none() && !seen.store.is_rolled_back,
        losses_tolerated: u32::try_from(tolerance.losses).unwrap_or(u32::MAX),
        problems,
        backup: seen.store.backup,
    }
}

/// Converts a node for [`Tolerance::of`], which expects unresponsive nodes as down.
fn responsive_view(node: &control::Node) -> NodeView {
    NodeView {
        id: NodeId(node.node_id),
        address: node.address.clone(),
        peer_address: node.peer_address.clone(),
        voter: node.voter,
        state: match node.state() {
            control::NodeState::Down => NodeState::Down,
            _ if node.unresponsive => NodeState::Down,
            control::NodeState::Draining => NodeState::Draining,
            control::NodeState::Up | control::NodeState::Unspecified => NodeState::Up,
        },
    }
}

fn store_problem(own: u64, store: &StoreHealth) -> Option<HealthProblem> {
    if store.is_rolled_back {
        let cause = store.failure.as_ref().map(|why| format!("; the last attempt failed: {why}"));
        let text = format!(
            "the database was restored to an earlier point, so the node is discarding its newer data{}",
            cause.unwrap_or_default()
        );
        return Some(Reason::DatabaseRolledBack.problem(own, text, ""));
    }
    let text = format!("the state store cannot be written: {}", store.failure.as_ref()?);
    let advice = "check the database; the node resumes by itself when the database is available";
    Some(Reason::DatabaseUnavailable.problem(own, text, advice))
}

fn restored(at: Millis) -> HealthProblem {
    let time = jiff::Timestamp::from_second(at.0 / 1_000).unwrap_or_default();
    let text = format!(
        "the database was restored to an earlier point, which was detected at {time}. Later commits are lost, and the \
         indexes were scheduled for rebuilding"
    );
    let advice = "check `callboard indexes list` and `callboard projections list`";
    Reason::DatabaseRestored.problem(0, text, advice)
}

fn quorum_problem(
    status: &GetClusterStatusResponse,
    seen: &Observations,
    tolerance: &Tolerance,
) -> Option<HealthProblem> {
    if !status.lease_held {
        return Some(lease_problem(status, seen));
    }
    let at_risk = "losing one more voter would stop the cluster";
    let (reason, text) = match tolerance.outlook {
        _ if tolerance.advice.is_empty() => return None,
        Outlook::Unconfirmed => (
            Reason::LeaderUnconfirmed,
            "no leader has confirmed a majority just now; an election may be in progress",
        ),
        Outlook::Recovering => (Reason::AwaitingVoters, at_risk),
        Outlook::Steady => (Reason::NoFaultTolerance, at_risk),
    };
    Some(reason.problem(0, text, &tolerance.advice))
}

/// Explains an expired lease. The majority counts as lost only if this node has asked the voters themselves.
fn lease_problem(status: &GetClusterStatusResponse, seen: &Observations) -> HealthProblem {
    let voters = || status.nodes.iter().filter(|node| node.voter);
    let total = voters().count();
    let responding = voters().filter(|node| !seen.unreachable.contains(&node.node_id)).count();
    if total == 0 || responding > total / 2 {
        let text = "the node has no lease, and is waiting for a leader to grant one";
        let advice =
            "if this lasts, check that the nodes can reach each other and get enough CPU time";
        return Reason::NoLease.problem(status.node_id, text, advice);
    }
    let text =
        format!("cannot reach a majority of the cluster: {responding} of {total} voters respond");
    let advice = "start the nodes that are not running, and check the network between the nodes. If they can never \
        return, see \"Recover from a lost majority\" in docs/cluster.md";
    Reason::NoMajority.problem(status.node_id, text, advice)
}

/// Returns the problem of another node. Unless a leader has confirmed a majority, the leader's records prove nothing.
fn node_problem(
    node: &control::Node,
    seen: &Observations,
    is_confirmed: bool,
) -> Option<HealthProblem> {
    let id = node.node_id;
    let (reason, condition) = if is_confirmed && node.state() == control::NodeState::Down {
        (Reason::NodeUnavailable, "is down".to_owned())
    } else if seen.unreachable.contains(&id) {
        (Reason::NodeUnavailable, "does not respond to this node".to_owned())
    } else if is_confirmed && node.unresponsive {
        (Reason::NodeUnavailable, "is not renewing its lease".to_owned())
    } else {
        let cause = seen.store_failures.get(&id)?;
        (Reason::NodeWithoutDatabase, format!("cannot use the database: {cause}"))
    };
    Some(reason.problem(id, format!("node {id} ({}) {condition}", node.address), ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the status of three voters as node 1 sees it.
    fn status(
        lease_held: bool,
        leader_answered: bool,
        unresponsive: &[u64],
    ) -> GetClusterStatusResponse {
        let node = |node_id| control::Node {
            node_id,
            voter: true,
            peer_address: format!("n{node_id}:7072"),
            state: control::NodeState::Up.into(),
            unresponsive: unresponsive.contains(&node_id),
            ..control::Node::default()
        };
        let nodes = (1..=3).map(node).collect();
        GetClusterStatusResponse {
            node_id: 1,
            nodes,
            lease_held,
            leader_answered,
            ..Default::default()
        }
    }

    fn reasons(status: &GetClusterStatusResponse, unreachable: &[u64]) -> (bool, Vec<String>) {
        let seen = Observations {
            unreachable: unreachable.iter().copied().collect(),
            ..Default::default()
        };
        let report = assess(status, &seen);
        for HealthProblem { advice, .. } in &report.problems {
            assert!(
                !advice.contains("empty all") && !advice.contains("cluster recover"),
                "{advice}"
            );
        }
        (report.ready, report.problems.into_iter().map(|problem| problem.reason).collect())
    }

    #[test]
    fn a_silent_or_new_leader_does_not_count_as_a_lost_majority() {
        assert_eq!(reasons(&status(true, true, &[]), &[]), (true, vec![]));
        for leader_answered in [false, true] {
            let (ready, found) = reasons(&status(true, leader_answered, &[1, 2, 3]), &[3]);
            assert!(ready);
            assert_eq!(found, ["LEADER_UNCONFIRMED", "NODE_UNAVAILABLE"]);
        }
        let (ready, found) = reasons(&status(false, false, &[1, 2, 3]), &[3]);
        assert!(!ready);
        assert_eq!(found, ["NO_LEASE", "NODE_UNAVAILABLE"]);
    }

    #[test]
    fn the_majority_is_lost_when_the_lease_has_expired_and_most_voters_do_not_respond() {
        let (ready, found) = reasons(&status(false, false, &[1, 2, 3]), &[2, 3]);
        assert!(!ready);
        assert_eq!(found, ["NO_MAJORITY", "NODE_UNAVAILABLE", "NODE_UNAVAILABLE"]);
    }

    #[test]
    fn only_the_own_database_failure_makes_a_node_unready() {
        let mut seen = Observations::default();
        seen.store_failures.insert(2, "refused".into());
        let report = assess(&status(true, true, &[]), &seen);
        assert!(report.ready && report.database_available);
        assert_eq!(Reason::NodeWithoutDatabase.find(&report).map(|it| it.node_id), Some(2));
        seen.store.failure = Some("refused".into());
        let report = assess(&status(true, true, &[]), &seen);
        assert!(!report.ready && !report.database_available);
        assert_eq!(report.problems[0].reason, "DATABASE_UNAVAILABLE");
    }
}
