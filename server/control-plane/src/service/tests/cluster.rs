use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use callboard_types::NodeId;

use super::fixture::{Node, TIMEOUT, cluster, counter, long_timeouts};

/// Returns the nodes that own Counter's shards, according to the node's cluster view.
fn owners(node: &Node) -> BTreeSet<u64> {
    let view = node.view("Counter", |view| view.type_of("default", "Counter").is_some());
    let counter = view.type_of("default", "Counter").expect("waited for it");
    counter.shards.iter().map(|owner| owner.node.0).collect()
}

fn epochs(node: &Node) -> BTreeSet<u64> {
    let view = node.handle.view().borrow().clone();
    let counter = view.type_of("default", "Counter").expect("registered");
    counter.shards.iter().map(|owner| owner.epoch.0).collect()
}

fn has_system(node: &Node, name: &str) {
    node.view(name, |view| view.has_system(name));
}

#[test]
fn three_nodes_replicate_survive_a_leader_failure_and_let_it_rejoin() {
    let mut nodes = cluster(3, |_| {});

    // A host registers at a follower. The follower forwards the command to the leader, and returns once its own view
    // has the type.
    let register = nodes[2].handle.register_types("default", vec![counter()], Bytes::new());
    nodes[2].run(register).expect("registered through the leader");
    for node in &nodes {
        assert_eq!(owners(node), BTreeSet::from([3]), "the node with the host owns the shards");
    }
    let version = nodes[2].handle.view().borrow().version;
    assert_eq!(
        nodes[0].handle.view().borrow().version,
        version,
        "view versions are the same on every node"
    );

    nodes[1].stop();
    nodes[0]
        .run(nodes[0].handle.create_system("while-away"))
        .expect("committed by two of three nodes");
    nodes[1].restart();
    has_system(&nodes[1], "while-away");

    nodes[0].kill();
    for node in &nodes[1..] {
        node.view("another leader", |view| view.leader.is_some_and(|leader| leader != NodeId(1)));
    }
    nodes[1].run(nodes[1].handle.create_system("after")).expect("committed without the old leader");
    nodes[2].run(nodes[2].handle.create_system("after-too")).expect("from either node");

    nodes[0].restart();
    has_system(&nodes[0], "after-too");
    assert_eq!(owners(&nodes[0]), BTreeSet::from([3]));
}

#[test]
fn a_node_that_was_away_for_longer_than_the_log_comes_back_by_snapshot() {
    let mut nodes = cluster(3, |options| options.snapshot_entries = 50);
    nodes[2].kill();
    let leader = &nodes[0];
    let handle = nodes[0].handle.clone();
    leader.run(async {
        let names: Vec<String> = (0..600).map(|number| format!("s{number}")).collect();
        for created in
            futures::future::join_all(names.iter().map(|n| handle.create_system(n))).await
        {
            created.expect("created");
        }
        let purged = handle.proposer.raft.wait(Some(TIMEOUT));
        let purged = purged.metrics(|m| m.purged.is_some_and(|id| id.index > 100), "cut");
        purged.await.expect("the log is purged");
    });
    nodes[2].restart();
    has_system(&nodes[2], "s599");
    nodes[2].stop();
    nodes[2].restart();
    has_system(&nodes[2], "s599");
}

#[test]
fn a_node_that_cannot_win_does_not_unseat_the_leader() {
    let mut nodes = cluster(3, |_| {});
    nodes[0].kill();
    nodes[1].kill();
    let term = nodes[2].handle.view().borrow().term;
    // The remaining node gets no responses. Two seconds cover at least three election timeouts of at most 600 ms.
    nodes[2].run(async { tokio::time::sleep(Duration::from_secs(2)).await });
    let waited = nodes[2].handle.proposer.raft.metrics();
    let after = openraft::async_runtime::watch::WatchReceiver::borrow_watched(&waited).current_term;
    assert_eq!(after, term, "pre-votes do not raise the term");
    nodes[0].restart();
    nodes[0].view("a leader", |view| view.leader.is_some());
    nodes[0].run(nodes[0].handle.create_system("again")).expect("a majority is back");
    has_system(&nodes[2], "again");
}

#[test]
fn a_dead_peer_costs_a_few_attempts_a_second_and_no_spin() {
    let mut nodes = cluster(3, |_| {});
    nodes[2].kill();
    let listener = std::net::TcpListener::bind(nodes[2].peer_address).expect("its port is free");
    listener.set_nonblocking(true).expect("a flag");
    let attempts = nodes[0].run(async {
        let listener = tokio::net::TcpListener::from_std(listener).expect("registered");
        let mut attempts = 0;
        let counting = async {
            loop {
                drop(listener.accept().await);
                attempts += 1;
            }
        };
        tokio::time::timeout(Duration::from_secs(2), counting).await.expect_err("endless");
        attempts
    });
    assert!(attempts < 200, "{attempts} connections in two seconds");
}

#[test]
fn shards_spread_by_planned_moves_and_follow_the_hosts_after_the_grace_period() {
    let nodes = cluster(3, |options| {
        long_timeouts(options);
        options.host_grace = Duration::from_millis(300);
    });
    let hosted = |node: &Node, hosted| {
        let types = vec![(Arc::from("default"), Arc::from("Counter"))];
        node.run(node.handle.set_hosted(types, hosted));
    };
    for node in &nodes[..2] {
        hosted(node, true);
        node.run(node.handle.register_types("default", vec![counter()], Bytes::new()))
            .expect("registered");
    }
    let settled = |what: &str, shares: [usize; 3]| {
        nodes[2].view(what, |view| {
            let Some(counter) = view.type_of("default", "Counter") else { return false };
            let at =
                |id| counter.shards.iter().filter(|o| o.node.0 == id && !o.is_moving()).count();
            [1, 2, 3].map(at) == shares
        });
    };
    settled("an even spread over the nodes with hosts", [32, 32, 0]);
    assert_eq!(nodes[2].run(nodes[2].handle.rebalance()), Ok(0), "the shards are already balanced");
    // Check the node whose view was awaited, because the other nodes may lag slightly.
    assert_eq!(epochs(&nodes[2]), [1, 2].into(), "shards that did not move kept their epoch");

    hosted(&nodes[0], false);
    settled("every shard where the host is", [0, 64, 0]);
    hosted(&nodes[1], false);
    // No node has a host, so the shards must stay in place, even after the grace period.
    nodes[1].run(async { tokio::time::sleep(Duration::from_millis(900)).await });
    settled("the shards stay in place", [0, 64, 0]);
    hosted(&nodes[2], true);
    settled("the shards move to the node with a host", [0, 0, 64]);
}

#[test]
fn a_commit_reaches_every_view_without_waiting_for_a_timer() {
    // Make every timer longer than the test's timeout. The test then fails if a commit waits for a heartbeat or
    // renewal.
    let nodes = cluster(3, |options| {
        options.heartbeat = 10 * TIMEOUT;
        options.renewal = 10 * TIMEOUT;
        options.election = (30 * TIMEOUT, 40 * TIMEOUT);
        options.lease = 100 * TIMEOUT;
    });
    for (number, asked) in nodes.iter().cycle().take(12).enumerate() {
        let name = format!("system-{number}");
        asked.run(asked.handle.create_system(&name)).expect("committed");
        for node in &nodes {
            has_system(node, &name);
        }
    }
}
