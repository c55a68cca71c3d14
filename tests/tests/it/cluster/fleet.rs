//! Runs a test cluster: node processes that share a new database.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::{Child, ChildStdout, Command, Output, Stdio},
    time::Duration,
};

use callboard_tests::{TIMEOUT, ports, postgres::Postgres};
use callboard_types::Tick;
use serde_json::Value;
use tempfile::TempDir;

use crate::node;

/// The cluster secret of the test nodes.
pub(super) const SECRET: &str = "what the nodes of a test know each other by";
/// One node. Its data directory and ports are kept across restarts of its process.
pub(super) struct Member {
    folder: TempDir,
    gateway: String,
    admin: String,
    peer: String,
    process: Option<Child>,
    /// The node id. It is set when the node first becomes ready.
    number: u64,
}

/// A group of nodes that bootstrap a cluster together.
pub(super) struct Fleet {
    members: Vec<Member>,
    store: String,
    /// The settings for the current secret and, after a rotation, the previous secret.
    secrets: Vec<(&'static str, String)>,
}

/// Returns a loopback address with a free port.
pub(super) fn free_address() -> String {
    format!("127.0.0.1:{}", ports::free())
}

// === impl Member ===

impl Member {
    pub(super) fn new() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder can be made");
        Self {
            folder,
            gateway: free_address(),
            admin: free_address(),
            peer: free_address(),
            process: None,
            number: 0,
        }
    }

    pub(super) fn gateway(&self) -> &str {
        &self.gateway
    }

    pub(super) fn peer(&self) -> &str {
        &self.peer
    }

    pub(super) fn admin(&self) -> &str {
        &self.admin
    }

    pub(super) fn data(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the `callboard serve` command for this node.
    pub(super) fn command(&self, settings: &[(&str, &str)]) -> Command {
        self.command_of(&["-o", "jsonl", "serve"], settings)
    }

    /// Returns a command that runs `verb` with this node's addresses and data directory.
    fn command_of(&self, verb: &[&str], settings: &[(&str, &str)]) -> Command {
        let mut command = Command::new(node::callboard());
        command.args(verb).args(["--listen", &self.gateway, "--admin", &self.admin]);
        command.args(["--peer-listen", &self.peer, "--data"]).arg(self.folder.path());
        for (key, value) in settings {
            command.args(["--set", &format!("{key}={value}")]);
        }
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        command
    }

    /// Runs a node that is expected to fail at startup, and returns its output.
    pub(super) fn fails(&self, settings: &[(&str, &str)]) -> Output {
        let mut command = self.command(settings);
        let child = command.stderr(Stdio::piped()).spawn().expect("the binary runs");
        wait_for_exit(child)
    }

    /// Deletes the data directory of a stopped node, to simulate a lost disk.
    pub(super) fn delete_data(&mut self) {
        assert!(self.process.is_none(), "the node is still running");
        std::fs::remove_dir_all(self.folder.path()).expect("its folder is there");
    }

    pub(super) fn spawn(&mut self, settings: &[(&str, &str)]) {
        assert!(self.process.is_none(), "it runs already");
        std::fs::create_dir_all(self.folder.path()).expect("a folder can be made");
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.folder.path().join("log"))
            .expect("a log file");
        let child = self.command(settings).stderr(log).spawn().expect("the binary runs");
        self.process = Some(child);
    }

    /// Waits until the node is ready, and records its id.
    pub(super) fn wait_until_ready(&mut self) {
        let process = self.process.as_mut().expect("it runs");
        let stdout = process.stdout.take().expect("stdout is a pipe");
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line).expect("readable");
        let ready: Value = serde_json::from_str(&line).unwrap_or_else(|_| {
            panic!("the node does not serve:\n{}", self.log());
        });
        self.number = ready["nodeId"].as_u64().expect("a number");
    }

    pub(super) fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Waits for the process to exit by itself, and returns its exit code.
    pub(super) fn exit_code(&mut self) -> Option<i32> {
        wait_for_exit(self.process.take().expect("it runs")).status.code()
    }

    /// Sends a signal, waits for the process to exit, and returns its exit code.
    pub(super) fn end(&mut self, signal: &str) -> Option<i32> {
        self.signal(signal);
        self.process.take().expect("it runs").wait().expect("it ends").code()
    }

    pub(super) fn signal(&self, signal: &str) {
        let id = self.process.as_ref().expect("it runs").id();
        node::succeeds(Command::new("kill").args([signal, &id.to_string()]));
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
        if std::thread::panicking() {
            let log = self.log();
            let last = log.lines().rev().take(25).collect::<Vec<_>>();
            eprintln!("--- node {} at {}", self.number, self.gateway);
            last.iter().rev().for_each(|line| eprintln!("{line}"));
        }
    }
}

