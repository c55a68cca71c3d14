//! Tests what every command promises: one JSON document with `-o json`, and exit code 3 for an unknown name.
//!
//! A test walks the command tree, so a new command fails it until the command is listed here.

use std::{
    collections::BTreeSet,
    path::Path,
    process::{Command, Output, Stdio},
};

use callboard_proto::types::v1::Durability;
use callboard_tests::local::{
    Definition, LocalNode,
    caller::call,
    flow::{serve_workflows, workflow_type},
};
use serde_json::Value;

use crate::{data::until, node::callboard};

/// Command lines that succeed in this order. `LETTER` stands for the id of a dead letter.
const SUCCEEDING: &[&str] = &[
    "version",
    "store status",
    "store move --abandon",
    "health",
    "new python project",
    "certs certs",
    "completions bash",
    "manpages man",
    "config view",
    "context add here",
    "context use here",
    "context list",
    "context delete here",
    "invoke Log/a note -d 1",
    "invoke Log/a note -d 2 --async",
    "invoke Log/a note --print-grpcurl",
    "state get Log/a",
    "query @query.sql",
    "indexes list",
    "indexes prune Log",
    "projections list",
    "publish news -d 1",
    "actors list",
    "actors get Log/a",
    "actors checkpoint Log/a",
    "actors log Log/a",
    "actors history Log/a",
    "actors calls Log/a",
    "actors state-at Log/a --revision 1",
    "actors restore Log/a --revision 1",
    "actors deactivate Log/a",
    "invoke Idle/a note --async --key waiting",
    "actors cancel Idle/a --request-id waiting",
    "top --every 1ms",
    "failures",
    "schedule preview --every 1h",
    "schedule create hourly Log/a note --every 1h",
    "schedule update hourly Log/a note --every 2h",
    "schedule list",
    "schedule get hourly",
    "schedule pause hourly",
    "schedule resume hourly",
    "schedule trigger hourly",
    "schedule delete hourly",
    "schedule delete hourly",
    "connectors list",
    "dead-letters list",
    "dead-letters drop LETTER",
    "dead-letters retry LETTER",
    "dead-letters retry --all",
    "dead-letters drop --source Log --yes",
    "types list",
    "types describe Log",
    "types policy Log",
    "rollout set Log v1=100",
    "rollout pin Log/a v1",
    "rollout unpin Log/a",
    "rollout status",
    "rollout clear Log",
    "systems list",
    "hosts list",
    "keys create web --role caller",
    "keys list",
    "access allow key:web viewer",
    "access deny key:web caller Log",
    "access rules",
    "access explain key:web view",
    "access whoami",
    "access remove allow key:web viewer",
    "access remove deny key:web caller Log",
    "keys revoke web",
    "quotas set default --actors 1000",
    "quotas list",
    "quotas delete default",
    "export actors.jsonl --type Idle",
    "import actors.jsonl",
    "actors delete Log/a",
    "actors delete Log/a",
    "purge --type Idle --dry-run",
    "purge --type Idle --yes",
    "types remove Idle",
];

/// Command lines with one unknown name, `nope`. `KEY` stands for a new key, because some commands activate the actor.
const NOT_FOUND: &[&str] = &[
    "context use nope",
    "context delete nope",
    "invoke nope/a note",
    "invoke Log/a nope",
    "state get Log/KEY",
    "query nope all",
    "query Log nope",
    "indexes list nope",
    "indexes prune nope",
    "projections list nope",
    "projections rebuild nope --yes",
    "projections accept nope",
    "projections accept Log",
    "projections prune nope",
    "actors list nope",
    "actors get Log/KEY",
    "actors checkpoint Log/KEY",
    "actors deactivate Log/KEY",
    "actors cancel Log/KEY",
    "actors cancel Log/a --request-id nope",
    "actors cancel Log/a --timer nope",
    "actors delete Log/KEY",
    "actors delete nope/a",
    "actors log Log/KEY",
    "actors history Log/KEY",
    "actors calls nope/a",
    "actors state-at Log/KEY --revision 1",
    "actors restore Log/KEY --revision 1",
    "top nope",
    "failures nope",
    "failures Log/KEY",
    "trace nope",
    "schedule update nope Log/a note --every 1h",
    "schedule get nope",
    "schedule pause nope",
    "schedule resume nope",
    "schedule trigger nope",
    "connectors describe nope",
    "dead-letters list --source nope",
    "dead-letters list --target nope",
    "dead-letters retry nope",
    "dead-letters retry --target nope",
    "dead-letters drop nope",
    "dead-letters drop --source nope --yes",
    "workflows start nope",
    "workflows list nope",
    "workflows describe nope/a",
    "types describe nope",
    "types check nope -- true",
    "types policy nope",
    "types prune nope",
    "types remove nope",
    "rollout set nope v1=100",
    "rollout pin nope/a v1",
    "rollout unpin nope/a",
    "rollout status nope",
    "rollout clear nope",
    "keys revoke nope",
    "access remove allow key:nope viewer",
    "access remove deny key:nope viewer",
    "quotas delete nope",
    "export --type nope",
    "purge --type nope --yes",
];

/// Command lines that fail as not found in an unknown system.
const IN_A_SYSTEM: &[&str] = &[
    "invoke Log/a note",
    "state get Log/a",
    "publish news -d 1",
    "subscribe news",
    "indexes list",
    "projections list",
    "actors list",
    "top",
    "failures",
    "schedule list",
    "schedule delete hourly",
    "dead-letters list",
    "dead-letters retry --all",
    "dead-letters drop --all --yes",
    "types list",
    "rollout status",
    "export",
    "purge --prefix a --yes",
];

