//! Tests of when held calls are rerouted. The tests drive the forwarder manually.

use std::collections::HashSet;

use callboard_types::{ErrorKind, ShardOwner};

use super::*;
use crate::forward::{QueueSlot, tests::Node};

#[tokio::test]
async fn held_call_is_rerouted_only_when_due_or_after_a_view_change() {
    let mut node = Node::start(ShardOwner::default()).await;
    let mut forwarder = node.forwarder.take().expect("not taken yet");
    let catalog = node.catalog.load_full();
    let mut keep = |deadline_ms| {
        let (routed, outcome) = node.unary(deadline_ms);
        let ticket = QueueSlot::acquire(&node.queue.held);
        let not_before = Tick(0);
        forwarder.route(
            &catalog,
            PendingForward {
                routed,
                returns: 0,
                not_before,
                sent: false,
                refreshed: false,
                expires_at: Tick::NEVER,
                slot: ticket,
            },
        );
        outcome
    };
    let mut patient = keep(60_000);
    let late = keep(1_000);
    let gone = keep(60_000);
    drop(gone);
    forwarder.now = Tick::now().plus_millis(2_000);
    forwarder.reroute_due(&catalog);
    forwarder.answers.flush();
    assert_eq!(late.await.expect("answered").expect_err("late").kind, ErrorKind::NotOwner);
    let numbers = |forwarder: &Forwarder| forwarder.held.keys().copied().collect::<Vec<u64>>();
    assert_eq!(numbers(&forwarder), [1, 3], "the others were not touched");
    forwarder.drop_unwanted(&Arc::new(HashSet::new()));
    assert_eq!(numbers(&forwarder), [1]);
    forwarder.reroute_all(&catalog);
    assert_eq!((numbers(&forwarder), forwarder.due.len()), (vec![4], 1));
    assert!(patient.try_recv().is_err());
}
