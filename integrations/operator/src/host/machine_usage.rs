//! Follows one ActorHost through the samples of demand: which Pods are registered, how busy they are, and what fails.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use callboard::proto::control::v1::SessionLoad;

use super::{
    machine_rollout::Turns,
    machine_scaling::{Autoscaler, Load, Policy},
};
use crate::{clock::Time, demand::Demand, resources::host::Canary};

pub(super) const MAIN_POOL: &str = "main";
pub(super) const CANARY_POOL: &str = "canary";
/// The Spawn proxy serves this type on sessions of its own, which say nothing about the application.
const PROXY_TYPE: &str = "/SpawnDirectory";
/// How long a Pod may lack some or all of its sessions before its readiness follows. Nodes restart within this time.
const SESSION_GRACE: Duration = Duration::from_secs(10);
/// A Pod whose turns are shorter than this can be drained quickly, and does not count as busy.
pub(super) const LONG_TURN_MS: u64 = 2_000;

#[derive(Clone, Debug, Default)]
pub(super) struct PodUsage {
    pub(super) ip: String,
    pub(super) pool: String,
    pub(super) version: String,
    pub(super) is_registered: bool,
    /// Since when the sessions have contradicted `is_registered`.
    pub(super) contradicted_since: Option<Time>,
    /// The sessions that have registered types and are not draining.
    pub(super) sessions: Vec<SessionLoad>,
}

impl PodUsage {
    pub(super) fn longest_turn_ms(&self) -> u64 {
        self.sessions.iter().map(|it| it.longest_turn_ms).max().unwrap_or(0)
    }

    /// Older SDKs send no name. The address alone is not enough, because a service mesh hides it.
    fn find_sessions<'a>(
        &'a self,
        name: &str,
        demand: &'a Demand,
    ) -> impl Iterator<Item = &'a SessionLoad> {
        let sessions_of = |name| demand.sessions.get(name).into_iter().flatten();
        sessions_of(name).chain(sessions_of("").filter(|session| {
            let address = session.remote_address.parse::<SocketAddr>();
            address.is_ok_and(|it| self.ip.parse() == Ok(it.ip().to_canonical()))
        }))
    }

    fn update_registration(&mut self, demand: &Demand, now: Time) {
        let has_any = !self.sessions.is_empty();
        let has_all = has_any
            && demand.nodes.iter().all(|node| self.sessions.iter().any(|it| it.node_id == *node));
        let since = *self.contradicted_since.get_or_insert(now);
        if has_all || has_any == self.is_registered || now.saturating_sub(since) >= SESSION_GRACE {
            self.is_registered = has_any;
            self.contradicted_since = None;
        }
    }
}

/// A pool that scales with the demand for these types.
#[derive(Clone, Debug)]
pub(super) struct PoolUsage {
    pub(super) types: BTreeSet<String>,
    pub(super) policy: Policy,
    pub(super) autoscaler: Autoscaler,
}

#[derive(Debug, Default)]
pub(super) struct Usage {
    pub(super) pods: BTreeMap<String, PodUsage>,
    pub(super) pools: BTreeMap<String, PoolUsage>,
    /// The last counters of each session, by node, session and host process.
    counters: BTreeMap<(u64, u64, String), Turns>,
    /// The canary, and since when the nodes have answered while it was in this state.
    trial: Option<(Canary, Time)>,
    /// The turns of the main Pods and of the canary since the canary began.
    pub(super) turns: (Turns, Turns),
    pub(super) is_reachable: bool,
}

impl Usage {
    /// Sets the canary to observe. Returns for how long it has been observed in this state.
    pub(super) fn follow(&mut self, canary: Option<&Canary>, now: Time) -> Option<Duration> {
        let previous = self.trial.as_ref().map(|(canary, _)| canary);
        if previous.map(|it| &it.version) != canary.map(|it| &it.version) {
            self.turns = Default::default();
        }
        if previous != canary {
            self.trial = canary.map(|canary| (canary.clone(), now));
        }
        self.trial
            .as_ref()
            .filter(|_| self.is_reachable)
            .map(|(_, since)| now.saturating_sub(*since))
    }

    /// Takes a sample, or `None` if the nodes did not answer. Returns true if the ActorHost must be reconciled.
    pub(super) fn observe(&mut self, demand: Option<&Demand>, now: Time) -> bool {
        let before = self.outcome();
        if let Some((_, since)) = self.trial.as_mut().filter(|_| !self.is_reachable) {
            *since = now;
        }
        let used = demand.map(|demand| self.observe_sessions(demand, now)).unwrap_or_default();
        self.is_reachable = demand.is_some();
        for (name, pool) in &mut self.pools {
            let busy = self
                .pods
                .values()
                .filter(|pod| pod.pool == *name && pod.longest_turn_ms() >= LONG_TURN_MS);
            let load = Load {
                actors: pool.types.iter().filter_map(|name| demand?.actors.get(name)).sum(),
                busy_pods: busy.count() as u64,
                was_used: used.contains(name),
                is_partial: demand.is_none_or(|it| !it.silent_nodes.is_empty()),
            };
            pool.autoscaler.observe(pool.policy, load, now);
        }
        before != self.outcome()
    }

