//! Tests the transfer of the leadership.

use callboard_types::{NodeId, Tick};

use super::{
    fixture::{Node, TIMEOUT, cluster, leader_index, long_timeouts, measured},
    lossy::lose_transfers,
};
use crate::transfer::transfer_leadership;

/// Starts three nodes that elect a leader only through a transfer. The leader comes first, and the highest id last.
fn without_elections() -> Vec<Node> {
    let mut nodes = cluster(3, long_timeouts);
    let leader = nodes.remove(leader_index(&nodes));
    nodes.insert(0, leader);
    nodes.iter().for_each(|node| node.handle.proposer.raft.runtime_config().elect(false));
    nodes
}

#[test]
fn any_node_can_transfer_the_leadership() {
    let nodes = cluster(3, long_timeouts);
    let leader = nodes[leader_index(&nodes)].id();
    let follower = nodes.iter().find(|node| node.id() != leader).expect("others follow");
    let since = Tick::now();
    let moved = follower.run(follower.handle.transfer_leader(follower.id()));
    measured(&format!("the leadership moved in {} us", Tick::now().micros_since(since)));
    assert_eq!(moved.map(|(leader, _)| leader), Ok(follower.id()));
    let moved = follower
        .run(follower.handle.transfer_leader(NodeId::ZERO))
        .expect("transferred to any voter");
    assert_ne!(moved.0, follower.id());
    let error = follower.run(follower.handle.transfer_leader(NodeId(9))).expect_err("nobody");
    assert!(error.message.contains("cluster status"), "{error}");
}

#[test]
fn a_lost_transfer_is_retried_when_another_voter_wins_the_election() {
    let nodes = cluster(3, long_timeouts);
    let first = leader_index(&nodes);
    let [leader, target, other] = [0, 1, 2].map(|offset| &nodes[(first + offset) % 3]);
    let mut lost = lose_transfers(target.peer_address);
    // Force `other` to win. Otherwise the target could win by chance.
    let elect_other = async {
        tokio::time::timeout(TIMEOUT, lost.changed()).await.expect("it was sent").expect("open");
        transfer_leadership(&leader.handle.proposer, other.id().0).await.expect("it still leads");
        let mut view = target.handle.view();
        let elected = view.wait_for(|view| view.leader == Some(other.id()));
        tokio::time::timeout(TIMEOUT, elected).await.expect("it was elected").expect("open");
        drop(lost);
    };
    let transfer = leader.handle.transfer_leader(target.id());
    let (moved, ()) = leader.run(async { tokio::join!(transfer, elect_other) });
    assert_eq!(moved.map(|(leader, _)| leader), Ok(target.id()));
}

#[test]
fn a_lost_transfer_does_not_wait_for_an_election_timeout() {
    let nodes = without_elections();
    let leader = &nodes[0];
    let target = &nodes[1];
    let mut lost = lose_transfers(target.peer_address);
    leader.run(async {
        transfer_leadership(&leader.handle.proposer, target.id().0).await.expect("it leads");
        tokio::time::timeout(TIMEOUT, lost.changed()).await.expect("it was sent").expect("open");
    });
    drop(lost);
    leader.view("the target leads", |view| view.leader == Some(target.id()));
}

#[test]
fn a_voter_that_has_just_failed_is_not_the_successor() {
    let mut nodes = without_elections();
    nodes[2].kill();
    let refused =
        nodes[1].run(nodes[1].handle.transfer_leader(nodes[2].id())).expect_err("it is dead");
    assert!(refused.message.contains("does not respond"), "{refused}");
    let moved = nodes[0].run(nodes[0].handle.transfer_leader(NodeId::ZERO));
    assert_eq!(moved.map(|(leader, _)| leader), Ok(nodes[1].id()));
}