/// Waits for a process to exit and returns its output. On timeout, kills the process and panics.
fn wait_for_exit(child: Child) -> Output {
    let id = child.id().to_string();
    let (done, waited) = std::sync::mpsc::channel();
    std::thread::spawn(move || done.send(child.wait_with_output()));
    let output = waited.recv_timeout(TIMEOUT).unwrap_or_else(|_| {
        let _ = Command::new("kill").args(["-KILL", &id]).status();
        let stderr = waited.recv().expect("a killed process ends").expect("its output").stderr;
        panic!("process {id} did not end by itself:\n{}", String::from_utf8_lossy(&stderr))
    });
    output.expect("its output")
}

// === impl Fleet ===

impl Fleet {
    /// Creates a database and the nodes' directories, but starts no node.
    pub(super) async fn stopped(count: usize) -> Self {
        let store = tokio::task::spawn_blocking(|| Postgres::shared().database());
        Self::stopped_on(count, store.await.expect("a database"))
    }

    /// Like [`stopped`](Self::stopped), with the given database.
    pub(super) fn stopped_on(count: usize, store: String) -> Self {
        let members = (0..count).map(|_| Member::new()).collect();
        let secrets = vec![("cluster.secret", SECRET.to_owned())];
        Self { members, store, secrets }
    }

    /// Starts nodes on a new database and returns once all serve.
    pub(super) async fn start(count: usize) -> Self {
        Self::stopped(count).await.started().await
    }

    /// Starts the nodes of a new cluster and returns once all serve.
    pub(super) async fn started(mut self) -> Self {
        let count = self.members.len();
        self.start_all_again().await;
        let whole = |status: &Value| {
            let nodes = nodes(status);
            nodes.len() == count && nodes.iter().all(|node| node["role"] != "learner")
        };
        self.until(TIMEOUT, "all nodes vote", whole).await;
        self
    }

    pub(super) fn store(&self) -> &str {
        &self.store
    }

    /// Switches to a new, empty database for nodes that start after this call.
    pub(super) fn replace_store(&mut self) {
        self.store = tokio::task::block_in_place(|| Postgres::shared().database());
    }

    /// Returns the settings that all nodes share.
    pub(super) fn settings(&self) -> Vec<(&'static str, String)> {
        let peers: Vec<&str> = self.members.iter().map(|member| member.peer.as_str()).collect();
        let mut settings = vec![
            ("cluster.peers", peers.join(",")),
            ("cluster.bootstrap_expect", self.members.len().to_string()),
            ("store.url", self.store.clone()),
        ];
        settings.extend(self.secrets.iter().cloned());
        settings
    }

    /// Rotates the cluster secret for nodes that start after this call.
    pub(super) fn change_secret(&mut self, secret: &str) {
        let previous = ("cluster.previous_secret", SECRET.to_owned());
        self.secrets = vec![("cluster.secret", secret.to_owned()), previous];
    }

    pub(super) fn gateways(&self) -> Vec<String> {
        self.members.iter().map(|member| member.gateway.clone()).collect()
    }

    pub(super) fn member(&mut self, at: usize) -> &mut Member {
        &mut self.members[at]
    }

    /// Returns the node id of the member at index `at`. Ids and indexes can differ.
    pub(super) fn number(&self, at: usize) -> u64 {
        self.members[at].number
    }

    /// Waits for a leader and returns its index in the fleet.
    pub(super) async fn leader(&self) -> usize {
        let led = |status: &Value| status["leaderId"] != 0;
        let status = self.until(TIMEOUT, "there is a leader", led).await;
        let leader = status["leaderId"].as_u64();
        let found = self.members.iter().position(|member| Some(member.number) == leader);
        found.expect("the leader is one of the nodes")
    }

    pub(super) fn kill(&mut self, at: usize) {
        self.members[at].end("-KILL");
    }

    /// Stops a node with SIGTERM. Asserts that it exits cleanly and finishes all its calls.
    pub(super) fn terminate(&mut self, at: usize) {
        let code = self.members[at].end("-TERM");
        let log = self.members[at].log();
        assert_eq!(code, Some(0), "{log}");
        assert!(!log.contains("some calls did not finish in time"), "{log}");
    }

    /// Starts a node and returns once it serves.
    pub(super) async fn start_again(&mut self, at: usize) {
        self.start_with(at, &[]);
    }

    /// Starts a node with additional settings, and returns once it serves.
    pub(super) fn start_with(&mut self, at: usize, extra: &[(&str, &str)]) {
        self.spawn(at, extra);
        let member = &mut self.members[at];
        tokio::task::block_in_place(|| member.wait_until_ready());
    }

    pub(super) async fn start_all_again(&mut self) {
        self.start_all_with(&[]);
    }

    pub(super) fn start_all_with(&mut self, extra: &[(&str, &str)]) {
        for at in 0..self.members.len() {
            self.spawn(at, extra);
        }
        tokio::task::block_in_place(|| self.members.iter_mut().for_each(Member::wait_until_ready));
    }

