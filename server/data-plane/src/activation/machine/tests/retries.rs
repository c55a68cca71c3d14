//! Tests of turns that are retried after a failure.

use callboard_types::{
    error::MARK_CRASHED,
    host_settings::{ActionSettings, RetryPolicy},
};

use super::*;
use crate::activation::machine::retries::cancelled_by_operator;

fn crashed() -> TurnCompletion {
    let mut error = cancelled_by_operator().with(MARK_CRASHED, "");
    error.message = "boom".to_owned();
    TurnCompletion::failed(error)
}

fn unreadable() -> TurnCompletion {
    TurnCompletion::failed(CallError::new(ErrorKind::StateUnreadable, "no such field"))
}

fn accept(stage: &mut Fixture, id: &str) -> Waiter {
    let waiter = stage.call_with(id, "add", |call| call.asynchronous = true);
    stage.with(|a, _, fx| a.on_accepted(40, fx));
    waiter
}

#[test]
fn accepted_call_whose_action_crashes_is_retried_then_dead_lettered() {
    let mut stage = Fixture::durable();
    accept(&mut stage, "1").answer().expect("accepted").expect("ok");
    for attempt in 1..limits::RETRY_ATTEMPTS_DEFAULT {
        let turn = stage.run()[0];
        stage.result(turn, crashed());
        assert!(stage.commit().is_none(), "attempt {attempt} is not final");
        assert!(stage.run().is_empty(), "there is a pause after attempt {attempt}");
        let mut other = stage.call(&format!("other {attempt}"), "read");
        let read = stage.run()[0];
        stage.result(read, ok("others go first meanwhile", None));
        assert!(other.answer().is_some());
        stage.advance(limits::RETRY_PAUSE_LONGEST_DEFAULT_MS);
    }
    let turn = stage.run()[0];
    assert_eq!(stage.activation.run().next().expect("a turn").attempt, 10);
    stage.result(turn, crashed());
    let unit = stage.commit().expect("it is given up");
    assert_eq!((unit.dead_letters.len(), &unit.commit.inbox_done[..]), (1, &[40][..]));
}

#[test]
fn waiting_caller_receives_a_crash_immediately() {
    let mut stage = Fixture::durable();
    let mut waiter = stage.call("1", "add");
    let turn = stage.run()[0];
    stage.result(turn, crashed());
    let unit = stage.commit().expect("a stored outcome");
    assert!(unit.dead_letters.is_empty());
    stage.committed(&unit);
    assert!(waiter.answer().expect("answered").expect_err("an error").is_crash());
}

#[test]
fn an_accepted_call_waits_for_a_host_that_can_read_the_state_however_long_that_takes() {
    let mut stage = Fixture::durable();
    accept(&mut stage, "1");
    for _ in 0..3 * limits::RETRY_ATTEMPTS_DEFAULT {
        let turn = stage.run()[0];
        stage.result(turn, unreadable());
        assert!(stage.commit().is_none());
        assert_eq!(
            stage.activation.blocking_error().map(|e| e.kind),
            Some(ErrorKind::StateUnreadable)
        );
        stage.advance(limits::RETRY_PAUSE_LONGEST_DEFAULT_MS);
    }
    let turn = stage.run()[0];
    stage.reply(turn, "one");
    let unit = stage.commit().expect("it ran");
    assert!(unit.dead_letters.is_empty() && stage.activation.blocking_error().is_none());
}

#[test]
fn turn_that_a_host_does_not_understand_tries_another_host_before_failing() {
    let mut stage = Fixture::durable();
    let mut first = stage.call("1", "add");
    let _second = stage.call("2", "add");
    let turns = stage.run();
    let answer = |stage: &mut Fixture, turn| {
        stage.with(|a, env, fx| {
            a.on_result(Env { other_hosts: true, ..env }, SESSION, turn, unreadable(), fx)
        })
    };
    answer(&mut stage, turns[0]);
    assert!(first.answer().is_none());
    assert_eq!(stage.activation.avoided_session(), SESSION);
    let again = stage.run();
    let ids: Vec<_> = stage.activation.run().map(|turn| turn.call.request_id.clone()).collect();
    assert_eq!(ids, ["1", "2"], "in their old order");
    answer(&mut stage, again[0]);
    assert_eq!(first.error(), ErrorKind::StateUnreadable);
    assert!(stage.commit().is_none(), "the error is not stored, so a retry can run");
}

