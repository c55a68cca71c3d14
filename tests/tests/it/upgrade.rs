//! Tests that data directories and backups of earlier releases open with all their contents.
//!
//! Every archive in `upgrade/` holds counters, an accepted call, a dead letter, a delayed call and three schedules. The
//! control plane's snapshot has some of that, and its log has the rest. Each node was killed before its folder was packed.
//!
//! | archive | written by | also holds |
//! |---|---|---|
//! | `26fb2f1-*` | that release | a state history, and a non-ASCII key |
//! | `d9b5258e-*` | that release, with `upgrade/write.sh` | the same, API keys, a quota, a policy and a rollout |
//! | `commands-4`, `commands-5` | a build with that command version | in 5, a removed type and a replaced reminder |
//! | `commands-10`, `commands-11` | the same | API keys and a quota; in 11, a policy and a rollout |
//! | `full-backup-1` | a backup of `commands-11` | |
//!
//! For PostgreSQL and MySQL, `store.sql` in the archive is a dump of the database.

use std::process::Command;

use callboard_proto::types::v1::Durability;
use callboard_tests::{
    local::host::{counter, definition},
    mysql::{Flavor, Mysql},
    postgres::{self, Postgres},
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    node::{callboard, succeeds},
    shell::Shell,
    tidy::root,
};

/// The setting that `d9b5258e-encrypted` was written with.
const ENCRYPTED: &[(&str, &str)] =
    &[("CALLBOARD__STORE__ENCRYPTION_KEYS", "first:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=")];

fn unpacked(name: &str) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let archive = root().join(format!("tests/tests/it/upgrade/{name}.tar.gz"));
    succeeds(Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(folder.path()));
    folder
}

fn restored(name: &str, settings: &[(&str, &str)]) -> Shell {
    let backup = unpacked(name);
    let data = tempfile::tempdir().expect("a folder");
    let mut restore = Command::new(callboard());
    restore.arg("restore").arg(backup.path().join("full.backup")).arg("--data").arg(data.path());
    succeeds(restore.envs(settings.iter().copied()));
    Shell::on_with(data, settings)
}

fn on_postgres(name: &str) -> Shell {
    let data = unpacked(name);
    let url = Postgres::shared().database();
    postgres::sql(&url, &format!("\\i '{}'", data.path().join("store.sql").display()));
    Shell::on_with(data, &[("CALLBOARD__STORE__URL", &url)])
}

/// Runs a list command and returns the given field of each item.
fn listed(shell: &Shell, command: &[&str], field: &str) -> Vec<Value> {
    let items = shell.json(command)["items"].as_array().expect("a list").clone();
    items.into_iter().map(|item| item[field].clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_data_folder_of_every_earlier_version_opens_with_all_that_is_in_it() {
    for name in ["commands-4", "commands-5", "commands-10", "commands-11"] {
        is_whole(&Shell::on(unpacked(name))).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_sqlite_store_of_26fb2f1_opens_whole() {
    is_whole_with_history(&Shell::on(unpacked("26fb2f1-sqlite"))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_postgres_store_of_26fb2f1_opens_whole() {
    is_whole_with_history(&on_postgres("26fb2f1-postgres")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_sqlite_store_of_d9b5258e_opens_whole() {
    is_whole_as_of_d9b5258e(&Shell::on(unpacked("d9b5258e-sqlite"))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_encrypted_store_of_d9b5258e_opens_whole() {
    is_whole_as_of_d9b5258e(&Shell::on_with(unpacked("d9b5258e-encrypted"), ENCRYPTED)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_postgres_store_of_d9b5258e_opens_whole() {
    is_whole_as_of_d9b5258e(&on_postgres("d9b5258e-postgres")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_mariadb_store_of_d9b5258e_opens_whole() {
    let data = unpacked("d9b5258e-mysql");
    let server = Mysql::start(Flavor::MariaDb);
    server.sql(&format!("USE callboard;\nsource {}", data.path().join("store.sql").display()));
    let shell = Shell::on_with(data, &[("CALLBOARD__STORE__URL", server.url())]);
    is_whole_as_of_d9b5258e(&shell).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_full_backup_of_every_format_is_restored_whole() {
    is_whole(&restored("full-backup-1", &[])).await;
    is_whole_as_of_d9b5258e(&restored("d9b5258e-sqlite-backup", &[])).await;
    is_whole_as_of_d9b5258e(&restored("d9b5258e-encrypted-backup", ENCRYPTED)).await;
}

#[test]
fn keys_quotas_and_rollouts_of_earlier_versions_still_hold() {
    let shells = ["commands-10", "commands-11"].map(|name| Shell::on(unpacked(name)));
    shells.iter().for_each(has_keys_and_a_quota);
    has_a_rollout_and_a_policy(&shells[1]);
}

async fn is_whole_as_of_d9b5258e(shell: &Shell) {
    has_keys_and_a_quota(shell);
    has_a_rollout_and_a_policy(shell);
    is_whole_with_history(shell).await;
}

async fn is_whole_with_history(shell: &Shell) {
    assert_eq!(shell.json(&["state", "get", "Counter/Zoë 🎭"])["state"], 9);
    assert_eq!(listed(shell, &["actors", "history", "Counter/b"], "revision"), [3, 2, 1]);
    is_whole(shell).await;
}

async fn is_whole(shell: &Shell) {
    assert_eq!(listed(shell, &["types", "list"], "name"), ["Counter"]);
    assert_eq!(shell.json(&["state", "get", "Counter/b"])["state"], 7);
    let schedules = listed(shell, &["schedule", "list"], "name");
    assert_eq!(schedules.len(), 4, "{schedules:?}");
    assert_eq!(schedules[1..], ["hourly", "nightly", "reminder"]);
    assert_eq!(shell.json(&["schedule", "get", "hourly"])["paused"], true);
    assert_eq!(listed(shell, &["dead-letters", "list"], "action"), ["gone"]);
    // Once a host connects, the stored accepted call runs before any new call.
    let counters = definition("Counter", Durability::Durable, &["add", "total?"]);
    shell.host(counters).await.answer_all(counter);
    let total = shell.json(&["invoke", "Counter/a", "total"])["reply"].clone();
    // Allow a total that is 1 higher if the schedule `nightly` has just fired. It adds 1 at 03:00 in Berlin, which is
    // 01:00 or 02:00 UTC.
    let minute = callboard_tests::local::caller::now_ms() / 60_000 % 1_440;
    let is_due = [60, 120].iter().any(|at| (*at..at + 10).contains(&minute));
    assert!(total == json!(15) || (is_due && total == json!(16)), "{total}");
}

fn has_keys_and_a_quota(shell: &Shell) {
    assert_eq!(listed(shell, &["keys", "list"], "name"), ["shop", "web"]);
    assert_eq!(listed(shell, &["quotas", "list"], "system"), ["default"]);
}

fn has_a_rollout_and_a_policy(shell: &Shell) {
    let rollout = shell.run(&["rollout", "status", "Counter"]).1;
    assert!(rollout.contains("v2") && rollout.contains("v3"), "{rollout}");
    assert!(shell.run(&["types", "policy", "Counter"]).1.contains("strict"));
}
