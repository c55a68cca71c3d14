//! Tests that the audit log records denied requests and changes, and that no secret is logged even at trace level.

use std::{
    fs::{self, File},
    process::{Command, Output, Stdio},
};

use callboard_proto::types::v1::Durability;
use callboard_tests::local::{
    ScriptedHost, connect,
    host::{counter, definition},
};
use serde_json::Value;

use crate::node::{Node, callboard};

const ADMIN: &str = "canary-admin-key-0123456789";
const WRONG: &str = "cb_canary-that-nobody-knows";
const VALUE: &str = "canary-in-an-argument";

/// Runs a CLI command with the given key.
fn run(node: &Node, key: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(callboard());
    command.args(arguments).env("CALLBOARD_SERVER", node.address()).env("CALLBOARD_TOKEN", key);
    command.stdin(Stdio::null()).output().expect("the binary runs")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_records_denials_and_changes_but_no_secret() {
    let folder = tempfile::tempdir().expect("a temporary folder can be made");
    let log = folder.path().join("log");
    let to = File::create(&log).expect("a file");
    let node = Node::with(|command| {
        command
            .env("CALLBOARD__ACCESS__REQUIRED", "true")
            .env("CALLBOARD__ACCESS__ADMIN_KEY", ADMIN)
            .env("CALLBOARD__LOG__FORMAT", "json")
            .env("CALLBOARD__LOG__FILTER", "trace")
            // Longer timeouts mean fewer Raft ticks. At the default rate, a debug build needs a quarter of a core
            // just to log them, which a busy machine may not have.
            .env("CALLBOARD__CLUSTER__ELECTION_MIN_MS", "2000")
            .env("CALLBOARD__CLUSTER__ELECTION_MAX_MS", "3000")
            .env("CALLBOARD__CLUSTER__LEASE_MS", "10000")
            .env("CALLBOARD__CLUSTER__LEASE_MARGIN_MS", "500")
            .stderr(to);
    });
    let channel = connect(node.address().parse().expect("an address")).await;
    let mut host = ScriptedHost::connect_as(channel, ADMIN).await.expect("welcome");
    let counter_type = definition("Counter", Durability::Durable, &["add"]);
    host.register("default", vec![counter_type]).await.expect("registered");
    host.answer_all(counter);
    let create = ["keys", "create", "web", "--role", "caller", "-o", "name", "-q"];
    let made = run(&node, ADMIN, &create);
    let web = String::from_utf8(made.stdout).expect("text").trim().to_owned();
    assert!(web.starts_with("cb_"), "{}", String::from_utf8_lossy(&made.stderr));
    let argument = format!("\"{VALUE}\"");
    let add = ["invoke", "Counter/a", "add", "-d", &argument];
    assert!(run(&node, &web, &add).status.success());
    for (key, arguments) in [(&*web, &["cluster", "drain", "1"][..]), (WRONG, &add[..])] {
        assert_eq!(run(&node, key, arguments).status.code(), Some(7), "{arguments:?}");
    }
    let written = fs::read_to_string(&log).expect("text");
    let lines = written.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let audit: Vec<Value> = lines.filter(|line| line["target"] == "callboard::audit").collect();
    let count_entries = |principal: &str, outcome: &str, method: &str| {
        let fits = |line: &&Value| {
            let fields = &line["fields"];
            let asked = fields["method"].as_str().unwrap_or_default();
            fields["principal"] == principal
                && fields["outcome"] == outcome
                && asked.ends_with(method)
        };
        audit.iter().filter(fits).count()
    };
    assert_eq!(count_entries("admin-key", "done", "/CreateApiKey"), 1, "{audit:#?}");
    assert_eq!(count_entries("key:web", "denied", "/DrainNode"), 1, "{audit:#?}");
    assert_eq!(count_entries("", "denied", "/Invoke"), 1, "{audit:#?}");
    for secret in [ADMIN, &web, WRONG, VALUE] {
        let line = written.lines().find(|line| line.contains(secret));
        assert_eq!(line, None, "the log has a secret");
    }
}
