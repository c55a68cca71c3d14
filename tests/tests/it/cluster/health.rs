//! Tests that `cluster status`, `/readyz` and the metrics give the same, true account of a cluster.

use callboard_tests::postgres::Postgres;
use serde_json::Value;

use super::{
    Fleet, RECOVERY_TIMEOUT,
    fleet::{self, Member, SECRET, admin, problems},
};
use crate::data::Operator;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_node_reports_a_database_outage_everywhere_and_stays_alive() {
    let server = tokio::task::block_in_place(Postgres::start);
    let mut fleet = Fleet::stopped_on(1, server.database()).started().await;
    let at = fleet.member(0).admin().to_owned();
    let operator = Operator::at(&fleet.gateways()[0]);
    server.halt();
    fleet::eventually("it is not ready", || admin(&at, "/readyz").starts_with("HTTP/1.1 503"))
        .await;
    let status = operator.json("cluster status").await;
    assert_eq!(problems(&status), ["DATABASE_UNAVAILABLE"], "{status}");
    assert_eq!(status["health"]["databaseAvailable"], false);
    let text = operator.ok("cluster status").await;
    assert!(text.contains("not ready") && text.contains("cannot be written"), "{text}");
    let metrics = admin(&at, "/metrics");
    let problem = r#"callboard_health_problems{reason="DATABASE_UNAVAILABLE"} 1"#;
    for line in ["callboard_ready 0", "callboard_store_up 0", problem] {
        assert!(metrics.contains(&format!("\n{line}\n")), "{line}: {metrics}");
    }
    operator.fails("health", 4, &["NOT_SERVING"]).await;
    assert!(admin(&at, "/healthz").starts_with("HTTP/1.1 200"));
    operator.ok("health --service liveness").await;

    server.restart();
    let is_well = |status: &Value| problems(status).is_empty();
    fleet.until(RECOVERY_TIMEOUT, "the outage has ended, and is no restore", is_well).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_is_reported_as_lost_only_when_it_is_and_no_advice_destroys_data() {
    let mut fleet = Fleet::start(3).await;
    let frozen = fleet.leader().await;
    let survivor = (frozen + 1) % 3;
    let is_harmless = |status: &Value| {
        let text = status.to_string();
        assert!(!text.contains("empty all") && !text.contains("cluster recover"), "{text}");
        true
    };
    fleet.member(frozen).signal("-STOP");
    let settled = |status: &Value| {
        is_harmless(status) && problems(status) == ["NO_FAULT_TOLERANCE", "NODE_UNAVAILABLE"]
    };
    fleet.until_at(survivor, "only the frozen node is reported", settled).await;
    fleet.kill((frozen + 2) % 3);
    let lost = |status: &Value| is_harmless(status) && problems(status).contains(&"NO_MAJORITY");
    fleet.until_at(survivor, "the majority is reported as lost", lost).await;
    let at = fleet.member(survivor).admin().to_owned();
    let agrees = || admin(&at, "/readyz").contains("1 of 3 voters respond");
    fleet::eventually("/readyz says the same", agrees).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_on_another_clusters_database_names_that_cluster() {
    let fleet = Fleet::start(1).await;
    let status = fleet.until(RECOVERY_TIMEOUT, "it answers", |_| true).await;
    let cause =
        format!("the database belongs to cluster {}", status["clusterId"].as_str().expect("an id"));
    let mut twin = Member::new();
    let peer = twin.peer().to_owned();
    twin.spawn(&[
        ("cluster.peers", &peer),
        ("cluster.bootstrap_expect", "1"),
        ("cluster.secret", SECRET),
        ("store.url", fleet.store()),
    ]);
    fleet::eventually("it names the cause", || admin(twin.admin(), "/readyz").contains(&cause))
        .await;
    let text = admin(twin.admin(), "/readyz");
    assert!(text.contains("use an empty database") && !text.contains("recover"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_commands_print_json_and_fail_on_an_unknown_node() {
    let fleet = Fleet::start(3).await;
    let operator = Operator::at(&fleet.gateways()[0]);
    for verb in ["drain", "undrain", "remove", "transfer-leader"] {
        for node in ["33", "shop-7"] {
            operator.fails(&format!("cluster {verb} {node}"), 3, &["choose one of"]).await;
        }
    }
    let node = fleet.number(2);
    for verb in ["drain", "undrain", "transfer-leader", "remove"] {
        let change = operator.json(&format!("cluster {verb} {node}")).await;
        assert!(change["action"] == verb && change["nodeId"] == node, "{change}");
    }
    fleet.until_at(0, "it has a leader", |status| status["leaderAnswered"] == true).await;
    assert_eq!(operator.json("cluster rebalance").await["shardsMoving"], 0);
    assert!(operator.json("cluster snapshot").await["logIndex"].as_u64() > Some(0));
    let backup = operator.json("backup --full backup").await;
    assert_eq!(backup["bytes"], operator.path("backup").metadata().expect("written").len());
    let cluster = operator.json("cluster status").await["clusterId"].clone();
    let restored = operator.json("restore backup --data new").await;
    assert!(
        restored["formerClusterId"] == cluster && restored["clusterId"] != cluster,
        "{restored}"
    );
}
