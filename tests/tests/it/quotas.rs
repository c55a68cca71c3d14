//! Tests per-system quotas: setting and listing them, and the errors for a system that exceeds its quota.

use std::time::Duration;

use callboard_proto::{
    control::v1::{
        Amounts, DeleteActorRequest, ListQuotasRequest, SetQuotaRequest,
        actors_service_client::ActorsServiceClient, quotas_service_client::QuotasServiceClient,
    },
    gateway::v1::{InvokeRequest, SubscribeRequest, gateway_service_client::GatewayServiceClient},
    types::v1::{ActorId, Durability},
};
use callboard_tests::{
    TIMEOUT,
    local::{
        LocalNode,
        caller::{actor, call},
        flow::{serve_workflows, workflow_type},
        host::{counter, definition},
    },
};
use callboard_transport::status::from_status;
use callboard_types::{CallError, ErrorKind, Retry};
use serde_json::{Value, json};

use crate::shell::Shell;

#[test]
fn a_quota_is_set_seen_and_kept_over_restarts_until_it_is_deleted() {
    let mut shell = Shell::start();
    let set = ["quotas", "set", "default", "--schedules", "1", "--stored-bytes", "2KiB"];
    let quota = shell.json(&set);
    assert_eq!((&quota["kind"], &quota["system"]), (&json!("Quota"), &json!("default")));
    assert_eq!(quota["limits"]["storedBytes"], 2_048);
    assert_eq!(quota["limits"]["streams"], Value::Null, "unlimited");
    let make = |name| ["schedule", "create", name, "Bell/a", "ring", "--every", "1h"];
    let (exit, _, stderr) = shell.run(&make("first"));
    assert_eq!(exit, Some(0), "{stderr}");
    assert_eq!(shell.fails(&make("second")).1, "QUOTA_EXCEEDED");
    let more = shell.json(&["quotas", "set", "default", "--streams", "1000"]);
    assert_eq!(
        (&more["limits"]["schedules"], &more["limits"]["streams"]),
        (&json!(1), &json!(1000))
    );
    shell.restart();
    let listed = shell.json(&["quotas", "list"]);
    assert_eq!(listed["items"].as_array().map(Vec::len), Some(1), "{listed}");
    assert_eq!(listed["items"][0]["limits"], more["limits"]);
    assert_eq!(listed["items"][0]["used"]["schedules"], 1);
    shell.stderr_of(&["quotas", "delete", "default"]);
    let (exit, _, stderr) = shell.run(&make("second"));
    assert_eq!(exit, Some(0), "{stderr}");
    assert_eq!(shell.fails(&["quotas", "delete", "default"]), (Some(3), "UNKNOWN_QUOTA".into()));
}

#[test]
fn a_quota_can_precede_its_system_and_needs_a_valid_limit() {
    let shell = Shell::start();
    let (exit, _, stderr) = shell.run(&["quotas", "set", "shop", "--streams", "0"]);
    assert!(
        exit == Some(0) && stderr.contains("yet"),
        "an unknown system name gets a warning: {stderr}"
    );
    assert_eq!(shell.run(&["quotas", "set", "shop"]).0, Some(2));
    let refused = shell.fails(&["quotas", "set", "shop", "--calls-per-second", "0"]);
    assert_eq!(refused.1, "INVALID_ARGUMENT");
}

/// Sets the quota of the default system.
pub(crate) async fn limit(node: &LocalNode, limits: Amounts) {
    let mut quotas = QuotasServiceClient::new(node.channel().await);
    let request = SetQuotaRequest { system: "default".into(), limits: Some(limits) };
    quotas.set_quota(request).await.expect("set");
}

/// Returns the usage of the default system.
async fn used(node: &LocalNode) -> Amounts {
    let mut quotas = QuotasServiceClient::new(node.channel().await);
    let listed = quotas.list_quotas(ListQuotasRequest {}).await.expect("listed").into_inner();
    listed.quotas.into_iter().find_map(|quota| quota.used).expect("the system has a quota")
}

