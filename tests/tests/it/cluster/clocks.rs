//! Tests a node whose system clock is corrected while it runs.

use std::time::Duration;

use callboard_proto::gateway::v1::{InvokeMode, InvokeRequest};
use callboard_tests::{
    TIMEOUT,
    chaos::clock::{self, Clock},
    local::caller::{call, text},
};
use callboard_types::Tick;

use super::{Client, Hosts};
use crate::node::Node;

/// Returns an `add` call that carries its age, as SDK calls do, so that the caller's clock does not matter.
fn add_call(key: &str, amount: &str) -> InvokeRequest {
    InvokeRequest { age_ms: Some(0), ..call("Counter", key, "add", amount) }
}

/// Waits until the counter reaches at least `least`, and returns its total.
async fn wait_for_total(client: &Client, key: &str, least: i64) -> i64 {
    let begun = Tick::now();
    loop {
        let reply = client.invoke_with_retries(add_call(key, "0")).await.expect("served");
        let total = text(&reply).parse().expect("a number");
        if total >= least {
            return total;
        }
        let waited = Duration::from_micros(Tick::now().micros_since(begun));
        assert!(waited < TIMEOUT, "{key} is stuck at {total} after the clock correction");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schedules_and_delayed_calls_still_fire_after_the_clock_is_set_back() {
    let folder = tempfile::tempdir().expect("a folder");
    let library = clock::build(folder.path()).expect("a C compiler");
    let clock = Clock::create(&library, &folder.path().join("clock")).expect("a clock");
    clock.set(3_600).expect("an hour ahead");
    let node = Node::with(|command| clock.apply_to(command));
    let address = [node.address().to_owned()];
    let _hosts = Hosts::start(&address).await;
    let client = Client::new(&address);
    let every = ["schedule", "create", "often", "Counter/often", "add", "-d", "1", "--every", "1s"];
    let made = node.callboard(&every);
    assert!(made.status.success(), "{made:?}");
    let later = InvokeRequest {
        mode: InvokeMode::Async.into(),
        delay_ms: 10_000,
        ..add_call("delayed", "1")
    };
    client.invoke_with_retries(later).await.expect("accepted");
    let before = wait_for_total(&client, "often", 1).await;
    clock.set(0).expect("the clock is corrected");
    wait_for_total(&client, "often", before + 3).await;
    wait_for_total(&client, "delayed", 1).await;
}
