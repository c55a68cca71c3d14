//! The real binary as tests use it: where it is, and a node of one's own.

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

/// Cargo's target folder.
pub(crate) fn target() -> PathBuf {
    let own = env::current_exe().expect("a test knows where it runs");
    let folder = own.ancestors().nth(3).expect("a test lies in target/PROFILE/deps");
    folder.to_owned()
}

/// The `callboard` binary that `CALLBOARD` names. Without that variable, it is built from the current sources.
pub(crate) fn callboard() -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT
        .get_or_init(|| {
            if let Some(named) = env::var_os("CALLBOARD") {
                return named.into();
            }
            // The same selection as `cargo test --workspace`, so that nothing is compiled twice with other features.
            // Selecting the command line's own tests makes the binary, too.
            let arguments =
                ["test", "--workspace", "--no-run", "--quiet", "--test", "command_line"];
            let mut cargo = Command::new(env!("CARGO"));
            // Build scripts that ask for these would run again for the test's, and then again for everybody else's.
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

/// The `grpcurl` program.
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

/// A search path with the binary, and with grpcurl if the script uses it. Installing grpcurl takes minutes.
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

/// `callboard dev` with a data folder of its own and free ports. Killed when dropped.
pub(crate) struct Node {
    process: Child,
    address: String,
    // A killed node cannot remove its folder itself.
    data: TempDir,
}

// === impl Node ===

impl Node {
    /// Starts a node and returns once it serves.
    pub(crate) fn start() -> Self {
        Self::on(tempfile::tempdir().expect("a temporary folder can be made"))
    }

    /// Starts a node whose process is changed before.
    pub(crate) fn with(change: impl FnOnce(&mut Command)) -> Self {
        Self::begin(tempfile::tempdir().expect("a temporary folder can be made"), change)
    }

    /// Starts a node on a data folder.
    pub(crate) fn on(data: TempDir) -> Self {
        Self::begin(data, |_| {})
    }

    /// Starts a node on a data folder, with a process that is changed before.
    pub(crate) fn begin(data: TempDir, change: impl FnOnce(&mut Command)) -> Self {
        let (process, address) = Self::spawn(&data, change);
        Self { process, address, data }
    }

    /// Kills the node and starts it again on its folder.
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
        BufReader::new(stdout).read_line(&mut line).expect("the node says where it listens");
        let ready: Value = serde_json::from_str(&line).expect("the node is ready");
        let address = ready["address"].as_str().expect("the node has an address").to_owned();
        (process, address)
    }

    fn kill(&mut self) {
        self.process.kill().expect("the node runs until it is dropped");
        self.process.wait().expect("a killed process ends");
    }

    /// Where the node listens, as `host:port`.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// The node's process, for signals.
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
