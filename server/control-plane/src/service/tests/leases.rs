//! Leases and takeovers on real nodes, with the default timings. `lease/tests.rs` checks the exact times.

use std::sync::Arc;

use bytes::Bytes;
use callboard_types::{ClusterView, ErrorKind, NodeId, NodeState, Retry, Tick};

use super::{
    fixture::{Node, cluster, counter, leader_index, measured},
    stopwatch::Stopwatch,
};

/// Registers Counter on the nodes and marks it as hosted there.
fn host(nodes: &[&Node]) {
    for node in nodes {
        let types = vec![(Arc::from("default"), Arc::from("Counter"))];
        node.run(node.handle.set_hosted(types, true));
        node.run(node.handle.register_types("default", vec![counter()], Bytes::new()))
            .expect("registered");
    }
}

/// Returns true if no shard of Counter is owned by `gone`.
fn is_taken_over(view: &ClusterView, gone: NodeId) -> bool {
    let counter = view.type_of("default", "Counter").expect("registered");
    counter.shards.iter().all(|owner| owner.node != gone)
}

/// Hosts Counter on two nodes, and waits until both own shards and none is moving.
fn share(owner: &Node, other: &Node) {
    host(&[owner, other]);
    other.view("shards at rest on both nodes", |view| {
        let counter = view.type_of("default", "Counter").expect("registered");
        let is_shared = [owner, other].iter().all(|node| !is_taken_over(view, node.id()));
        is_shared && counter.shards.iter().all(|shard| !shard.is_moving())
    });
}

#[test]
fn a_killed_followers_shards_are_elsewhere_within_its_lease_and_a_second_and_not_before() {
    let mut nodes = cluster(3, |_| {});
    let leader = leader_index(&nodes);
    let gone = (leader + 1) % 3;
    let stays = (leader + 2) % 3;
    share(&nodes[gone], &nodes[stays]);
    nodes[gone].until_lease(true);
    let gone_id = nodes[gone].id();
    let lease = nodes[gone].handle.lease();
    let mut stopwatch = Stopwatch::start();
    nodes[gone].kill();
    let took = stopwatch.until(&nodes[stays], "a takeover", |view| is_taken_over(view, gone_id));
    assert!(!lease.is_valid_at(Tick::now()), "no takeover while the owner's lease is valid");
    measured(&format!("a killed follower's shards were taken over after {took} ms"));
    assert!(took <= 2_000 + 1_000, "the takeover took {took} ms");

    nodes[gone].restart();
    nodes[gone].until_lease(true);
    nodes[stays].view("it is back", |view| is_up(view, gone_id));
}

#[test]
fn a_killed_leaders_shards_are_elsewhere_within_election_lease_margin_and_a_second() {
    let mut nodes = cluster(3, |_| {});
    let leader = leader_index(&nodes);
    let stays = (leader + 1) % 3;
    let third = (leader + 2) % 3;
    share(&nodes[leader], &nodes[stays]);
    let gone = nodes[leader].id();
    let mut stopwatch = Stopwatch::start();
    nodes[leader].kill();
    let elected = stopwatch.until(&nodes[stays], "another leader", |view| {
        view.leader.is_some_and(|leader| leader != gone)
    });
    let took = stopwatch.until(&nodes[stays], "a takeover", |view| is_taken_over(view, gone));
    measured(&format!(
        "a new leader after {elected} ms, the old one's shards taken over after {took} ms"
    ));
    assert!(elected < 2_000, "the election took {elected} ms");
    assert!(took <= 600 * 2 + 2_000 + 200 + 1_000, "the takeover took {took} ms");
    // The new leader restarted all leases at the same moment, and the old leader's lease has now expired. If the third
    // node is still up, it must therefore have renewed its lease.
    assert!(is_up(&nodes[stays].handle.view().borrow(), nodes[third].id()));
    nodes[third].until_lease(true);
}

fn is_up(view: &ClusterView, node: NodeId) -> bool {
    view.node_of(node).is_some_and(|node| node.state == NodeState::Up)
}

#[test]
fn a_minority_stops_serving_reports_why_and_recovers() {
    let mut nodes = cluster(3, |_| {});
    host(&[&nodes[0]]);
    let [_, second, third] = &mut nodes[..] else { panic!("three nodes") };
    second.kill();
    third.kill();
    nodes[0].until_lease(false);
    let error = nodes[0].run(nodes[0].handle.create_system("nobody-agrees"));
    let error = error.expect_err("no majority");
    assert_eq!((error.kind, error.kind.retry()), (ErrorKind::StoreUnavailable, Retry::SameId));
    assert!(error.message.contains("majority"), "{error}");

    nodes[1].restart();
    for node in &nodes[..2] {
        node.until_lease(true);
        node.run(node.handle.create_system("agreed")).expect("a majority is back");
    }
}

#[test]
fn all_nodes_killed_at_once_come_back_with_everything() {
    let mut nodes = cluster(3, |_| {});
    host(&[&nodes[1]]);
    let before = nodes[1].handle.view().borrow().clone();
    for node in &mut nodes {
        node.kill();
    }
    for node in &mut nodes {
        node.restart();
    }
    for node in &nodes {
        node.until_lease(true);
    }
    let after = nodes[1].handle.view().borrow().clone();
    let before = before.type_of("default", "Counter").expect("registered");
    let after = after.type_of("default", "Counter").expect("still registered");
    assert_eq!(after.definition, before.definition);
    let risen = before.shards.iter().zip(after.shards.iter()).all(|(b, a)| a.epoch > b.epoch);
    assert!(risen, "the earlier incarnation must be fenced");
}
