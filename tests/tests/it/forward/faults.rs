//! Tests forwarding when connections break or hang, and when shard owners disappear.

use std::time::Duration;

use callboard_proto::types::v1::Durability;
use callboard_tests::{
    local::{
        caller::{call, text},
        host::definition,
    },
    mesh::Mesh,
};
use callboard_types::{ErrorKind, NodeState, shard_of};

use super::{Load, counters};

#[tokio::test]
async fn a_call_whose_stream_broke_is_sent_again_and_applied_once() {
    let mesh = Mesh::start(2).await;
    let mut host = mesh.host(2, definition("Counter", Durability::Durable, &["add"])).await;
    let caller = mesh.caller(1).await;
    let request = call("Counter", &mesh.key_on("Counter", 2, 0), "add", "1");
    let id = request.request_id.clone();
    let answer = tokio::spawn(async move { caller.invoke(request).await });
    let first = host.turn().await;
    mesh.cut(2);
    // The owner cancels the turn because its caller disconnected. A result that the host has already produced still
    // commits, and the resent call receives it.
    host.reply(&first, "1", Some("1")).await;
    let reply = answer.await.expect("no panic").expect("added");
    assert_eq!((text(&reply), reply.revision), ("1".to_owned(), 1));
    assert_eq!(reply.request_id, id);
}

#[tokio::test]
async fn repeated_disconnects_lose_and_duplicate_no_call() {
    let mesh = Mesh::start(2).await;
    counters(&mesh, 2, Durability::Durable).await;
    let key = mesh.key_on("Counter", 2, 0);
    let mut stream = mesh.caller(1).await.stream().await;
    for round in 0..20_u64 {
        let calls = (0..20).map(|at| (round * 20 + at, call("Counter", &key, "add", "1")));
        stream.send(calls.collect()).await;
        mesh.cut(2);
        for _ in 0..20 {
            let (id, reply) = stream.reply().await;
            reply.unwrap_or_else(|error| panic!("call {id}: {error}"));
        }
    }
    let total = mesh.caller(2).await.invoke(call("Counter", &key, "total", "")).await;
    assert_eq!(text(&total.expect("read")), "400");
}

#[tokio::test]
async fn calls_in_flight_to_a_node_that_hangs_go_to_the_next_owner() {
    let mesh = Mesh::start(3).await;
    counters(&mesh, 3, Durability::Durable).await;
    let key = mesh.key_on("Counter", 2, 0);
    let caller = mesh.caller(1).await;
    caller.invoke(call("Counter", &key, "add", "1")).await.expect("added at node 2");
    mesh.freeze(2, true);
    let request = call("Counter", &key, "add", "1");
    let waiting = caller.clone();
    let answer = tokio::spawn(async move { waiting.invoke(request).await });
    mesh.script().set_state(2, NodeState::Down);
    mesh.script().give("Counter", shard_of(&key, 64), 3);
    assert_eq!(text(&answer.await.expect("no panic").expect("added at node 3")), "2");
    let reply = caller.invoke(call("Counter", &key, "add", "1")).await.expect("added at node 3");
    assert_eq!(text(&reply), "3");
}

#[tokio::test]
async fn a_deadline_ends_the_wait_for_a_node_that_hangs() {
    let mesh = Mesh::start(2).await;
    counters(&mesh, 2, Durability::Durable).await;
    let key = mesh.key_on("Counter", 2, 0);
    let caller = mesh.caller(1).await;
    caller.invoke(call("Counter", &key, "add", "1")).await.expect("added");
    mesh.freeze(2, true);
    let mut request = call("Counter", &key, "add", "1");
    request.timeout_ms = 200;
    let error = caller.invoke(request).await.expect_err("the owner does not respond");
    assert_eq!(error.kind, ErrorKind::DeadlineExceeded, "{error}");
    mesh.freeze(2, false);
    caller.invoke(call("Counter", &key, "add", "1")).await.expect("calls succeed again");
}

