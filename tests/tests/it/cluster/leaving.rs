//! Tests that nodes leave a cluster permanently, and join it again on their old data directories.

use std::process::Command;

use serde_json::Value;

use super::{Fleet, Hosts, RECOVERY_TIMEOUT, Traffic, callboard, fleet};
use crate::node;

/// The settings of a rejoining node. `bootstrap_expect` would allow it to create a new cluster.
const REJOIN: [(&str, &str); 2] =
    [("cluster.rejoin_after_removal", "true"), ("cluster.bootstrap_expect", "1")];

/// Waits until the cluster serves with exactly this many nodes and voters.
async fn until_size(fleet: &Fleet, size: usize, voters: usize) -> Value {
    let has_size = |status: &Value| {
        let nodes = fleet::nodes(status);
        status["leaseHeld"] == true
            && nodes.len() == size
            && nodes.iter().all(|node| node["state"] == "up")
            && nodes.iter().filter(|node| node["role"] != "learner").count() == voters
    };
    fleet.until(RECOVERY_TIMEOUT, &format!("{voters} of {size} nodes vote"), has_size).await
}

/// Runs `cluster remove`, which must fail, and returns its error output.
fn refused_removal(gateway: &str, node: &str) -> String {
    let mut command = Command::new(node::callboard());
    let output = command.args(["--server", gateway, "cluster", "remove", node]).output();
    let output = output.expect("the binary runs");
    assert!(!output.status.success(), "{node} was removed");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_shrinks_from_five_nodes_to_one_and_grows_again_under_load() {
    let mut fleet = Fleet::start(5).await;
    let at = fleet.gateways();
    let _hosts = Hosts::start(&at).await;
    let traffic = Traffic::start(&at, 24, 2).await;
    let cluster = until_size(&fleet, 5, 5).await["clusterId"].clone();

    // A stopped voter.
    fleet.terminate(4);
    callboard(&at[0], &["cluster", "remove", fleet.member(4).peer()]);
    until_size(&fleet, 4, 4).await;

    // A running leader.
    callboard(&at[3], &["cluster", "transfer-leader", "self"]);
    callboard(&at[0], &["cluster", "remove", &at[3]]);
    assert_eq!(fleet.member(3).exit_code(), Some(0));
    until_size(&fleet, 3, 3).await;

    // Without the second node, the first and the stopped third would have no majority.
    fleet.terminate(2);
    assert!(refused_removal(&at[0], &at[1]).contains("majority"));
    let number = fleet.number(2);
    fleet.start_with(2, &[REJOIN[0], ("cluster.leave_on_stop", "true")]);
    assert_eq!(fleet.number(2), number, "a member keeps its id");
    fleet.terminate(2);
    until_size(&fleet, 2, 2).await;

    // The leader of two voters.
    callboard(&at[1], &["cluster", "transfer-leader", "self"]);
    callboard(&at[1], &["cluster", "leave"]);
    assert_eq!(fleet.member(1).exit_code(), Some(0));
    until_size(&fleet, 1, 1).await;
    assert!(refused_removal(&at[0], "self").contains("last node"));

    // The only voter, next to a learner.
    fleet.start_with(4, &REJOIN);
    until_size(&fleet, 2, 1).await;
    callboard(&at[4], &["cluster", "remove", &at[0]]);
    assert_eq!(fleet.member(0).exit_code(), Some(0));
    until_size(&fleet, 1, 1).await;

    fleet.start_with(0, &REJOIN);
    fleet.start_with(2, &REJOIN);
    assert_eq!(until_size(&fleet, 3, 3).await["clusterId"], cluster);
    assert_eq!([4, 0, 2].map(|at| fleet.number(at)), [6, 7, 8]);

    // A second removal replaces the archive of the first.
    fleet.terminate(2);
    callboard(&at[4], &["cluster", "remove", "8"]);
    fleet.start_with(2, &REJOIN);
    let archive = fleet.member(2).data().join("control.removed/identity.json");
    assert!(std::fs::read_to_string(archive).expect("archived").contains("\"node_id\": 8"));
    traffic.until_every_caller_is_served().await;
    traffic.end().await.check();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_found_by_its_name_and_an_ambiguous_address_lists_the_candidates() {
    let mut fleet = Fleet::start(3).await;
    let at = fleet.gateways();
    fleet.terminate(2);
    fleet.start_with(2, &[("listen.advertise", "shop-2.shop.test:7070")]);
    let number = fleet.number(2);
    fleet.until_at(0, "it has a name", |it| fleet::node(it, number)["name"] == "shop-2").await;
    for (verb, name, state) in
        [("drain", " Shop-2", "draining"), ("undrain", "https://shop-2.shop.test:7070/", "up")]
    {
        callboard(&at[0], &["cluster", verb, name]);
        fleet.until_at(0, state, |it| fleet::node(it, number)["state"] == state).await;
    }
    for (name, cause) in [("127.0.0.1", "matches several nodes"), ("shop", "no node has")] {
        let error = refused_removal(&at[0], name);
        assert!([cause, &at[1], "shop-2"].iter().all(|part| error.contains(part)), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_whose_nodes_all_leave_at_once_starts_again() {
    let settings = [REJOIN[0], ("cluster.leave_on_stop", "true")];
    let mut fleet = Fleet::start(3).await;
    (0..3).for_each(|at| fleet.kill(at));
    fleet.start_all_with(&settings);
    let cluster = until_size(&fleet, 3, 3).await["clusterId"].clone();
    (0..3).for_each(|at| fleet.member(at).signal("-TERM"));
    (0..3).for_each(|at| assert_eq!(fleet.member(at).exit_code(), Some(0)));
    fleet.start_all_with(&settings);
    assert_eq!(until_size(&fleet, 3, 3).await["clusterId"], cluster);
}
