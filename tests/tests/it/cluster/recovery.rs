//! Tests recovery of a cluster that lost all its data directories. The cluster is recovered from its database alone,
//! from its database and a backup, or from a full backup alone.

use std::{collections::BTreeMap, fs, process::Output};

use callboard_tests::{
    local::caller::{call, text},
    postgres,
};

use super::{Client, Fleet, Hosts, RECOVERY_TIMEOUT, callboard, fleet};
use crate::data::{Operator, bank::Bank, line, state_of};

/// The number of actors in each test.
const KEYS: usize = 24;

/// Returns the epoch of each shard in the database.
fn epochs(store: &str) -> BTreeMap<u32, u64> {
    let rows = postgres::sql(store, "SELECT shard, epoch FROM shard_fence");
    let row = |line: &str| {
        let (shard, epoch) = line.split_once('|').expect("two columns");
        (shard.parse().expect("a shard"), epoch.parse().expect("an epoch"))
    };
    rows.lines().map(row).collect()
}

/// Adds `amount` to every actor and asserts that the new total is `total`.
async fn add(client: &Client, amount: i64, total: i64) {
    for key in 0..KEYS {
        let add = call("Counter", &format!("c{key}"), "add", &amount.to_string());
        let reply = client.invoke_with_retries(add).await.expect("served");
        assert_eq!(text(&reply), total.to_string(), "c{key}");
    }
}

/// Starts a cluster, stores some actor state and runs `before`. Then stops all nodes and deletes their data
/// directories.
async fn lost_cluster(before: impl FnOnce(&Fleet)) -> Fleet {
    let mut fleet = Fleet::start(3).await;
    let hosts = Hosts::start(&fleet.gateways()).await;
    add(&Client::new(&fleet.gateways()), 5, 5).await;
    before(&fleet);
    // Make changes after the backup, so that the database is newer than the backup.
    fleet.terminate(2);
    add(&Client::new(&fleet.gateways()[..2]), 2, 7).await;
    drop(hosts);
    for at in [0, 1] {
        fleet.kill(at);
    }
    for at in 0..3 {
        fleet.member(at).delete_data();
    }
    fleet
}

/// Runs the recovery command `verb` on one node, starts all nodes, and checks that no state was lost.
async fn recover_and_check(mut fleet: Fleet, verb: &[&str]) {
    let before = epochs(fleet.store());
    assert!(!before.is_empty());
    let output = fleet.run_as(1, verb);
    assert!(output.status.success(), "{output:?}");
    let fenced = epochs(fleet.store());
    let above = |(shard, epoch): (&u32, &u64)| fenced[shard] > *epoch;
    assert!(before.iter().all(above), "a node that still ran could commit: {before:?} {fenced:?}");
    let again = fleet.run_as(1, verb);
    assert_rejected(&again, "has a control plane");

    fleet.start_all_again().await;
    fleet
        .until(RECOVERY_TIMEOUT, "three nodes are up", |status| {
            let nodes = fleet::nodes(status);
            nodes.len() == 3 && nodes.iter().all(|node| node["state"] == "up")
        })
        .await;
    let _hosts = Hosts::start(&fleet.gateways()).await;
    let clients: Vec<Client> = fleet.gateways().into_iter().map(|at| Client::new(&[at])).collect();
    for (client, total) in clients.iter().zip(8..) {
        add(client, 1, total).await;
    }
    let now = epochs(fleet.store());
    assert!(fenced.iter().all(|(shard, epoch)| now[shard] >= *epoch), "{fenced:?} {now:?}");
}

/// Asserts that a recovery command was rejected with a message that contains `why`.
fn assert_rejected(output: &Output, why: &str) {
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(6), "{text}");
    assert!(text.contains(why), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_cluster_is_restored_from_its_backup_with_every_acknowledged_add() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup");
    let path = file.to_str().expect("text");
    let backup = |fleet: &Fleet| drop(callboard(&fleet.gateways()[0], &["backup", path]));
    let mut fleet = lost_cluster(backup).await;

    // A rejected restore must not change the data directory or the database.
    let before = epochs(fleet.store());
    let whole = fs::read(&file).expect("it was written");
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    let damaged = folder.path().join("damaged");
    for bytes in [&flipped[..], &whole[..whole.len() / 2], b"", b"something else altogether"] {
        fs::write(&damaged, bytes).expect("written");
        let output = fleet.run_as(1, &["restore", damaged.to_str().expect("text")]);
        assert_rejected(&output, "backup");
    }
    let data = fleet.member(1).data().to_owned();
    fs::create_dir(&data).expect("made");
    fs::write(data.join("notes"), "not to be lost").expect("written");
    assert_rejected(&fleet.run_as(1, &["restore", path]), "it contains notes");
    fs::remove_dir_all(&data).expect("removed");
    let name = |name: &str| {
        let old = "(SELECT value FROM store_meta WHERE name = 'cluster_id')";
        let set = format!("UPDATE store_meta SET value = '{name}' WHERE name = 'cluster_id'");
        postgres::sql(fleet.store(), &format!("SELECT {old}; {set}"))
    };
    let own = name("another-one");
    assert_rejected(&fleet.run_as(1, &["restore", path]), "belongs to cluster another-one");
    name(&own);
    assert!(!data.exists() && epochs(fleet.store()) == before);

    recover_and_check(fleet, &["restore", path]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_cluster_without_a_backup_comes_back_when_hosts_register_again() {
    let fleet = lost_cluster(|_| {}).await;
    recover_and_check(fleet, &["cluster", "recover"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_lost_its_database_too_comes_back_from_a_full_backup_taken_under_load() {
    let mut fleet = Fleet::start(3).await;
    let gateways = fleet.gateways();
    let hosts = Hosts::start(&gateways).await;
    // This state exceeds the size limit for arguments. Import it through every node, so that it is forwarded to its
    // owner at least once.
    let large = line("Counter", "large", &state_of(1_500_000));
    for gateway in &gateways {
        Operator::at(gateway).import(&large).await;
    }
    drop(hosts);
    let operator = Operator::at(&gateways[(fleet.leader().await + 1) % 3]);
    let bank = Bank::back_up(&operator, &gateways).await;
    for at in 0..3 {
        fleet.kill(at);
        fleet.member(at).delete_data();
    }
    fleet.replace_store();
    let output = fleet.run_as(1, &["restore", operator.path("backup").to_str().expect("text")]);
    assert!(output.status.success(), "{output:?}");
    fleet.start_all_again().await;
    bank.check(&operator, &gateways).await;
    assert!(operator.ok("export --type Counter").await == large);
}
