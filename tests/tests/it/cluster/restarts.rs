//! Tests how a restarted node responds before it has caught up with its cluster.

use std::{process::Command, time::Duration};

use callboard_tests::local::{Caller, caller::call};
use callboard_types::{ErrorKind, Retry};
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tonic::transport::Endpoint;

use super::{
    Fleet, Hosts, RECOVERY_TIMEOUT,
    fleet::{self, callboard},
};
use crate::demand;

const ADMIN: &str = "the-admin-key-of-the-restart-tests";

/// Starts a node without waiting for a majority. Returns a caller once the node's gateway responds.
async fn start_alone(fleet: &mut Fleet, at: usize, more: &[(&str, &str)]) -> Caller {
    let settings = fleet.settings();
    let settings: Vec<_> = settings.iter().map(|(key, value)| (*key, &**value)).collect();
    fleet.member(at).spawn(&[&settings, more].concat());
    let gateway = fleet.gateways()[at].clone();
    let answers = || {
        let mut whoami = Command::new(crate::node::callboard());
        whoami.args([
            "access",
            "whoami",
            "--timeout",
            "3s",
            "--token",
            ADMIN,
            "--server",
            &gateway,
        ]);
        whoami.output().expect("the binary runs").status.success()
    };
    fleet::eventually("the gateway answers", answers).await;
    let endpoint = Endpoint::from_shared(format!("http://{gateway}")).expect("a URI");
    Caller::new(endpoint.connect_lazy())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_stale_rules_neither_accepts_a_revoked_key_nor_rejects_a_new_one() {
    let mut fleet = Fleet::start(3).await;
    let gateways = fleet.gateways();
    let _hosts = Hosts::start(&gateways).await;
    let key = |at: usize, name: &str| {
        let made =
            callboard(&gateways[at], &["keys", "create", name, "--role", "viewer", "-o", "name"]);
        String::from_utf8_lossy(&made.stdout).trim().to_owned()
    };
    let revoked = key(2, "revoked");
    fleet.terminate(2);
    callboard(&gateways[0], &["keys", "revoke", "revoked"]);
    let new = key(0, "new");
    fleet.kill(0);
    fleet.kill(1);

    let caller =
        start_alone(&mut fleet, 2, &[("access.required", "true"), ("access.admin_key", ADMIN)])
            .await;
    let actor = call("Counter", "a", "add", "1").actor.expect("an actor");
    let read = async |token: &str| caller.clone().with_token(token).state(actor.clone()).await;
    for token in [&revoked, &new] {
        assert_eq!(read(token).await.expect_err("no answer yet").kind, ErrorKind::LeaseLost);
    }
    let mut page = TcpStream::connect(&fleet.gateways()[2]).await.expect("connected");
    let request = "GET /v1/channels/news HTTP/1.1\r\nhost: node\r\naccept: text/event-stream\r\nconnection: close\r\n\r\n";
    page.write_all(request.as_bytes()).await.expect("sent");
    let mut response = String::new();
    page.read_to_string(&mut response).await.expect("a response");
    let reconnects = response.starts_with("HTTP/1.1 200") && response.contains("LEASE_LOST");
    assert!(reconnects, "EventSource gives up at any other status: {response}");
    fleet.start_again(0).await;
    let current = tokio::time::timeout(RECOVERY_TIMEOUT, async {
        loop {
            match read(&revoked).await.expect_err("it is revoked").kind {
                ErrorKind::LeaseLost => tokio::time::sleep(Duration::from_millis(50)).await,
                kind => return kind,
            }
        }
    });
    assert_eq!(current.await.expect("the node catches up"), ErrorKind::Unauthenticated);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_majority_asks_for_retries_and_tolerates_no_loss() {
    let mut fleet = Fleet::start(3).await;
    let hosts = Hosts::start(&fleet.gateways()).await;
    drop(hosts);
    (0..3).for_each(|at| fleet.kill(at));
    let caller = start_alone(&mut fleet, 0, &[]).await;
    let mut retry = call("Counter", "a", "add", "1");
    (retry.age_ms, retry.timeout_ms) = (Some(2_000), 1_000);
    let error = caller.invoke(retry).await.expect_err("there is no majority");
    assert_ne!(error.retry(), Retry::Never, "{error}");
    let status = fleet.until(RECOVERY_TIMEOUT, "the node answers", |_| true).await;
    assert_eq!(status["lossesTolerated"], 0, "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_replaced_at_once_joins_and_counts_only_when_it_votes() {
    let mut fleet = Fleet::start(3).await;
    let replaced = fleet.leader().await;
    fleet.kill(replaced);
    fleet.member(replaced).delete_data();
    fleet.start_again(replaced).await;
    let tolerant = |status: &Value| status["lossesTolerated"] == 1;
    let status = fleet.until(2 * RECOVERY_TIMEOUT, "a loss is tolerated", tolerant).await;
    assert_ne!(fleet::node(&status, fleet.number(replaced))["role"], "learner", "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_work_is_demand_after_all_nodes_restarted_without_hosts() {
    let mut fleet = Fleet::start(3).await;
    let channel = |gateway: &String| {
        Endpoint::from_shared(format!("http://{gateway}")).expect("a URI").connect_lazy()
    };
    demand::store_due_work(&channel(&fleet.gateways()[0])).await;
    (0..3).for_each(|at| fleet.kill(at));
    for at in 0..3 {
        start_alone(&mut fleet, at, &[("cluster.host_grace_ms", "1")]).await;
    }
    let channels: Vec<_> = fleet.gateways().iter().map(channel).collect();
    demand::demand(&channels[1], demand::STORED_DEMAND).await;
    eprintln!("the stored work took {:?}", demand::run_stored_work(&channels).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_logs_that_it_has_lost_and_regained_its_lease() {
    let mut fleet = Fleet::start(3).await;
    (1..3).for_each(|at| fleet.kill(at));
    let survivor = fleet.member(0);
    fleet::eventually("the loss is logged", || survivor.log().contains("lease has expired")).await;
    fleet.start_again(1).await;
    let survivor = fleet.member(0);
    fleet::eventually("the recovery is logged", || survivor.log().contains("a lease again")).await;
}
