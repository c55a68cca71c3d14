//! Decides the next change to a cluster's nodes: a restart, a new size, or the removal of a member.
//!
//! The decision depends only on what is observed, so another operator process can continue at any point.

use std::{collections::BTreeMap, time::Duration};

use crate::problem::Problem;

/// The reason of the condition Ready once all Pods are idle.
pub(super) const MAINTENANCE: &str = "Maintenance";
/// How long a running node may be unready before it counts as broken.
const UNREADY_GRACE: Duration = Duration::from_secs(20);
/// How long hosts may take to reconnect to a restarted node. It allows for a cached DNS answer.
const RECONNECT_GRACE: Duration = Duration::from_secs(45);

#[derive(Clone, Debug, Default)]
pub(super) struct Observed {
    /// The name of the ActorSystem, for messages.
    pub(super) name: String,
    /// The number of nodes in the spec.
    pub(super) wanted: u16,
    /// The number of replicas of the StatefulSet.
    pub(super) size: u16,
    /// The number of members when the cluster last answered, or `None` if it has not formed yet.
    pub(super) known_members: Option<u16>,
    /// The Pods by ordinal.
    pub(super) pods: BTreeMap<u16, NodePod>,
    /// The members, or `None` if no leader answers.
    pub(super) members: Option<Vec<Member>>,
    /// True if every host has a session with every node.
    pub(super) hosts_are_connected: bool,
    pub(super) is_in_maintenance: bool,
    /// True if the StatefulSet would create claims with another size than the spec's.
    pub(super) has_outdated_claim_size: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct NodePod {
    pub(super) is_current: bool,
    pub(super) is_ready: bool,
    pub(super) is_running: bool,
    pub(super) has_crashed: bool,
    pub(super) is_stopping: bool,
    /// True if the Pod was created for maintenance, and runs no node.
    pub(super) is_idle: bool,
    /// For how long `is_ready` has had its value.
    pub(super) unchanged_for: Duration,
    pub(super) problem: Option<Problem>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Member {
    pub(super) id: u64,
    /// `None` for a node that runs outside this StatefulSet.
    pub(super) ordinal: Option<u16>,
    pub(super) is_voter: bool,
    pub(super) is_leader: bool,
    pub(super) is_up: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    Done,
    Wait(Problem),
    /// Waits for a running Pod, whose node can tell why it is not ready.
    WaitForNode {
        ordinal: u16,
        is_overdue: bool,
    },
    Resize(u16),
    /// Deletes the StatefulSet without its Pods, because Kubernetes rejects any change of its claim templates.
    Recreate,
    /// Restarts a working node, subject to the disruption budget.
    Evict(u16),
    /// Restarts a Pod regardless of the disruption budget.
    Replace(u16),
    /// Removes a member whose node has stopped.
    Remove(u64),
    /// Removes the member of the last Pod while it runs, and then stops that Pod.
    RemoveAndShrink(u64),
}

/// Returns the size of a new StatefulSet. It adopts the Pods of a deleted one, and would stop those beyond its size.
pub(super) fn initial_size(wanted: u16, known_members: Option<u16>) -> u16 {
    if wanted == 0 { 0 } else { wanted.max(known_members.unwrap_or(0)) }
}

/// Returns how many more voters the cluster can lose.
pub(super) fn losses_tolerated(members: &[Member]) -> usize {
    let voters = members.iter().filter(|member| member.is_voter);
    let majority = voters.clone().count() / 2 + 1;
    voters
        .filter(|voter| voter.is_up && !is_replaced(voter, members))
        .count()
        .saturating_sub(majority)
}

/// A node that loses its volume joins under a new id. The old member may look alive until its lease expires.
fn is_replaced(member: &Member, members: &[Member]) -> bool {
    member.ordinal.is_some()
        && members.iter().any(|other| other.ordinal == member.ordinal && other.id > member.id)
}

impl Observed {
    /// Chooses the one step to take now. Repairs come first, and steps that stop a working node come last.
    pub(super) fn next_step(&self) -> Step {
        if let Some(size) = self.immediate_size().filter(|size| *size != self.size) {
            return Step::Resize(size);
        }
        if self.has_outdated_claim_size
            && self.size == initial_size(self.wanted, self.known_members)
        {
            return Step::Recreate;
        }
        // These Pods need not be replaced one at a time, because they are not part of a working cluster.
        let is_dispensable = |pod: &NodePod| {
            self.is_in_maintenance || pod.is_idle || (self.known_members.is_none() && !pod.is_ready)
        };
        if let Some((ordinal, _)) = self
            .pods
            .iter()
            .find(|(_, pod)| !pod.is_current && !pod.is_stopping && is_dispensable(pod))
        {
            return Step::Replace(*ordinal);
        }
        if let Some((ordinal, _)) =
            self.pods.iter().find(|(ordinal, pod)| pod.is_stopping || **ordinal >= self.size)
        {
            return self.wait(&format!("waiting for Pod {}-{ordinal} to stop", self.name));
        }
        if self.size == 0 {
            return Step::Done;
        }
        if let Some(ordinal) = self.broken_and_outdated() {
            return Step::Replace(ordinal);
        }
        let Some(members) = &self.members else {
            return self
                .wait_for_pods()
                .unwrap_or_else(|| self.wait("waiting for the cluster's leader"));
        };
        let is_gone = |member: &&Member| {
            member.ordinal.is_some_and(|ordinal| ordinal >= self.size)
                || (is_replaced(member, members) && !member.is_voter)
        };
        if let Some(member) = members.iter().find(is_gone) {
            return Step::Remove(member.id);
        }
        let last = self.size - 1;
        // A member can look down for a moment while its vote is still needed.
        let voters = members.iter().filter(|it| it.is_voter);
        let has_majority = 2 * voters.clone().filter(|it| it.is_up).count() > voters.count();
        if self.size > self.wanted
            && has_majority
            && self.member(last).is_none_or(|member| !member.is_up)
        {
            return Step::Resize(last);
        }
        self.wait_for_pods().unwrap_or_else(|| self.change_healthy_cluster(members))
    }

    /// Returns a size that needs no coordination with the cluster.
    fn immediate_size(&self) -> Option<u16> {
        match self.known_members {
            _ if self.wanted == 0 => Some(0),
            // A stopped cluster needs its old members for a majority, even if it is to shrink afterwards.
            Some(members) if self.size == 0 => Some(members.max(self.wanted)),
            None if self.size == 0 => {
                self.pods.values().all(|pod| !pod.is_stopping).then_some(self.wanted)
            }
            // The running nodes wait for the old number of peers, so they must start again.
            None if self.size != self.wanted && self.pods.values().all(|pod| !pod.is_ready) => {
                Some(0)
            }
            None => None,
            Some(_) => Some(self.size.max(self.wanted)),
        }
    }

    /// Finds a Pod that only the new template can fix, such as one with an old password.
    fn broken_and_outdated(&self) -> Option<u16> {
        // During a database outage, a faulty template must not replace the nodes that would recover by themselves. A new
        // Pod is suspect if it has crashed, or if it was already unready while the old Pod still worked.
        let template_is_no_worse = |old: &NodePod| {
            let shares_outage = |new: &NodePod| {
                new.is_running
                    && !new.has_crashed
                    && (UNREADY_GRACE..=old.unchanged_for).contains(&new.unchanged_for)
            };
            self.pods.len() == usize::from(self.size)
                && self
                    .pods
                    .values()
                    .filter(|pod| pod.is_current)
                    .all(|new| new.is_ready || shares_outage(new))
        };
        let is_broken = |pod: &NodePod| {
            let is_stuck = pod.problem.is_some() || pod.unchanged_for >= UNREADY_GRACE;
            !pod.is_ready && is_stuck && (!pod.is_running || template_is_no_worse(pod))
        };
        self.pods
            .iter()
            .rev()
            .find(|(_, pod)| !pod.is_current && is_broken(pod))
            .map(|(ordinal, _)| *ordinal)
    }

    fn wait_for_pods(&self) -> Option<Step> {
        if let Some(problem) = self.pods.values().find_map(|pod| pod.problem.clone()) {
            return Some(Step::Wait(problem));
        }
        let starting =
            (0..self.size).find(|ordinal| self.pods.get(ordinal).is_none_or(|pod| !pod.is_running));
        if let Some(ordinal) = starting {
            return Some(self.wait(&format!("waiting for Pod {}-{ordinal} to start", self.name)));
        }
        if self.is_in_maintenance {
            return Some(Step::Wait(Problem::new(
                MAINTENANCE,
                "all nodes are stopped; remove spec.maintenance to start them",
            )));
        }
        let (&ordinal, pod) = self.pods.iter().find(|(_, pod)| !pod.is_ready)?;
        Some(Step::WaitForNode { ordinal, is_overdue: pod.unchanged_for >= UNREADY_GRACE })
    }

    /// Takes the steps that stop a working node.
    fn change_healthy_cluster(&self, members: &[Member]) -> Step {
        if let Some(ordinal) =
            (0..self.size).find(|ordinal| self.member(*ordinal).is_none_or(|it| !it.is_up))
        {
            return self
                .wait(&format!("waiting for the leader to hear from Pod {}-{ordinal}", self.name));
        }
        let tolerates_loss = losses_tolerated(members) > 0;
        if self.size >= 3 && !tolerates_loss {
            return self.wait(
                "waiting until the cluster has enough voters to tolerate the loss of a node",
            );
        }
        let last = self.size - 1;
        let step = match self.member(last).filter(|_| self.size > self.wanted) {
            Some(member) if member.is_voter && !tolerates_loss => Step::RemoveAndShrink(member.id),
            // A Pod that is stopped first leaves the Service before its node exits.
            Some(_) => Step::Resize(last),
            None => {
                let outdated = self
                    .pods
                    .iter()
                    .rev()
                    .filter(|(_, pod)| !pod.is_current)
                    .map(|(ordinal, _)| *ordinal);
                let is_leader =
                    |ordinal: &u16| self.member(*ordinal).is_some_and(|it| it.is_leader);
                outdated.min_by_key(is_leader).map_or(Step::Done, Step::Evict)
            }
        };
        let has_new_pod = self.pods.values().any(|pod| pod.unchanged_for < RECONNECT_GRACE);
        if step != Step::Done && has_new_pod && !self.hosts_are_connected {
            return self.wait("waiting for all hosts to connect to all nodes");
        }
        step
    }

    fn member(&self, ordinal: u16) -> Option<&Member> {
        self.members
            .iter()
            .flatten()
            .filter(|it| it.ordinal == Some(ordinal))
            .max_by_key(|it| it.id)
    }

    /// Returns the reason of the condition Ready while a step is in progress.
    pub(super) fn activity(&self) -> &'static str {
        match self.known_members {
            None => "Starting",
            Some(members) if members != self.wanted || self.size != self.wanted => "Scaling",
            _ if self.pods.values().any(|pod| !pod.is_current) => "Updating",
            _ => "WaitingForNodes",
        }
    }

    fn wait(&self, message: &str) -> Step {
        Step::Wait(Problem::progress(self.activity(), message))
    }
}

#[cfg(test)]
mod tests;
