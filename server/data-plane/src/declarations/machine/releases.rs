//! Orders the releases of a type, and chooses the active one.

use std::{cmp::Reverse, collections::BTreeSet};

use callboard_types::{
    NodeId,
    deployment::{Deployment, Release},
    limits,
    queries::TypeQueries,
    rollout::Rollout,
};

use super::HostRelease;

const ALL_PERCENT: u32 = 100;

/// How a rollout divides the actors among host versions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Traffic<'a>(pub(super) &'a Rollout);

impl Traffic<'_> {
    /// Returns the version if it has a weight. All other versions form one group, which shares the remaining actors.
    fn group(self, version: &str) -> Option<&str> {
        self.weight(version).map(|_| version)
    }

    fn weight(self, version: &str) -> Option<u32> {
        self.0.weights().find(|(name, _)| *name == version).map(|(_, weight)| weight)
    }

    /// Returns true if an operator has given this version actors.
    pub(super) fn names(self, version: &str) -> bool {
        self.weight(version) > Some(0) || self.0.pins().iter().any(|(_, to)| to == version)
    }

    /// Returns true if the rollout assigns any actors to hosts of this version.
    pub(super) fn reaches(self, version: &str) -> bool {
        self.0.share(version) > 0 || self.names(version)
    }

    /// Returns true if the active release has no actors, and is not merely waiting for the first host of its successor.
    pub(super) fn has_withdrawn(self, deployment: &Deployment) -> bool {
        deployment.active_release().is_some_and(|active| {
            let has_other = deployment.releases.iter().any(|it| self.reaches(&it.version));
            !self.reaches(&active.version) && (has_other || self.weight(&active.version).is_some())
        })
    }
}

/// Records which releases have a host on this node, and adds the unknown ones.
pub(super) fn record_hosts(
    to: &mut TypeQueries,
    node: NodeId,
    live_nodes: &BTreeSet<NodeId>,
    hosts: &[&HostRelease],
) {
    let mut hosts = hosts.to_vec();
    if to.deployment.releases.is_empty() {
        // An earlier release of Callboard recorded no order. The hosts whose queries are in effect count as the newest.
        hosts.sort_by_key(|host| {
            let queries = &host.declarations.queries;
            !queries.is_empty() && queries.iter().all(|(name, it)| to.queries.get(name) == Some(it))
        });
    }
    let deployment = &mut to.deployment;
    for host in &hosts {
        if deployment.rank(host.id).is_none() {
            insert(&mut deployment.releases, host);
        }
    }
    for release in &mut deployment.releases {
        release.nodes.retain(|other| *other != node && live_nodes.contains(other));
        if live_nodes.contains(&node) && hosts.iter().any(|host| host.id == release.id) {
            release.nodes.insert(node);
            release.is_retired = false;
        }
    }
    let mut excess = deployment.releases.len().saturating_sub(limits::RELEASES_MAX);
    deployment.releases.retain(|release| {
        let is_unused = release.nodes.is_empty() && Some(release.id) != deployment.active;
        let is_forgotten = excess > 0 && is_unused;
        excess -= usize::from(is_forgotten);
        !is_forgotten
    });
}

fn insert(releases: &mut Vec<Release>, host: &HostRelease) {
    let at = match releases.iter().rposition(|known| known.text_hash == host.text_hash) {
        // Only the layouts differ, as after the store was encrypted. That does not make an old host new.
        Some(same_text) => same_text + 1,
        // Hosts are not recorded until one declares something, so this host may be older than all that are.
        None if host.declarations.is_empty() => 0,
        None => releases.len(),
    };
    let release = Release {
        id: host.id,
        text_hash: host.text_hash,
        version: host.version.clone(),
        nodes: BTreeSet::new(),
        is_retired: false,
    };
    releases.insert(at, release);
}

/// Activates the newest release of the group that has most of the traffic. Without such a group, the active release
/// stays as long as it has any traffic. Returns true if the rollout has activated an earlier release.
pub(super) fn choose_active(
    deployment: &mut Deployment,
    traffic: Traffic<'_>,
    node: NodeId,
) -> bool {
    let active = deployment.active_release().map(|release| release.version.as_str());
    let active_share = active.map_or(0, |version| traffic.0.share(version));
    let is_same_group = |release: &Release| {
        active.map(|it| traffic.group(it)) == Some(traffic.group(&release.version))
    };
    let mut groups = BTreeSet::new();
    // A release without hosts is not skipped until it is retired, because its hosts may only be restarting.
    let newest_first = deployment.releases.iter().rev().filter(|release| !release.is_retired);
    let newest_of_groups = newest_first.filter(|it| groups.insert(traffic.group(&it.version)));
    let qualified = newest_of_groups.filter(|release| {
        let share = traffic.0.share(&release.version);
        let takes_over = share > ALL_PERCENT / 2 || is_same_group(release) || active_share == 0;
        share > 0 && takes_over
    });
    let mut qualified: Vec<&Release> = qualified.collect();
    // Of equal shares, the older release wins.
    qualified.reverse();
    let best = qualified.into_iter().min_by_key(|it| Reverse(traffic.0.share(&it.version)));
    let Some(best) = best.filter(|release| release.nodes.contains(&node)) else { return false };
    let is_earlier =
        deployment.rank(best.id) < deployment.active.and_then(|id| deployment.rank(id));
    let is_rollback = is_earlier && !is_same_group(best);
    deployment.active = Some(best.id);
    is_rollback
}

/// Keeps a rollback in effect when the rollout is cleared, although hosts of the later releases may still run.
pub(super) fn make_active_newest(deployment: &mut Deployment) {
    if let Some(at) = deployment.active.and_then(|id| deployment.rank(id)) {
        deployment.releases[at..].rotate_left(1);
    }
}
