//! Finds or builds the `callboard` binary, and runs it as a node for a test.

use std::{
    env,
    ffi::OsString,
    io::{BufRead as _, BufReader},
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
    sync::OnceLock,
};

use serde_json::Value;
use tempfile::TempDir;

use crate::tidy::root;

/// Returns Cargo's target directory.
pub(crate) fn target() -> PathBuf {
    let own = env::current_exe().expect("the test executable has a path");
    let folder = own.ancestors().nth(3).expect("a test lies in target/PROFILE/deps");
    folder.to_owned()
}

/// Returns the path of the `callboard` binary from the `CALLBOARD` variable. If that is not set, builds the binary
/// first.
pub(crate) fn callboard() -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT
        .get_or_init(|| {
            if let Some(named) = env::var_os("CALLBOARD") {
                return named.into();
            }
            // Select the same packages as `cargo test --workspace`, so that nothing is recompiled with different
            // features. Building the CLI's tests also builds the binary.
            let arguments =
                ["test", "--workspace", "--no-run", "--quiet", "--test", "command_line"];
            let mut cargo = Command::new(env!("CARGO"));
            // Remove the variables that Cargo set for this test. Build scripts that watch them would rerun now, and
            // again in the next build.
            let of_test =
                |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
            for (name, _) in env::vars_os().filter(|(name, _)| name.to_str().is_some_and(of_test)) {
                cargo.env_remove(name);
            }
            succeeds(cargo.args(arguments).current_dir(root()));
            target().join("debug/callboard")
        })
        .clone()
}

/// Returns the path of `grpcurl`, installing it if necessary.
pub(crate) fn grpcurl() -> PathBuf {
    static INSTALLED: OnceLock<PathBuf> = OnceLock::new();
    INSTALLED
        .get_or_init(|| {
            let mut install = Command::new("tests/scripts/tools.sh");
            let output = succeeds(install.arg("grpcurl").current_dir(root()));
            PathBuf::from(String::from_utf8(output.stdout).expect("a path is text").trim())
        })
        .clone()
}

/// Returns a `PATH` that includes `callboard`. It includes grpcurl only if the script uses it, because installing
/// grpcurl takes minutes.
pub(crate) fn path_for(script: &str) -> OsString {
    let programs = [Some(callboard()), script.contains("grpcurl").then(grpcurl)];
    let folder =
        |program: PathBuf| program.parent().expect("a program lies in a folder").to_owned();
    let folders = programs.into_iter().flatten().map(folder);
    let own = env::var_os("PATH").unwrap_or_default();
    env::join_paths(folders.chain(env::split_paths(&own))).expect("no colon in a path")
}

/// Runs a program that must succeed.
#[track_caller]
pub(crate) fn succeeds(command: &mut Command) -> Output {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(
        output.status.success(),
        "{command:?} failed\n{}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    output
}

/// A `callboard dev` process with its own data directory and free ports. It is killed on drop.
pub(crate) struct Node {
    process: Child,
    address: String,
    // The test owns the directory, because a killed node cannot clean up.
    data: TempDir,
}

// === impl Node ===

impl Node {
    /// Starts a node and waits until it is ready.
    pub(crate) fn start() -> Self {
        Self::on(tempfile::tempdir().expect("a temporary folder can be made"))
    }

    /// Starts a node after `change` has modified its command.
    pub(crate) fn with(change: impl FnOnce(&mut Command)) -> Self {
        Self::begin(tempfile::tempdir().expect("a temporary folder can be made"), change)
    }

    /// Starts a node on the given data directory.
    pub(crate) fn on(data: TempDir) -> Self {
        Self::begin(data, |_| {})
    }

    /// Starts a node on the given data directory, after `change` has modified its command.
    pub(crate) fn begin(data: TempDir, change: impl FnOnce(&mut Command)) -> Self {
        let (process, address) = Self::spawn(&data, change);
        Self { process, address, data }
    }

    /// Kills the node and restarts it on the same data directory.
    pub(crate) fn restart(&mut self) {
        self.kill();
        (self.process, self.address) = Self::spawn(&self.data, |_| {});
    }

    fn spawn(data: &TempDir, change: impl FnOnce(&mut Command)) -> (Child, String) {
        let mut command = Command::new(callboard());
        command.args(["-o", "jsonl", "-q", "dev", "--port", "0", "--admin-port", "0", "--data"]);
        command.arg(data.path()).stdin(Stdio::null()).stdout(Stdio::piped());
        change(&mut command);
        let mut process = command.spawn().expect("the binary runs");
        let stdout = process.stdout.take().expect("stdout is a pipe");
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line).expect("the node prints its address");
        let ready: Value = serde_json::from_str(&line).expect("the node is ready");
        let address = ready["address"].as_str().expect("the node has an address").to_owned();
        (process, address)
    }

    fn kill(&mut self) {
        self.process.kill().expect("the node runs until it is dropped");
        self.process.wait().expect("a killed process ends");
    }

    /// Returns the gateway address as `host:port`.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Returns the process id, for sending signals.
    pub(crate) fn process_id(&self) -> u32 {
        self.process.id()
    }

    /// Runs a client command against the node.
    pub(crate) fn callboard(&self, arguments: &[&str]) -> Output {
        Command::new(callboard())
            .args(arguments)
            .env("CALLBOARD_SERVER", &self.address)
            .stdin(Stdio::null())
            .output()
            .expect("the binary runs")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}
