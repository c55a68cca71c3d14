//! A `callboard` process with a host that records its turns, and a client for the test clock.

use std::{
    process::Stdio,
    sync::{Arc, Mutex},
};

use callboard_host::{Session, hello, json};
use callboard_proto::{
    host::v1::{
        Register, Turn, TurnResult, Workflow, host_frame::Frame,
        host_service_client::HostServiceClient, node_frame, turn_result::Outcome,
    },
    types::v1::{ActorTypeDefinition, CallError, Retry},
};
use callboard_tests::local::caller::{Caller, call};
use serde_json::Value;
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    process::{Child, Command},
};
use tonic::transport::{Channel, Endpoint};

use crate::node::callboard;

pub(super) const JSON: &str = "Content-Type: application/json\r\n";

pub(super) struct TestNode {
    pub(super) address: String,
    pub(super) admin: String,
    channel: Channel,
    /// The action and the clock's offset of each turn.
    turns: Arc<Mutex<Vec<(String, u64)>>>,
    _process: Child,
    _folder: TempDir,
}

impl TestNode {
    pub(super) async fn ephemeral() -> Self {
        Self::start(&["dev", "--ephemeral"], &[]).await
    }

    pub(super) async fn start(arguments: &[&str], settings: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let mut command = Command::new(callboard());
        command.args(["-o", "jsonl", "-q"]).args(arguments).envs(settings.iter().copied());
        // A killed node cannot delete its temporary directory.
        command.current_dir(folder.path()).env("TMPDIR", folder.path());
        command.env("CALLBOARD__NODE__WORKERS", "3");
        for port in ["GATEWAY", "ADMIN", "PEER"] {
            command.env(format!("CALLBOARD__LISTEN__{port}"), "127.0.0.1:0");
        }
        let mut process =
            command.stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("the binary runs");
        let mut line = String::new();
        let stdout = process.stdout.take().expect("a pipe");
        BufReader::new(stdout).read_line(&mut line).await.expect("a line");
        let ready: Value = serde_json::from_str(&line).expect("the node is ready");
        let [address, admin] = ["address", "adminAddress"]
            .map(|name| ready[name].as_str().expect("an address").to_owned());
        let channel =
            Endpoint::try_from(format!("http://{address}")).expect("a URL").connect_lazy();
        Self { address, admin, channel, turns: Arc::default(), _process: process, _folder: folder }
    }

    pub(super) async fn session(&self, definition: ActorTypeDefinition) -> Session {
        let client = HostServiceClient::new(self.channel.clone());
        let mut session = Session::open(client, hello("clock", 64)).await.expect("a session");
        let register = Register { types: vec![definition], ..Register::default() };
        session.register(register).await.expect("registered");
        session
    }

    /// Hosts a type. `act` returns the side effects of an action. The action `fail` always requests a retry.
    pub(super) async fn host(&self, definition: ActorTypeDefinition, act: fn(&str) -> Workflow) {
        let mut session = self.session(definition).await;
        let turns = Arc::clone(&self.turns);
        tokio::spawn(async move {
            while let Ok(frame) = session.next().await {
                let node_frame::Frame::Run(run) = frame else { continue };
                let seen = run.turns.iter().map(|turn| (turn.action.clone(), run.clock_offset_ms));
                turns.lock().expect("not poisoned").extend(seen);
                let results = run.turns.iter().map(|turn| result(turn, act(&turn.action)));
                let _node_gone = session.send(results.collect()).await;
            }
        });
    }

    pub(super) fn caller(&self) -> Caller {
        Caller::new(self.channel.clone())
    }

    /// Calls `Job/1`.
    pub(super) async fn invoke(&self, action: &str) {
        self.caller().invoke(call("Job", "1", action, "1")).await.expect("the call succeeds");
    }

    pub(super) async fn cli(&self, arguments: &[&str]) -> String {
        let mut command = Command::new(callboard());
        command.args(arguments).env("CALLBOARD_SERVER", &self.address);
        let output = command.output().await.expect("the binary runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    pub(super) fn turns(&self) -> Vec<(String, u64)> {
        self.turns.lock().expect("not poisoned").clone()
    }

    pub(super) fn count(&self, action: &str) -> usize {
        self.turns().iter().filter(|(name, _)| name == action).count()
    }

    pub(super) async fn try_advance(&self, ms: u64) -> (u16, Value) {
        http(&self.admin, "POST /clock/advance", JSON, &format!(r#"{{"ms": {ms}}}"#)).await
    }

    pub(super) async fn advance(&self, ms: u64) -> Value {
        let (status, body) = self.try_advance(ms).await;
        assert_eq!(status, 200, "{body}");
        body
    }
}

pub(super) fn result(turn: &Turn, workflow: Workflow) -> Frame {
    let outcome = match turn.action.as_str() {
        "fail" => Outcome::Error(CallError {
            code: 14,
            reason: "BUSY".into(),
            retry: Retry::Safe.into(),
            from_actor: true,
            ..CallError::default()
        }),
        _ => Outcome::Reply(json("1")),
    };
    Frame::Result(TurnResult {
        turn_id: turn.turn_id,
        outcome: Some(outcome),
        state: Some(json(&turn.revision.to_string())),
        workflow: Some(workflow),
        ..TurnResult::default()
    })
}

/// Sends a request, and returns the status and the JSON body.
pub(super) async fn http(address: &str, target: &str, headers: &str, body: &str) -> (u16, Value) {
    let mut socket = TcpStream::connect(address).await.expect("connected");
    let head = format!("{target} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}");
    let request = format!("{head}Content-Length: {}\r\n\r\n{body}", body.len());
    socket.write_all(request.as_bytes()).await.expect("sent");
    let mut response = String::new();
    socket.read_to_string(&mut response).await.expect("a response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a body");
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status");
    (status, serde_json::from_str(body).expect(&response))
}
