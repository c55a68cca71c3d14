//! Who may serve, and who takes over. Times are the defaults, with room for a busy machine where a figure is only
//! measured.

use std::sync::Arc;

use bytes::Bytes;
use callboard_types::{ErrorKind, NodeId, NodeState, Retry, Tick};

use super::fixture::{Node, cluster, counter, leading, measured};

/// Lets Counter live on the nodes.
fn host(nodes: &[&Node]) {
    for node in nodes {
        let types = vec![(Arc::from("default"), Arc::from("Counter"))];
        node.run(node.handle.set_hosted(types, true));
        node.run(node.handle.register_types("default", vec![counter()], Bytes::new()))
            .expect("registered");
    }
}

/// Milliseconds until the node sees every shard of Counter owned by others than `gone`.
fn taken_over(node: &Node, gone: NodeId, since: Tick) -> u64 {
    node.view("every shard elsewhere", |view| {
        let counter = view.type_of("default", "Counter").expect("registered");
        counter.shards.iter().all(|owner| owner.node != gone)
    });
    Tick::now().micros_since(since) / 1_000
}

#[test]
fn a_killed_followers_shards_are_elsewhere_within_its_lease_and_a_second_and_not_before() {
    // A machine that stalls makes one attempt late; a design that waits too long makes all of them so.
    let mut attempts = (0..3).map(|_| lose_a_follower());
    assert!(attempts.any(|took| (1_800..=3_000).contains(&took)), "see what was measured");
}

/// Milliseconds until the shards are elsewhere.
fn lose_a_follower() -> u64 {
    let mut nodes = cluster(3, |_| {});
    let leader = leading(&nodes);
    let gone = (leader + 1) % 3;
    let stays = (leader + 2) % 3;
    host(&[&nodes[gone], &nodes[stays]]);
    let (gone_id, lease) = (nodes[gone].id(), nodes[gone].handle.lease());
    let since = Tick::now();
    nodes[gone].kill();
    let took = taken_over(&nodes[stays], gone_id, since);
    assert!(!lease.holds_at(Tick::now()), "nobody takes over while the owner may serve");
    measured(&format!("a killed follower's shards were taken over after {took} ms"));

    nodes[gone].restart();
    nodes[gone].until_lease(true);
    nodes[stays].view("it is back", |view| {
        view.node_of(gone_id).is_some_and(|node| node.state == NodeState::Up)
    });
    took
}

#[test]
fn a_killed_leaders_shards_are_elsewhere_within_election_lease_margin_and_a_second() {
    // A machine that stalls makes one attempt late; a design that waits too long makes all of them so.
    let mut attempts = (0..3).map(|_| lose_the_leader());
    let in_time = |(elected, took, held): (u64, u64, bool)| {
        elected < 2_000 && took <= 600 * 2 + 2_000 + 200 + 1_000 && held
    };
    assert!(attempts.any(in_time), "see what was measured");
}

/// Milliseconds until another leads and until the shards are elsewhere, and whether a third node's lease outlived that.
fn lose_the_leader() -> (u64, u64, bool) {
    let mut nodes = cluster(3, |_| {});
    let leader = leading(&nodes);
    let stays = (leader + 1) % 3;
    host(&[&nodes[leader], &nodes[stays]]);
    let gone = nodes[leader].id();
    let since = Tick::now();
    nodes[leader].kill();
    nodes[stays].view("another leader", |view| view.leader.is_some_and(|leader| leader != gone));
    let elected = Tick::now().micros_since(since) / 1_000;
    let took = taken_over(&nodes[stays], gone, since);
    measured(&format!(
        "a new leader after {elected} ms, the old one's shards taken over after {took} ms"
    ));
    let other = (leader + 2) % 3;
    (elected, took, nodes[other].handle.lease().holds_at(Tick::now()))
}

#[test]
fn a_minority_stops_serving_says_why_and_recovers() {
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
    let (before, after) = (
        before.type_of("default", "Counter").expect("registered"),
        after.type_of("default", "Counter").expect("still registered"),
    );
    assert_eq!(after.definition, before.definition);
    let risen = before.shards.iter().zip(after.shards.iter()).all(|(b, a)| a.epoch > b.epoch);
    assert!(risen, "nothing of the earlier life can commit");
}