    /// Runs a command with the settings of the node at index `at`, and returns its output.
    pub(super) fn run_as(&self, at: usize, verb: &[&str]) -> Output {
        let settings = self.settings();
        let settings: Vec<_> = settings.iter().map(|(key, value)| (*key, &**value)).collect();
        self.members[at].command_of(verb, &settings).output().expect("the binary runs")
    }

    /// Starts a node with additional settings, without waiting for it.
    pub(super) fn spawn(&mut self, at: usize, extra: &[(&str, &str)]) {
        let settings = self.settings();
        let settings: Vec<_> = settings.iter().map(|(key, value)| (*key, &**value)).collect();
        self.members[at].spawn(&[&settings[..], extra].concat());
    }

    /// Waits until the cluster status from the first responding node satisfies the condition, and returns that status.
    pub(super) async fn until(
        &self,
        timeout: Duration,
        what: &str,
        condition: impl Fn(&Value) -> bool,
    ) -> Value {
        let running: Vec<&Member> = self.members.iter().filter(|it| it.process.is_some()).collect();
        let fetch = || running.iter().find_map(|member| status(&member.gateway));
        poll(timeout, what, fetch, condition).await
    }

    /// Waits until the cluster status from the node at index `at` satisfies the condition. That node's view may lag
    /// behind the others.
    pub(super) async fn until_at(&self, at: usize, what: &str, condition: impl Fn(&Value) -> bool) {
        poll(super::RECOVERY_TIMEOUT, what, || status(&self.members[at].gateway), condition).await;
    }
}

/// Sends a GET request to a node's admin listener. Returns the raw response, or an empty string if the connection
/// fails.
pub(super) fn admin(address: &str, path: &str) -> String {
    let Ok(mut stream) = TcpStream::connect(address) else { return String::new() };
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    answer
}

/// Polls until the condition is true, and panics on timeout.
pub(super) async fn eventually(what: &str, condition: impl Fn() -> bool) {
    let fetch = || Some(Value::Null);
    poll(super::RECOVERY_TIMEOUT, what, fetch, |_| condition()).await;
}

async fn poll(
    timeout: Duration,
    what: &str,
    fetch: impl Fn() -> Option<Value>,
    condition: impl Fn(&Value) -> bool,
) -> Value {
    let begun = Tick::now();
    loop {
        let seen = fetch();
        if let Some(status) = &seen
            && condition(status)
        {
            return status.clone();
        }
        let waited = Duration::from_micros(Tick::now().micros_since(begun));
        assert!(waited < timeout, "timed out waiting until {what}; last seen: {seen:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns the cluster status from a node, or `None` if the request fails.
pub(super) fn status(gateway: &str) -> Option<Value> {
    let output = Command::new(node::callboard())
        .args(["-q", "-o", "json", "--timeout", "6s", "--server", gateway, "cluster", "status"])
        .output()
        .expect("the binary runs");
    output.status.success().then(|| serde_json::from_slice(&output.stdout).expect("a document"))
}

/// Returns the nodes in a cluster status.
pub(super) fn nodes(status: &Value) -> Vec<Value> {
    status["nodes"].as_array().cloned().unwrap_or_default()
}

/// Returns the node with the given id from a cluster status.
pub(super) fn node(status: &Value, number: u64) -> Value {
    let found = nodes(status).into_iter().find(|node| node["nodeId"] == number);
    found.unwrap_or_else(|| panic!("there is no node {number}: {status}"))
}

/// Returns the reasons of the problems in a cluster status.
pub(super) fn problems(status: &Value) -> Vec<&str> {
    let problems = status["health"]["problems"].as_array().expect("a health report");
    problems.iter().filter_map(|problem| problem["reason"].as_str()).collect()
}

/// Runs a client command that must succeed.
pub(super) fn callboard(gateway: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(node::callboard());
    node::succeeds(command.args(["--timeout", "60s", "--server", gateway]).args(arguments))
}

/// A running `callboard cluster status --watch` process.
pub(super) struct Watch {
    process: Child,
    lines: std::io::Lines<BufReader<ChildStdout>>,
}

// === impl Watch ===

impl Watch {
    pub(super) fn start(gateway: &str) -> Self {
        let mut process = Command::new(node::callboard())
            .args(["-o", "jsonl", "--server", gateway, "cluster", "status", "--watch"])
            .stdout(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        let lines = BufReader::new(process.stdout.take().expect("a pipe")).lines();
        Self { process, lines }
    }

    /// Returns the next JSON document of the given kind.
    pub(super) fn next(&mut self, kind: &str) -> Value {
        loop {
            let line = self.lines.next().expect("the watch goes on").expect("readable");
            let document: Value = serde_json::from_str(&line).expect("a document");
            if document["kind"] == kind {
                return document;
            }
        }
    }

    /// Waits until the given event is reported for a node.
    pub(super) fn until(&mut self, event: &str, node: u64) {
        loop {
            let next = self.next("ClusterEvent");
            if next["event"] == event && next["nodeId"] == node {
                return;
            }
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
