//! Tests planned shard moves: when calls are forwarded, and when the release is reported to the control plane.

use super::*;

const RELEASED: [(u32, Epoch); 1] = [(0, Epoch(1))];

async fn until_released(harness: &mut Harness) -> Vec<(u32, Epoch)> {
    let take_released =
        |harness: &mut Harness| Some(harness.released()).filter(|released| !released.is_empty());
    for _ in 0..10 {
        harness.advance(3);
        if let Some(released) = take_released(harness) {
            return released;
        }
    }
    harness
        .until("the release", |harness| {
            harness.advance(3);
            take_released(harness)
        })
        .await
}

#[tokio::test]
async fn a_running_turn_commits_before_the_release_and_waiting_calls_are_forwarded_at_once() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let mut running = harness.call("1", "add");
    let turns = harness.run().await;
    let _waiting = harness.call("2", "add");
    harness.call_of_peer("3", "add", 3);
    harness.begin_move(1);
    assert_eq!(harness.forwarded_ids(), ["2"]);
    assert_eq!(kind(harness.peer_answer().expect("a reply").1), ErrorKind::NotOwner);
    let _late = harness.call("4", "add");
    assert_eq!(harness.forwarded_ids(), ["4"]);
    harness.advance(500);
    assert!(harness.released().is_empty(), "a turn is running");
    harness.answer(&turns[0], "one");
    assert!(harness.outcome(&mut running).await.expect("ok").durable);
    assert_eq!(until_released(&mut harness).await, RELEASED);
    harness.advance(1_000);
    assert_eq!(harness.released(), RELEASED, "the release is reported until the view reflects it");
    harness.set_owner(ShardOwner::new(OTHER, Epoch(2)));
    harness.advance(2_000);
    assert!(harness.released().is_empty());
}

#[tokio::test]
async fn turns_that_outlast_the_limit_are_cancelled_and_their_calls_leave() {
    let mut harness = Harness::serving(counter(Durability::Volatile));
    let _running = (harness.call("1", "add"), harness.call("1", "add"));
    let turns = harness.run().await;
    harness.begin_move(1);
    let waiting = harness.forwarded_ids();
    harness.advance(1_900);
    assert!(harness.released().is_empty() && harness.frame().is_none());
    harness.advance(200);
    let cancelled = harness.frame();
    assert!(matches!(cancelled, Some(Frame::Cancel(cancel)) if cancel.turn_id == turns[0].turn_id));
    assert_eq!([waiting, harness.forwarded_ids()].concat(), ["1", "1"]);
    assert_eq!(harness.released(), RELEASED);
    harness.answer(&turns[0], "late");
    assert_eq!(harness.worker.admission.calls_held(&harness.worker.executor), 0);
}

#[tokio::test]
async fn an_unused_shard_is_released_at_once_and_never_claimed() {
    let mut harness = Harness::new(counter(Durability::Durable));
    harness.set_owner(ShardOwner::new(ME, Epoch(1)));
    harness.begin_move(1);
    assert_eq!(harness.released(), RELEASED);
    harness.offer();
    harness.advance(1_000);
    let shard = harness.catalog.types()[0].view.shard_id(0);
    let claims = [ShardClaim { shard, epoch: Epoch(0), node: OTHER }];
    let claimed = harness.gates.store.claim(&claims).await.expect("the store responds");
    assert!(matches!(claimed[0], ClaimResult::Held { .. }), "there is no row: {claimed:?}");
}

#[tokio::test]
async fn calls_waiting_for_a_claim_are_forwarded_and_its_late_result_is_ignored() {
    let mut harness = Harness::new(counter(Durability::Durable));
    GatedStore::shut(&harness.gates.claims);
    harness.set_owner(ShardOwner::new(ME, Epoch(1)));
    harness.offer();
    let _waiting = harness.call("1", "add");
    harness.begin_move(1);
    assert_eq!(
        (harness.forwarded_ids(), harness.released()),
        (vec!["1".to_owned()], RELEASED.to_vec())
    );
    GatedStore::open(&harness.gates.claims);
    let answer = harness.worker.inbox.recv().await.expect("the claim result");
    harness.round(vec![answer]);
    let _late = harness.call("2", "add");
    assert_eq!(harness.forwarded_ids(), ["2"]);
}

