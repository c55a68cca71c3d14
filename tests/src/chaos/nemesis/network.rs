//! Network faults.

use std::{sync::atomic::Ordering, time::Duration};

use rand::{RngExt, rngs::StdRng};

use super::{Error, Known, Nemesis};
use crate::{
    chaos::{
        client, cluster,
        plan::{Kind, PlannedFault},
        testbed::{CLIENTS, DATABASE, FIRST_HOST},
    },
    net::{Effect, Port, Ports, Rule, rules::between},
};

impl Nemesis<'_> {
    /// Applies a network fault for its planned duration.
    pub(super) async fn inject_network_fault(
        &self,
        fault: &PlannedFault,
        random: &mut StdRng,
    ) -> Result<(), Error> {
        let (what, rules) = self.network_fault(fault.kind, random).await?;
        self.record_start(fault, what);
        self.testbed.switch.rules().set(fault.number, rules);
        self.hold(Duration::from_millis(fault.lasts_ms), Known::Nothing).await;
        self.testbed.switch.rules().end(fault.number);
        self.record_end(fault, "");
        Ok(())
    }

    async fn network_fault(
        &self,
        kind: Kind,
        random: &mut StdRng,
    ) -> Result<(String, Vec<Rule>), Error> {
        Ok(match kind {
            Kind::PairPartition => {
                let (one, other) = self.two_members(random).await?;
                let rules = between(Ports::of([one]), Ports::of([other]), Effect::Cut);
                (format!("nodes {one} and {other} cannot reach each other"), rules)
            }
            Kind::OneWayPartition => {
                let (from, to) = self.two_members(random).await?;
                let rule =
                    Rule { from: Ports::of([from]), to: Ports::of([to]), effect: Effect::Cut };
                (format!("node {to} receives nothing from node {from}"), vec![rule])
            }
            Kind::Minority => {
                let alone = self.any_member(random).await?;
                self.isolate(alone, random, "node")
            }
            Kind::IsolateLeader => {
                let members = self.members.read().await.clone();
                match cluster::leader(&members).await {
                    Some(leader) => self.isolate(leader, random, "the leader, node"),
                    None => {
                        let alone = self.any_member(random).await?;
                        self.isolate(alone, random, "no leader was found; node")
                    }
                }
            }
            Kind::IsolateOwner => {
                let members = self.members.read().await.clone();
                let hot = client::hot_ledger(self.testbed.recorder.seconds());
                match cluster::owner(&members, &hot).await {
                    Some(owner) => self.isolate(owner, random, "the owner of a busy ledger, node"),
                    None => {
                        let alone = self.any_member(random).await?;
                        self.isolate(alone, random, "no owner was found; node")
                    }
                }
            }
            Kind::IsolateDatabase => {
                let from = if random.random_bool(0.3) {
                    Ports::ALL
                } else {
                    Ports::of([self.any_member(random).await?])
                };
                let what = format!("the database is cut off from {}", name(from));
                (what, between(Ports::of([DATABASE]), from, Effect::Cut))
            }
            Kind::Reset => {
                let node = self.any_member(random).await?;
                let (to, whom) = match random.random_range(0..4) {
                    0 => (Ports::of([DATABASE]), "the database"),
                    1 => (Ports::of([CLIENTS]), "clients"),
                    2 => (Ports::of(FIRST_HOST..CLIENTS), "hosts"),
                    _ => (Ports::ALL, "everybody"),
                };
                let what = format!("connections between node {node} and {whom} are reset");
                (what, between(Ports::of([node]), to, Effect::Reset))
            }
            Kind::Loss => {
                // With heavy loss, chance decides whether a write works, so no health report would be right.
                let most = if self.compares_health.load(Ordering::Relaxed) { 50 } else { 250 };
                let permille = random.random_range(20..most);
                let among = self.one_node_or_all(random).await?;
                let what = format!("{permille} of 1000 frames of {} are lost", name(among));
                (what, between(among, Ports::ALL, Effect::Loss(permille)))
            }
            Kind::Delay => {
                let least = random.random_range(5..80);
                let jitter = random.random_range(0..120);
                let among = self.one_node_or_all(random).await?;
                let what = format!(
                    "frames of {} are delayed by {least} ms plus up to {jitter} ms",
                    name(among)
                );
                let rule =
                    Rule { from: among, to: Ports::ALL, effect: Effect::Delay(least, jitter) };
                (what, vec![rule])
            }
            _ => return Err(Error::failed(format!("{kind} is not a network fault"))),
        })
    }

    /// Returns either one random node or all ports.
    async fn one_node_or_all(&self, random: &mut StdRng) -> Result<Ports, Error> {
        let all = random.random_bool(0.4);
        Ok(if all { Ports::ALL } else { Ports::of([self.any_member(random).await?]) })
    }

    /// Returns rules that isolate a node, either completely or only from the other nodes. In the second case the node
    /// still reaches clients and the database, so it could cause damage.
    fn isolate(&self, alone: Port, random: &mut StdRng, who: &str) -> (String, Vec<Rule>) {
        let node = Ports::of([alone]);
        if random.random_bool(0.6) {
            let nodes = self.testbed.non_node_ports().others();
            let rules = between(node, nodes, Effect::Cut);
            return (format!("{who} {alone}, is cut off from the other nodes only"), rules);
        }
        let rules = between(node, node.others(), Effect::Cut);
        (format!("{who} {alone}, is cut off completely"), rules)
    }
}

fn name(ports: Ports) -> String {
    let nodes: Vec<String> =
        (1..FIRST_HOST).filter(|port| ports.contains(*port)).map(|port| port.to_string()).collect();
    match nodes.as_slice() {
        [node] => format!("node {node}"),
        _ => "everybody".into(),
    }
}
