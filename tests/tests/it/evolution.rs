//! Tests changes to actor types: compatibility policies, merged descriptors and rollouts.

mod carts;
mod descriptors;
mod diff;
mod rollout;

use callboard_types::ErrorKind;
use serde_json::json;

use self::carts::{Cart, V1, V2, ask, until};
use crate::shell::Shell;

fn hash(shell: &Shell) -> serde_json::Value {
    shell.json(&["types", "describe", "Cart"])["descriptorHash"].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_policy_decides_which_breaking_changes_are_rejected_and_always_allows_rollback() {
    let mut shell = Shell::start();
    V1.offer(&shell).await.expect("the first");
    let broken = Cart { state: "string adds = 1; int32 audits = 7;", ..V1 };
    let error = broken.offer(&shell).await.expect_err("stored states would be misread");
    assert_eq!(error.kind, ErrorKind::IncompatibleType);
    for listed in
        ["State.adds changes its type from int32 to string", "State.audits changes its number"]
    {
        assert!(error.message.contains(listed), "{error}");
    }
    shell.json(&["types", "policy", "Cart", "strict"]);
    shell.restart();
    let error = V2.offer(&shell).await.expect_err("it removes an action");
    assert!(error.message.contains("Audit is removed"), "{error}");
    Cart { state_version: 1, ..broken }.offer(&shell).await.expect("it migrates").close().await;
    V1.offer(&shell).await.expect("a roll-back");
    broken.offer(&shell).await.expect_err("still");
    shell.json(&["types", "policy", "Cart", "none"]);
    broken.offer(&shell).await.expect("admitted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_registered_type_covers_both_versions_in_any_reconnect_order() {
    let mut shell = Shell::start();
    // Register concurrently, so that one registration is planned on a cluster view that lacks the other.
    let _hosts = tokio::join!(V1.serve(&shell), V2.serve(&shell));
    let both = hash(&shell);
    assert!(both.is_string());
    for order in [[V1, V2], [V2, V1]] {
        shell.restart();
        let mut hosts = Vec::new();
        for version in order {
            hosts.push(version.serve(&shell).await);
            assert_eq!(hash(&shell), both);
        }
        let channel = shell.channel().await;
        assert_eq!(ask(&channel, "a", "Audit").await, "v1");
        assert_eq!(shell.json(&["state", "get", "Cart/a"])["state"]["gifts"], 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_renamed_field_has_its_old_name_again_once_the_newer_hosts_are_gone() {
    let shell = Shell::start();
    let _first = V1.serve(&shell).await;
    ask(&shell.channel().await, "a", "Add").await;
    let renamed = Cart { state: "int32 items = 1; int32 audits = 2;", ..V1 }.serve(&shell).await;
    let _again = V1.serve(&shell).await;
    let state = || shell.json(&["state", "get", "Cart/a"])["state"].clone();
    assert_eq!(state()["items"], 1);
    drop(renamed);
    until(|| state()["adds"] == 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_number_of_a_removed_field_is_taken_until_the_type_is_pruned() {
    let shell = Shell::start();
    let old = V1.serve(&shell).await;
    let _new = Cart { state: "int32 adds = 1;", ..V2 }.serve(&shell).await;
    let prune = || shell.json(&["types", "prune", "Cart"])["removed"].clone();
    assert_eq!(prune(), json!(["Audit", "shop.State.audits"]), "a connected host still uses them");
    let reusing = Cart { state: "int32 adds = 1; int32 price = 2;", ..V2 };
    let error = reusing.offer(&shell).await.expect_err("stored audits would become prices");
    assert!(error.message.contains("price reuses its number 2"), "{error}");
    drop(old);
    until(|| prune() == json!([])).await;
    ask(&shell.channel().await, "a", "Add").await;
    assert_eq!(shell.json(&["state", "get", "Cart/a"])["state"], json!({"adds": 1}));
    reusing.offer(&shell).await.expect("the number is free");
}
