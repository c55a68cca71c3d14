//! `callboard cluster status`.

use std::{
    collections::BTreeMap,
    io::{self, Write},
};

use callboard_proto::control::v1::{
    self as control, GetClusterStatusRequest, GetClusterStatusResponse, GetHealthRequest,
    GetHealthResponse, HealthReport,
};
use clap::Args;
use serde::Serialize;
use tonic::Code;

use crate::{
    args::Global,
    commands::cluster::{health::Health, node_ref, watch},
    connection::Connection,
    failure::Failure,
    output::{self, Printable},
};

/// The arguments of `callboard cluster status`.
#[derive(Args)]
pub(crate) struct StatusArgs {
    /// Keep running and print events: shard moves, leader changes, and nodes that join, leave, fail, recover or drain
    #[arg(long, short)]
    watch: bool,
}

/// The cluster's status, as reported by one of its nodes.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Cluster {
    cluster_id: String,
    /// The node that reported the status.
    node_id: u64,
    leader_id: u64,
    term: u64,
    view_version: u64,
    command_version: u32,
    lease_held: bool,
    leader_answered: bool,
    /// The number of voters that can fail without stopping the cluster.
    losses_tolerated: u32,
    /// Advice for when the cluster tolerates no failure.
    advice: String,
    health: Health,
    nodes: Vec<Node>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Node {
    node_id: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    state: &'static str,
    role: &'static str,
    address: String,
    peer_address: String,
    version: String,
    time_zones: String,
    shards_owned: u32,
    shards_leaving: u32,
    shards_arriving: u32,
    renewed_ago_ms: Option<u64>,
    lease_remaining_ms: Option<u64>,
    view_version: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    unresponsive: bool,
}

impl Cluster {
    /// Fetches the status together with the node's health report.
    pub(super) async fn fetch(connection: &Connection) -> Result<Self, Failure> {
        let mut node = connection.node();
        let answer = connection.call(async {
            match node.get_health(GetHealthRequest {}).await {
                // An older node rejects the unknown method with one of these codes.
                Err(error)
                    if matches!(error.code(), Code::Unimplemented | Code::PermissionDenied) =>
                {
                    let status =
                        connection.cluster().get_cluster_status(GetClusterStatusRequest {}).await?;
                    Ok(status
                        .map(|status| GetHealthResponse { health: None, status: Some(status) }))
                }
                answer => answer,
            }
        });
        let GetHealthResponse { health, status } = answer.await?;
        Ok(Self::new(status.unwrap_or_default(), health))
    }

    pub(super) fn new(status: GetClusterStatusResponse, report: Option<HealthReport>) -> Self {
        let leader = status.leader_id;
        let health = Health::new(report, &status);
        Self {
            losses_tolerated: health.losses_tolerated(),
            advice: health.voter_advice(),
            health,
            cluster_id: status.cluster_id,
            node_id: status.node_id,
            leader_id: leader,
            term: status.term,
            view_version: status.view_version,
            command_version: status.cluster_version,
            lease_held: status.lease_held,
            leader_answered: status.leader_answered,
            nodes: status.nodes.into_iter().map(|node| Node::new(node, leader)).collect(),
        }
    }
}

impl Node {
    fn new(node: control::Node, leader: u64) -> Self {
        let role = match (node.node_id == leader, node.voter) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        };
        Self {
            node_id: node.node_id,
            name: node_ref::name(&node).unwrap_or_default().to_owned(),
            state: match node.state() {
                control::NodeState::Up => "up",
                control::NodeState::Draining => "draining",
                control::NodeState::Down => "down",
                control::NodeState::Unspecified => "unknown",
            },
            role,
            address: node.address,
            peer_address: node.peer_address,
            version: node.version,
            time_zones: node.time_zones,
            shards_owned: node.shards_owned,
            shards_leaving: node.shards_leaving,
            shards_arriving: node.shards_arriving,
            renewed_ago_ms: node.renewed_ago_ms,
            lease_remaining_ms: node.lease_remaining_ms,
            view_version: node.view_version,
            unresponsive: node.unresponsive,
        }
    }

    fn cells(&self) -> Vec<String> {
        let or_dash = |text: &str| if text.is_empty() { "-".into() } else { text.to_owned() };
        let moving = match (self.shards_leaving, self.shards_arriving) {
            (0, 0) => "-".to_owned(),
            (leaving, arriving) => format!("-{leaving} +{arriving}"),
        };
        let lease = self.lease_remaining_ms.map_or("-".to_owned(), |left| format!("{left}ms"));
        vec![
            self.node_id.to_string(),
            format!("{}{}", self.state, if self.unresponsive { " (unconfirmed)" } else { "" }),
            self.role.to_owned(),
            self.shards_owned.to_string(),
            moving,
            lease,
            or_dash(&self.version),
            or_dash(&self.address),
            or_dash(&self.peer_address),
            or_dash(&self.name),
        ]
    }
}