#[tokio::test]
async fn a_node_that_hangs_does_not_delay_calls_to_others() {
    let mesh = Mesh::start(3).await;
    counters(&mesh, 3, Durability::Durable).await;
    let caller = mesh.caller(1).await;
    mesh.freeze(2, true);
    let stuck = call("Counter", &mesh.key_on("Counter", 2, 0), "add", "1");
    let waiting = caller.clone();
    let stuck = tokio::spawn(async move { waiting.invoke(stuck).await });
    for node in [1, 3] {
        let key = mesh.key_on("Counter", node, 0);
        caller.invoke(call("Counter", &key, "add", "1")).await.expect("added");
    }
    assert!(!stuck.is_finished());
    mesh.freeze(2, false);
    stuck.await.expect("no panic").expect("added in the end");
}

#[tokio::test]
async fn combined_faults_lose_and_duplicate_no_call() {
    let mesh = Mesh::start(3).await;
    counters(&mesh, 3, Durability::Durable).await;
    let keys: Vec<String> = (1..=3).map(|node| mesh.key_on("Counter", node, 0)).collect();
    let mut load = Load::start(&mesh, &keys).await;
    let mut step = 0_u64;
    // In 15 steps, each kind of fault hits each node.
    while step < 15 || !load.is_enough() {
        let node = step % 3 + 1;
        let shard = shard_of(&keys[usize::try_from(step % 3).expect("small")], 64);
        let next_owner = mesh.script().owner("Counter", shard).node.0 % 3 + 1;
        match step % 5 {
            0 => mesh.cut(node),
            1 => mesh.script().hold(node, true),
            2 => mesh.freeze(node, true),
            // Reassign the shard without its owner's cooperation, as after a lease expiry. The fence rejects late
            // commits.
            3 => mesh.script().give("Counter", shard, next_owner),
            _ => mesh.script().begin_move("Counter", shard, next_owner),
        }
        tokio::time::sleep(Duration::from_millis(10 + step * 7 % 40)).await;
        mesh.freeze(node, false);
        mesh.script().hold(node, false);
        step += 1;
        // Pause the faults regularly until the callers make progress. On a slow machine, the connections could
        // otherwise break again before the nodes have reconnected, and no call would ever complete.
        if step.is_multiple_of(5) {
            load.finish_current_rounds().await;
        }
    }
    load.stop_and_check(&mesh).await;
}

#[tokio::test]
async fn a_node_that_stops_waits_for_its_calls_at_other_nodes() {
    let mesh = Mesh::start(2).await;
    let mut host = mesh.host(2, definition("Slow", Durability::Volatile, &["wait"])).await;
    let caller = mesh.caller(1).await;
    let request = call("Slow", &mesh.key_on("Slow", 2, 0), "wait", "1");
    let answer = tokio::spawn(async move { caller.invoke(request).await });
    let turn = host.turn().await;
    let drained = mesh.drain(1);
    let answered = async {
        host.reply(&turn, "done", None).await;
        answer.await.expect("no panic")
    };
    let (drained, answered) = tokio::join!(drained, answered);
    assert_eq!(text(&answered.expect("answered")), "done");
    assert!(drained, "the drain completes");
}

#[tokio::test]
async fn a_node_that_stops_takes_no_new_calls_from_streams() {
    let mesh = Mesh::start(2).await;
    let mut host = mesh.host(2, definition("Slow", Durability::Volatile, &["wait"])).await;
    let request = |id| call("Slow", &mesh.key_on("Slow", 2, id), "wait", "1");
    let mut stream = mesh.caller(1).await.stream().await;
    stream.send(vec![(1, request(0))]).await;
    let turn = host.turn().await;
    let drained = mesh.drain(1);
    let answered = async {
        stream.send(vec![(2, request(1))]).await;
        let (id, refused) = stream.reply().await;
        assert_eq!((id, refused.expect_err("refused").kind), (2, ErrorKind::ShuttingDown));
        host.reply(&turn, "done", None).await;
        let answered = stream.reply().await;
        // The node ends the stream although the caller keeps its side open.
        stream.ended().await;
        answered
    };
    let (drained, (id, answered)) = tokio::join!(drained, answered);
    assert_eq!((id, text(&answered.expect("answered"))), (1, "done".into()));
    assert!(drained, "the drain completes");
}
