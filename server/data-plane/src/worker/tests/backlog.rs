//! Tests a backlog of accepted calls that is larger than the memory budget can track.

use super::*;
use crate::budget::MemoryCategory;

/// The number of stored calls that the memory budget can track.
const CAPACITY: usize = 100;

/// Returns a memory budget that can track exactly [`CAPACITY`] stored calls.
fn memory() -> u64 {
    (CAPACITY * limits::MEMORY_PER_STORED_CALL_BYTES) as u64 * 100 / limits::MEMORY_BACKLOG_PERCENT
}

/// Submits one-way calls, with no host to run them, until one is rejected. Returns the ids of the accepted calls.
async fn accepted_until_refused(harness: &mut Harness) -> Vec<String> {
    let mut accepted = Vec::new();
    loop {
        let id = format!("{:04}", accepted.len());
        let mut waiter = harness.call_with(&id, "add", |call| call.asynchronous = true);
        match harness.outcome(&mut waiter).await {
            Ok(_) => accepted.push(id),
            Err(refused) => {
                assert_eq!(refused.kind, ErrorKind::MailboxFull);
                assert!(refused.message.contains("limits.memory") && refused.retry_after_ms > 0);
                return accepted;
            }
        }
        assert!(accepted.len() < 2 * CAPACITY, "accepted more calls than the budget can track");
        harness.advance(TICK_MS);
    }
}

#[tokio::test]
async fn a_backlog_ends_at_its_share_of_the_memory_and_a_node_with_less_memory_works_it_off() {
    let gates = GatedStore::new();
    let mut harness =
        Harness::with_store(Arc::clone(&gates), memory(), counter(Durability::Durable));
    let states = memory() / 100 * limits::MEMORY_STORES_PERCENT;
    let states = vec![0; usize::try_from(states).expect("small")];
    let _states = harness.worker.executor.cx.budget.hold(MemoryCategory::States, states.into());
    harness.set_owner(ShardOwner::new(ME, Epoch(1)));
    let accepted = accepted_until_refused(&mut harness).await;
    assert_eq!(accepted.len(), CAPACITY);
    drop(harness);

    let mut harness = Harness::with_store(gates, memory() / 10, counter(Durability::Durable));
    harness.set_owner(ShardOwner::new(ME, Epoch(2)));
    harness.offer();
    let next = |harness: &mut Harness| match harness.frame() {
        Some(Frame::Run(run)) => Some(run.turns),
        _ => (harness.worker.admission.calls_held(&harness.worker.executor) == 0).then(Vec::new),
    };
    let mut ran = Vec::new();
    while ran.len() < accepted.len() {
        harness.advance(TICK_MS);
        let mut turns = harness.run().await;
        while !turns.is_empty() {
            for turn in turns {
                harness.answer(&turn, "one");
                ran.push(turn.request_id);
            }
            turns = harness.until("the end of the loaded page", next).await;
        }
    }
    assert_eq!(ran, accepted, "calls run in arrival order");
}
