//! Tests of the side effects of turns, and of deliveries on the receiving side.

use super::*;
use crate::{
    activation::workflow::{NextCall, SideEffect, Workflow},
    call::{DeliveryOutcome, DeliveryWaiter, Lineage},
    deliveries::{
        Item, OUTCOME_ACTION,
        confirm::{self, Confirmation},
    },
};

fn to(key: &str) -> ActorId {
    ActorId { system: "".into(), actor_type: "Counter".into(), key: key.into() }
}

fn effect(key: &str, id: &str) -> SideEffect {
    SideEffect {
        target: to(key),
        action: "add".into(),
        argument: Payload::default(),
        delay_ms: 0,
        due_at: Millis(0),
        metadata: Metadata::new(),
        request_id: id.into(),
    }
}

fn next(key: &str, action: &str) -> Workflow {
    let request_id = "next-id".to_owned();
    let next = NextCall { target: to(key), action: action.into(), forwards: false, request_id };
    Workflow { next: Some(next), ..Workflow::default() }
}

fn with_flow(flow: Workflow) -> TurnCompletion {
    TurnCompletion { workflow: Some(Ok(Box::new(flow))), ..ok("done", Some("s")) }
}

impl Fixture {
    /// Starts a delivery attempt and returns the receiver for its result.
    fn attempt(
        &mut self,
        id: &str,
        created_at: Millis,
    ) -> tokio::sync::mpsc::Receiver<DeliveryOutcome> {
        let (ends, results) = tokio::sync::mpsc::channel(4);
        drop(self.call_with(id, "add", |call| {
            call.delivery = true;
            call.deadline = Tick::NEVER;
            call.created_at = created_at;
            call.reply_to = ReplyTo::Delivery(DeliveryWaiter::new(ends, 1));
        }));
        self.deliver();
        results
    }

    /// Sends the pending replies to their delivery waiters.
    fn deliver(&mut self) {
        for effect in std::mem::take(&mut self.fx) {
            match effect {
                Effect::Reply { to: ReplyTo::Delivery(waiter), outcome } => waiter.answer(outcome),
                effect => self.fx.push(effect),
            }
        }
    }

    fn run_and_commit(&mut self) {
        for turn in self.run() {
            self.reply(turn, "s");
        }
        while let Some(unit) = self.commit() {
            self.committed(&unit);
        }
        self.deliver();
    }

    fn confirm(&mut self, id: &str, restamped: bool) {
        let confirmed = vec![Confirmation { request_id: id.into(), restamped }];
        let call = confirm::call(confirmed, self.now);
        self.with(|a, env, fx| a.on_call(env, call, 0, false, fx));
    }

    fn delivered(&mut self) -> Vec<(Option<u64>, Vec<String>)> {
        let mut delivered = Vec::new();
        for effect in std::mem::take(&mut self.fx) {
            match effect {
                Effect::Deliver(deliver) => {
                    let ids = deliver.outputs.iter().map(|o| o.item.id().to_owned()).collect();
                    delivered.push((deliver.first_sequence, ids));
                }
                effect => self.fx.push(effect),
            }
        }
        delivered
    }
}

#[test]
fn rows_go_with_their_own_turn_and_are_delivered_once_it_is_durable() {
    let mut stage = Fixture::durable();
    let _waiters = [stage.call("1", "add"), stage.call("2", "add")];
    let turns = stage.run();
    let effects = vec![effect("x", "a"), effect("y", "b")];
    stage.result(turns[0], with_flow(Workflow { effects, ..Workflow::default() }));
    let first = stage.commit().expect("the first turn");
    let effects = vec![effect("x", "c")];
    stage.result(turns[1], with_flow(Workflow { effects, ..Workflow::default() }));
    let second = stage.with(|a, env, _| a.take_commit(env, actor, 0, &mut 3)).expect("the second");
    let places = |unit: &CommitUnit| -> Vec<u64> {
        unit.commit.outbox.iter().map(|row| row.sequence).collect()
    };
    assert_eq!((places(&first), places(&second)), (vec![1, 2], vec![3]));
    assert!(stage.delivered().is_empty(), "no output is released before its commit");
    stage.committed(&first);
    assert_eq!(stage.delivered(), [(Some(1), vec!["a".to_owned(), "b".to_owned()])]);
    stage.committed(&second);
    assert_eq!(stage.delivered(), [(Some(3), vec!["c".to_owned()])]);
}

