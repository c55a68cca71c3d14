//! Describes the changes between two views as human-readable events.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use callboard_proto::control::v1::{ClusterEvent, ClusterEventKind as Kind};
use callboard_types::{ClusterView, NodeId, NodeState, NodeView};

/// Returns the events between two views: the leader first, then nodes by id, then shards.
pub(super) fn between(before: &ClusterView, after: &ClusterView) -> Vec<ClusterEvent> {
    let mut events = Vec::new();
    if before.leader != after.leader {
        let leader = after.leader.unwrap_or_default();
        let text = match after.leader {
            Some(leader) => format!("node {leader} is the leader as of term {}", after.term),
            None => "there is no leader: a majority of the nodes cannot reach each other, or an election is in progress"
                .into(),
        };
        events.push(event(Kind::LeaderChanged, leader, text));
    }
    let ids = before.nodes.iter().chain(&after.nodes).map(|node| node.id);
    for id in ids.collect::<BTreeSet<NodeId>>() {
        match (before.node_of(id), after.node_of(id)) {
            (None, Some(node)) => {
                let text = format!("node {id} joined at {}", node.address);
                events.push(event(Kind::NodeJoined, id, text));
                events.extend(changes(None, node));
            }
            (Some(_), None) => {
                events.push(event(Kind::NodeLeft, id, format!("node {id} was removed")));
            }
            (Some(before), Some(after)) => events.extend(changes(Some(before), after)),
            (None, None) => {}
        }
    }
    events.extend(moves(before, after));
    events
}

fn changes(before: Option<&NodeView>, after: &NodeView) -> Vec<ClusterEvent> {
    let id = after.id;
    let mut events = Vec::new();
    if before.map(|before| before.state) != Some(after.state) {
        let (kind, text) = match after.state {
            NodeState::Up => (Kind::NodeUp, format!("node {id} is up")),
            NodeState::Draining => (Kind::NodeDraining, format!("node {id} is draining")),
            NodeState::Down if before.is_none() => {
                (Kind::NodeDown, format!("node {id} has not started yet"))
            }
            NodeState::Down => (
                Kind::NodeDown,
                format!("node {id} is down: its lease expired, and its shards move to other nodes"),
            ),
        };
        events.push(event(kind, id, text));
    }
    if let Some(before) = before
        && (&before.address, &before.peer_address) != (&after.address, &after.peer_address)
    {
        let text = format!(
            "node {id} moved to address {}, peer address {}",
            after.address, after.peer_address
        );
        events.push(event(Kind::NodeMoved, id, text));
    }
    match (before.is_some_and(|before| before.voter), after.voter) {
        (false, true) => {
            events.push(event(Kind::VoterAdded, id, format!("node {id} became a voter")));
        }
        (true, false) => {
            events.push(event(Kind::VoterRemoved, id, format!("node {id} is no longer a voter")));
        }
        _ => {}
    }
    events
}

/// Returns one event per pair of nodes between which shards moved.
fn moves(before: &ClusterView, after: &ClusterView) -> Vec<ClusterEvent> {
    let mut moved: BTreeMap<(NodeId, NodeId), u32> = BTreeMap::new();
    for now in &after.types {
        let Some(was) = before.type_of(&now.system, &now.name) else {
            continue;
        };
        if !Arc::ptr_eq(was, now) {
            for (was, now) in was.shards.iter().zip(now.shards.iter()) {
                if was.node != now.node {
                    *moved.entry((was.node, now.node)).or_default() += 1;
                }
            }
        }
    }
    let texts = moved.into_iter().map(|((from, to), count)| {
        let shards = if count == 1 { "shard" } else { "shards" };
        event(
            Kind::ShardsMoved,
            to,
            format!("{count} {shards} moved from node {from} to node {to}"),
        )
    });
    texts.collect()
}

fn event(kind: Kind, node: NodeId, text: String) -> ClusterEvent {
    ClusterEvent { kind: kind.into(), node_id: node.0, text }
}
