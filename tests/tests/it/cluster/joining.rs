//! Tests which nodes a cluster admits and which it rejects.

use callboard_tests::postgres::Postgres;

use super::{
    Fleet, RECOVERY_TIMEOUT,
    fleet::{self, Member, SECRET},
};

/// Returns the settings for a node that joins through `peer`.
fn joining<'a>(peer: &'a str, secret: &'a str, store: &'a str) -> [(&'a str, &'a str); 3] {
    [("cluster.peers", peer), ("cluster.secret", secret), ("store.url", store)]
}

#[test]
fn a_cluster_on_sqlite_is_rejected_with_advice() {
    let peer = fleet::free_address();
    let settings = [("cluster.peers", peer.as_str()), ("cluster.secret", SECRET)];
    for store in ["", "sqlite:elsewhere"] {
        let output = Member::new().fails(&[&settings[..], &[("store.url", store)]].concat());
        assert_eq!(output.status.code(), Some(2));
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(text.contains("SQLite cannot be shared") && text.contains("postgres://"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fourth_node_joins_through_any_member_and_gets_its_share() {
    let mut fleet = Fleet::start(3).await;
    let _hosts = super::Hosts::start(&fleet.gateways()).await;
    let peer = fleet.member(1).peer().to_owned();
    let mut fourth = Member::new();
    let store = fleet.store().to_owned();
    fourth.spawn(&joining(&peer, SECRET, &store));
    tokio::task::block_in_place(|| fourth.wait_until_ready());
    let _more = super::Hosts::start(&[fourth.gateway().to_owned()]).await;
    fleet::callboard(fourth.gateway(), &["cluster", "rebalance"]);
    fleet
        .until(RECOVERY_TIMEOUT, "four nodes share the shards", |status| {
            let nodes = fleet::nodes(status);
            nodes.len() == 4 && nodes.iter().all(|node| node["shardsOwned"] == 16)
        })
        .await;
    assert_eq!(fourth.end("-TERM"), Some(0), "{}", fourth.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_the_wrong_secret_or_database_cannot_join() {
    let mut fleet = Fleet::start(3).await;
    let peer = fleet.member(0).peer().to_owned();
    let store = fleet.store().to_owned();

    // Peers with a matching secret could still appear, so the node keeps waiting and logs the reason.
    let mut stranger = Member::new();
    let secret = "a secret of another cluster altogether";
    stranger.spawn(&joining(&peer, secret, &store));
    let seen = || stranger.log().contains("cluster.secret");
    let begun = callboard_types::Tick::now();
    while !seen() {
        let waited = callboard_types::Tick::now().micros_since(begun);
        assert!(waited < 60_000_000, "the reason was never logged:\n{}", stranger.log());
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    assert!(!stranger.log().contains(secret));
    stranger.end("-KILL");

    let database = tokio::task::spawn_blocking(|| Postgres::shared().database());
    let database = database.await.expect("a database");
    let output = Member::new().fails(&joining(&peer, SECRET, &database));
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("does not have that cluster's id"), "{text}");

    let other = Fleet::start(1).await;
    let output = Member::new().fails(&joining(&peer, SECRET, other.store()));
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("the database belongs to cluster"), "{text}");

    // As members, the rejected nodes would have become voters that never vote.
    let status = fleet.until(RECOVERY_TIMEOUT, "it answers", |_| true).await;
    assert_eq!(fleet::nodes(&status).len(), 3, "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_node_is_rejected_and_the_original_keeps_serving() {
    let mut fleet = Fleet::start(3).await;
    let number = fleet.number(2);
    fleet.terminate(2);
    // Copy the node's control plane data, as cloning its machine would.
    let copy = Member::new();
    let from = fleet.member(2).data().join("control");
    crate::node::succeeds(std::process::Command::new("cp").arg("-a").arg(from).arg(copy.data()));
    fleet.start_again(2).await;
    fleet
        .until(RECOVERY_TIMEOUT, "the node is back", |status| {
            fleet::node(status, number)["state"] == "up"
        })
        .await;
    let settings = fleet.settings();
    let settings: Vec<_> = settings.iter().map(|(key, value)| (*key, value.as_str())).collect();
    let output = tokio::task::block_in_place(|| copy.fails(&settings));
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("old copy"), "{text}");
    fleet
        .until_at(2, "the node serves", |status| {
            fleet::node(status, number)["state"] == "up" && status["leaseHeld"] == true
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_secret_is_logged_on_both_sides_with_advice_and_a_rate_limit() {
    let mut fleet = Fleet::start(3).await;
    fleet.terminate(2);
    let mut settings = fleet.settings();
    settings.retain(|(key, _)| *key != "cluster.secret");
    settings.push(("cluster.secret", "a secret that no other node knows".into()));
    let settings: Vec<_> = settings.iter().map(|(key, value)| (*key, value.as_str())).collect();
    fleet.member(2).spawn(&settings);
    let at = fleet.member(2).admin().to_owned();
    let peer = fleet.member(2).peer().to_owned();
    let attempts = || {
        let metrics = fleet::admin(&at, "/metrics");
        let refused =
            metrics.lines().filter(|line| line.starts_with("callboard_peer_dials_failed_total"));
        refused.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum::<u64>()
    };
    fleet::eventually("it tries often", || attempts() > 30).await;
    let secret_warnings = |log: &str| log.lines().filter(|line| line.contains("secret")).count();
    let log = fleet.member(2).log();
    assert!(log.contains("set cluster.secret (or cluster.secret_file) of this node"), "{log}");
    assert!(secret_warnings(&log) <= 2, "one line per peer: {log}");
    let number = fleet.number(2);
    let whose = format!(
        "set cluster.secret (or cluster.secret_file) of node {number} at {peer} to their secret"
    );
    let others = |fleet: &mut Fleet| [0, 1].map(|at| fleet.member(at).log());
    let begun = callboard_types::Tick::now();
    while !others(&mut fleet).iter().any(|log| log.contains(&whose)) {
        let waited = callboard_types::Tick::now().micros_since(begun);
        assert!(waited < 60_000_000, "no other node logged the advice: {:?}", others(&mut fleet));
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    let others = others(&mut fleet);
    assert!(others.iter().all(|log| secret_warnings(log) <= 1), "{others:?}");
    fleet.member(2).end("-KILL");
}
