//! Tests full backups of one node, and restoring them into each kind of store.

use std::{fs, os::unix::fs::PermissionsExt as _};

use callboard_server::{Config, Node, config::Secret};
use callboard_tests::local::LocalNode;

use super::{KEY, Operator, bank::Bank, export::varied, shop, stores};

/// Starts a node on a restored data directory.
async fn start(operator: &mut Operator, folder: &str, store: &str, keys: &str) -> LocalNode {
    let node = LocalNode::start_with(|config| {
        config.node.data = operator.path(folder);
        store.clone_into(&mut config.store.url);
        config.store.encryption_keys = Secret(keys.to_owned());
        // Use a long lease, because the statement timeout of a shared store is two fifths of the lease.
        (config.cluster.lease_ms, config.cluster.lease_margin_ms) = (20_000, 1_000);
    })
    .await;
    operator.server = node.address().to_string();
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn payments_add_up_after_a_backup_under_load_has_passed_through_every_kind_of_store() {
    let (mut node, mut operator) = shop("", KEY).await;
    operator.import(&varied()).await;
    let bank = Bank::back_up(&operator, std::slice::from_ref(&operator.server)).await;
    operator.fails("restore backup --data none", 6, &["key \"first\""]).await;
    operator.write("keys", KEY);
    fs::set_permissions(operator.path("keys"), fs::Permissions::from_mode(0o600)).expect("private");
    for (at, store) in stores().await.iter().enumerate() {
        node.stop().await;
        let settings = format!("--set store.url={store} --set store.encryption_keys_file=keys");
        let lease = "--set cluster.lease_ms=20000 --set cluster.lease_margin_ms=1000";
        operator.ok(&format!("restore backup --data {at} {settings} {lease}")).await;
        node = start(&mut operator, &at.to_string(), store, KEY).await;
        assert!(operator.ok("export --type Cart --type Draft").await == varied(), "{store}");
        fs::remove_file(operator.path("backup")).expect("removed");
        operator.ok("backup --full backup").await;
    }
    bank.check(&operator, std::slice::from_ref(&operator.server)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_backups_and_partial_restores_are_detected() {
    let (_node, mut operator) = shop("", "").await;
    operator.import(&varied()).await;
    operator.ok("backup --full backup").await;
    let whole = operator.read("backup");
    let flipped = |at: usize| [&whole[..at], &[!whole[at]], &whole[at + 1..]].concat();
    for (bytes, cause) in [
        (whole[..whole.len() / 2].to_vec(), "truncated"),
        // Remove exactly the last frame.
        (whole[..whole.len() - 24].to_vec(), "truncated"),
        (flipped(whole.len() / 2), "damaged"),
        (flipped(24), "damaged"),
        (flipped(0), "backup"),
        (whole.repeat(2), "data after its end marker"),
    ] {
        operator.write("bad", bytes);
        operator.fails("restore bad --data new", 6, &[cause]).await;
        assert!(!operator.path("new").exists());
    }
    operator.write("export", varied());
    operator.fails("restore export --data new", 2, &["callboard import"]).await;
    operator.fails("import backup", 2, &["callboard restore"]).await;

    operator
        .fails("restore backup --data new --set store.url=sqlite:new?max_pages=500", 6, &["full"])
        .await;
    let refused =
        Node::start(&Config::dev(operator.path("new"), 0, 0)).await.expect_err("half a store");
    assert!(refused.to_string().contains("not finished"), "{refused}");
    operator.fails("cluster recover --data new", 6, &["not finished"]).await;
    operator.ok("restore backup --data new").await;

    fs::remove_dir_all(operator.path("new/control")).expect("removed");
    operator.fails("restore backup --data new", 6, &["needs an empty store"]).await;
    operator.ok("cluster recover --backup backup --data new").await;
    let _restored = start(&mut operator, "new", "", "").await;
    assert!(operator.ok("export").await == varied());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_that_its_sqlite_file_was_replaced_by_an_older_copy() {
    let (mut node, mut operator) = shop("", "").await;
    node.stop().await;
    let file = node.config().node.data.join("store.db");
    fs::copy(&file, operator.path("copy")).expect("copied");
    for is_replaced in [false, true] {
        node.start_again(|_| ()).await;
        operator.server = node.address().to_string();
        operator.import(&varied()).await;
        let status = operator.ok("cluster status").await;
        assert_eq!(status.contains("restored to an earlier point"), is_replaced, "{status}");
        node.stop().await;
        fs::copy(operator.path("copy"), &file).expect("copied");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_existing_node_does_not_start_on_an_empty_store() {
    let (mut node, operator) = shop("", "").await;
    node.stop().await;
    let mut config = node.config().clone();
    config.store.url = format!("sqlite:{}", operator.path("empty").display());
    let refused = Node::start(&config).await.expect_err("its actors are elsewhere");
    assert!(refused.to_string().contains("callboard store move"), "{refused}");
    node.start_again(|_| ()).await;
}