/// The commands that cannot succeed here, with what they need. A group stands for all of its commands.
const NEEDS_MORE: &[(&str, &str)] = &[
    ("dev", "runs until it is stopped"),
    ("serve", "runs until it is stopped"),
    ("proxy", "runs until it is stopped"),
    ("subscribe", "prints a stream"),
    ("trace", "prints a stream, or plays a recording"),
    ("cluster", "several nodes"),
    ("backup", "a cluster to restore"),
    ("restore", "a cluster to restore"),
    ("store check", "a database"),
    ("connectors apply", "callboard-connect"),
    ("connectors describe", "callboard-connect"),
    ("connectors pause", "callboard-connect"),
    ("connectors resume", "callboard-connect"),
    ("connectors seek", "callboard-connect"),
    ("connectors delete", "callboard-connect"),
    ("projections accept", "a projection"),
    ("projections rebuild", "a projection"),
    ("projections prune", "a projection"),
    ("workflows", "a host with a workflow"),
    ("types check", "a host program"),
    ("types prune", "a host with descriptors"),
    ("types diff", "proto files"),
    ("gen", "proto files"),
];

/// The command that runs after the node has stopped.
const OFFLINE: &str = "vacuum";

fn run(folder: &Path, server: &str, line: &str) -> Output {
    let mut command = Command::new(callboard());
    command.args(["-o", "json"]).args(line.split(' ').filter(|word| !word.is_empty()));
    command.env("CALLBOARD_SERVER", server).env("XDG_CONFIG_HOME", folder).current_dir(folder);
    command.stdin(Stdio::null()).output().expect("the binary runs")
}

/// Returns the commands under `path` that have no subcommands.
fn leaves(path: &str) -> Vec<String> {
    let help = run(Path::new("."), "", &format!("{path} -h")).stdout;
    let help = String::from_utf8(help).expect("text");
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let names = listed.take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
    let names = names.filter_map(|line| line.split_whitespace().next()).filter(|it| *it != "help");
    let found: Vec<_> = names.flat_map(|name| leaves(format!("{path} {name}").trim())).collect();
    if found.is_empty() { vec![path.to_owned()] } else { found }
}

#[test]
fn every_command_is_listed_in_this_test() {
    let starts = |line: &str, command: &str| format!("{line} ").starts_with(&format!("{command} "));
    let commands = leaves("");
    assert!(commands.contains(&"access remove deny".to_owned()), "{commands:?}");
    let is_listed = |command: &&String| {
        SUCCEEDING.iter().chain([&OFFLINE]).any(|line| starts(line, command))
            || NEEDS_MORE.iter().any(|(group, _)| starts(command, group))
    };
    let missing: BTreeSet<_> = commands.iter().filter(|it| !is_listed(it)).collect();
    assert!(
        missing.is_empty(),
        "add {missing:?} to SUCCEEDING, and to NOT_FOUND if it takes a name"
    );
}

async fn node_with_types() -> LocalNode {
    let node = LocalNode::start().await;
    let logs = Definition { history_revisions: 9, ..workflow_type("Log", Durability::Durable) };
    serve_workflows(node.host(logs).await);
    node.host(workflow_type("Idle", Durability::Durable)).await.close().await;
    node.caller().await.invoke(call("Log", "a", "note", "0")).await.expect("noted");
    node
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_prints_one_json_document() {
    let mut node = node_with_types().await;
    let folder = tempfile::tempdir().expect("a folder");
    let server = node.address().to_string();
    std::fs::write(folder.path().join("query.sql"), "SELECT _key FROM Log").expect("written");
    let document = |line: &str| {
        let output = run(folder.path(), &server, line);
        let document = serde_json::from_slice::<Value>(&output.stdout).ok();
        let document = document.filter(|it| output.status.success() && it["kind"].is_string());
        document.ok_or_else(|| format!("{line}: {output:?}"))
    };
    // Two tells become dead letters, because their type is unknown. A host of that type lets the retry succeed.
    for key in ["x", "y"] {
        let told = call("Log", "a", "tell", &format!("Late/{key}/note"));
        node.caller().await.invoke(told).await.expect("told");
    }
    let letters = || document("dead-letters list").expect("listed")["items"].clone();
    until("there are two dead letters", async || letters()[1].is_object()).await;
    serve_workflows(node.host(workflow_type("Late", Durability::Durable)).await);
    let mut failures = Vec::new();
    for line in SUCCEEDING {
        let line = match line.strip_suffix("LETTER") {
            Some(start) => format!("{start}{}", letters()[0]["id"].as_str().expect("an id")),
            None => (*line).to_owned(),
        };
        failures.extend(document(&line).err());
    }
    node.stop().await;
    failures.extend(document(&format!("{OFFLINE} {}", node.data().display())).err());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_name_is_not_found() {
    let node = node_with_types().await;
    let folder = tempfile::tempdir().expect("a folder");
    let server = node.address().to_string();
    let in_a_system = IN_A_SYSTEM.iter().map(|line| format!("--system nope {line}"));
    let mut failures = Vec::new();
    let lines = NOT_FOUND.iter().zip(0..).map(|(line, n)| line.replace("KEY", &format!("k{n}")));
    for line in lines.chain(in_a_system) {
        let output = run(folder.path(), &server, &line);
        let stderr = String::from_utf8_lossy(&output.stderr);
        let error = serde_json::from_str::<Value>(stderr.lines().last().unwrap_or_default());
        if output.status.code() != Some(3) || !output.stdout.is_empty() || error.is_err() {
            failures.push(format!("{line}: {output:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
