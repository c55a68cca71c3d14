//! Tests streaming actions and reply metadata, both on the actor's own node and through another node.

mod faults;
mod metadata;

use callboard_host::{Context, Done};
use callboard_proto::{
    control::v1::Amounts,
    gateway::v1::{InvokeMode, InvokeRequest, invoke_request::Argument, invoke_response::Reply},
    host::v1::{Turn, TurnMessage, host_frame::Frame},
    types::v1::{CallError, Durability},
};
use callboard_tests::{
    local::{
        Caller, Definition, LocalNode, ScriptedHost,
        caller::{ActionStream, actor, call, json, text},
        host::definition,
    },
    mesh::Mesh,
};
use callboard_types::{ErrorKind, limits};
use serde_json::Value;

use crate::shell::Shell;

/// The node that owns the actors of these tests.
const OWNER: u64 = 2;
/// The nodes that callers connect to: the owner, and a node that must forward.
const GATEWAYS: [u64; 2] = [OWNER, 1];

fn report() -> Definition {
    definition("Report", Durability::Durable, &["rows*", "pages*", "tag", "fail"])
}

fn page(number: usize) -> String {
    format!("\"{number}{}\"", " ".repeat(32_000))
}

/// Runs a turn whose argument is a count. `rows` and `pages` stream that many messages. Every action attaches an `etag`
/// of that many bytes.
fn act(turn: Turn, _: Context<'_>) -> Done {
    let argument = turn.payload.expect("an argument");
    let count: usize = serde_json::from_slice(&argument.data).expect("a number");
    let done = match turn.action.as_str() {
        "rows" => Done::stream((0..count).map(|row| json(&row.to_string()))),
        "pages" => Done::stream((0..count).map(|number| json(&page(number)))),
        "tag" => Done::reply(json("true")),
        _ => Done::error(CallError { code: 9, from_actor: true, ..CallError::default() }),
    };
    Done { state: Some(argument), metadata: [("etag".into(), "x".repeat(count))].into(), ..done }
}

fn serve(mut host: ScriptedHost) {
    tokio::spawn(async move { while host.session.serve(&act).await.is_ok() {} });
}

fn message(turn: &Turn, text: &str) -> Frame {
    Frame::Message(TurnMessage {
        turn_id: turn.turn_id,
        payload: Some(json(text)),
        ..TurnMessage::default()
    })
}

/// Two nodes, and a caller of one actor.
struct Fixture {
    mesh: Mesh,
    caller: Caller,
    key: String,
}

impl Fixture {
    async fn at(gateway: u64) -> (Self, ScriptedHost) {
        let mesh = Mesh::start(2).await;
        let host = mesh.host(OWNER, report()).await;
        // Register the type on the other node too, by connecting a host to it.
        serve(mesh.host(1, report()).await);
        let caller = mesh.caller(gateway).await;
        let key = mesh.key_on("Report", OWNER, 0);
        (Self { mesh, caller, key }, host)
    }

    async fn served(gateway: u64) -> Self {
        let (fixture, host) = Self::at(gateway).await;
        serve(host);
        fixture
    }

    fn call(&self, action: &str, count: usize) -> InvokeRequest {
        InvokeRequest {
            timeout_ms: 120_000,
            ..call("Report", &self.key, action, &count.to_string())
        }
    }

    async fn read(&self, request: &InvokeRequest) -> ActionStream {
        self.caller.read(request.clone()).await.expect("taken")
    }

    /// Starts a stream of two rows and reads the first row.
    async fn begin(&self, host: &mut ScriptedHost) -> (InvokeRequest, ActionStream, Turn) {
        let request = self.call("rows", 2);
        let mut reading = self.read(&request).await;
        let turn = host.turn().await;
        host.send(vec![message(&turn, "0")]).await;
        assert_eq!(text(&reading.message().await), "0");
        (request, reading, turn)
    }

    async fn revision(&self) -> u64 {
        self.caller.state(actor("Report", &self.key)).await.expect("read").revision
    }
}

/// Asserts that a stream has no more messages, and returns the error that ends it.
async fn error_of(reading: ActionStream) -> ErrorKind {
    let (messages, end) = reading.rest().await;
    assert_eq!(messages, [""; 0]);
    end.expect_err("an error").kind
}

#[tokio::test]
async fn messages_come_while_the_turn_runs_and_it_commits_once_at_the_end() {
    for gateway in GATEWAYS {
        let (fixture, mut host) = Fixture::at(gateway).await;
        let (request, reading, turn) = fixture.begin(&mut host).await;
        let in_flight = fixture.read(&request).await;
        assert_eq!(fixture.revision().await, 0);
        host.send(vec![message(&turn, "1")]).await;
        host.reply(&turn, "", Some("2")).await;
        let (messages, end) = reading.rest().await;
        let end = end.expect("committed");
        assert_eq!(messages, ["1"]);
        assert_eq!((end.revision, end.durable, &end.request_id), (1, true, &request.request_id));
        assert_eq!(error_of(in_flight).await, ErrorKind::MessagesNotKept);
        assert_eq!(error_of(fixture.read(&request).await).await, ErrorKind::MessagesNotKept);
        assert_eq!(fixture.revision().await, 1);
    }
}

