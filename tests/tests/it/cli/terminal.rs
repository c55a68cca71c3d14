//! Tests how the CLI prints user-supplied text. The text must not be able to control the terminal, and listed names
//! must be usable as arguments.

use callboard_proto::{host::v1::Turn, types::v1::Durability};
use callboard_tests::local::host::definition;
use serde_json::json;

use crate::shell::Shell;

/// Text with two clear-screen sequences, a carriage return, a right-to-left override and line breaks.
const HOSTILE: &str = "a\u{1b}[2J\u{9b}2J\r\u{7f}\u{202e}\u{2028}\nforged: b";

/// An action that stores its argument and returns it.
fn keep(turn: &Turn, _: Option<String>) -> (String, Option<String>) {
    let argument = turn.payload.as_ref().map(|it| String::from_utf8_lossy(&it.data).into_owned());
    (argument.clone().unwrap_or_default(), argument)
}

async fn boxes() -> Shell {
    let shell = Shell::start();
    shell.host(definition("Box", Durability::Durable, &["keep"])).await.answer_all(keep);
    shell
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn no_command_lets_users_text_control_the_terminal_or_begin_a_line() {
    let shell = boxes().await;
    let actor = format!("Box/{HOSTILE}");
    let value = json!(HOSTILE).to_string();
    let actor = actor.as_str();
    let value = value.as_str();
    let absent = format!("Box/x{HOSTILE}");
    let commands: [(i32, &[&str]); 14] = [
        (0, &["invoke", actor, "keep", "-d", value]),
        (0, &["invoke", actor, "keep", "-d", value, "--stream"]),
        (0, &["invoke", actor, "keep", "-d", value, "--print-grpcurl"]),
        (0, &["state", "get", actor]),
        (0, &["actors", "list"]),
        (0, &["actors", "get", actor]),
        (0, &["schedule", "create", "s", actor, "keep", "-d", value, "--in", "1h", "--replace"]),
        (0, &["purge", "--type", "Box", "--key", HOSTILE, "--dry-run"]),
        (0, &["actors", "checkpoint", actor]),
        (0, &["actors", "deactivate", actor]),
        (0, &["actors", "delete", actor]),
        (3, &["state", "get", &absent]),
        (2, &["invoke", actor, "keep", "-d", &format!("@{HOSTILE}")]),
        (2, &["actors", "list", "--limit", HOSTILE]),
    ];
    for format in ["table", "name", "json"] {
        for (expected, command) in commands {
            let (exit, stdout, stderr) = shell.run(&[command, &["-v", "-o", format]].concat());
            let text = stdout + &stderr;
            assert_eq!(exit, Some(expected), "{command:?}: {text:?}");
            let is_raw =
                |letter: char| letter != '\n' && !letter.is_ascii_graphic() && letter != ' ';
            assert!(!text.contains(is_raw), "{command:?} -o {format}: {text:?}");
            let is_forged = text.lines().any(|line| line.trim_start().starts_with("forged"));
            assert!(!is_forged, "{command:?} -o {format}: {text:?}");
        }
    }
    let called = shell.json(&["invoke", actor, "keep", "-d", value]);
    assert_eq!((&called["actor"], &called["reply"]), (&json!(actor), &json!(HOSTILE)));
    let (_, reply, _) = shell.run(&["invoke", actor, "keep", "-d", value]);
    assert_eq!(serde_json::from_str::<String>(&reply).expect("the reply is JSON"), HOSTILE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn every_listed_name_is_accepted_by_other_commands() {
    let shell = boxes().await;
    let mut keys = [HOSTILE, "\u{200f}דנה", "\\u{200f}דנה", "a\n%0A", "a%0A", "a\\n", "100%"];
    for key in keys {
        shell.json(&["invoke", &format!("Box/{key}"), "keep", "-d", &json!(key).to_string()]);
    }
    let (_, names, _) = shell.run(&["actors", "list", "-o", "name"]);
    assert!(names.contains("Box/a\\n\n") && names.contains("Box/100%\n"), "unchanged: {names}");
    let state = |name| shell.json(&["state", "get", name])["state"].as_str().map(str::to_owned);
    let mut states: Vec<_> = names.lines().filter_map(state).collect();
    states.sort_unstable();
    keys.sort_unstable();
    assert_eq!(states, keys);

    // The CLI prints the first name in the encoded form `%%E2%80%8Fa`. The second schedule has exactly that text as its
    // name, so the argument for it is encoded once more.
    for name in ["\u{200f}a", "%%25%25E2%2580%258Fa", "%41"] {
        shell.json(&["schedule", "create", name, "Box/b", "keep", "--in", "1h"]);
    }
    let (_, names, _) = shell.run(&["schedule", "list", "-o", "name"]);
    let found = names.lines().map(|name| shell.json(&["schedule", "get", name])["name"].clone());
    assert_eq!(found.collect::<Vec<_>>(), ["%%E2%80%8Fa", "%41", "\u{200f}a"]);
}
