//! Tests that values pass unchanged from the command line to an actor and back.

use std::sync::Arc;

use callboard_proto::{host::v1::Turn, types::v1::Durability};
use callboard_tests::local::host::definition;
use serde_json::Value;

use crate::shell::Shell;

/// The action `keep` stores its argument and returns it. Any other action returns the state.
fn keep(turn: &Turn, state: Option<String>) -> (String, Option<String>) {
    let argument = turn.payload.as_ref().map(|payload| payload.data.to_vec());
    let argument = argument.map(|data| String::from_utf8_lossy(&data).into_owned());
    match turn.action.as_str() {
        "keep" => (argument.clone().unwrap_or_default(), argument),
        _ => (state.unwrap_or_default(), None),
    }
}

async fn boxes(shell: &Shell) {
    shell.host(definition("Box", Durability::Durable, &["keep", "read?"])).await.answer_all(keep);
}

/// Runs a command that must succeed, and returns its stdout with all white space removed.
#[track_caller]
fn printed(shell: &Shell, arguments: &[&str]) -> String {
    let (exit, stdout, stderr) = shell.run(arguments);
    assert_eq!(exit, Some(0), "{stderr}");
    stdout.split_whitespace().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_number_is_sent_kept_and_shown_with_all_its_digits() {
    let shell = Shell::start();
    boxes(&shell).await;
    let numbers = [
        "-5",
        "9007199254740993",
        "12345678901234567.89",
        r#"{"a":[18446744073709551616,-0.10],"b":1e3}"#,
    ];
    for number in numbers {
        assert_eq!(printed(&shell, &["invoke", "Box/b", "keep", "-d", number]), number);
        for shown in [
            &["invoke", "Box/b", "read"][..],
            &["invoke", "Box/b", "read", "-d", "0"],
            &["state", "get", "Box/b"],
        ] {
            assert_eq!(printed(&shell, shown), number, "{shown:?}");
            for format in ["json", "jsonl"] {
                let document = printed(&shell, &[shown, &["-o", format]].concat());
                assert!(document.contains(&format!(":{number}")), "{document}");
            }
        }
        let name = format!("keep {number}");
        let schedule = ["schedule", "create", &name, "Box/b", "keep", "--in", "1h", "-d", number];
        let document = printed(&shell, &[&["-o", "json"], &schedule[..]].concat());
        assert!(document.contains(&format!("\"argument\":{number}")), "{document}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_delayed_call_to_an_unknown_action_becomes_a_dead_letter() {
    let shell = Arc::new(Shell::start());
    boxes(&shell).await;
    let gone = ["schedule", "create", "reminder", "Box/b", "remind", "--in", "50ms", "-d", "7.50"];
    shell.json(&gone);
    let letter = loop {
        let letters = shell.json(&["dead-letters", "list"]);
        if let Some(letter) = letters["items"].get(0) {
            break letter.clone();
        }
    };
    assert_eq!((&letter["target"], &letter["action"]), (&"Box/b".into(), &"remind".into()));
    assert_eq!((&letter["reason"], &letter["argument"]), (&"UNKNOWN_ACTION".into(), &7.5.into()));
    let id = letter["id"].as_str().expect("a name");
    // Connect a host that has the action, then retry the dead letter.
    let able = definition("Box", Durability::Durable, &["keep", "read?", "remind"]);
    let mut able = shell.host(able).await;
    let retrying = {
        let shell = Arc::clone(&shell);
        let id = id.to_owned();
        tokio::task::spawn_blocking(move || shell.run(&["dead-letters", "retry", &id]))
    };
    let turn = able.turn().await;
    able.reply(&turn, "", None).await;
    let (exit, _, stderr) = retrying.await.expect("it ends");
    assert_eq!(exit, Some(0), "{stderr}");
    let argument = turn.payload.expect("given").data;
    assert_eq!((turn.action.as_str(), &argument[..]), ("remind", &b"7.50"[..]));
    assert_eq!(shell.json(&["dead-letters", "list"])["items"], Value::Array(Vec::new()));
}