    /// Updates each Pod's sessions and the turn counts. Returns the pools that have completed turns since the last sample.
    fn observe_sessions(&mut self, demand: &Demand, now: Time) -> BTreeSet<String> {
        let mut used = BTreeSet::new();
        let previous = self.counters.clone();
        self.counters.retain(|(node, ..), _| demand.silent_nodes.contains(node));
        for (name, pod) in &mut self.pods {
            let serves_application = |it: &SessionLoad| {
                !it.draining
                    && it
                        .types
                        .iter()
                        .chain(&it.excluded_types)
                        .any(|name| !name.ends_with(PROXY_TYPE))
            };
            pod.sessions = pod
                .find_sessions(name, demand)
                .filter(|it| serves_application(it))
                .cloned()
                .collect();
            pod.update_registration(demand, now);
            let is_canary =
                self.trial.as_ref().is_some_and(|(canary, _)| canary.version == pod.version);
            for session in &pod.sessions {
                let key = (session.node_id, session.session_id, session.instance_id.clone());
                let new = Turns { total: session.turns, failed: session.failed_turns };
                // A session first seen after an outage or an operator restart counts from 0 only if it is a canary's.
                let baseline = if is_canary || self.is_reachable { Turns::default() } else { new };
                let old = previous.get(&key).copied().unwrap_or(baseline);
                self.counters.insert(key, new);
                if new.total > old.total {
                    used.insert(pod.pool.clone());
                }
                if is_canary || pod.pool == MAIN_POOL {
                    let (main_turns, canary_turns) = &mut self.turns;
                    let turns = if is_canary { canary_turns } else { main_turns };
                    turns.total += new.total.saturating_sub(old.total);
                    turns.failed += new.failed.saturating_sub(old.failed);
                }
            }
        }
        used
    }

    /// Returns the results of the samples on which a reconciliation depends.
    fn outcome(&self) -> impl PartialEq + use<> {
        let registered: Vec<_> = self.pods.values().map(|pod| pod.is_registered).collect();
        let sizes: Vec<_> = self.pools.values().map(|pool| pool.autoscaler.replicas).collect();
        let sessions = self.pods.values().flat_map(|pod| &pod.sessions);
        let types: BTreeSet<_> = sessions.flat_map(|it| &it.types).collect();
        (self.is_reachable, registered, sizes, types.len(), self.turns.1.failed)
    }
}

#[cfg(test)]
mod tests {
    use callboard::proto::control::v1::GetDemandResponse;

    use super::*;

    /// A cluster of two nodes, in which an unnamed host has a session with each of `nodes`.
    fn sample(nodes: &[u64], turns: u64) -> Demand {
        let session = |&node_id| SessionLoad {
            node_id,
            remote_address: "[::ffff:10.0.0.7]:4000".into(),
            types: vec!["default/Cart".into()],
            turns,
            ..SessionLoad::default()
        };
        GetDemandResponse {
            sessions: nodes.iter().map(session).collect(),
            nodes: vec![1, 2],
            ..Default::default()
        }
        .into()
    }

    fn usage() -> Usage {
        let pod = PodUsage { ip: "10.0.0.7".into(), version: "v2".into(), ..PodUsage::default() };
        Usage { pods: [("pod".into(), pod)].into(), ..Usage::default() }
    }

    #[test]
    fn a_pod_becomes_ready_with_all_sessions_and_stays_ready_through_a_short_gap() {
        let mut usage = usage();
        let steps: [(u64, &[u64], bool); 7] = [
            (0, &[1], false),
            (1, &[1, 2], true),
            (50, &[2], true),
            (60, &[], true),
            (70, &[], false),
            (71, &[1], false),
            (81, &[1], true),
        ];
        for (second, nodes, expected) in steps {
            usage.observe(Some(&sample(nodes, 0)), Time::from_secs(second));
            assert_eq!(usage.pods["pod"].is_registered, expected, "at {second} s");
        }
    }

    #[test]
    fn a_canarys_turns_count_once_and_an_outage_restarts_its_pause() {
        let mut usage = usage();
        let canary = Canary { version: "v2".into(), ..Canary::default() };
        usage.follow(Some(&canary), Time::ZERO);
        let partial = Demand { silent_nodes: vec![2], ..sample(&[1], 6) };
        for (second, demand) in
            (1..).zip([Some(sample(&[1, 2], 5)), Some(partial), None, Some(sample(&[1, 2], 7))])
        {
            usage.observe(demand.as_ref(), Time::from_secs(second));
        }
        assert_eq!(usage.turns.1.total, 14);
        assert_eq!(usage.follow(Some(&canary), Time::from_secs(5)), Some(Duration::from_secs(1)));
    }
}
