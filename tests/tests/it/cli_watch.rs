//! Tests `callboard dev --watch`. The command is a shell script that reports its starts and its processes.

use std::{
    fs,
    io::{BufRead as _, BufReader, Lines},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;

use crate::{host::CounterHost, node};

/// Starts a grandchild that does not receive the script's signals, as `go run` does. Then reports the version of its
/// source and the grandchild's id, and writes files as hosts and compilers do.
const SCRIPT: &str = r#"
. ./src/version.sh
sleep 600 &
echo $$ >host.log; echo $$ >out/main.js; echo $$ >node_modules/cache.js; echo same >src/generated.js
echo "started $version $!"
wait
"#;

/// A project with a running `callboard dev --watch`.
struct Project {
    folder: TempDir,
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
    address: String,
}

impl Project {
    fn start(flags: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder can be made");
        for directory in ["src", "out", "node_modules", "config"] {
            fs::create_dir(folder.path().join(directory)).expect("the folder is writable");
        }
        let files = [
            ("run.sh", SCRIPT),
            ("src/version.sh", "version=1"),
            ("src/generated.js", "same\n"),
            (".gitignore", "out/\r\n"),
        ];
        for (name, text) in files {
            fs::write(folder.path().join(name), text).expect("the folder is writable");
        }
        let mut process = Command::new(node::callboard())
            .args(["-o", "jsonl", "dev", "--port", "0", "--admin-port", "0", "--watch"])
            .args(flags)
            .args(["--", "sh", "run.sh"])
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        let mut output = BufReader::new(process.stdout.take().expect("stdout is a pipe")).lines();
        let ready: Value = serde_json::from_str(
            &output.next().expect("the node reports that it is ready").expect("the output is text"),
        )
        .expect("one JSON line");
        let address = ready["address"].as_str().expect("an address").to_owned();
        Self { folder, process, output, address }
    }

    /// Saves a file as editors do, so that no scan sees a part of it.
    fn save(&self, name: &str, text: &str) {
        let temporary = self.folder.path().join(".saving");
        fs::write(&temporary, text).expect("the folder is writable");
        fs::rename(temporary, self.folder.path().join(name)).expect("the folder is writable");
    }

    /// Waits for the command's next start, which must have this version. Returns the id of its grandchild.
    fn started(&mut self, version: &str) -> String {
        let line = self.output.next().expect("the command starts").expect("the output is text");
        let id = line.strip_prefix(&format!("started {version} "));
        id.unwrap_or_else(|| panic!("expected version {version}: {line}")).to_owned()
    }

    fn add(&self) -> Value {
        let _host = CounterHost::start(&self.address);
        let mut invoke = Command::new(node::callboard());
        invoke.args(["-o", "jsonl", "--server", &self.address]);
        let output = node::succeeds(invoke.args(["invoke", "Counter/u1", "add", "-d", "{}"]));
        serde_json::from_slice::<Value>(&output.stdout).expect("one JSON line")["reply"]["total"]
            .clone()
    }

    /// Stops the node with a signal, and returns the lines of its standard error that name a changed file.
    fn stop(&mut self, signal: &str) -> Vec<String> {
        node::succeeds(Command::new("kill").args([signal, &self.process.id().to_string()]));
        assert_eq!(self.process.wait().expect("the node ends").code(), Some(0));
        let lines = BufReader::new(self.process.stderr.take().expect("stderr is a pipe"))
            .lines()
            .map_while(Result::ok);
        lines.filter_map(|line| Some(line.split_once(" changed; ")?.0.to_owned())).collect()
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        let _has_exited = self.process.kill();
        let _has_exited = self.process.wait();
    }
}

fn exists(process: &str) -> bool {
    Path::new("/proc").join(process).exists()
}

#[test]
fn a_changed_source_restarts_the_whole_process_group_and_keeps_the_state() {
    let mut project = Project::start(&["--ephemeral"]);
    let first = project.started("1");
    assert_eq!(project.add(), 1);

    project.save("src/version.sh", "version=2");
    let second = project.started("2");
    assert!(!exists(&first) && exists(&second));
    assert_eq!(project.add(), 2);

    project.save("src/version.sh", "version=3");
    let third = project.started("3");
    // The files that the command has written caused no restart.
    assert_eq!(project.stop("-TERM"), ["src/version.sh", "src/version.sh"]);
    assert!(!exists(&second) && !exists(&third));
}

#[test]
fn a_command_that_fails_starts_again_after_the_next_change() {
    let mut project = Project::start(&[]);
    project.started("1");
    project.save("src/version.sh", "sleep 600 & echo started broken $!; exit 3");
    let orphan = project.started("broken");
    assert_eq!(project.add(), 1);

    project.save("src/version.sh", "version=2");
    let last = project.started("2");
    assert!(!exists(&orphan));
    project.stop("-HUP");
    assert!(!exists(&last));
}

#[test]
fn processes_that_ignore_sigterm_are_killed_and_the_proxy_restarts_with_them() {
    let listen = format!("127.0.0.1:{}", callboard_tests::ports::free());
    let mut project = Project::start(&["--proxy", "http://127.0.0.1:0", "--listen", &listen]);
    project.started("1");
    project.save("src/version.sh", "version=2; trap '' TERM");
    let stubborn = project.started("2");
    project.save("src/version.sh", "version=3");
    project.started("3");
    assert!(!exists(&stubborn));
    project.stop("-INT");
}

#[test]
fn added_and_removed_files_and_every_file_of_a_watched_path_count_as_changes() {
    let mut project = Project::start(&["--watch-path", "config"]);
    project.started("1");
    project.save("config/prices.csv", "tea,1");
    project.started("1");
    project.save("src/new.py", "");
    project.started("1");
    fs::remove_file(project.folder.path().join("src/new.py")).unwrap();
    project.started("1");
    assert_eq!(project.stop("-TERM"), ["config/prices.csv", "src/new.py", "src/new.py"]);
}

#[test]
fn watching_needs_a_command_and_existing_paths() {
    let node = ["dev", "--ephemeral", "--port", "0", "--admin-port", "0", "--watch"];
    for (arguments, cause) in
        [(&[][..], "COMMAND"), (&["--watch-path", "missing", "--", "true"], "cannot watch missing")]
    {
        let output = Command::new(node::callboard()).args(node).args(arguments).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && error.contains(cause), "{error}");
    }
}