#[test]
fn action_settings_control_attempts_and_retryable_reasons() {
    let retry = RetryPolicy { attempts_max: 2, pause_ms: 5, pause_max_ms: 5 };
    let action =
        ActionSettings { retry, reasons: vec!["BUSY".to_owned()], ..ActionSettings::default() };
    let mut settings = HostSettings::default();
    settings.actions.insert("add".to_owned(), action);
    let mut stage = Fixture::durable();
    accept(&mut stage, "1");
    let mut busy = cancelled_by_operator();
    busy.from_actor.as_mut().expect("the actor's").reason = "BUSY".to_owned();
    let fail = |stage: &mut Fixture, turn| {
        let end = TurnCompletion::failed(busy.clone());
        stage.with(|a, env, fx| {
            a.on_result(Env { settings: &settings, ..env }, SESSION, turn, end, fx)
        });
    };
    let turn = stage.run()[0];
    fail(&mut stage, turn);
    assert!(stage.commit().is_none());
    stage.advance(5);
    let turn = stage.run()[0];
    fail(&mut stage, turn);
    assert!(stage.commit().is_some());
}

#[test]
fn a_call_that_an_operator_cancels_does_not_come_again() {
    let mut stage = Fixture::durable();
    let mut runs = stage.call("1", "careful");
    let mut waits = stage.call("2", "add");
    let turn = stage.run()[0];
    assert!(stage.with(|a, env, fx| a.stop_call(env, "2", fx)));
    assert!(stage.with(|a, env, fx| a.stop_call(env, "", fx)));
    assert!(!stage.with(|a, env, fx| a.stop_call(env, "3", fx)));
    assert_eq!(stage.cancelled_turns(), [turn]);
    let end = TurnCompletion { outcome: None, ..ok("", None) };
    stage.result(turn, end);
    let unit = stage.commit().expect("stored, so that retries receive it");
    stage.committed(&unit);
    for waiter in [&mut runs, &mut waits] {
        let error = waiter.answer().expect("answered").expect_err("an error");
        assert_eq!((error.reason(), error.retry()), ("CANCELLED", Retry::Never));
    }
    assert!(stage.run().is_empty());
}

#[test]
fn result_of_a_cancelled_turn_is_ignored() {
    let mut stage = Fixture::durable();
    let mut runs = stage.call("1", "add");
    let _next = stage.call("2", "add");
    let turns = stage.run();
    assert!(stage.with(|a, env, fx| a.stop_call(env, "", fx)));
    stage.result(turns[0], ok("late", Some("changed")));
    assert_eq!(stage.state(), "");
    let unit = stage.commit().expect("stored, so that retries receive it");
    stage.committed(&unit);
    let error = runs.answer().expect("answered").expect_err("an error");
    assert_eq!(error.reason(), "CANCELLED");
    assert_eq!(stage.run().len(), 1, "the next turn runs again");
}

#[test]
fn a_turn_may_delete_its_actor_and_is_answered_all_the_same() {
    let mut stage = Fixture::durable();
    let mut last = stage.call("1", "add");
    let _next = stage.call("2", "add");
    let turns = stage.run();
    let flow = crate::activation::workflow::Workflow { delete: true, ..Default::default() };
    stage.result(
        turns[0],
        TurnCompletion { workflow: Some(Ok(Box::new(flow))), ..ok("bye", Some("x")) },
    );
    let unit = stage.commit().expect("a commit");
    assert!(unit.commit.record.deleted && unit.commit.record.state.is_none());
    stage.committed(&unit);
    assert_eq!(last.answer().expect("answered").expect("ok").payload.data, "bye");
    assert_eq!(stage.run().len(), 1, "the next call runs on a fresh actor");
    assert_eq!(stage.state(), "");
}