impl Cluster {
    const NODE_COLUMNS: [&'static str; 10] = [
        "NODE",
        "STATE",
        "ROLE",
        "SHARDS",
        "MOVING",
        "LEASE",
        "VERSION",
        "ADDRESS",
        "PEER ADDRESS",
        "NAME",
    ];

    /// Returns the row that shows the nodes' tzdata versions, if any node reported one.
    fn time_zones(&self) -> Option<(&'static str, String)> {
        let mut versions: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for node in self.nodes.iter().filter(|node| !node.time_zones.is_empty()) {
            versions.entry(&node.time_zones).or_default().push(node.node_id.to_string());
        }
        let text = match versions.len() {
            0 => return None,
            1 => (*versions.keys().next()?).to_owned(),
            _ => {
                let summary = versions
                    .iter()
                    .map(|(version, nodes)| format!("{version} at node {}", nodes.join(" and ")));
                let summary = summary.collect::<Vec<_>>().join(", ");
                format!(
                    "{summary}; schedules may fire an hour early or late until all machines have the same tzdata"
                )
            }
        };
        Some(("time zones", text))
    }

    /// Returns the number of shards that a node owns, or 0 for an unknown node.
    pub(super) fn shards_of(&self, node: u64) -> u32 {
        self.nodes.iter().find(|it| it.node_id == node).map_or(0, |node| node.shards_owned)
    }
}

impl Printable for Cluster {
    const KIND: &'static str = "Cluster";
    const COLUMNS: &'static [&'static str] = &["CLUSTER", "LEADER", "NODES"];

    fn cells(&self) -> Vec<String> {
        let leader = self.leader_id.to_string();
        vec![self.cluster_id.clone(), leader, self.nodes.len().to_string()]
    }

    fn name(&self) -> String {
        self.cluster_id.clone()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let leader = match self.leader_id {
            0 => "unknown; cluster metadata cannot change, and leases will expire".to_owned(),
            leader if self.leader_answered => format!("node {leader}, term {}", self.term),
            leader => format!("node {leader}, term {}; not responding", self.term),
        };
        let seen_by = format!("node {}, view {}", self.node_id, self.view_version);
        let lease =
            if self.lease_held { "held" } else { "not held: this node is not serving calls" };
        let rows = [
            ("cluster", self.cluster_id.clone()),
            ("leader", leader),
            ("seen by", seen_by),
            ("its lease", lease.to_owned()),
        ];
        let rows =
            rows.into_iter().chain(self.health.rows(self.nodes.len())).chain(self.time_zones());
        output::pairs(out, rows.map(|(label, text)| (label.to_owned(), text)))?;
        writeln!(out)?;
        output::columns(out, &Self::NODE_COLUMNS, self.nodes.iter().map(Node::cells))
    }
}

// === impl StatusArgs ===

impl StatusArgs {
    /// Shows the cluster.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        if self.watch {
            return watch::run(&connection, global).await;
        }
        let cluster = Cluster::fetch(&connection).await?;
        Ok(global.printer().one(&cluster)?)
    }
}

#[cfg(test)]
mod tests {
    use callboard_server::health;

    use crate::output::{Format, Printer};

    use super::*;