#[test]
fn outputs_of_a_discarded_commit_are_not_delivered() {
    let mut stage = Fixture::durable();
    let _waiter = stage.call("1", "add");
    let turns = stage.run();
    let effects = vec![effect("x", "a")];
    stage.result(turns[0], with_flow(Workflow { effects, ..Workflow::default() }));
    stage.commit().expect("a commit");
    stage.with(|a, env, fx| a.restart(env, fx));
    stage.load(None);
    stage.run_and_commit();
    assert!(stage.delivered().is_empty(), "the second attempt of the turn produced no outputs");
}

#[test]
fn a_volatile_actors_outputs_leave_at_once_unless_too_many_wait() {
    let mut stage = Fixture::new(definition(Durability::Volatile));
    let mut waiter = stage.call("1", "add");
    let turns = stage.run();
    let effects = vec![effect("x", "a")];
    stage.result(turns[0], with_flow(Workflow { effects, ..Workflow::default() }));
    assert_eq!(stage.delivered(), [(None, vec!["a".to_owned()])]);
    assert!(waiter.answer().expect("answered").is_ok());
    let mut waiter = stage.call("2", "add");
    let turns = stage.run();
    let flow = Workflow { effects: vec![effect("x", "b")], ..Workflow::default() };
    let end = TurnCompletion { workflow: Some(Ok(Box::new(flow))), ..ok("done", Some("full")) };
    stage.with(|a, env, fx| {
        a.on_result(Env { outbox_full: true, ..env }, SESSION, turns[0], end, fx)
    });
    assert_eq!(waiter.error(), ErrorKind::MailboxFull);
    assert_eq!(stage.state(), "s", "its turn was discarded");
}

#[test]
fn durable_outputs_ignore_the_in_memory_delivery_limit() {
    let mut stage = Fixture::durable();
    let mut waiter = stage.call("1", "add");
    let turns = stage.run();
    let flow = Workflow { effects: vec![effect("x", "a")], ..Workflow::default() };
    stage.with(|a, env, fx| {
        a.on_result(Env { outbox_full: true, ..env }, SESSION, turns[0], with_flow(flow), fx)
    });
    let unit = stage.commit().expect("its turn");
    assert_eq!(unit.commit.outbox.len(), 1);
    stage.committed(&unit);
    assert!(waiter.answer().expect("answered").is_ok());
}

#[test]
fn delay_is_measured_from_the_upper_bound_of_cluster_time() {
    let mut stage = Fixture::durable();
    let _waiter = stage.call("1", "add");
    let turns = stage.run();
    let delayed = SideEffect { delay_ms: 1_000, ..effect("x", "a") };
    let at = SideEffect { due_at: WALL.plus(1_000), ..effect("x", "b") };
    let flow = Workflow { effects: vec![delayed, at], ..Workflow::default() };
    let latest = WALL.plus(40);
    stage.with(|a, env, fx| {
        a.on_result(Env { latest, ..env }, SESSION, turns[0], with_flow(flow), fx)
    });
    let unit = stage.commit().expect("its turn");
    let due: Vec<Millis> = unit.commit.outbox.iter().map(|row| row.due_at).collect();
    assert_eq!(due, [WALL.plus(1_040), WALL.plus(1_000)]);
}

#[test]
fn delivery_rejected_for_capacity_runs_when_retried() {
    let mut stage = Fixture::new(definition(Durability::Volatile));
    let mut results = stage.attempt("d", WALL);
    let turns = stage.run();
    let flow = Workflow { effects: vec![effect("x", "a")], ..Workflow::default() };
    let end = with_flow(flow);
    stage.with(|a, env, fx| {
        a.on_result(Env { outbox_full: true, ..env }, SESSION, turns[0], end, fx)
    });
    stage.deliver();
    let refused = results.try_recv().expect("heard").outcome.expect_err("no room");
    assert_eq!(refused.kind, ErrorKind::MailboxFull);
    let mut results = stage.attempt("d", WALL);
    stage.run_and_commit();
    assert!(results.try_recv().expect("heard").outcome.is_ok());
}

