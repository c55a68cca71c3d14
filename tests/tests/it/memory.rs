//! Tests a node whose load exceeds its memory limit. It must reject calls with a retry delay, evict actors and keep
//! running.

use std::{
    collections::BTreeSet,
    io::{BufRead as _, BufReader},
    net::SocketAddr,
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use callboard_proto::{
    gateway::v1::{InvokeMode, InvokeRequest},
    host::v1::Workflow,
    types::v1::Durability,
};
use callboard_tests::local::{
    Caller, Definition, LocalNode, ScriptedHost,
    caller::{actor, call, text},
    connect,
    flow::note,
    host::definition,
};
use callboard_types::{CallError, ErrorKind};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tempfile::TempDir;

use crate::node;

/// The size of a large argument or state, in bytes.
const BIG: usize = 1_000_000;

/// Starts a node with the smallest allowed memory limit.
async fn small_node() -> LocalNode {
    LocalNode::start_with(|config| config.limits.memory = "64MB".parse().expect("a size")).await
}

/// Makes a call, and retries it after the suggested delay while the node is full.
async fn invoke_with_retries(
    caller: &Caller,
    request: &InvokeRequest,
) -> Result<String, CallError> {
    // Use a long timeout, because a busy machine is slow to store megabytes of data.
    let request = InvokeRequest { timeout_ms: 60_000, ..request.clone() };
    loop {
        match caller.invoke(request.clone()).await {
            Err(error) if error.kind == ErrorKind::MailboxFull => {
                assert!(error.retry_after_ms > 0, "{error}");
                tokio::time::sleep(Duration::from_millis(error.retry_after_ms.into())).await;
            }
            ended => return ended.map(|reply| text(&reply)),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_are_rejected_while_memory_is_full_and_accepted_calls_run() {
    let node = small_node().await;
    let blob = || definition("Blob", Durability::Volatile, &["put"]);
    let caller = node.caller().await;
    let host = node.host(blob()).await;
    host.credit(0).await;
    let argument = "x".repeat(BIG);
    let mut accepted = 0;
    let refused = loop {
        let key = format!("k{accepted}");
        let mode = InvokeMode::Async.into();
        let put = InvokeRequest { mode, ..call("Blob", &key, "put", &argument) };
        match caller.invoke(put).await {
            Ok(_) => accepted += 1,
            Err(error) => break error,
        }
        assert!(accepted < 64, "more than the node may hold");
    };
    assert_eq!(refused.kind, ErrorKind::MailboxFull);
    assert!(refused.message.contains("limits.memory") && refused.retry_after_ms > 0, "{refused}");
    assert!(accepted > 30, "only {accepted}");
    let (ran, mut runs) = tokio::sync::mpsc::unbounded_channel();
    host.credit(10).await;
    host.answer_all(move |turn, _| {
        ran.send(turn.request_id.clone()).expect("the test waits");
        ("1".into(), None)
    });
    for _ in 0..accepted {
        runs.recv().await.expect("every accepted call runs");
    }
    invoke_with_retries(&caller, &call("Blob", "after", "put", &argument))
        .await
        .expect("memory is available again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn actors_are_evicted_when_their_states_exceed_the_memory_limit() {
    let node = small_node().await;
    let hoarder = definition("Hoarder", Durability::Durable, &["grow", "size?"]);
    node.host(hoarder).await.answer_all(|turn, state| {
        let size = state.map_or(0, |state| state.len());
        let grown = (turn.action == "grow").then(|| "x".repeat(size + BIG));
        (size.to_string(), grown)
    });
    let caller = node.caller().await;
    let actors: Vec<String> = (0..150).map(|n| format!("a{n}")).collect();
    for key in &actors {
        invoke_with_retries(&caller, &call("Hoarder", key, "grow", "")).await.expect("it grows");
    }
    for key in &actors {
        let size = invoke_with_retries(&caller, &call("Hoarder", key, "size", "")).await;
        assert_eq!(size.expect("read"), BIG.to_string(), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_replies_stay_within_the_memory_limit_and_none_is_lost() {
    const CALLS: u64 = 150;
    let node = small_node().await;
    let runs = Arc::new(AtomicU64::new(0));
    let seen = Arc::clone(&runs);
    let teller = definition("Teller", Durability::Durable, &["tell"]);
    node.host(teller).await.answer_all(move |_, _| {
        seen.fetch_add(1, Ordering::Relaxed);
        ("x".repeat(BIG), Some("told".into()))
    });
    let caller = node.caller().await;
    let mut stream = caller.stream().await;
    let calls = (0..CALLS).map(|id| (id, call("Teller", &format!("t{id}"), "tell", "")));
    let mut calls: Vec<_> = calls.collect();
    // Use a long timeout, because a busy machine is slow to store this much data.
    calls.iter_mut().for_each(|(_, request)| request.timeout_ms = 120_000);
    stream.send(calls.clone()).await;
    // Use a second connection, because unread replies block the first one.
    let other = node.caller().await;
    for (_, request) in &calls {
        while !other.state(request.actor.clone().expect("named")).await.expect("read").exists {
            tokio::task::yield_now().await;
        }
    }
    let mut dropped = Vec::new();
    for _ in 0..CALLS {
        let (id, outcome) = stream.reply().await;
        match outcome {
            Ok(reply) => assert_eq!(text(&reply).len(), BIG),
            Err(error) => {
                assert_eq!(error.kind, ErrorKind::OutcomeUnknown, "{error}");
                dropped.push(id);
            }
        }
    }
    assert!(dropped.len() > 60, "only {} replies were dropped", dropped.len());
    for id in dropped {
        let (_, request) = &calls[usize::try_from(id).expect("small")];
        assert_eq!(
            invoke_with_retries(&caller, request).await.expect("its stored reply").len(),
            BIG
        );
    }
    assert_eq!(runs.load(Ordering::Relaxed), CALLS, "none ran twice");
}

// === backlogs larger than the memory limit ===

/// The data size limit of the node's process (`ulimit -d`).
const PROCESS_KIB: usize = 600 * 1_024;
/// The size of a call's argument in the backlog.
const CALL: usize = 100_000;

/// A `callboard dev` process that dies if it exceeds `PROCESS_KIB` of memory.
struct Capped {
    process: Child,
    address: SocketAddr,
    data: TempDir,
}

impl Capped {
    fn start(data: TempDir) -> Self {
        let mut process = Command::new("sh")
            .args(["-c", &format!("ulimit -d {PROCESS_KIB} && exec \"$@\""), "sh"])
            .arg(node::callboard())
            .args(["-o", "jsonl", "-q", "dev", "--port", "0", "--admin-port", "0", "--data"])
            .arg(data.path())
            .env("CALLBOARD__LIMITS__MEMORY", "64MB")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        let mut line = String::new();
        let stdout = process.stdout.take().expect("stdout is a pipe");
        BufReader::new(stdout).read_line(&mut line).expect("the node prints its address");
        let ready: serde_json::Value = serde_json::from_str(&line).expect("the node is ready");
        let address = ready["address"].as_str().expect("an address");
        Self { process, address: address.parse().expect("an address"), data }
    }

    /// Kills the process and starts a new one on the same data directory.
    fn crash(mut self) -> Self {
        assert!(self.process.try_wait().expect("a child").is_none(), "it has died by itself");
        self.process.kill().expect("it runs");
        self.process.wait().expect("it ends");
        let data = std::mem::replace(&mut self.data, tempfile::tempdir().expect("a folder"));
        Self::start(data)
    }
}

impl Drop for Capped {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Set `CALLBOARD_BACKLOG_CALLS` to test a longer backlog.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_larger_than_the_memory_waits_in_the_store_and_each_call_runs_once() {
    let asked = std::env::var("CALLBOARD_BACKLOG_CALLS").ok();
    let calls = asked.map_or(600, |calls| calls.parse().expect("a number"));
    let folder = tempfile::tempdir().expect("a folder");
    let node = tokio::task::spawn_blocking(|| Capped::start(folder)).await.expect("started");
    let blob = || Definition {
        mailbox_limit: 100_000,
        ..definition("Blob", Durability::Durable, &["put"])
    };
    let mut host = ScriptedHost::connect(connect(node.address).await, 64).await;
    host.register("default", vec![blob()]).await.expect("registered");
    drop(host);
    let caller = Caller::new(connect(node.address).await);
    let argument = "x".repeat(CALL);
    let accepted = stream::iter(0..calls).map(|n: usize| {
        // Some actors have many calls, most have few.
        let key = if n.is_multiple_of(4) { "busy".to_owned() } else { format!("k{}", n / 7) };
        let mode = InvokeMode::Async.into();
        let put = InvokeRequest { mode, ..call("Blob", &key, "put", &argument) };
        let caller = &caller;
        async move { invoke_with_retries(caller, &put).await.map(|_| put.request_id) }
    });
    let accepted: Result<BTreeSet<String>, _> = accepted.buffer_unordered(16).try_collect().await;
    let accepted = accepted.expect("all are accepted in the end");
    let node = tokio::task::spawn_blocking(|| node.crash()).await.expect("started again");

    let (ran, mut runs) = tokio::sync::mpsc::unbounded_channel();
    let mut host = ScriptedHost::connect(connect(node.address).await, 64).await;
    host.register("default", vec![blob()]).await.expect("registered");
    host.answer_all(move |turn, state| {
        ran.send(turn.request_id.clone()).expect("the test waits");
        let count = state.and_then(|state| state.parse().ok()).unwrap_or(0) + 1;
        (count.to_string(), Some(count.to_string()))
    });
    let mut missing = accepted;
    while !missing.is_empty() {
        let id = runs.recv().await.expect("the host is there");
        assert!(missing.remove(&id), "{id} ran twice, or was never accepted");
    }
    let caller = Caller::new(connect(node.address).await);
    let last = invoke_with_retries(&caller, &call("Blob", "busy", "put", "1"))
        .await
        .expect("it serves on");
    assert_eq!(last, (calls.div_ceil(4) + 1).to_string());
}

/// The number of one-way calls that each turn sends.
const TELLS_PER_TURN: usize = 30;

/// Serves turns that each send large one-way calls to `Sink` actors.
fn tell_much(host: ScriptedHost) {
    let tells = "x".repeat(CALL);
    host.serve(move |turn, _| {
        let sink = |at| actor("Sink", &format!("{}-{at}", turn.request_id));
        let effects = (0..TELLS_PER_TURN).map(|at| note(sink(at), &tells)).collect();
        let flow = Workflow { effects, ..Workflow::default() };
        ("told".to_owned(), Some("1".to_owned()), Some(flow))
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn side_effects_larger_than_the_memory_wait_in_the_store() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = tokio::task::spawn_blocking(|| Capped::start(folder)).await.expect("started");
    let sink = || definition("Sink", Durability::Durable, &["note"]);
    let register = async |node: &Capped, definition| {
        let mut host = ScriptedHost::connect(connect(node.address).await, 64).await;
        host.register("default", vec![definition]).await.expect("registered");
        host
    };
    drop(register(&node, sink()).await);
    tell_much(register(&node, definition("Source", Durability::Durable, &["tell"])).await);
    let caller = Caller::new(connect(node.address).await);
    let turns = 40;
    let tells = stream::iter(0..turns).map(|n: usize| {
        let tell = call("Source", &format!("s{n}"), "tell", "");
        let caller = &caller;
        async move { invoke_with_retries(caller, &tell).await }
    });
    let tells: Result<Vec<_>, _> = tells.buffer_unordered(8).try_collect().await;
    assert_eq!(tells.expect("all turns succeed").len(), turns);
    let node = tokio::task::spawn_blocking(|| node.crash()).await.expect("started again");

    let (ran, mut runs) = tokio::sync::mpsc::unbounded_channel();
    register(&node, sink()).await.answer_all(move |turn, _| {
        ran.send(turn.request_id.clone()).expect("the test waits");
        ("1".into(), Some("1".into()))
    });
    let mut received = BTreeSet::new();
    while received.len() < turns * TELLS_PER_TURN {
        let id = runs.recv().await.expect("the host is there");
        assert!(received.insert(id.clone()), "{id} ran twice");
    }
}
