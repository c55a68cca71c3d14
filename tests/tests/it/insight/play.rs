//! Tests recording a trace on one node and replaying it on another node with different actor code.

use std::{
    io::{BufRead as _, BufReader},
    os::unix::fs::PermissionsExt as _,
    process::Stdio,
};

use callboard_tests::local::host::counter;
use serde_json::{Value, json};

use super::counters;
use crate::shell::Shell;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_shows_where_new_code_differs_and_protects_existing_actors() {
    let folder = tempfile::tempdir().expect("a folder");
    let live = Shell::start();
    let path = folder.path().join("turns.jsonl");
    let file = path.to_str().expect("text");
    live.host(counters()).await.answer_all(counter);
    live.json(&["invoke", "Counter/old", "add", "-d", "40"]);
    let mut trace =
        live.command(&["trace", "Counter", "--count", "3", "--for", "5m", "--record", file]);
    let mut trace = trace.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs");
    let mut stderr = BufReader::new(trace.stderr.take().expect("a pipe")).lines();
    assert!(stderr.next().expect("a line").expect("text").starts_with("tracing Counter"));
    for (actor, amount) in [("Counter/old", "2"), ("Counter/new", "7"), ("Counter/old", "1")] {
        live.json(&["invoke", actor, "add", "-d", amount]);
    }
    let shown = trace.wait_with_output().expect("it ends");
    let lines = String::from_utf8_lossy(&shown.stdout).lines().count();
    assert_eq!((shown.status.code(), lines), (Some(0), 3), "values go into the file only");
    assert_eq!(path.metadata().expect("it is there").permissions().mode() & 0o077, 0);
    assert_eq!(
        live.fails(&["trace", "Counter", "--record", file]).0,
        Some(2),
        "an existing recording is not overwritten"
    );
    assert_eq!(live.fails(&["trace", "play", file]), (Some(6), "ACTOR_EXISTS".to_owned()));
    assert_eq!(live.json(&["state", "get", "Counter/old"])["state"], 43);

    let recorded = std::fs::read_to_string(&path).expect("text");
    std::fs::write(&path, format!("\u{feff}{}\r\n", recorded.replace('\n', "\r\n")))
        .expect("saved");
    let dev = Shell::start();
    dev.host(counters()).await.answer_all(|turn, state| match counter(turn, state) {
        (reply, _) if reply == "42" => (reply, Some("-42".to_owned())),
        same => same,
    });
    let (exit, found, _) = dev.run(&["-o", "json", "trace", "play", file]);
    let found: Value = serde_json::from_str(&found).expect("JSON");
    let only = json!([{"line": 1, "actor": "Counter/old", "action": "add", "at": "state", "recorded": 42, "played": -42}]);
    assert_eq!((exit, &found["items"]), (Some(1), &only));
    assert_eq!(
        dev.fails(&["trace", "play", file, "--system", "other"]).0,
        Some(3),
        "it has no types"
    );
    let same = live.stderr_of(&["trace", "--timeout", "1m", "play", file, "--overwrite"]);
    assert!(same.contains("played: 3; that differ: 0"), "{same}");

    std::fs::write(&path, "").expect("saved");
    assert_eq!(dev.run(&["trace", "play", file]).0, Some(2), "an empty recording is an error");
    std::fs::write(&path, &recorded[..recorded.len() - 20]).expect("saved");
    let (exit, _, stderr) = dev.run(&["trace", "play", file, "--overwrite"]);
    assert!(exit == Some(2) && stderr.contains("line 3: the line is cut off"), "{stderr}");
}