#[test]
fn an_accepted_call_whose_turn_may_yet_succeed_is_run_again() {
    let mut stage = Fixture::durable();
    let _waiter = stage.call_with("1", "add", |call| call.asynchronous = true);
    let turns = stage.run();
    let full = CallError::new(ErrorKind::MailboxFull, "no room");
    stage.result(turns[0], TurnCompletion { workflow: Some(Err(full)), ..ok("done", Some("bad")) });
    assert!(stage.commit().is_none(), "nothing of it is stored");
    let again = stage.run();
    assert_eq!(again.len(), 1);
    stage.reply(again[0], "s");
    assert!(stage.commit().is_some());
    assert_eq!(stage.state(), "s");
}

#[test]
fn a_delivery_that_is_confirmed_before_it_has_run_leaves_no_mark() {
    let mut stage = Fixture::durable();
    let (ends, _results) = tokio::sync::mpsc::channel(4);
    drop(stage.call_with("d", "add", |call| {
        (call.delivery, call.asynchronous) = (true, true);
        call.reply_to = ReplyTo::Delivery(DeliveryWaiter::new(ends, 1));
    }));
    stage.with(|a, _, fx| a.on_accepted(40, fx));
    stage.confirm("d", false);
    stage.run_and_commit();
    assert_eq!(stage.state(), "s");
    stage.confirm("d", false);
    assert!(!stage.activation.outcomes.save_confirmed(), "there was nothing left to confirm");
}

#[test]
fn an_actor_that_leaves_after_a_delivery_waits_for_its_confirmation_and_saves_it() {
    let leaves =
        |stage: &Fixture| stage.fx.iter().any(|effect| matches!(effect, Effect::Deactivate));
    for is_confirmed in [true, false] {
        let mut stage = Fixture::durable();
        let _results = stage.attempt("d", WALL);
        let turn = stage.run()[0];
        stage.result(turn, with_flow(Workflow { deactivate: true, ..Workflow::default() }));
        let unit = stage.commit().expect("the turn");
        stage.committed(&unit);
        stage.run();
        assert!(!leaves(&stage), "the actor must stay active to receive the confirmation");
        if is_confirmed {
            stage.confirm("d", false);
            stage.run();
            assert!(!leaves(&stage) && stage.activation.wants_commit());
            let saved = stage.commit().expect("the row without the mark");
            assert_ne!(saved.commit.record.outcomes, unit.commit.record.outcomes);
            stage.committed(&saved);
            stage.advance(50);
        } else {
            stage.advance(250);
        }
        stage.run();
        assert!(leaves(&stage), "confirmed: {is_confirmed}");
    }
}

#[test]
fn retry_of_a_failed_accepted_call_receives_the_failure() {
    let mut stage = Fixture::durable();
    let asynchronous = |call: &mut Call| call.asynchronous = true;
    drop(stage.call_with("1", "add", asynchronous));
    stage.with(|a, _, fx| a.on_accepted(40, fx));
    let turn = stage.run()[0];
    let broken = CallError::new(ErrorKind::InvalidHostAnswer, "no");
    stage.result(turn, TurnCompletion { workflow: Some(Err(broken)), ..ok("done", Some("bad")) });
    let unit = stage.commit().expect("its end is stored");
    stage.committed(&unit);
    assert_eq!(stage.call_with("1", "add", asynchronous).error(), ErrorKind::InvalidHostAnswer);
}

#[test]
fn an_invalid_workflow_fails_its_turn_and_later_ones_are_run_again() {
    let mut stage = Fixture::durable();
    let mut first = stage.call("1", "add");
    let _second = stage.call("2", "add");
    let turns = stage.run();
    let broken = CallError::new(ErrorKind::InvalidHostAnswer, "no");
    let end = TurnCompletion { workflow: Some(Err(broken.clone())), ..ok("done", Some("bad")) };
    stage.result(turns[0], end);
    assert_eq!(first.error(), ErrorKind::InvalidHostAnswer);
    assert_eq!((stage.state().as_str(), stage.cancelled_turns()), ("", vec![turns[1]]));
    let mut read = stage.call("3", "read");
    stage.run_and_commit();
    let _ = read.answer();
    let mut read = stage.call("4", "read");
    let turn = stage.run()[0];
    stage.result(turn, TurnCompletion { workflow: Some(Err(broken)), ..ok("seen", None) });
    assert!(
        read.answer().expect("answered").is_ok(),
        "the workflow of a read-only turn is ignored"
    );
}

