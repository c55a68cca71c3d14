//! Tests which replies a worker may send, and which turns it may start, without a valid lease.

use super::*;
use crate::workers::{Message, SessionCall};

fn lapse(harness: &Harness) {
    harness.lease.revoke();
}

fn renew(harness: &Harness) {
    harness.lease.extend_to(Tick::NEVER);
}

async fn added(durability: Durability) -> Harness {
    let mut harness = Harness::serving(counter(durability));
    let mut waiter = harness.call("1", "add");
    let turns = harness.run().await;
    harness.answer(&turns[0], "one");
    harness.outcome(&mut waiter).await.expect("ok");
    harness
}

#[tokio::test]
async fn a_read_that_was_computed_before_the_lease_lapsed_is_not_answered_after_it() {
    let mut harness = added(Durability::Durable).await;
    let mut read = harness.call("2", "read");
    let turns = harness.run().await;
    lapse(&harness);
    harness.answer(&turns[0], "ignored");
    assert_eq!(kind(harness.outcome(&mut read).await), ErrorKind::LeaseLost);
    let mut from_memory = harness.call("3", "get");
    assert_eq!(kind(harness.outcome(&mut from_memory).await), ErrorKind::LeaseLost);
    renew(&harness);
    let mut again = harness.call("3", "get");
    assert_eq!(harness.outcome(&mut again).await.expect("ok").payload.data, "one");
}

#[tokio::test]
async fn a_lease_renewed_before_the_view_arrives_does_not_expose_state_of_the_lost_epoch() {
    let mut harness = added(Durability::Durable).await;
    let mut running = harness.call("2", "read");
    let turns = harness.run().await;
    lapse(&harness);
    // Another node owned the shard in the meantime, and this node owns it again. The new lease requires the next view
    // version.
    let next = harness.catalog.view.version + 1;
    harness.lease.grant(Tick::NEVER, Tick::now(), next);
    harness.advance(1);
    let mut early = harness.call("3", "get");
    assert_eq!(kind(harness.outcome(&mut early).await), ErrorKind::LeaseLost);
    let (to, mut stats) = oneshot::channel();
    harness.round(vec![Message::Inspect { type_id: 0, key: "a".into(), to }]);
    assert!(stats.try_recv().is_err(), "in-memory state cannot be inspected either");
    harness.answer(&turns[0], "ignored");
    assert_eq!(kind(harness.outcome(&mut running).await), ErrorKind::LeaseLost);
    harness.set_owner(ShardOwner::new(ME, Epoch(2)));
    let mut read = harness.call("4", "get");
    assert_eq!(harness.outcome(&mut read).await.expect("ok").payload.data, "one");
}

#[tokio::test]
async fn a_result_from_the_lost_epoch_is_withheld_even_if_the_view_arrives_in_the_same_round() {
    let mut harness = added(Durability::Volatile).await;
    let mut waiter = harness.call("2", "add");
    let turns = harness.run().await;
    lapse(&harness);
    let next = harness.catalog.view.version + 1;
    harness.lease.grant(Tick::NEVER, Tick::now(), next);
    let answered = harness.result_message(&turns[0], "two");
    let news = harness.owner_message(ShardOwner::new(ME, Epoch(2)));
    harness.round(vec![answered, news]);
    assert_eq!(kind(harness.outcome(&mut waiter).await), ErrorKind::LeaseLost);
}

#[tokio::test]
async fn a_committed_outcome_is_returned_without_a_lease_and_again_on_retry() {
    let mut harness = added(Durability::Durable).await;
    let mut waiter = harness.call("2", "add");
    let turns = harness.run().await;
    lapse(&harness);
    harness.answer(&turns[0], "two");
    assert_eq!(harness.outcome(&mut waiter).await.expect("it is durable").revision.0, 2);
    renew(&harness);
    let mut again = harness.call("2", "add");
    assert_eq!(harness.outcome(&mut again).await.expect("ok").revision.0, 2);
    assert!(harness.frame().is_none(), "nothing is run again");
}

#[tokio::test]
async fn a_volatile_reply_is_withheld_and_a_peer_is_redirected() {
    let mut harness = added(Durability::Volatile).await;
    let mut here = harness.call("2", "add");
    harness.call_of_peer("3", "add", 3);
    let turns = harness.run().await;
    lapse(&harness);
    harness.answer(&turns[0], "two");
    assert_eq!(kind(harness.outcome(&mut here).await), ErrorKind::LeaseLost);
    harness.call_of_peer("4", "add", 4);
    let (stream_id, outcome) = harness.peer_answer().expect("a reply");
    assert_eq!((stream_id, kind(outcome)), (4, ErrorKind::NotOwner));
}

