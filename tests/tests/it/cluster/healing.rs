//! Tests that a cluster repairs itself after losing a node, or reports what the operator must do.

use std::time::Duration;

use callboard_tests::local::caller::call;
use callboard_types::Tick;
use serde_json::Value;

use super::{
    Client, Fleet, Hosts, RECOVERY_TIMEOUT, Traffic,
    fleet::{self, admin},
};

/// Returns the ids of the voting nodes.
fn voters(status: &Value) -> Vec<u64> {
    let nodes = fleet::nodes(status);
    let voters = nodes.iter().filter(|node| node["role"] != "learner");
    voters.filter_map(|node| node["nodeId"].as_u64()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_disk_becomes_a_voter_again() {
    let mut fleet = Fleet::start(3).await;
    let _hosts = Hosts::start(&fleet.gateways()).await;
    let traffic = Traffic::start(&fleet.gateways(), 24, 6).await;
    traffic.until_served(100).await;
    let leader = fleet.leader().await;
    let lost = (leader + 1) % 3;
    let former = fleet.number(lost);
    fleet.kill(lost);
    fleet.member(lost).delete_data();

    // The quorum needs both remaining voters. The cluster status, `/readyz` and the metrics must all report this risk.
    let at_risk = |status: &Value| status["lossesTolerated"] == 0;
    let status = fleet.until(RECOVERY_TIMEOUT, "no further loss is tolerated", at_risk).await;
    let advice = status["advice"].as_str().unwrap_or_default();
    assert!(advice.contains("callboard serve --join 127.0.0.1:"), "{status}");
    assert!(advice.contains(&format!("start node {former} ")), "{status}");
    let at = fleet.member(leader).admin().to_owned();
    let warns = || {
        let ready = admin(&at, "/readyz");
        ready.starts_with("HTTP/1.1 200")
            && ready.contains("losing one more voter would stop the cluster")
            && admin(&at, "/metrics").contains("callboard_control_losses_tolerated 0")
    };
    fleet::eventually("it still serves, and warns", warns).await;

    fleet.start_again(lost).await;
    let successor = fleet.number(lost);
    assert_ne!(successor, former, "a voter that lost its Raft state must get a new id");
    let voted = Tick::now();
    fleet
        .until(RECOVERY_TIMEOUT, "the new node votes instead of the old one", |status| {
            let voters = voters(status);
            voters.len() == 3 && voters.contains(&successor) && status["lossesTolerated"] == 1
        })
        .await;
    let waited = Tick::now().micros_since(voted) / 1_000;
    eprintln!("measured: the new node voted {waited} ms after it served");

    let next = (0..3).find(|at| *at != lost && *at != leader).expect("the third one");
    fleet.kill(next);
    traffic.until_every_caller_is_served().await;
    fleet
        .until(2 * RECOVERY_TIMEOUT, "the lost node is forgotten", |status| {
            fleet::nodes(status).iter().all(|node| node["nodeId"] != former)
        })
        .await;
    traffic.end().await.check();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_quorum_stops_quickly_and_releases_its_callers() {
    let mut fleet = Fleet::start(3).await;
    let _hosts = Hosts::start(&fleet.gateways()).await;
    let traffic = Traffic::start(&fleet.gateways(), 24, 6).await;
    traffic.until_served(100).await;
    drop(traffic);
    fleet.kill(0);
    fleet.kill(1);
    fleet.until_at(2, "its lease has expired", |status| status["leaseHeld"] == false).await;
    let client = Client::new(&fleet.gateways()[2..]);
    let waiting = tokio::spawn(async move {
        let calls = (0..24).map(|key| {
            let client = client.clone();
            async move { client.invoke_once(call("Counter", &format!("k{key}"), "add", "1")).await }
        });
        futures::future::join_all(calls).await
    });
    let begun = Tick::now();
    let code = tokio::task::block_in_place(|| fleet.member(2).end("-TERM"));
    let took = Duration::from_micros(Tick::now().micros_since(begun));
    eprintln!("measured: a node without a quorum ended after {took:?}");
    assert_eq!(code, Some(0), "{}", fleet.member(2).log());
    // Without a quorum, the node must not wait for a drain. The limit here is a third of the drain timeout. On an idle
    // machine, this shutdown takes about a second.
    assert!(took < Duration::from_secs(7), "{took:?}");
    let answers = tokio::time::timeout(Duration::from_secs(7), waiting).await;
    assert_eq!(answers.expect("no caller hangs").expect("no panic").len(), 24);
}
