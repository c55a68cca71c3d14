//! Tests queues of tells that are longer than a window, and than the part of a queue that a node holds in memory.

use callboard_proto::types::v1::Durability;
use callboard_tests::{
    local::{
        Caller,
        caller::call,
        flow::{act, workflow_type},
    },
    mesh::Mesh,
};
use callboard_types::shard_of;
use tokio::sync::watch;

use super::{noted, start_hosts, until_delivered};

const TELLS: u64 = 3_000;
const TELLS_PER_TURN: u64 = 1_000;

/// Connects hosts of `Count`, whose state is the next number that it expects. A wrong number spoils the state for good.
/// Returns the newest number that a host has seen.
async fn start_counters(mesh: &Mesh) -> watch::Receiver<u64> {
    let (sender, seen) = watch::channel(0);
    for node in 1..=2 {
        let sender = sender.clone();
        mesh.host(node, workflow_type("Count", Durability::Durable)).await.serve(
            move |turn, state| {
                let number: u64 =
                    act(turn, None).0.trim_end_matches(',').parse().expect("a number");
                sender.send_replace(number);
                let expected = state.unwrap_or_else(|| "0".to_owned());
                let next = match expected.parse::<u64>() {
                    Ok(expected) if expected == number => (number + 1).to_string(),
                    Ok(_) => format!("received {number} instead of {expected}"),
                    Err(_) => expected,
                };
                (String::new(), Some(next), None)
            },
        );
    }
    seen
}

async fn tell_all(caller: &Caller, source: &str, target: &str) {
    for turn in 0..TELLS / TELLS_PER_TURN {
        let from = turn * TELLS_PER_TURN;
        let tells = format!("Count/{target}/{from}..{}", from + TELLS_PER_TURN);
        caller.invoke(call("Log", source, "tell", &tells)).await.expect("told");
    }
}

/// Waits for a number, for as long as deliveries make progress.
async fn until_seen(seen: &mut watch::Receiver<u64>, number: u64) {
    while *seen.borrow_and_update() < number {
        let changed = tokio::time::timeout(callboard_tests::TIMEOUT, seen.changed()).await;
        assert!(matches!(changed, Ok(Ok(()))), "deliveries stopped at {}", *seen.borrow());
    }
}

#[tokio::test]
async fn a_backlog_arrives_once_and_in_order_while_its_sender_and_its_target_change_nodes() {
    let mesh = Mesh::start(2).await;
    start_hosts(&mesh, 2, "Log", Durability::Durable).await;
    let mut seen = start_counters(&mesh).await;
    let source = mesh.key_on("Log", 1, 0);
    let target = mesh.key_on("Count", 2, 0);
    let caller = mesh.caller(1).await;
    tell_all(&caller, &source, &target).await;
    let moves =
        [("Log", &source, 2), ("Count", &target, 1), ("Log", &source, 1), ("Count", &target, 2)];
    for (step, (actor_type, key, node)) in (1..).zip(moves) {
        until_seen(&mut seen, step * TELLS / 5).await;
        mesh.script().give(actor_type, shard_of(key, 64), node);
    }
    until_seen(&mut seen, TELLS - 1).await;
    until_delivered(&mesh).await;
    assert_eq!(noted(&caller, "Count", &target).await, TELLS.to_string());
}

#[tokio::test]
async fn a_volatile_sender_does_not_use_up_the_delivery_markers_of_a_durable_target() {
    let mesh = Mesh::start(2).await;
    start_hosts(&mesh, 2, "Log", Durability::Volatile).await;
    let mut seen = start_counters(&mesh).await;
    let target = mesh.key_on("Count", 2, 0);
    let caller = mesh.caller(1).await;
    tell_all(&caller, &mesh.key_on("Log", 1, 0), &target).await;
    until_seen(&mut seen, TELLS - 1).await;
    caller.invoke(call("Count", &target, "note", &TELLS.to_string())).await.expect("counted");
    assert_eq!(noted(&caller, "Count", &target).await, (TELLS + 1).to_string());
}
