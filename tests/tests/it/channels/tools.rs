//! Tests channels with the CLI, and with grpcurl using only server reflection.

use std::{
    io::{BufRead as _, BufReader, Lines},
    process::{Child, ChildStdout, Command, Stdio},
};

use serde_json::{Value, json};

use crate::node::{Node, callboard, grpcurl, succeeds};

/// A child process whose stdout is read line by line. It is killed on drop.
struct Subscriber {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Subscriber {
    fn start(command: &mut Command) -> Self {
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut process = command.spawn().expect("the program runs");
        let stdout = process.stdout.take().expect("stdout is a pipe");
        Self { process, lines: BufReader::new(stdout).lines() }
    }

    fn line(&mut self) -> String {
        self.lines.next().expect("another line").expect("text")
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn publish(address: &str, message: &str) -> Value {
    let arguments = ["-o", "jsonl", "--server", address, "publish", "news", "-d", message];
    let output = succeeds(Command::new(callboard()).args(arguments));
    serde_json::from_slice(&output.stdout).expect("one JSON line")
}

#[test]
fn grpcurl_receives_a_message_published_by_the_cli() {
    let node = Node::start();
    let asked = r#"{"channels": ["news"]}"#;
    let method = "callboard.gateway.v1.GatewayService/Subscribe";
    let mut command = Command::new(grpcurl());
    let mut listening =
        Subscriber::start(command.args(["-plaintext", "-d", asked, node.address(), method]));
    let mut document = || {
        // grpcurl indents its JSON, so an unindented closing brace ends a document.
        let mut text = String::new();
        while !text.ends_with("\n}\n") {
            text.push_str(&listening.line());
            text.push('\n');
        }
        serde_json::from_str::<Value>(&text).expect("a document")
    };
    assert!(document()["subscribed"]["resumeToken"].is_string());
    assert_eq!(publish(node.address(), r#"{"title": "It rains"}"#)["types"], 0);
    let received = &document()["message"];
    assert_eq!(received["channel"], "news");
    assert_eq!(received["json"], json!({"title": "It rains"}));
}

#[test]
fn the_cli_publishes_subscribes_and_resumes() {
    let node = Node::start();
    let subscribe = |more: &[&str]| {
        let first = ["-o", "jsonl", "--server", node.address(), "subscribe", "news"];
        let mut command = Command::new(callboard());
        command.args(first).args(more).stderr(Stdio::piped());
        let mut listening = Subscriber::start(&mut command);
        // Wait until the command reports on stderr that it has subscribed.
        let stderr = listening.process.stderr.take().expect("stderr is a pipe");
        let talk = BufReader::new(stderr).lines().next().expect("a line").expect("text");
        assert!(talk.contains("listening"), "{talk}");
        listening
    };
    let mut listening = subscribe(&["--count", "1"]);
    publish(node.address(), "1");
    let first: Value = serde_json::from_str(&listening.line()).expect("one JSON line");
    assert_eq!((&first["kind"], &first["message"]), (&json!("ChannelMessage"), &json!(1)));
    assert!(listening.process.wait().expect("it ends").success(), "after one message");
    publish(node.address(), "2");
    let token = first["resumeToken"].as_str().expect("a token");
    let mut again = subscribe(&["--resume", token]);
    let second: Value = serde_json::from_str(&again.line()).expect("one JSON line");
    assert_eq!(second["message"], 2);
}
