//! Tests `callboard dev` and `callboard serve` as processes: startup, rejected settings and shutdown.

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Command, Output, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;

use crate::{host::CounterHost, node};

fn callboard(arguments: &[&str]) -> Command {
    let mut command = Command::new(node::callboard());
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn folder() -> TempDir {
    tempfile::tempdir().expect("a temporary folder can be made")
}

/// Returns the arguments for a node that uses free ports, stores its data in `folder` and prints its address on stdout.
fn dev(folder: &TempDir) -> Vec<&str> {
    let data = folder.path().to_str().expect("the path is text");
    vec!["-o", "jsonl", "dev", "--port", "0", "--admin-port", "0", "--data", data]
}

/// Starts a node and waits until it is ready. Returns the process and its address.
fn start(folder: &TempDir) -> (Child, String) {
    until_ready(&mut callboard(&dev(folder)))
}

fn until_ready(command: &mut Command) -> (Child, String) {
    let mut node = command.spawn().expect("the binary runs");
    let mut line = String::new();
    let stdout = node.stdout.take().expect("stdout is a pipe");
    BufReader::new(stdout).read_line(&mut line).expect("the node reports that it is ready");
    let ready: Value = serde_json::from_str(&line).expect("one JSON line");
    assert_eq!(ready["kind"], "Node");
    (node, ready["address"].as_str().expect("an address").to_owned())
}

fn terminate(process: &Child) {
    node::succeeds(Command::new("kill").args(["-TERM", &process.id().to_string()]));
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn the_log_filter_can_be_changed_temporarily_and_reset() {
    let folder = folder();
    let (process, address) = start(&folder);
    let log = |more: &[&str]| {
        let arguments = [&["-o", "name", "--server", &address, "cluster", "log"], more].concat();
        let output = callboard(&arguments).output().expect("the binary runs");
        (String::from_utf8_lossy(&output.stdout).trim().to_owned(), stderr(&output))
    };
    let settings = log(&[]).0;
    assert!(settings.starts_with("warn"), "{settings}");
    // The log pipe is not read until the node exits, so the filter must not produce enough output to fill it.
    let more = "warn,callboard_server=debug";
    assert_eq!(log(&[more]).0, more);
    assert_eq!(log(&[]).0, more);
    assert!(
        log(&["callboard=loud"]).1.contains("callboard=loud"),
        "the error names the invalid filter"
    );
    assert_eq!(log(&["--reset"]).0, settings);
    assert_eq!(log(&[more, "--for", "100ms"]).0, more);
    while log(&[]).0 != settings {}
    terminate(&process);
    let written = stderr(&process.wait_with_output().expect("the node ends"));
    assert_eq!(written.matches("log filter changed").count(), 2, "{written}");
}

#[test]
fn sigterm_stops_a_node_cleanly_and_keeps_its_data() {
    let folder = folder();
    for total in 1..=2 {
        let (process, address) = start(&folder);
        let host = CounterHost::start(&address);
        let add = ["-o", "jsonl", "--server", &address, "invoke", "Counter/u1", "add", "-d", "{}"];
        let output = node::succeeds(&mut callboard(&add));
        let reply: Value = serde_json::from_slice(&output.stdout).expect("one JSON line");
        assert_eq!(reply["reply"]["total"], total);
        drop(host);
        terminate(&process);
        let output = process.wait_with_output().expect("the node ends");
        assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    }
}

#[test]
fn a_child_command_finds_the_node_and_its_exit_code_is_returned() {
    let folder = folder();
    let binary = node::callboard();
    let script = format!("{} health -o name >&2 && exit 7", binary.display());
    let arguments = [&dev(&folder)[..], &["--", "sh", "-c", &script]].concat();
    let output = callboard(&arguments).output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(7), "{}", stderr(&output));
    assert!(stderr(&output).contains("SERVING"), "{}", stderr(&output));
}

#[test]
fn a_child_command_is_terminated_before_the_node_stops() {
    let folder = folder();
    // The script checks that the node still serves after the script receives SIGTERM.
    let script = format!(
        "trap '{} health -o name >&2; exit 0' TERM; echo up; while :; do sleep 0.05; done",
        node::callboard().display()
    );
    let arguments = [&dev(&folder)[..], &["--", "sh", "-c", &script]].concat();
    let mut process = callboard(&arguments).spawn().expect("the binary runs");
    let mut lines = BufReader::new(process.stdout.take().expect("stdout is a pipe")).lines();
    let up = lines.find(|line| line.as_ref().is_ok_and(|line| line == "up"));
    assert!(up.is_some(), "the command starts");
    terminate(&process);
    let output = process.wait_with_output().expect("the node ends");
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    assert!(stderr(&output).contains("SERVING"), "{}", stderr(&output));
}

#[test]
fn a_data_folder_has_one_node_at_a_time() {
    let folder = folder();
    let (mut process, _) = start(&folder);
    let output = callboard(&dev(&folder)).output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(stderr(&output).contains("--data"), "{}", stderr(&output));
    process.kill().expect("the first node still runs");
    process.wait().expect("a killed process ends");
}

#[test]
fn a_port_that_is_taken_is_named() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port exists");
    let port = listener.local_addr().expect("an address").port().to_string();
    let output = callboard(&["dev", "--ephemeral", "--admin-port", "0", "--port", &port])
        .output()
        .expect("the binary runs");
    assert_eq!(output.status.code(), Some(1), "{}", stderr(&output));
    assert!(stderr(&output).contains(&port), "{}", stderr(&output));
}

