//! Tests the CLI commands that export, import, purge, back up and restore data.

mod backup;
pub(crate) mod bank;
mod export;
mod import;
mod logs;
mod pending;
mod purge;
mod space;

use std::{
    fs,
    path::PathBuf,
    process::{Output, Stdio},
    time::Duration,
};

use callboard_proto::types::v1::Durability;
use callboard_server::config::Secret;
use callboard_tests::{
    TIMEOUT,
    local::{LocalNode, host::definition},
    mysql::Mysql,
    postgres::Postgres,
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

const KEY: &str = "first:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

/// Runs CLI commands against one node, in a temporary working directory.
pub(crate) struct Operator {
    pub(crate) server: String,
    token: String,
    folder: TempDir,
}

impl Operator {
    pub(crate) fn at(server: &impl ToString) -> Self {
        Self {
            server: server.to_string(),
            token: String::new(),
            folder: tempfile::tempdir().expect("a folder"),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).expect("written");
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).expect("it was written")
    }

    /// Runs a command line, which is split at spaces. A trailing `< FILE` redirects stdin.
    pub(crate) async fn run(&self, line: &str) -> Output {
        let (line, input) = match line.split_once(" < ") {
            Some((line, name)) => (line, fs::File::open(self.path(name)).expect("a file").into()),
            None => (line, Stdio::null()),
        };
        let mut command = Command::new(crate::node::callboard());
        command
            .args(line.split(' '))
            .env("CALLBOARD_SERVER", &self.server)
            .env("CALLBOARD_TOKEN", &self.token);
        command.current_dir(&self.folder).stdin(input).output().await.expect("the binary runs")
    }

    pub(crate) async fn ok(&self, line: &str) -> String {
        let output = self.run(line).await;
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }

    pub(crate) async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("-o json {line}")).await).expect("a document")
    }

    pub(crate) async fn fails(&self, line: &str, code: i32, expected: &[&str]) {
        let output = self.run(line).await;
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{line}: {stderr}");
        assert!(
            expected.iter().all(|part| stderr.contains(part)),
            "{line}: {stderr} lacks {expected:?}"
        );
    }

    pub(crate) async fn import(&self, lines: &str) {
        self.write("in", lines);
        self.ok("import in").await;
    }
}

/// Returns one actor's line in the export format.
pub(crate) fn line(actor_type: &str, key: &str, rest: &str) -> String {
    format!(r#"{{"system":"default","type":"{actor_type}","key":"{key}",{rest}}}"#) + "\n"
}

/// Returns a `state` field whose value is a JSON string of `bytes` bytes.
pub(crate) fn state_of(bytes: usize) -> String {
    format!(r#""state":"{}""#, "x".repeat(bytes - 2))
}

/// Starts a node that has the types `Cart`, `Draft` and `Mood` registered, but no connected host.
async fn shop(store: &str, keys: &str) -> (LocalNode, Operator) {
    let node = LocalNode::start_with(|config| {
        store.clone_into(&mut config.store.url);
        config.store.encryption_keys = Secret(keys.to_owned());
        // Use a long lease, because the statement timeout of a shared store is two fifths of the lease.
        (config.cluster.lease_ms, config.cluster.lease_margin_ms) = (20_000, 1_000);
    })
    .await;
    let types = [
        ("Cart", Durability::Durable),
        ("Draft", Durability::Snapshot),
        ("Mood", Durability::Volatile),
    ];
    for (name, durability) in types {
        node.host(definition(name, durability, &["add", "total?"])).await.close().await;
    }
    let operator = Operator::at(&node.address());
    (node, operator)
}

/// Returns the URL of an empty store of each kind, with SQLite last.
async fn stores() -> Vec<String> {
    let made = tokio::task::spawn_blocking(|| {
        vec![Postgres::shared().database(), Mysql::mariadb().database(), String::new()]
    });
    made.await.expect("databases")
}

pub(crate) async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let looking = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, looking)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting until {what}"));
}
