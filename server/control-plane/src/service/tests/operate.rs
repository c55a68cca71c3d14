//! Tests operator requests, sent to any node of the cluster.

use std::sync::Arc;

use bytes::Bytes;
use callboard_proto::control::v1::{
    ClusterEventKind, GetClusterStatusRequest, NodeState as State, WatchClusterStatusRequest,
    cluster_service_server::ClusterService,
};
use callboard_types::{
    Epoch, ShardId, Tick,
    access::{Effect, Role, Rule},
};
use futures::StreamExt;

use super::fixture::{
    Node, TIMEOUT, cluster, counter, leader_index, long_timeouts, measured, prepare, start_together,
};
use crate::{
    Error, FirstStart,
    grpc::{cluster::Cluster, trusted},
    machine::{COMMAND_VERSIONS, command::AccessChange},
    recover,
};

#[test]
fn every_node_reports_the_status_with_leases_and_watchers_receive_events() {
    let mut nodes = cluster(3, |_| {});
    let status = nodes[2].run(async {
        let cluster = Cluster::new(nodes[2].handle.clone());
        let asking = async {
            loop {
                let answer = cluster.get_cluster_status(trusted(GetClusterStatusRequest {})).await;
                let status = answer.expect("answered").into_inner();
                let are_fresh = status
                    .nodes
                    .iter()
                    .all(|node| node.state() == State::Up && node.lease_remaining_ms > Some(1_000));
                if status.leader_answered && status.lease_held && are_fresh {
                    return status;
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, asking).await.expect("the leader reports fresh leases")
    });
    assert_eq!(status.cluster_version, COMMAND_VERSIONS.1);
    for node in &status.nodes {
        assert_eq!(node.version, env!("CARGO_PKG_VERSION"));
    }

    let cluster = Cluster::new(nodes[0].handle.clone());
    let mut watch = nodes[0].run(async {
        let watching = cluster.watch_cluster_status(trusted(WatchClusterStatusRequest {}));
        let mut watch = watching.await.expect("watching").into_inner();
        let first = watch.next().await.expect("a message").expect("well");
        assert!(first.events.is_empty() && first.status.is_some());
        watch
    });
    let fourth = Node::join(&nodes[1], |_| {});
    let mut seen = Vec::new();
    nodes[0].run(async {
        let receiving = async {
            while !seen.contains(&(ClusterEventKind::NodeUp, 4)) {
                let message = watch.next().await.expect("a message").expect("well");
                seen.extend(message.events.iter().map(|event| (event.kind(), event.node_id)));
            }
        };
        tokio::time::timeout(TIMEOUT, receiving).await.expect("heard");
    });
    assert!(seen.contains(&(ClusterEventKind::NodeJoined, 4)), "{seen:?}");
    drop(fourth);
    nodes[0].run(async {
        let receiving = async {
            while !seen.contains(&(ClusterEventKind::NodeDown, 4)) {
                let message = watch.next().await.expect("a message").expect("well");
                seen.extend(message.events.iter().map(|event| (event.kind(), event.node_id)));
            }
        };
        tokio::time::timeout(TIMEOUT, receiving).await.expect("heard");
    });
    nodes[2].stop();
}

#[test]
fn a_snapshot_is_taken_on_demand() {
    let node = Node::bootstrap(|_| {});
    node.run(node.handle.create_system("shop")).expect("created");
    let version = node.handle.view().borrow().version;
    let index = node.run(node.handle.take_snapshot()).expect("written");
    assert!(index >= version);
}

#[test]
fn a_lost_control_plane_comes_back_from_a_backup_above_every_stored_epoch() {
    let mut nodes = cluster(3, long_timeouts);
    let register = nodes[1].handle.register_types("default", vec![counter()], Bytes::new());
    nodes[1].run(register).expect("registered");
    nodes[1].run(nodes[1].handle.create_system("shop")).expect("created");
    let rule = Rule::parse(Effect::Allow, "group:ops", Role::Admin, [""; 4]).expect("a rule");
    let allowed = nodes[1].handle.change_access(vec![AccessChange::AddRule(rule.clone())]);
    nodes[1].run(allowed).expect("committed");
    let follower = nodes.iter().find(|node| !node.handle.is_leader()).expect("others follow");
    let backup: Arc<[u8]> = follower.run(follower.handle.backup()).expect("made").into();
    let lost = nodes[0].handle.view().borrow().cluster_id.clone();
    let info = recover::inspect(&backup).expect("whole");
    assert_eq!((info.cluster_id.as_str(), info.types), (lost.as_str(), 1));
    let mut damaged = backup.to_vec();
    damaged[40] ^= 1;
    assert!(matches!(recover::inspect(&damaged), Err(Error::Backup(_))));
    let mut survivor = nodes.pop().expect("three");
    survivor.kill();
    drop(nodes);

    let shard = |number| ShardId { system: "default".into(), actor_type: "Counter".into(), number };
    let successor = crate::recover::successor_id(&lost);
    assert_ne!(successor, lost);
    let recover = FirstStart::Recover {
        consistency: crate::recover::Consistency::Unknown,
        cluster_id: successor.clone(),
        backup: Some(backup),
        epochs: vec![(shard(0), Epoch(70)), (shard(1), Epoch(1))],
    };
    let recovered = start_together(vec![prepare(recover, |_| {})]);
    let view = recovered[0].handle.view().borrow().clone();
    assert_eq!(view.cluster_id, successor);
    assert!(view.has_system("shop"));
    let access = recovered[0].handle.access_rules().get();
    assert!(access.rules().any(|known| **known == rule), "access rules are restored");
    assert_eq!(view.nodes.len(), 1);
    let shards = &view.type_of("default", "Counter").expect("registered").shards;
    assert!(shards.iter().all(|owner| owner.node == recovered[0].id()));
    assert!(shards[0].epoch > Epoch(70) && shards[1].epoch > Epoch(1));
    recovered[0].until_lease(true);

    // New nodes join the recovered cluster as usual. A node of the lost cluster is not a member.
    let second = Node::join(&recovered[0], |_| {});
    second.until_lease(true);
    // Use the default timeouts, so that the old node starts an election as soon as a real node would.
    survivor.options.election = recovered[0].options.election;
    survivor.restart();
    recovered[0].run(recovered[0].handle.create_system("on-we-go")).expect("undisturbed");
    assert_eq!(recovered[0].handle.view().borrow().nodes.len(), 2);
}

#[test]
fn a_control_plane_without_a_backup_comes_back_empty_under_its_name() {
    let recover = |cluster_id: &str| FirstStart::Recover {
        consistency: crate::recover::Consistency::Unknown,
        cluster_id: cluster_id.into(),
        backup: None,
        epochs: vec![],
    };
    let mut nodes = start_together(vec![prepare(recover("a-lost-one"), |_| {})]);
    assert_eq!(nodes[0].handle.view().borrow().cluster_id, "a-lost-one");
    // Simulate the state store rejecting the first claim. The cluster must raise the epoch above the stored one.
    let register = nodes[0].handle.register_types("default", vec![counter()], Bytes::new());
    nodes[0].run(register).expect("registered");
    let shard = ShardId { system: "default".into(), actor_type: "Counter".into(), number: 3 };
    nodes[0].handle.epoch_too_low(vec![(shard, Epoch(41))]);
    nodes[0].view("an epoch above what is stored", |view| {
        view.type_of("default", "Counter").expect("registered").shards[3].epoch == Epoch(42)
    });
    nodes[0].stop();
    nodes[0].restart();
    assert_eq!(
        nodes[0].handle.view().borrow().cluster_id,
        "a-lost-one",
        "it is not recovered twice"
    );
}

#[test]
fn a_draining_node_hands_over_its_shards_and_the_leadership() {
    let nodes = cluster(3, long_timeouts);
    let leader = &nodes[leader_index(&nodes)];
    for node in &nodes {
        let types = vec![(Arc::from("default"), Arc::from("Counter"))];
        node.run(node.handle.set_hosted(types, true));
    }
    let register = leader.handle.register_types("default", vec![counter()], Bytes::new());
    leader.run(register).expect("registered");
    let since = Tick::now();
    assert!(leader.run(leader.handle.drain_self(TIMEOUT)), "it owns nothing");
    measured(&format!("drained in {} ms", Tick::now().micros_since(since) / 1_000));
    assert_eq!(leader.handle.shards_of(leader.id()), 0);
    let other = nodes.iter().find(|node| node.id() != leader.id()).expect("others");
    other.view("another leader", |view| view.leader.is_some_and(|now| now != leader.id()));
}

#[test]
fn a_lease_can_return_until_most_voters_are_gone() {
    let mut nodes = cluster(3, long_timeouts);
    let answers = |node: &Node| node.run(node.handle.can_renew_lease());
    let leader = leader_index(&nodes);
    let asking = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    nodes[leader].kill();
    assert!(
        answers(&nodes[asking]),
        "two of three nodes respond, although neither is the leader yet"
    );
    nodes[other].kill();
    assert!(!answers(&nodes[asking]));
}
