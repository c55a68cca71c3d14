//! Tests `callboard context` (connection profiles) with a temporary configuration directory.

use std::{
    os::unix::fs::PermissionsExt as _,
    process::{Command, Output},
};

use callboard_tests::local::LocalNode;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::node::{self, Node};

struct Home(TempDir);

impl Home {
    fn run(&self, arguments: &[&str], environment: &[(&str, &str)]) -> Output {
        let mut command = Command::new(node::callboard());
        command
            .args(arguments)
            .env_remove("CALLBOARD_SERVER")
            .env("XDG_CONFIG_HOME", self.0.path());
        command.envs(environment.iter().copied()).output().expect("the binary runs")
    }

    #[track_caller]
    fn json(&self, arguments: &[&str]) -> Value {
        let output = self.run(&[arguments, &["-o", "json"]].concat(), &[]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).expect("a JSON document")
    }
}

#[test]
fn a_context_supplies_address_and_key_unless_a_server_is_given() {
    const TOKEN: &str = "a-key-that-nobody-may-see";
    let home = Home(tempfile::tempdir().expect("a folder"));
    let first = Node::start();
    let second = Node::start();
    let add = |name: &str, node: &Node| {
        let arguments = ["context", "add", name, "--server", node.address()];
        let output = home.run(&arguments, &[("CALLBOARD_TOKEN", TOKEN)]);
        assert!(output.status.success(), "{output:?}");
        assert!(!String::from_utf8_lossy(&output.stdout).contains(TOKEN));
    };
    add("first", &first);
    add("second", &second);
    let file = home.0.path().join("callboard/contexts.toml");
    let mode = std::fs::metadata(&file).expect("it is there").permissions().mode();
    assert_eq!(mode & 0o077, 0, "only its owner may read it");

    // Runs a command and returns which of the two nodes it connected to.
    let reached = |arguments: &[&str], environment: &[(&str, &str)]| {
        let output = home.run(&[&["-v", "health"], arguments].concat(), environment);
        assert!(output.status.success(), "{output:?}");
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        [&first, &second].map(|node| stderr.contains(node.address()))
    };
    assert_eq!(reached(&[], &[]), [true, false], "the first context becomes current");
    assert_eq!(reached(&["--context", "second"], &[]), [false, true]);
    assert_eq!(reached(&[], &[("CALLBOARD_CONTEXT", "second")]), [false, true]);
    assert_eq!(reached(&["--server", second.address()], &[]), [false, true]);
    let exported = [("CALLBOARD_SERVER", first.address())];
    assert_eq!(
        reached(&["--context", "second"], &exported),
        [false, true],
        "the flag takes precedence"
    );
    assert!(home.run(&["context", "use", "second"], &[]).status.success());
    assert_eq!(reached(&[], &[]), [false, true]);

    let list = home.json(&["context", "list"]);
    let shown = list["items"].as_array().expect("a list");
    assert_eq!(shown.len(), 2, "{list}");
    assert_eq!((&shown[1]["current"], &shown[1]["shows"]), (&json!(true), &json!(["token"])));
    assert!(!list.to_string().contains(TOKEN));

    let unknown = home.run(&["health", "--context", "third"], &[]);
    assert_eq!(unknown.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("context list"));
    // The error for a malformed file must not contain its tokens.
    std::fs::write(&file, format!("current = \"first\"\ntoken = {TOKEN}\n")).expect("written");
    let broken = home.run(&["health"], &[]);
    let stderr = String::from_utf8_lossy(&broken.stderr);
    assert!(broken.status.code() == Some(2) && stderr.contains("contexts.toml"), "{stderr}");
    assert!(!stderr.contains(TOKEN), "{stderr}");
    home.run(&["health", "--server", first.address()], &[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_context_without_a_key_gets_no_token_that_is_exported_for_another_node() {
    const TOKEN: &str = "the-key-of-the-admin-of-this-test";
    let node = LocalNode::start_with(|config| {
        config.access.required = true;
        config.access.admin_key = callboard_server::config::Secret(TOKEN.into());
    })
    .await;
    let home = Home(tempfile::tempdir().expect("a folder"));
    let address = node.address().to_string();
    home.json(&["context", "add", "bare", "--server", &address]);
    let sent_and_warned = |exported: &str, more: &[&str]| {
        let arguments = [&["access", "whoami", "--context", "bare"], more].concat();
        let output =
            home.run(&arguments, &[("CALLBOARD_TOKEN", TOKEN), ("CALLBOARD_SERVER", exported)]);
        let has = |bytes: &[u8], text: &str| String::from_utf8_lossy(bytes).contains(text);
        (has(&output.stdout, "admin-key"), has(&output.stderr, "has no key"))
    };
    let other = Node::start();
    assert_eq!(sent_and_warned(other.address(), &[]), (false, true));
    assert_eq!(sent_and_warned(other.address(), &["--token", TOKEN]), (true, false));
    assert_eq!(sent_and_warned(&format!("http://{address}/"), &[]), (true, false));
    assert_eq!(sent_and_warned("", &[]), (true, true), "the token is not tied to a server");
}
