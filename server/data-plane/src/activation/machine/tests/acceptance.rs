//! Tests of calls whose callers wait only for acceptance.

use super::*;
use crate::{
    activation::inbox_record,
    deliveries::{Item, dead_letter::Origin},
};

fn asynchronous(call: &mut Call) {
    call.asynchronous = true;
}

#[test]
fn acceptance_waiters_time_out_even_if_the_store_is_stalled() {
    let mut stage = Fixture::durable();
    let mut first = stage.call_with("1", "add", asynchronous);
    let soon = stage.now.plus_millis(1_000);
    let mut joined = stage.call_with("1", "add", |call| {
        asynchronous(call);
        call.deadline = soon;
    });
    let wakes = |stage: &Fixture, at: Tick| {
        stage.fx.iter().any(|fx| matches!(fx, Effect::Wake(wake) if *wake <= at))
    };
    assert!(wakes(&stage, soon), "a wake-up is scheduled by the deadline");
    stage.fx.clear();
    stage.advance(1_001);
    assert_eq!(joined.error(), ErrorKind::DeadlineExceeded);
    assert!(first.answer().is_none());
    assert!(wakes(&stage, soon.plus_millis(9_000)));
    stage.advance(9_000);
    assert_eq!(first.error(), ErrorKind::DeadlineExceeded);
    // The waiters have timed out, but the row is still not durable.
    let mut again = stage.call_with("1", "add", asynchronous);
    assert!(again.answer().is_none(), "the call is not acknowledged before its row is written");
    stage.with(|a, _, fx| a.on_accepted(40, fx));
    assert!(again.answer().expect("accepted").expect("ok").durable);
}

#[test]
fn accepted_call_runs_after_its_waiters_disconnect() {
    let mut stage = Fixture::durable();
    let waiter = stage.call_with("1", "add", asynchronous);
    drop(waiter);
    stage.with(|a, _, fx| a.on_callers_gone(|to| to.is_gone(&Default::default()), fx));
    let busy = stage.activation.busy.as_ref().expect("it holds the call");
    assert!(busy.mailbox[0].acceptance.is_empty(), "no waiter is left");
    assert_eq!(stage.run().len(), 1);
}

#[test]
fn accepted_call_that_cannot_succeed_fails_permanently_and_deletes_its_row() {
    let mut stage = Fixture::durable();
    let _waiter = stage.call_with("1", "add", asynchronous);
    let turn = stage.run()[0];
    stage.reply(turn, &"x".repeat(limits::STATE_BYTES_MAX + 1));
    let unit = stage.commit().expect("a stored error");
    assert_eq!(unit.commit.inbox_done, [40]);
    assert_eq!(unit.dead_letters[0].error.kind, ErrorKind::StateTooLarge);
}

#[test]
fn only_abandoned_accepted_calls_become_dead_letters() {
    let mut stage = Fixture::durable();
    let _accepted = stage.call_with("1", "add", |call| {
        asynchronous(call);
        call.argument.data = "poison".into();
    });
    let _waited_for = stage.call("2", "add");
    for _ in 0..2 * limits::TURN_ATTEMPTS_MAX {
        stage.advance(limits::TURN_LAST_ATTEMPT_PAUSE_MS);
        stage.run();
        stage.lost();
    }
    let _failed = stage.call_with("3", "add", asynchronous);
    let turn = stage.run()[0];
    stage.result(turn, refused("the action's own error is an outcome"));
    let unit = stage.commit().expect("stored errors");
    let [dead] = &unit.dead_letters[..] else {
        panic!("expected one dead letter: {:?}", unit.dead_letters)
    };
    assert_eq!((dead.error.kind, dead.attempts), (ErrorKind::TurnCrashedHost, 3));
    assert_eq!((&dead.source, dead.origin), (&actor(), Origin::Outside));
    let Ok(Item::Call(item)) = Item::decode(&dead.item) else { panic!("a call") };
    assert_eq!((item.request_id.as_str(), &*item.argument.data), ("1", b"poison".as_slice()));
    assert_eq!((item.target, item.created_at), (actor(), WALL));
    assert!(stage.commit().is_none_or(|unit| unit.dead_letters.is_empty()), "once");
}

#[test]
fn an_accepted_call_whose_turn_is_cancelled_is_run_again() {
    let mut stage = Fixture::durable();
    let _waiter = stage.call_with("1", "add", asynchronous);
    let turn = stage.run()[0];
    stage.result(turn, TurnCompletion::default());
    assert_eq!(stage.run().len(), 1);
}

#[test]
fn accepted_call_moves_to_the_backlog_when_memory_is_full() {
    let mut stage = Fixture { use_backlog: true, ..Fixture::durable() };
    let mut waiter = stage.call_with("1", "add", |call| call.asynchronous = true);
    assert_eq!(stage.run().len(), 0, "its row is not durable yet");
    assert!(waiter.answer().is_none(), "it is not accepted yet");
    stage.with(|a, _, fx| a.on_accepted(40, fx));
    assert!(waiter.answer().expect("accepted").expect("accepted").durable);
    assert_eq!((stage.activation.depth(), stage.run().len()), (0, 0));
    let stayed = |effect: &&Effect| matches!(effect, Effect::Backlog { sequence: 40, .. });
    assert_eq!(stage.fx.iter().filter(stayed).count(), 1);
}

#[test]
fn a_call_that_fails_before_its_row_is_durable_is_still_accepted() {
    let mut stage = Fixture::durable();
    let mut waiter = stage.call_with("1", "add", asynchronous);
    let turn = stage.run()[0];
    stage.result(turn, refused("no"));
    let unit = stage.commit().expect("a stored error");
    assert!(waiter.answer().is_none());
    stage.committed(&unit);
    assert!(waiter.answer().expect("answered").expect("accepted").durable);
}

#[test]
fn a_delivery_that_was_replayed_from_its_row_is_recognised_when_its_sender_retries() {
    let firing = |call: &mut Call| {
        call.asynchronous = true;
        call.delivery = true;
        call.argument.content_type = "application/json".into();
        call.argument.data = r#"{"amount": 5}"#.into();
    };
    let id = "schedule-24-1-1";
    let mut accepted = Call { request_id: id.into(), created_at: WALL, ..Call::of("add") };
    firing(&mut accepted);
    let row = inbox_record::decode(&inbox_record::encode(&accepted)).expect("a readable row");
    let mut stage = Fixture::durable();
    stage.with(|a, env, fx| a.on_call(env, row, 40, true, fx));

    let mut while_queued = stage.call_with(id, "add", firing);
    assert!(while_queued.answer().expect("answered").expect("accepted").durable);
    let [turn] = stage.run()[..] else { panic!("one turn") };
    stage.reply(turn, "5");
    let unit = stage.commit().expect("a commit");
    stage.committed(&unit);
    let mut afterwards = stage.call_with(id, "add", firing);
    assert!(afterwards.answer().expect("answered").expect("accepted").durable);
    assert!(stage.run().is_empty());
}