#[tokio::test]
async fn a_stream_has_any_number_of_messages_and_another_action_has_one() {
    for gateway in GATEWAYS {
        let fixture = Fixture::served(gateway).await;
        for count in [0, 5_000] {
            let (messages, end) = fixture.read(&fixture.call("rows", count)).await.rest().await;
            end.expect("committed");
            assert!(messages.into_iter().eq((0..count).map(|row| row.to_string())));
        }
        let (messages, end) = fixture.read(&fixture.call("tag", 1)).await.rest().await;
        assert_eq!((messages, end.expect("committed").revision), (vec!["true".to_owned()], 3));
    }
}

#[tokio::test]
async fn a_json_caller_gets_json_and_the_first_message_has_the_id_and_the_metadata() {
    let fixture = Fixture::served(1).await;
    let argument = Some(Argument::JsonText("2".into()));
    let request = InvokeRequest { argument, ..fixture.call("rows", 2) };
    let first = fixture.read(&request).await.message().await;
    assert_eq!(first.reply, Some(Reply::JsonText("0".into())));
    assert_eq!((first.request_id, first.metadata["etag"].as_str()), (request.request_id, "xx"));
}

#[tokio::test]
async fn a_slow_reader_delays_only_its_own_turn() {
    // More pages than the caller's connection can buffer.
    const PAGES: usize = 640;
    for gateway in GATEWAYS {
        let fixture = Fixture::served(gateway).await;
        let slow = fixture.mesh.caller(gateway).await;
        let mut reading = slow.read(fixture.call("pages", PAGES)).await.expect("taken");
        reading.message().await;
        let actor = Some(actor("Report", &fixture.mesh.key_on("Report", OWNER, 1)));
        let other = InvokeRequest { actor, ..fixture.call("pages", PAGES + 100) };
        fixture.read(&other).await.rest().await.1.expect("a longer one that began later has ended");
        assert_eq!(fixture.revision().await, 0, "the turn waits");
        let (messages, end) = reading.rest().await;
        assert_eq!(end.expect("committed").revision, 1);
        assert!(messages.into_iter().eq((1..PAGES).map(page)));
    }
}

#[tokio::test]
async fn a_unary_call_to_a_streaming_action_is_rejected_and_an_async_call_gets_no_window() {
    for gateway in GATEWAYS {
        let (fixture, mut host) = Fixture::at(gateway).await;
        let refused = fixture.caller.invoke(fixture.call("rows", 1)).await.expect_err("refused");
        assert!(refused.message.contains("StreamAction"), "{refused}");
        let one_way = InvokeRequest { mode: InvokeMode::Async.into(), ..fixture.call("rows", 1) };
        let refused = fixture.caller.read(one_way.clone()).await.expect_err("refused");
        assert_eq!(refused.kind, ErrorKind::InvalidArgument);
        fixture.caller.invoke(one_way).await.expect("accepted");
        assert_eq!(host.turn().await.window_bytes, 0);
    }
}

#[tokio::test]
async fn a_stream_counts_against_the_quota_until_it_ends() {
    let node = LocalNode::start().await;
    crate::quotas::limit(&node, Amounts { streams: Some(1), ..Amounts::default() }).await;
    let mut host = node.host(report()).await;
    let caller = node.caller().await;
    let rows = || caller.read(call("Report", "r", "rows", "0"));
    let first = rows().await.expect("taken");
    assert_eq!(rows().await.expect_err("refused").kind, ErrorKind::SystemOverQuota);
    let turn = host.turn().await;
    host.reply(&turn, "", None).await;
    first.rest().await.1.expect("committed");
    rows().await.expect("taken");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_command_line_prints_one_message_a_line() {
    let shell = Shell::start();
    serve(shell.host(report()).await);
    let rows = ["invoke", "Report/r", "rows", "-d", "2", "--stream"];
    let keyed = [&rows[..], &["--key", "first"]].concat();
    assert_eq!(shell.run(&keyed), (Some(0), "0\n1\n".into(), String::new()));
    assert_eq!(shell.fails(&keyed).1, "MESSAGES_NOT_KEPT");
    let (_, printed, _) = shell.run(&[&rows[..], &["-o", "jsonl"]].concat());
    let lines: Vec<Value> = printed.lines().map(|line| line.parse().expect("JSON")).collect();
    assert_eq!((&lines[1]["kind"], &lines[1]["message"]), (&"ActionMessage".into(), &1.into()));
    assert_eq!((&lines[2]["revision"], &lines[2]["metadata"]["etag"]), (&2.into(), &"xx".into()));
}
