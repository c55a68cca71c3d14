//! Data folders of earlier versions are taken over with all that is in them.
//!
//! `upgrade/` names them by the version of the control plane's commands. Each was written by one that knew no later, and
//! killed at last. In each are two counters, an accepted call, a dead letter, a delayed call and three schedules; the
//! control plane's snapshot has some of that, and its log the rest. `commands-5` also removed a type and set a reminder
//! anew. `commands-10` went on from there with keys and a quota, `commands-11` with a policy and a rollout.
//!
//! The two named `26fb2f1` were written by that commit, and have a history and a key beyond ASCII as well. For PostgreSQL
//! the folder holds what `pg_dump --no-owner --no-privileges --rows-per-insert 1000` made of the store.

use std::{
    io::Write as _,
    process::{Command, Stdio},
};

use callboard_proto::types::v1::Durability;
use callboard_tests::{
    local::host::{counter, definition},
    postgres::{self, Postgres},
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{node::callboard, shell::Shell};

const FOLDERS: [&[u8]; 4] = [
    include_bytes!("upgrade/commands-4.tar.gz"),
    include_bytes!("upgrade/commands-5.tar.gz"),
    include_bytes!("upgrade/commands-10.tar.gz"),
    include_bytes!("upgrade/commands-11.tar.gz"),
];

fn unpacked(archive: &[u8]) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    let mut tar = Command::new("tar")
        .args(["-xz", "-C"])
        .arg(folder.path())
        .stdin(Stdio::piped())
        .spawn()
        .expect("tar runs");
    tar.stdin.take().expect("a pipe").write_all(archive).expect("tar reads");
    assert!(tar.wait().expect("tar ends").success());
    folder
}

/// One member of each item that a command lists.
fn listed(shell: &Shell, command: &[&str], member: &str) -> Vec<Value> {
    let items = shell.json(command)["items"].as_array().expect("a list").clone();
    items.into_iter().map(|item| item[member].clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_data_folder_of_every_earlier_version_opens_with_all_that_is_in_it() {
    for archive in FOLDERS {
        is_whole(&Shell::on(unpacked(archive))).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn stores_that_commit_26fb2f1_filled_open_and_are_whole() {
    let sqlite = unpacked(include_bytes!("upgrade/26fb2f1-sqlite.tar.gz"));
    let data = unpacked(include_bytes!("upgrade/26fb2f1-postgres.tar.gz"));
    let url = Postgres::shared().database();
    postgres::sql(&url, &format!("\\i '{}'", data.path().join("store.sql").display()));
    for shell in [Shell::on(sqlite), Shell::on_database(data, &url)] {
        assert_eq!(shell.json(&["state", "get", "Counter/Zoë 🎭"])["state"], 9);
        assert_eq!(listed(&shell, &["actors", "history", "Counter/b"], "revision"), [3, 2, 1]);
        is_whole(&shell).await;
    }
}

/// It was made of `commands-11`.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_full_backup_of_every_format_is_restored_whole() {
    let backup = unpacked(include_bytes!("upgrade/full-backup-1.tar.gz"));
    let data = tempfile::tempdir().expect("a folder");
    let mut restore = Command::new(callboard());
    restore.arg("restore").arg(backup.path().join("full.backup")).arg("--data").arg(data.path());
    let restored = restore.output().expect("the binary runs");
    assert!(restored.status.success(), "{restored:?}");
    is_whole(&Shell::on(data)).await;
}

async fn is_whole(shell: &Shell) {
    assert_eq!(listed(shell, &["types", "list"], "name"), ["Counter"]);
    assert_eq!(shell.json(&["state", "get", "Counter/b"])["state"], 7);
    let schedules = listed(shell, &["schedule", "list"], "name");
    assert_eq!(schedules.len(), 4, "{schedules:?}");
    assert_eq!(schedules[1..], ["hourly", "nightly", "reminder"]);
    assert_eq!(shell.json(&["schedule", "get", "hourly"])["paused"], true);
    assert_eq!(listed(shell, &["dead-letters", "list"], "action"), ["gone"]);
    // A host takes up the accepted call first.
    let counters = definition("Counter", Durability::Durable, &["add", "total?"]);
    shell.host(counters).await.answer_all(counter);
    let total = shell.json(&["invoke", "Counter/a", "total"])["reply"].clone();
    // `nightly` adds 1 at 03:00 in Berlin, which is 01:00 or 02:00 UTC.
    let minute = callboard_tests::local::caller::now_ms() / 60_000 % 1_440;
    let is_due = [60, 120].iter().any(|at| (*at..at + 10).contains(&minute));
    assert!(total == json!(15) || (is_due && total == json!(16)), "{total}");
}

#[test]
fn keys_quotas_and_rollouts_of_earlier_versions_still_hold() {
    let shells = [FOLDERS[2], FOLDERS[3]].map(|archive| Shell::on(unpacked(archive)));
    for shell in &shells {
        assert_eq!(listed(shell, &["keys", "list"], "name"), ["shop", "web"]);
        assert_eq!(listed(shell, &["quotas", "list"], "system"), ["default"]);
    }
    let rollout = shells[1].run(&["rollout", "status", "Counter"]).1;
    assert!(rollout.contains("v2") && rollout.contains("v3"), "{rollout}");
    assert!(shells[1].run(&["types", "policy", "Counter"]).1.contains("strict"));
}