/// Waits until the usage of the default system satisfies `fits`.
async fn until_used(node: &LocalNode, what: &str, fits: impl Fn(&Amounts) -> bool) {
    let waited = tokio::time::timeout(TIMEOUT, async {
        while !fits(&used(node).await) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    waited.await.unwrap_or_else(|_| panic!("{what}"));
}

#[track_caller]
fn assert_over(error: &CallError, quota: &str, limit: &str) {
    assert_eq!(error.kind, ErrorKind::SystemOverQuota, "{error}");
    assert!(error.retry() == Retry::Safe && error.retry_after_ms > 0, "{error:?}");
    let facts = ["system", "quota", "limit"].map(|fact| error.metadata[fact].as_str());
    assert_eq!(facts, ["default", quota, limit]);
}

#[tokio::test]
async fn calls_over_the_rate_limit_are_rejected_and_other_systems_are_unaffected() {
    let node = LocalNode::start().await;
    let counter_type = || definition("Counter", Durability::Durable, &["add"]);
    let mut host = node.host(counter_type()).await;
    host.register("shop", vec![counter_type()]).await.expect("registered");
    host.answer_all(counter);
    limit(&node, Amounts { calls_per_second: Some(3), ..Amounts::default() }).await;
    let mut stream = node.caller().await.stream().await;
    let add = || call("Counter", "a", "add", "1");
    let elsewhere = || {
        let actor = Some(ActorId { system: "shop".into(), ..actor("Counter", "a") });
        InvokeRequest { actor, ..add() }
    };
    let calls = (0..10).map(|id| (id, add())).chain((10..20).map(|id| (id, elsewhere())));
    stream.send(calls.collect()).await;
    let mut refused = Vec::new();
    for _ in 0..20 {
        let (id, outcome) = stream.reply().await;
        if let Err(error) = outcome {
            assert_over(&error, "calls_per_second", "3");
            assert!(error.retry_after_ms <= 2_000, "{error:?}");
            refused.push(id);
        }
    }
    refused.sort_unstable();
    assert_eq!(refused, [3, 4, 5, 6, 7, 8, 9]);
}

#[tokio::test]
async fn a_call_over_the_concurrency_limit_is_admitted_after_another_completes() {
    let node = LocalNode::start().await;
    let mut host = node.host(definition("Counter", Durability::Durable, &["add"])).await;
    limit(&node, Amounts { concurrent_calls: Some(1), ..Amounts::default() }).await;
    let mut stream = node.caller().await.stream().await;
    let add = |key: &str| call("Counter", key, "add", "1");
    stream.send(vec![(1, add("a")), (2, add("b"))]).await;
    let (id, refused) = stream.reply().await;
    assert_eq!(id, 2);
    assert_over(&refused.expect_err("one runs"), "concurrent_calls", "1");
    let turn = host.turn().await;
    assert_eq!(used(&node).await.concurrent_calls, Some(1));
    host.reply(&turn, "1", Some("1")).await;
    assert!(stream.reply().await.1.is_ok());
    until_used(&node, "the call has ended", |used| used.concurrent_calls == Some(0)).await;
    stream.send(vec![(3, add("b"))]).await;
    let turn = host.turn().await;
    host.reply(&turn, "1", Some("1")).await;
    assert!(stream.reply().await.1.is_ok());
}

#[tokio::test]
async fn a_stream_and_a_subscription_count_until_they_end() {
    let node = LocalNode::start().await;
    let host = node.host(definition("Counter", Durability::Durable, &["add"])).await;
    host.answer_all(counter);
    limit(&node, Amounts { streams: Some(1), ..Amounts::default() }).await;
    let mut gateway = GatewayServiceClient::new(node.channel().await);
    let listen = || SubscribeRequest { channels: vec!["news".into()], ..Default::default() };
    let subscription = gateway.subscribe(listen()).await.expect("the first");
    let refused = gateway.subscribe(listen()).await.expect_err("the second");
    assert_over(&from_status(&refused), "streams", "1");
    let mut stream = node.caller().await.stream().await;
    stream.send(vec![(1, call("Counter", "a", "add", "1"))]).await;
    assert_over(&stream.reply().await.1.expect_err("one is open"), "streams", "1");
    drop(subscription);
    until_used(&node, "the subscription has ended", |used| used.streams == Some(0)).await;
    stream.send(vec![(2, call("Counter", "a", "add", "1"))]).await;
    assert!(stream.reply().await.1.is_ok());
    assert_eq!(used(&node).await.streams, Some(1));
}

#[tokio::test]
async fn new_actors_are_rejected_at_the_stored_actor_limit() {
    let node = LocalNode::start().await;
    let host = node.host(definition("Counter", Durability::Durable, &["add"])).await;
    host.answer_all(counter);
    let caller = node.caller().await;
    let add = async |key: &str| caller.invoke(call("Counter", key, "add", "1")).await;
    add("a").await.expect("there is no quota");
    limit(&node, Amounts { actors: Some(2), ..Amounts::default() }).await;
    until_used(&node, "the actor is counted", |used| used.actors == Some(1)).await;
    add("b").await.expect("the second");
    assert_over(&add("c").await.expect_err("the third"), "actors", "2");
    add("a").await.expect("it is there already");
    let mut actors = ActorsServiceClient::new(node.channel().await);
    let request = DeleteActorRequest { actor: Some(actor("Counter", "a")) };
    actors.delete_actor(request).await.expect("deleted");
    until_used(&node, "the deleted actor is not counted", |used| used.actors == Some(1)).await;
    add("c").await.expect("the system is below its quota");
}

#[tokio::test]
async fn one_way_calls_from_a_turn_arrive_despite_a_small_quota() {
    let node = LocalNode::start().await;
    serve_workflows(node.host(workflow_type("Log", Durability::Durable)).await);
    limit(&node, Amounts { calls_per_second: Some(2), ..Amounts::default() }).await;
    let caller = node.caller().await;
    caller.invoke(call("Log", "a", "tell", "Log/b/1..8")).await.expect("told");
    let arrived = async || {
        let state = caller.state(actor("Log", "b")).await.ok().and_then(|read| read.state);
        state.is_some_and(|state| state.data == "1,2,3,4,5,6,7,")
    };
    let waited = tokio::time::timeout(TIMEOUT, async {
        while !arrived().await {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    });
    waited.await.expect("all of it arrives, in order");
}