    fn printed(format: Format) -> String {
        let node = |node_id, state: control::NodeState, shards_owned| control::Node {
            node_id,
            address: format!("10.0.0.{node_id}:7070"),
            peer_address: format!("10.0.0.{node_id}:7072"),
            voter: true,
            state: state.into(),
            version: "0.1.0".into(),
            time_zones: if node_id == 2 { "2026a" } else { "2026f" }.into(),
            shards_owned,
            ..control::Node::default()
        };
        let up = |node_id, owned| control::Node {
            renewed_ago_ms: Some(120),
            lease_remaining_ms: Some(1_880),
            view_version: 41,
            ..node(node_id, control::NodeState::Up, owned)
        };
        let status = GetClusterStatusResponse {
            cluster_id: "0193-abc".into(),
            node_id: 1,
            leader_id: 2,
            term: 7,
            view_version: 42,
            nodes: vec![
                control::Node { shards_arriving: 2, ..up(1, 30) },
                control::Node { shards_leaving: 2, ..up(2, 34) },
                node(3, control::NodeState::Down, 0),
            ],
            cluster_version: 1,
            lease_held: true,
            leader_answered: true,
        };
        let report = health::assess(&status, &health::Observations::default());
        let cluster = Cluster::new(status, Some(report));
        let mut out = Vec::new();
        Printer::new(format, &mut out).one(&cluster).expect("writing to a Vec cannot fail");
        String::from_utf8(out).expect("output is text")
    }

    #[test]
    fn text_output_shows_the_leader_down_nodes_and_shard_moves() {
        insta::assert_snapshot!(printed(Format::Table), @r"
        cluster:     0193-abc
        leader:      node 2, term 7
        seen by:     node 1, view 42
        its lease:   held
        health:      ready
        database:    available
        tolerates:   no loss
        warning:     losing one more voter would stop the cluster
        advice:      start node 3 (10.0.0.3:7070) again, or replace it with a new node that has an empty data directory: `callboard serve --join 10.0.0.1:7072`. If a node will not return, remove it: `callboard cluster remove 3`
        warning:     node 3 (10.0.0.3:7070) is down
        time zones:  2026a at node 2, 2026f at node 1 and 3; schedules may fire an hour early or late until all machines have the same tzdata

        NODE  STATE  ROLE    SHARDS  MOVING  LEASE   VERSION  ADDRESS        PEER ADDRESS   NAME
        1     up     voter   30      -0 +2   1880ms  0.1.0    10.0.0.1:7070  10.0.0.1:7072  -
        2     up     leader  34      -2 +0   1880ms  0.1.0    10.0.0.2:7070  10.0.0.2:7072  -
        3     down   voter   0       -       -       0.1.0    10.0.0.3:7070  10.0.0.3:7072  -
        ");
    }

    #[test]
    fn the_json_contract_of_a_cluster_holds() {
        insta::assert_snapshot!(printed(Format::Jsonl), @r#"
        {"apiVersion":"callboard.io/cli/v1","kind":"Cluster","clusterId":"0193-abc","nodeId":1,"leaderId":2,"term":7,"viewVersion":42,"commandVersion":1,"leaseHeld":true,"leaderAnswered":true,"lossesTolerated":0,"advice":"start node 3 (10.0.0.3:7070) again, or replace it with a new node that has an empty data directory: `callboard serve --join 10.0.0.1:7072`. If a node will not return, remove it: `callboard cluster remove 3`","health":{"ready":true,"databaseAvailable":true,"problems":[{"reason":"NO_FAULT_TOLERANCE","blocking":false,"nodeId":0,"text":"losing one more voter would stop the cluster","advice":"start node 3 (10.0.0.3:7070) again, or replace it with a new node that has an empty data directory: `callboard serve --join 10.0.0.1:7072`. If a node will not return, remove it: `callboard cluster remove 3`"},{"reason":"NODE_UNAVAILABLE","blocking":false,"nodeId":3,"text":"node 3 (10.0.0.3:7070) is down","advice":""}]},"nodes":[{"nodeId":1,"state":"up","role":"voter","address":"10.0.0.1:7070","peerAddress":"10.0.0.1:7072","version":"0.1.0","timeZones":"2026f","shardsOwned":30,"shardsLeaving":0,"shardsArriving":2,"renewedAgoMs":120,"leaseRemainingMs":1880,"viewVersion":41},{"nodeId":2,"state":"up","role":"leader","address":"10.0.0.2:7070","peerAddress":"10.0.0.2:7072","version":"0.1.0","timeZones":"2026a","shardsOwned":34,"shardsLeaving":2,"shardsArriving":0,"renewedAgoMs":120,"leaseRemainingMs":1880,"viewVersion":41},{"nodeId":3,"state":"down","role":"voter","address":"10.0.0.3:7070","peerAddress":"10.0.0.3:7072","version":"0.1.0","timeZones":"2026f","shardsOwned":0,"shardsLeaving":0,"shardsArriving":0,"renewedAgoMs":null,"leaseRemainingMs":null,"viewVersion":0}]}
        "#);
    }
}