#[test]
fn a_turn_that_passes_its_call_on_links_to_the_next_and_a_repetition_follows() {
    let mut stage = Fixture::durable();
    let _waiter = stage.call("1", "add");
    let turn = stage.run()[0];
    stage.result(turn, with_flow(next("b", "add")));
    let unit = stage.commit().expect("a commit");
    let [row] = &unit.commit.outbox[..] else { panic!("one row") };
    let Ok(Item::Call(item)) = Item::decode(&row.item) else { panic!("a call") };
    assert_eq!(item.argument.data, "done", "a pipe passes its reply on");
    assert_eq!((item.hops.len(), &*item.hops[0].actor.key), (1, "a"));
    stage.committed(&unit);
    let _waiter = stage.call("1", "add");
    let follows = stage.fx.iter().filter(|effect| match effect {
        Effect::Follow { link, .. } => link.request_id == "next-id" && &*link.actor.key == "b",
        _ => false,
    });
    assert_eq!(follows.count(), 2);
}

#[test]
fn a_chain_that_would_never_end_fails_the_turn_that_lengthens_it() {
    let mut stage = Fixture::durable();
    let mut waiter = stage.call("1", "add");
    let turn = stage.run()[0];
    stage.result(turn, with_flow(next("a", "add")));
    assert_eq!(waiter.error(), ErrorKind::CallCycle);
    let mut waits_for_us = stage.call_with("2", "add", |call| {
        let chain = vec![ActorId::parse("default", "Counter", "c").expect("a valid name")];
        call.lineage = Some(Box::new(Lineage { caller: None, chain }));
    });
    let turn = stage.run()[0];
    stage.result(turn, with_flow(next("c", "other")));
    assert_eq!(waits_for_us.error(), ErrorKind::CallCycle, "that actor's turn waits for us");
    let mut long = stage.call_with("3", "add", |call| {
        let hop = |n: usize| crate::call::Hop { actor: to(&n.to_string()), action: "add".into() };
        call.hops = Some(Box::new((0..limits::HOPS_MAX).map(hop).collect()));
    });
    let turn = stage.run()[0];
    stage.result(turn, with_flow(next("z", "add")));
    assert_eq!(long.error(), ErrorKind::ChainTooLong);
    assert_eq!(stage.state(), "");
}

#[test]
fn a_delivery_is_applied_once_whatever_time_its_attempts_carry() {
    let mut stage = Fixture::durable();
    let mut results = stage.attempt("d", WALL.plus(-1_000));
    stage.run_and_commit();
    assert!(results.try_recv().expect("its end").outcome.is_ok());
    // After this many calls, the delivery's outcome has been spilled from memory.
    for n in 0..20 {
        drop(stage.call(&format!("other-{n}"), "add"));
        stage.run_and_commit();
    }
    let mut again = stage.attempt("d", WALL);
    let outcome = again.try_recv().expect("recognised by its marker").outcome;
    assert!(outcome.expect("it ran").durable);
    stage.confirm("d", true);
    let mut late = stage.attempt("d", WALL);
    assert!(
        late.try_recv().expect("still known").outcome.is_ok(),
        "a late attempt with another creation time is recognised"
    );
    stage.confirm("d", false);
    assert!(
        stage.attempt("d", WALL).try_recv().is_err(),
        "without the marker, the attempt is treated as new"
    );
}