#[tokio::test]
async fn a_snapshot_actor_is_saved_before_its_shard_is_released() {
    let mut harness = Harness::serving(counter(Durability::Snapshot));
    let mut waiter = harness.call("1", "add");
    let turns = harness.run().await;
    harness.answer(&turns[0], "one");
    harness.outcome(&mut waiter).await.expect("ok");
    GatedStore::shut(&harness.gates.commits);
    harness.begin_move(1);
    harness.advance(3_000);
    assert!(harness.released().is_empty(), "the save is under way");
    GatedStore::open(&harness.gates.commits);
    assert_eq!(until_released(&mut harness).await, RELEASED);
    assert_eq!(harness.row().await.state.expect("saved").data, "one");
}

#[tokio::test]
async fn an_unresponsive_store_delays_a_release_only_until_the_timeout() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let mut waiter = harness.call("1", "add");
    let turns = harness.run().await;
    GatedStore::shut(&harness.gates.commits);
    harness.answer(&turns[0], "one");
    harness.begin_move(1);
    harness.advance(9_000);
    assert!(harness.released().is_empty() && harness.forwarded_ids().is_empty());
    harness.advance(1_100);
    assert_eq!(
        (harness.released(), harness.forwarded_ids()),
        (RELEASED.to_vec(), vec!["1".to_owned()])
    );
    assert!(waiter.try_recv().is_err(), "only the next owner can determine the outcome");
}

#[tokio::test]
async fn an_accepted_call_is_stored_instead_of_forwarded() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let _running = harness.call("1", "add");
    let turns = harness.run().await;
    GatedStore::shut(&harness.gates.commits);
    let mut accepted = harness.call_with("2", "add", |call| call.asynchronous = true);
    harness.begin_move(1);
    assert!(harness.forwarded_ids().is_empty());
    GatedStore::open(&harness.gates.commits);
    assert!(harness.outcome(&mut accepted).await.expect("accepted").durable);
    harness.answer(&turns[0], "one");
    assert_eq!(until_released(&mut harness).await, RELEASED);
    assert!(harness.forwarded_ids().is_empty());
    let shard = harness.catalog.types()[0].view.shard_id(0);
    let rows = harness.gates.store.inbox(&shard, 0, 10).await.expect("the store responds");
    assert_eq!(rows.len(), 1);
}

#[tokio::test]
async fn after_a_cancelled_move_serving_goes_on_and_accepted_calls_are_found_again() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let mut running = harness.call("1", "add");
    let turns = harness.run().await;
    let mut accepted = harness.call_with("2", "add", |call| call.asynchronous = true);
    harness.outcome(&mut accepted).await.expect("accepted");
    harness.begin_move(1);
    harness.advance(10);
    harness.set_owner(ShardOwner::new(ME, Epoch(1)));
    harness.answer(&turns[0], "one");
    let found = harness.run().await;
    assert_eq!(found[0].request_id, "2");
    harness.answer(&found[0], "two");
    harness.outcome(&mut running).await.expect("ok");
    let mut next = harness.call("3", "add");
    let turns = harness.run().await;
    harness.answer(&turns[0], "three");
    assert_eq!(harness.outcome(&mut next).await.expect("ok").revision.0, 3);
    assert!(harness.forwarded_ids().is_empty() && harness.released().is_empty());
    let shard = harness.catalog.types()[0].view.shard_id(0);
    assert!(harness.gates.store.inbox(&shard, 0, 10).await.expect("the store responds").is_empty());
}

#[tokio::test]
async fn a_reported_release_stays_in_effect_if_the_move_is_cancelled() {
    let mut harness = Harness::serving(counter(Durability::Volatile));
    harness.begin_move(1);
    assert_eq!(harness.released(), RELEASED);
    harness.set_owner(ShardOwner::new(ME, Epoch(1)));
    let _late = harness.call("1", "add");
    assert_eq!(harness.forwarded_ids(), ["1"], "another node may serve it already");
    harness.set_owner(ShardOwner::new(ME, Epoch(2)));
    let _next = harness.call("2", "add");
    assert_eq!(harness.run().await[0].request_id, "2");
}
