//! Tests a single node under failures: a locked data directory, a full or unavailable store, and a shutdown under load.

use std::sync::Arc;

use callboard_proto::{gateway::v1::InvokeRequest, types::v1::Durability};
use callboard_server::Node;
use callboard_tests::{
    local::{
        LocalNode,
        caller::{actor, call, text},
        host::{counter, definition},
    },
    postgres::Postgres,
};
use callboard_types::ErrorKind;

#[tokio::test]
async fn a_second_node_on_the_same_folder_is_refused_with_the_reason() {
    let node = LocalNode::start().await;
    let mut config = node.config().clone();
    config.listen.gateway.set_port(0);
    let error = Node::start(&config).await.expect_err("the folder is taken").to_string();
    assert!(error.contains(&node.data().display().to_string()), "{error}");
}

#[tokio::test]
async fn a_full_store_rejects_calls_loses_nothing_and_recovers_with_more_space() {
    let mut node = LocalNode::start_with(|config| {
        let folder = config.node.data.display();
        config.store.url = format!("sqlite:{folder}?max_pages=370");
    })
    .await;
    let hoarder = definition("Hoarder", Durability::Durable, &["keep", "size?"]);
    let keep = |turn: &callboard_proto::host::v1::Turn, state: Option<String>| {
        let size = state.map_or(0, |state| state.len());
        match turn.action.as_str() {
            "keep" => (String::new(), Some("x".repeat(50_000))),
            _ => (size.to_string(), None),
        }
    };
    node.host(hoarder.clone()).await.answer_all(keep);
    let caller = node.caller().await;
    let mut kept = 0;
    let mut refusals = 0;
    // A slow commit fails in the same way as a full store, so retry each call and stop after three consecutive
    // failures.
    while refusals < 3 || kept == 0 {
        assert!(kept < 100, "370 pages should be full by now");
        assert!(refusals < 60, "no call was committed");
        let mut request = call("Hoarder", &format!("k{kept}"), "keep", "");
        request.timeout_ms = 1_000;
        match caller.invoke(request).await {
            Ok(_) => (kept, refusals) = (kept + 1, 0),
            Err(error) => {
                refusals += 1;
                let expected = [ErrorKind::StoreUnavailable, ErrorKind::DeadlineExceeded];
                assert!(expected.contains(&error.kind), "{error}");
            }
        }
    }
    let first = caller.state(actor("Hoarder", "k0")).await.expect("reads go on");
    assert!(first.exists);
    node.stop().await;
    node.start_again(|config| config.store.url = String::new()).await;
    node.host(hoarder).await.answer_all(keep);
    let caller = node.caller().await;
    for n in 0..kept {
        let size = caller.invoke(call("Hoarder", &format!("k{n}"), "size", "")).await;
        assert_eq!(text(&size.expect("read")), "50000", "k{n} was acknowledged");
    }
    caller.invoke(call("Hoarder", "new", "keep", "")).await.expect("the store has space again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_wait_for_a_database_outage_to_end_and_then_run_in_order() {
    let database = Postgres::start();
    let node = LocalNode::start_with(|config| config.store.url = database.url().to_owned()).await;
    node.host(definition("Counter", Durability::Durable, &["add"])).await.answer_all(counter);
    let caller = node.caller().await;
    let add = |key, timeout_ms| InvokeRequest { timeout_ms, ..call("Counter", key, "add", "1") };
    caller.invoke(add("probe", 300_000)).await.expect("its shard is claimed");
    database.halt();
    while caller.invoke(add("probe", 300)).await.unwrap_err().kind != ErrorKind::StoreUnavailable {}
    let mut stream = caller.stream().await;
    stream.send(vec![(1, add("a", 300_000)), (2, add("a", 300_000)), (3, add("a", 1_000))]).await;
    let (id, outcome) = stream.reply().await;
    let error = outcome.expect_err("it cannot wait");
    assert_eq!((id, error.kind), (3, ErrorKind::StoreUnavailable));
    assert!(
        error.message.contains("no database host") && !error.message.contains(database.host()),
        "{error}"
    );
    database.restart();
    for _ in 0..2 {
        let (id, outcome) = stream.reply().await;
        assert_eq!(text(&outcome.expect("it has waited")), id.to_string());
    }
    assert_eq!(text(&caller.invoke(add("a", 300_000)).await.expect("served")), "3");
}

#[tokio::test]
async fn a_node_that_is_stopped_under_load_keeps_every_acknowledged_add() {
    let mut node = LocalNode::start().await;
    let counter_type = definition("Counter", Durability::Durable, &["add", "total?"]);
    node.host(counter_type.clone()).await.answer_all(counter);
    let caller = Arc::new(node.caller().await);
    let callers = (0..8).map(|worker| {
        let caller = Arc::clone(&caller);
        tokio::spawn(async move {
            let mut acknowledged = 0;
            loop {
                match caller.invoke(call("Counter", &format!("k{worker}"), "add", "1")).await {
                    Ok(_) => acknowledged += 1,
                    // The call was rejected, or interrupted by the shutdown. In both cases it was not acknowledged.
                    Err(_) => return acknowledged,
                }
            }
        })
    });
    let callers: Vec<_> = callers.collect();
    while text_total(&caller, "k0").await < 20 {}
    assert!(node.stop().await, "every call finished before the shutdown");
    let mut acknowledged = Vec::new();
    for worker in callers {
        acknowledged.push(worker.await.expect("no panic"));
    }
    node.start_again(|_| ()).await;
    node.host(counter_type).await.answer_all(counter);
    let caller = node.caller().await;
    for (worker, acknowledged) in acknowledged.into_iter().enumerate() {
        let total = text_total(&caller, &format!("k{worker}")).await;
        assert!(
            (acknowledged..=acknowledged + 1).contains(&total),
            "caller {worker}: {acknowledged} acknowledged, {total} stored"
        );
    }
}

async fn text_total(caller: &callboard_tests::local::Caller, key: &str) -> i64 {
    let reply = caller.invoke(call("Counter", key, "total", "")).await.expect("read");
    text(&reply).parse().expect("a number")
}
