//! Data folders of earlier versions are taken over with all that is in them.
//!
//! `upgrade/` names them by the version of the control plane's commands. Each was written by one that knew no later, and
//! killed at last. In each are two counters, an accepted call, a dead letter, a delayed call and three schedules; the
//! control plane's snapshot has some of that, and its log the rest. `commands-5` also removed a type and set a reminder
//! anew. `commands-10` went on from there with keys and a quota, `commands-11` with a policy and a rollout.

use std::{
    io::Write as _,
    process::{Command, Stdio},
};

use callboard_proto::types::v1::Durability;
use callboard_tests::local::host::{counter, definition};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::shell::Shell;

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
        let shell = Shell::on(unpacked(archive));
        assert_eq!(listed(&shell, &["types", "list"], "name"), ["Counter"]);
        assert_eq!(shell.json(&["state", "get", "Counter/b"])["state"], 7);
        let schedules = listed(&shell, &["schedule", "list"], "name");
        assert_eq!(schedules.len(), 4, "{schedules:?}");
        assert_eq!(schedules[1..], ["hourly", "nightly", "reminder"]);
        assert_eq!(shell.json(&["schedule", "get", "hourly"])["paused"], true);
        assert_eq!(listed(&shell, &["dead-letters", "list"], "action"), ["gone"]);
        // A host takes up the accepted call first.
        let counters = definition("Counter", Durability::Durable, &["add", "total?"]);
        shell.host(counters).await.answer_all(counter);
        assert_eq!(shell.json(&["invoke", "Counter/a", "total"])["reply"], json!(15));
    }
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
