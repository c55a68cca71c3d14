//! Tests rollouts: routing turns between host versions by weight and by pin.

use std::collections::BTreeSet;

use callboard_proto::{gateway::v1::invoke_request::Argument, host::v1::node_frame::Frame};
use callboard_tests::local::{
    Caller,
    caller::{call, text},
};
use futures::future::join_all;
use serde_json::json;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use super::carts::{V1, V2, ask};
use crate::shell::Shell;

const ACTORS: usize = 60;

/// For each round, the actors whose `Add` ran on v2.
type Rounds = Vec<BTreeSet<usize>>;

/// Calls both actions on all actors concurrently, in rounds, until `stop` is cancelled.
async fn load(channel: Channel, rounds: watch::Sender<Rounds>, stop: CancellationToken) {
    while !stop.is_cancelled() {
        let calls = (0..ACTORS).map(|at| {
            let channel = channel.clone();
            let key = at.to_string();
            async move {
                let (audit, add) =
                    tokio::join!(ask(&channel, &key, "Audit"), ask(&channel, &key, "Add"));
                assert_eq!(audit, "v1", "only v1 has the action");
                (add == "v2").then_some(at)
            }
        });
        let on_v2 = join_all(calls).await.into_iter().flatten().collect();
        rounds.send_modify(|rounds| rounds.push(on_v2));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_rollout_and_rollback_under_load_fail_no_call_and_lose_no_field() {
    let shell = Shell::start();
    // Two hosts give enough credit for all calls. Otherwise a call that waits on a slow machine could overflow to the
    // other version.
    let _old = [V1.serve(&shell).await, V1.serve(&shell).await];
    let (sender, mut rounds) = watch::channel(Rounds::new());
    let stop = CancellationToken::new();
    let load = tokio::spawn(load(shell.channel().await, sender, stop.clone()));
    let mut shift = async |weight: &str| {
        shell.json(&["rollout", "set", "Cart", weight]);
        // Skip the current round, which started under the previous weights.
        let next = rounds.borrow().len() + 2;
        rounds.wait_for(|all| all.len() > next).await.expect("no call fails")[next].clone()
    };
    shift("v2=0").await;
    let new = V2.serve(&shell).await;
    assert!(shift("v2=0").await.is_empty());
    let tenth = shift("v2=10").await;
    assert!((1..ACTORS / 4).contains(&tenth.len()), "{tenth:?}");
    let half = shift("v2=50").await;
    assert!(half.is_superset(&tenth) && half.len() > tenth.len(), "{half:?}");
    let _reconnected = V1.serve(&shell).await;
    assert_eq!(shift("v2=100").await.len(), ACTORS);
    assert_eq!(shift("v2=10").await, tenth);
    assert!(shift("v2=0").await.is_empty());
    drop(new);
    assert!(shift("v2=100").await.is_empty(), "without a v2 host, v1 runs the calls");
    stop.cancel();
    load.await.expect("no call fails");

    let rounds = rounds.borrow().clone();
    let caller = Caller::new(shell.channel().await);
    for at in 0..ACTORS {
        let mut get = call("Cart", &at.to_string(), "get", "");
        get.argument = Some(Argument::JsonText("null".into()));
        let state = text(&caller.invoke(get).await.expect("the state"));
        let gifts = rounds.iter().filter(|round| round.contains(&at)).count();
        let counted = json!({"adds": rounds.len(), "audits": rounds.len(), "gifts": gifts});
        assert_eq!(serde_json::from_str::<serde_json::Value>(&state).expect("JSON"), counted);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn pins_take_precedence_over_weights_and_both_survive_a_restart() {
    let mut shell = Shell::start();
    assert_eq!(shell.fails(&["rollout", "set", "Cart", "v2=0"]).1, "UNKNOWN_TYPE");
    V1.offer(&shell).await.expect("registered");
    assert_eq!(shell.fails(&["rollout", "set", "Cart", "a=60", "b=60"]).1, "INVALID_ARGUMENT");
    shell.json(&["rollout", "set", "Cart", "v2=0"]);
    shell.json(&["rollout", "pin", "Cart/qa-", "v2", "--prefix"]);
    shell.json(&["rollout", "pin", "Cart/qa-old", "v1"]);
    shell.restart();
    let _hosts = [V1.serve(&shell).await, V2.serve(&shell).await];
    let channel = shell.channel().await;
    assert_eq!(shell.json(&["hosts", "list"])["items"][1]["version"], "v2");
    assert_eq!(
        shell.json(&["rollout", "status"])["items"][0]["versions"],
        json!([
            {"version": "v1", "percent": null, "hosts": 1, "pinnedKeys": ["qa-old"], "pinnedPrefixes": []},
            {"version": "v2", "percent": 0, "hosts": 1, "pinnedKeys": [], "pinnedPrefixes": ["qa-"]},
        ])
    );
    for (key, version) in [("qa-1", "v2"), ("qa-old", "v1"), ("other", "v1")] {
        assert_eq!(ask(&channel, key, "Add").await, version, "{key}");
    }
    shell.json(&["rollout", "unpin", "Cart/qa-old"]);
    assert_eq!(shell.fails(&["rollout", "unpin", "Cart/qa-"]).1, "UNKNOWN_PIN");
    assert_eq!(ask(&channel, "qa-old", "Add").await, "v2");
    shell.json(&["rollout", "clear", "Cart"]);
    assert_eq!(shell.json(&["rollout", "status"])["items"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn another_version_runs_the_calls_that_a_busy_or_leaving_one_does_not_take() {
    let shell = Shell::start();
    let _old = V1.serve(&shell).await;
    let channel = shell.channel().await;
    let mut stuck = V2.offer(&shell).await.expect("registered");
    stuck.credit(1).await;
    shell.json(&["rollout", "set", "Cart", "v2=100"]);
    shell.json(&["rollout", "pin", "Cart/pinned", "v2"]);
    let own = channel.clone();
    let first = tokio::spawn(async move { ask(&own, "a", "Add").await });
    stuck.turn().await;
    let own = channel.clone();
    let pinned = tokio::spawn(async move { ask(&own, "pinned", "Add").await });
    assert_eq!(ask(&channel, "b", "Add").await, "v1");
    assert_eq!(ask(&channel, "c", "Add").await, "v1");
    assert!(!pinned.is_finished(), "a pin waits for its version");
    stuck.drain().await;
    assert!(matches!(stuck.next().await, Some(Frame::Drained(_))));
    assert_eq!(pinned.await.expect("answered"), "v1");
    drop(stuck);
    assert_eq!(first.await.expect("answered"), "v1");
}
