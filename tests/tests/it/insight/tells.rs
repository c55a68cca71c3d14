//! Tests that waiting tells appear in `top`, in the list of stuck actors and in the metrics.

use callboard_proto::types::v1::Durability;
use callboard_tests::local::{
    LocalNode,
    caller::call,
    flow::{serve_workflows, workflow_type},
};

use super::{get, until};
use crate::data::{Operator, line};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tells_without_a_host_are_shown_with_their_number_and_age_also_after_a_restart() {
    let mut node = LocalNode::start().await;
    node.host(workflow_type("Mail", Durability::Durable)).await.close().await;
    serve_workflows(node.host(workflow_type("Order", Durability::Durable)).await);
    let caller = node.caller().await;
    Operator::at(&node.address()).import(&line("Order", "1", r#""tags":{"of":"acme"}"#)).await;
    // A queue holds 256 tells in memory. A tell that is not due yet does not wait.
    for what in ["Mail/a/0..200", "Mail/a/0..200", "Mail/b/0..1", "Mail/c/3600000+note"] {
        caller.invoke(call("Order", "1", "tell", what)).await.expect("told");
    }
    drop(caller);
    node.restart().await;
    let operator = Operator::at(&node.address());
    let stuck = async |flags: &str| operator.ok(&format!("actors list --stuck{flags}")).await;
    until("the sender is stuck", async || stuck("").await.contains("Order/1").then_some(())).await;
    let table = stuck("").await;
    assert!(
        table.contains("401 tells waiting for ") && table.contains("Mail/a: NO_HOST"),
        "{table}"
    );
    assert_eq!(stuck(" --tag of=acme -o name").await, "Order/1\n");
    assert_eq!(stuck(" --tag of=other -o name").await, "");
    assert_eq!(operator.json("actors list --stuck").await["items"][0]["pending"][0]["queued"], 400);

    let top = async || operator.json("top Order --every 1ms").await["types"][0].clone();
    let shown = top().await;
    assert_eq!((&shown["waitingTells"], &shown["stuck"]), (&401.into(), &1.into()));
    assert!(shown["oldestTellAgeMs"].as_u64() >= Some(5_000), "{shown}");
    let metrics = get(node.node().admin_address(), "/metrics", "").await;
    let value = |name: &str| {
        let series = format!(r#"callboard_type_{name}{{system="default",type="Order"}} "#);
        metrics.lines().find_map(|it| it.strip_prefix(&series)?.parse::<f64>().ok())
    };
    assert_eq!(value("waiting_tells"), Some(401.0));
    assert!(value("oldest_tell_age_seconds") >= Some(5.0));

    serve_workflows(node.host(workflow_type("Mail", Durability::Durable)).await);
    until("all are delivered", async || (top().await["waitingTells"] == 0).then_some(())).await;
    assert_eq!(stuck(" -o name").await, "");
}