#[test]
fn delivery_is_rejected_without_a_host_or_marker_capacity() {
    let mut stage = Fixture::durable();
    let (ends, mut results) = tokio::sync::mpsc::channel(4);
    let waiter = DeliveryWaiter::new(ends, 1);
    let call = Call {
        action: "add".into(),
        request_id: "d".into(),
        created_at: WALL,
        delivery: true,
        activates_only: false,
        deadline: Tick::NEVER,
        ..Call::activation(ReplyTo::Delivery(waiter), stage.now)
    };
    stage.with(|a, env, fx| a.on_call(Env { hosted: false, ..env }, call, 0, false, fx));
    stage.deliver();
    let refused = results.try_recv().expect("at once").outcome.expect_err("refused");
    assert_eq!(refused.kind, ErrorKind::NoHost);
    // Each call is newer than the last, so that none needs a lookup in the store.
    let mut created_at = WALL;
    for n in 0..crate::activation::delivery_markers::MARKERS_MAX {
        created_at = created_at.plus(1);
        let _results = stage.attempt(&format!("d{n}"), created_at);
        stage.run_and_commit();
    }
    let mut full = stage.attempt("one too many", created_at);
    let refused = full.try_recv().expect("at once").outcome.expect_err("refused");
    assert_eq!(refused.kind, ErrorKind::MailboxFull);
    stage.confirm("d0", false);
    assert!(
        stage.attempt("one too many", created_at).try_recv().is_err(),
        "the confirmation freed a marker"
    );
}

#[test]
fn outcome_request_succeeds_before_during_and_after_the_call() {
    let mut stage = Fixture::durable();
    let ask = |stage: &mut Fixture| stage.call("end", OUTCOME_ACTION);
    let mut before = ask(&mut stage);
    assert!(before.answer().is_none());
    let _results = stage.attempt("end", WALL);
    let mut during = ask(&mut stage);
    stage.run_and_commit();
    let mut after = ask(&mut stage);
    for waiter in [&mut before, &mut during, &mut after] {
        let reply = waiter.answer().expect("answered").expect("the reply");
        assert_eq!(reply.payload.data, "done");
    }
    let mut never = stage.call("another", OUTCOME_ACTION);
    stage.advance(10_001);
    assert_eq!(never.error(), ErrorKind::DeadlineExceeded);
}

#[test]
fn outcome_request_at_a_new_owner_reads_the_outcome_from_the_store() {
    let mut before = Fixture::durable();
    let _results = before.attempt("end", WALL);
    before.run_and_commit();
    // The outcome is spilled from the row, but the marker stays.
    let mut row = None;
    for id in 0..limits::INLINE_OUTCOMES_MAX {
        let _waiter = before.call(&id.to_string(), "add");
        let turn = before.run()[0];
        before.reply(turn, "s");
        let unit = before.commit().expect("a commit");
        before.committed(&unit);
        row = Some(unit.commit.record);
    }
    let mut stage = Fixture::durable();
    stage.activation = Activation::new(env(&stage.definition, stage.now));
    let mut asked = stage.call("end", OUTCOME_ACTION);
    let mut again = stage.attempt("end", WALL);
    stage.fx.clear();
    stage.load(row);
    stage.deliver();
    assert!(
        again.try_recv().expect("heard").outcome.is_ok(),
        "the sender learns that the delivery ran"
    );
    assert!(asked.answer().is_none(), "the waiter must get the real outcome, not an empty reply");
    let looked_up = |effect: &Effect| matches!(effect, Effect::LookUp { request_id, .. } if request_id == "end");
    assert_eq!(stage.fx.iter().filter(|effect| looked_up(effect)).count(), 1);
}

#[test]
fn outcome_request_is_handed_back_along_with_its_delivery() {
    let mut stage = Fixture::durable();
    let _results = stage.attempt("end", WALL);
    let _asked = stage.call("end", OUTCOME_ACTION);
    stage.run();
    stage.with(|a, env, fx| a.hand_back_all(env.now, fx));
    let handed = stage.fx.iter().filter_map(|effect| match effect {
        Effect::HandBack(call) => Some((call.action.as_str(), call.delivery)),
        _ => None,
    });
    let mut handed: Vec<_> = handed.collect();
    handed.sort_unstable();
    assert_eq!(handed, [(OUTCOME_ACTION, false), ("add", true)]);
}

#[test]
fn a_call_does_not_wait_for_a_lookup_from_before_a_reload() {
    let mut stage = Fixture::durable();
    stage.activation = Activation::new(env(&stage.definition, stage.now));
    stage.load(Some(ActorRecord { spilled_until: WALL, ..ActorRecord::default() }));
    let _waiter = stage.call("chosen", "add");
    assert!(stage.run().is_empty());
    stage.with(|a, env, fx| a.restart(env, fx));
    stage.load(None);
    assert_eq!(stage.run().len(), 1);
}