#[tokio::test]
async fn a_peer_call_that_ran_without_a_lease_fails_with_lease_lost() {
    let mut harness = added(Durability::Volatile).await;
    harness.call_of_peer("2", "add", 2);
    let turns = harness.run().await;
    lapse(&harness);
    harness.answer(&turns[0], "two");
    let (stream_id, outcome) = harness.peer_answer().expect("a reply");
    assert_eq!((stream_id, kind(outcome)), (2, ErrorKind::LeaseLost));
}

#[tokio::test]
async fn in_memory_state_cannot_be_inspected_without_a_lease() {
    let mut harness = added(Durability::Volatile).await;
    let mut ask = |leased: bool| {
        let (to, mut stats) = oneshot::channel();
        if !leased {
            lapse(&harness);
        }
        harness.round(vec![Message::Inspect { type_id: 0, key: "a".into(), to }]);
        stats.try_recv()
    };
    assert!(ask(true).expect("a reply").active);
    assert!(ask(false).is_err());
}

#[tokio::test]
async fn waiting_calls_are_kept_and_run_once_the_lease_is_back() {
    let mut harness = added(Durability::Durable).await;
    let _first = harness.call("2", "add");
    let turns = harness.run().await;
    let mut second = harness.call("3", "add");
    lapse(&harness);
    harness.answer(&turns[0], "two");
    harness.advance(500);
    assert!(harness.frame().is_none(), "no turn begins without a lease");
    renew(&harness);
    harness.advance(1);
    let turns = harness.run().await;
    assert_eq!(turns[0].request_id, "3");
    harness.answer(&turns[0], "three");
    assert_eq!(harness.outcome(&mut second).await.expect("ok").revision.0, 3);
}

#[tokio::test]
async fn a_call_of_a_turn_waits_for_the_lease_instead_of_failing_the_turn() {
    let mut harness = added(Durability::Durable).await;
    lapse(&harness);
    let session = Arc::clone(&harness.session);
    let to = ReplyTo::Turn { session, turn_id: 99, call_index: 0 };
    harness.call_with("in a turn", "add", |call| call.reply_to = to);
    harness.advance(500);
    assert!(harness.frame().is_none());
    renew(&harness);
    harness.advance(1);
    let turns = harness.run().await;
    assert_eq!(turns[0].request_id, "in a turn");
    harness.answer(&turns[0], "two");
    let result = harness.until("the result", Harness::frame).await;
    assert!(matches!(result, Frame::CallResult(TurnCallResult { turn_id: 99, .. })));
}

fn session_call(turn_id: u64, target: ActorId, request_id: &str) -> SessionCall {
    SessionCall {
        turn_id,
        call_index: 0,
        target,
        action: "add".into(),
        argument: Payload::default(),
        timeout_ms: 0,
        metadata: Metadata::new(),
        request_id: request_id.to_owned(),
    }
}

#[tokio::test]
async fn a_call_of_a_turn_without_a_system_is_for_an_actor_of_the_calling_actors_system() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let _caller = harness.call("1", "add");
    let turns = harness.run().await;
    let mut target = ActorId::parse("other", "Counter", "b").expect("a valid name");
    target.system = "".into();
    let session = Arc::clone(&harness.session);
    let calls = vec![session_call(turns[0].turn_id, target, "")];
    harness.round(vec![Message::SessionCalls { session, calls }]);
    assert_eq!(harness.run().await[0].action, "add");
}

#[tokio::test]
async fn a_call_of_a_turn_runs_under_the_id_that_the_turn_gave_it() {
    let mut harness = Harness::serving(counter(Durability::Durable));
    let _caller = harness.call("1", "add");
    let turns = harness.run().await;
    let target = ActorId::parse("default", "Counter", "b").expect("a valid name");
    let session = Arc::clone(&harness.session);
    let calls = vec![session_call(turns[0].turn_id, target, "saga/charge/0")];
    harness.round(vec![Message::SessionCalls { session, calls }]);
    let called = harness.run().await;
    assert_eq!((called[0].request_id.as_str(), called[0].created_at_ms), ("saga/charge/0", 0));
}