#[test]
fn listening_beyond_loopback_requires_the_insecure_flag() {
    let output = callboard(&["serve", "--listen", "0.0.0.0:0"]).output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    assert!(stderr(&output).contains("--insecure"), "{}", stderr(&output));
}

#[test]
fn a_misspelt_setting_is_refused_with_the_right_name() {
    let output = callboard(&["serve", "--set", "node.workrs=2"]).output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    assert!(stderr(&output).contains("node.workers"), "{}", stderr(&output));
}

#[test]
fn a_service_takes_its_settings_from_a_file_the_environment_and_flags() {
    let folder = folder();
    let file = folder.path().join("callboard.toml");
    std::fs::write(&file, "[node]\nworkers = 2\n[listen]\nconnections_max = 10\n").expect("write");
    let output = node::succeeds(
        callboard(&["config", "view", "--origin", "-o", "json", "--config"])
            .arg(&file)
            .env("CALLBOARD__NODE__WORKERS", "3"),
    );
    let list: Value = serde_json::from_slice(&output.stdout).expect("one JSON document");
    let setting = |key: &str| {
        let items = list["items"].as_array().expect("a list");
        items.iter().find(|item| item["key"] == key).expect("every setting is listed").clone()
    };
    assert_eq!(setting("node.workers")["value"], 3);
    assert_eq!(setting("node.workers")["origin"], "environment CALLBOARD__NODE__WORKERS");
    assert_eq!(setting("listen.connections_max")["value"], 10);
    assert_eq!(setting("node.drain_ms")["origin"], "default");
}

#[test]
fn a_service_survives_sighup_and_reports_an_invalid_otlp_endpoint() {
    let folder = folder();
    let mut serve =
        callboard(&["-o", "jsonl", "serve", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0"]);
    serve.arg("--data").arg(folder.path()).env("OTEL_EXPORTER_OTLP_ENDPOINT", "localhost:4318");
    serve.env_remove("OTEL_SDK_DISABLED").env_remove("OTEL_EXPORTER_OTLP_PROTOCOL");
    let (process, _) = until_ready(&mut serve);
    node::succeeds(Command::new("kill").args(["-HUP", &process.id().to_string()]));
    terminate(&process);
    let output = process.wait_with_output().expect("the node ends");
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    assert!(stderr(&output).contains("must look like http://"), "{}", stderr(&output));
}
