//! Tests a backlog of accepted calls that is larger than the memory budget can track.

use super::*;
use crate::budget::Part;

/// The number of stored calls that the memory budget can track.
const ROOM: usize = 100;

/// Returns a memory budget that can track exactly [`CAPACITY`] stored calls.
fn memory() -> u64 {
    (ROOM * limits::MEMORY_PER_STORED_CALL_BYTES) as u64 * 100 / limits::MEMORY_BACKLOG_PERCENT
}

/// Submits one-way calls, with no host to run them, until one is rejected. Returns the ids of the accepted calls.
async fn accepted_until_refused(stage: &mut Stage) -> Vec<String> {
    let mut accepted = Vec::new();
    loop {
        let id = format!("{:04}", accepted.len());
        let mut waiter = stage.call_with(&id, "add", |call| call.asynchronous = true);
        match stage.outcome(&mut waiter).await {
            Ok(_) => accepted.push(id),
            Err(refused) => {
                assert_eq!(refused.kind, ErrorKind::MailboxFull);
                assert!(refused.message.contains("limits.memory") && refused.retry_after_ms > 0);
                return accepted;
            }
        }
        assert!(accepted.len() < 2 * ROOM, "accepted more calls than the budget can track");
        stage.pass(TICK_MS);
    }
}

#[tokio::test]
async fn a_backlog_ends_at_its_share_of_the_memory_and_a_node_with_less_memory_works_it_off() {
    let doors = Doors::new();
    let mut stage = Stage::over(Arc::clone(&doors), memory(), counter(Durability::Durable));
    let states = memory() / 100 * limits::MEMORY_STORES_PERCENT;
    let states = vec![0; usize::try_from(states).expect("small")];
    let _states = stage.worker.executor.cx.budget.hold(Part::States, states.into());
    stage.agree(ShardOwner::new(ME, Epoch(1)));
    let accepted = accepted_until_refused(&mut stage).await;
    assert_eq!(accepted.len(), ROOM);
    drop(stage);

    let mut stage = Stage::over(doors, memory() / 10, counter(Durability::Durable));
    stage.agree(ShardOwner::new(ME, Epoch(2)));
    stage.offer();
    let next = |stage: &mut Stage| match stage.frame() {
        Some(Frame::Run(run)) => Some(run.turns),
        _ => (stage.worker.admission.calls_held(&stage.worker.executor) == 0).then(Vec::new),
    };
    let mut ran = Vec::new();
    while ran.len() < accepted.len() {
        stage.pass(TICK_MS);
        let mut turns = stage.run().await;
        while !turns.is_empty() {
            for turn in turns {
                stage.answer(&turn, "one");
                ran.push(turn.request_id);
            }
            turns = stage.until("the end of the loaded page", next).await;
        }
    }
    assert_eq!(ran, accepted, "calls run in arrival order");
}
