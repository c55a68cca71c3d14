//! Tests the topology updates that hosts receive, and the host availability that nodes report to the cluster.

use callboard_data_plane::ports::Hosting;
use callboard_proto::{
    host::v1::{Topology, node_frame},
    types::v1::Durability,
};
use callboard_tests::{
    local::{ScriptedHost, host::definition},
    mesh::Mesh,
};
use callboard_types::NodeState;

/// Waits for a `Topology` frame that lists exactly these nodes. Other frames are skipped, because an update may be sent
/// twice.
async fn topology(host: &mut ScriptedHost, expected: &[u64]) -> Topology {
    loop {
        let topology = host.topology().await;
        if topology.nodes.iter().map(|node| node.node_id).eq(expected.iter().copied()) {
            return topology;
        }
    }
}

#[tokio::test]
async fn hosts_receive_the_topology_whenever_it_changes() {
    let mesh = Mesh::start(3).await;
    let mut host = mesh.host_unready(1).await;
    let named: Vec<u64> = host.session.welcome.nodes.iter().map(|node| node.node_id).collect();
    assert_eq!((named, host.session.welcome.node_id), (vec![1, 2, 3], 1));
    mesh.script().set_state(2, NodeState::Down);
    let without = topology(&mut host, &[1, 3]).await;
    // A draining node still needs hosts for its remaining actors, so it stays in the topology.
    mesh.script().set_state(3, NodeState::Draining);
    mesh.script().set_state(2, NodeState::Up);
    let with = topology(&mut host, &[1, 2, 3]).await;
    assert!(with.view_version > without.view_version);
}

#[tokio::test]
async fn a_node_reports_whether_its_last_host_will_return() {
    let mesh = Mesh::start(1).await;
    let short = mesh.host(1, definition("Restarted", Durability::Volatile, &["run"])).await;
    mesh.script().hosting(1, "Restarted", Hosting::Some).await;
    short.drain().await;
    drop(short);
    mesh.script().hosting(1, "Restarted", Hosting::None).await;
    let mut last = mesh.host(1, definition("Retired", Durability::Volatile, &["run"])).await;
    last.drain_permanently().await;
    assert!(matches!(last.next().await, Some(node_frame::Frame::Drained(_))));
    drop(last);
    mesh.script().hosting(1, "Retired", Hosting::NoneForGood).await;
}
