//! Runs CLI commands against a node in a separate process, with hosts that the test scripts.
//!
//! Commands block the calling thread, so a test needs a multi-threaded runtime to keep its hosts running.

use std::process::{Command, Stdio};

use callboard_tests::local::{Definition, ScriptedHost, connect};
use serde_json::Value;
use tempfile::TempDir;
use tonic::transport::Channel;

use crate::node::{Node, callboard};

/// A node, with helpers that run CLI commands against it.
pub(crate) struct Shell(Node);

// === impl Shell ===

impl Shell {
    /// Starts a node.
    pub(crate) fn start() -> Self {
        Self(Node::start())
    }

    /// Starts a node on the given data directory.
    pub(crate) fn on(data: TempDir) -> Self {
        Self(Node::on(data))
    }

    /// Starts a node on the given data directory, with settings as environment variables.
    pub(crate) fn on_with(data: TempDir, settings: &[(&str, &str)]) -> Self {
        Self(Node::begin(data, |command| {
            command.envs(settings.iter().copied());
        }))
    }

    /// Kills the node and restarts it on the same data directory.
    pub(crate) fn restart(&mut self) {
        self.0.restart();
    }

    /// Opens a gRPC channel to the node.
    pub(crate) async fn channel(&self) -> Channel {
        connect(self.0.address().parse().expect("an address")).await
    }

    /// Connects a scripted host and registers the given type.
    pub(crate) async fn host(&self, definition: Definition) -> ScriptedHost {
        let mut host = ScriptedHost::connect(self.channel().await, 100).await;
        host.register("default", vec![definition]).await.expect("registered");
        host
    }

    /// Returns a command without starting it, for tests that read its output while it runs.
    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(callboard());
        command.args(arguments).env("CALLBOARD_SERVER", self.0.address()).stdin(Stdio::null());
        command
    }

    /// Runs a command and returns its exit code, stdout and stderr.
    pub(crate) fn run(&self, arguments: &[&str]) -> (Option<i32>, String, String) {
        let output = self.0.callboard(arguments);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    }

    /// Runs a command that must succeed with an empty stdout, and returns its stderr.
    #[track_caller]
    pub(crate) fn stderr_of(&self, arguments: &[&str]) -> String {
        let (exit, stdout, stderr) = self.run(arguments);
        assert_eq!((exit, stdout.as_str()), (Some(0), ""), "{stderr}");
        stderr
    }

    /// Runs a command that must succeed and print one JSON document.
    #[track_caller]
    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        let (exit, stdout, stderr) = self.run(&[&["-o", "json"], arguments].concat());
        assert_eq!(exit, Some(0), "{stderr}");
        serde_json::from_str(&stdout).expect("stdout is one JSON document")
    }

    /// Runs a command that must fail, and returns its exit code and error reason.
    #[track_caller]
    pub(crate) fn fails(&self, arguments: &[&str]) -> (Option<i32>, String) {
        let (exit, stdout, stderr) = self.run(&[&["-o", "json"], arguments].concat());
        assert_eq!(stdout, "", "stdout is for data only");
        let error: Value = serde_json::from_str(&stderr)
            .unwrap_or_else(|_| panic!("stderr is one JSON document: {stderr}"));
        (exit, error["reason"].as_str().unwrap_or_default().to_owned())
    }
}
