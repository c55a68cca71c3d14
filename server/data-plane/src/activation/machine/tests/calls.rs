//! Tests of calls from the mailbox to the output gate.

use super::*;

#[test]
fn a_reply_leaves_only_after_its_commit_and_those_before_it() {
    let mut stage = Fixture::durable();
    let mut first = stage.call("1", "add");
    let mut second = stage.call("2", "add");
    let turns = stage.run();
    stage.reply(turns[0], "one");
    let one = stage.commit().expect("a commit");
    stage.reply(turns[1], "two");
    let two = stage.commit().expect("a commit");
    assert_eq!((one.commit.previous.0, one.commit.record.revision.0), (0, 1));
    assert_eq!((two.commit.previous.0, two.commit.record.revision.0), (1, 2));
    assert!(first.answer().is_none() && second.answer().is_none());
    stage.committed(&one);
    assert!(first.answer().is_some() && second.answer().is_none());
    stage.committed(&two);
    assert!(second.answer().expect("answered").expect("ok").durable);
}

#[test]
fn a_later_turn_runs_on_state_that_is_not_committed_yet() {
    let mut stage = Fixture::durable();
    let _first = stage.call("1", "add");
    let turn = stage.run()[0];
    stage.reply(turn, "one");
    stage.commit().expect("a commit");
    let _second = stage.call("2", "add");
    assert_eq!(stage.run().len(), 1);
    assert_eq!(stage.state(), "one");
}

#[test]
fn an_action_without_speculation_waits_until_nothing_can_be_discarded() {
    let mut stage = Fixture::durable();
    let _first = stage.call("1", "add");
    let turn = stage.run()[0];
    stage.reply(turn, "one");
    let unit = stage.commit().expect("a commit");
    let _second = stage.call("2", "careful");
    assert!(stage.run().is_empty());
    stage.committed(&unit);
    assert_eq!(stage.run().len(), 1);
}

#[test]
fn an_error_of_the_action_keeps_the_state_and_is_a_stored_outcome_behind_the_gate() {
    let mut stage = Fixture::durable();
    let mut waiter = stage.call("1", "add");
    let turn = stage.run()[0];
    stage.result(turn, refused("no funds"));
    assert_eq!(stage.state(), "");
    let unit = stage.commit().expect("errors are committed");
    assert!(waiter.answer().is_none());
    stage.committed(&unit);
    assert_eq!(waiter.error(), ErrorKind::ActionError);
    let mut again = stage.call("1", "add");
    assert_eq!(again.error(), ErrorKind::ActionError);
    assert!(stage.run().is_empty());
}

#[test]
fn a_read_waits_for_the_commits_that_it_saw_but_needs_none_of_its_own() {
    let mut stage = Fixture::durable();
    let _add = stage.call("1", "add");
    let mut read = stage.call("2", "read");
    let mut from_memory = stage.call("3", "get_state");
    let turns = stage.run();
    stage.reply(turns[0], "one");
    let unit = stage.commit().expect("a commit");
    stage.result(turns[1], ok("one", Some("a read changes nothing")));
    assert!(stage.commit().is_none());
    assert!(read.answer().is_none() && from_memory.answer().is_none());
    stage.committed(&unit);
    assert_eq!(read.answer().expect("answered").expect("ok").revision.0, 1);
    let state = from_memory.answer().expect("answered").expect("ok").payload;
    assert_eq!(state.data, "one");
}

#[test]
fn a_repeated_call_joins_the_one_in_flight_and_both_get_its_outcome() {
    let mut stage = Fixture::durable();
    let mut first = stage.call("1", "add");
    let mut again = stage.call("1", "add");
    let mut other = stage.call("1", "careful");
    assert_eq!(other.error(), ErrorKind::RequestIdReused);
    let turns = stage.run();
    assert_eq!(turns.len(), 1);
    stage.reply(turns[0], "one");
    let unit = stage.commit().expect("a commit");
    stage.committed(&unit);
    assert_eq!(first.answer(), again.answer());
}

#[test]
fn rerun_turn_gets_the_original_replies_even_if_its_arguments_differ() {
    let mut stage = Fixture::durable();
    let caller = ActorId::parse("default", "Order", "o").expect("a name");
    let id = crate::call::turn_call_id(&caller, "turn", 3);
    let at = |time: &'static str| {
        move |call: &mut Call| {
            call.lineage = Some(Box::default());
            call.argument.data = time.into();
        }
    };
    let mut first = stage.call_with(&id, "add", at("12:00"));
    let turn = stage.run()[0];
    stage.result(turn, ok("1", Some("1")));
    let unit = stage.commit().expect("it changed the state");
    stage.committed(&unit);
    let mut again = stage.call_with(&id, "add", at("12:01"));
    let replies = [&mut first, &mut again].map(|one| one.answer().expect("answered"));
    assert_eq!(replies.map(|reply| reply.expect("a reply").payload.data), ["1", "1"]);
    assert!(stage.run().is_empty());
}

#[test]
fn a_turn_that_an_upgrade_interrupted_gets_the_answers_that_an_earlier_release_stored() {
    let caller = ActorId::parse("default", "Order", "o").expect("a name");
    let id = crate::call::turn_call_id(&caller, "turn", 3);
    let argument = Payload { data: "5".into(), ..Payload::default() };
    let earlier = StoredOutcome {
        request_id: id.clone(),
        fingerprint: fingerprint("add", &argument),
        created_at: WALL,
        revision: 1,
        end: crate::activation::outcome::StoredResult::Reply(
            "text".into(),
            String::new(),
            "5".into(),
        ),
        extras: None,
    };
    let outcomes = postcard::to_vec(&[&earlier][..]).expect("plain data always encodes").into();
    let mut stage = Fixture::durable();
    stage.activation = Activation::new(env(&stage.definition, stage.now));
    stage.load(Some(ActorRecord { revision: Revision(1), outcomes, ..ActorRecord::default() }));
    let mut again = stage.call_with(&id, "add", |call| {
        call.lineage = Some(Box::default());
        call.argument = argument;
    });
    assert_eq!(again.answer().expect("answered").expect("a reply").payload.data, "5");
    let mut other = stage.call_with(&id, "careful", |_| ());
    assert_eq!(other.error(), ErrorKind::RequestIdReused);
}

#[test]
fn a_member_of_an_earlier_release_finds_the_outcomes_of_a_turns_calls_as_it_stored_them() {
    let caller = ActorId::parse("default", "Order", "o").expect("a name");
    let id = crate::call::turn_call_id(&caller, "turn", 3);
    let argument = Payload { data: "5".into(), ..Payload::default() };
    for (prints_whole, payload) in [(true, &argument), (false, &Payload::default())] {
        let mut stage = Fixture::durable();
        stage.call_with(&id, "add", |call| {
            call.lineage = Some(Box::default());
            call.argument = argument.clone();
        });
        let turn = stage.run()[0];
        stage.with(|a, env, fx| {
            let env = Env { full_fingerprints: prints_whole, ..env };
            a.on_result(env, SESSION, turn, ok("done", Some("5")), fx)
        });
        let unit = stage.commit().expect("it changed the state");
        let stored = crate::activation::outcome::decode(&unit.commit.record.outcomes);
        assert_eq!(stored.expect("readable")[0].fingerprint, fingerprint("add", payload));
    }
}

#[test]
fn discarded_commits_are_run_again_in_their_old_order_from_the_stored_row() {
    let mut stage = Fixture::durable();
    let mut first = stage.call("1", "add");
    let mut second = stage.call("2", "add");
    let turns = stage.run();
    stage.reply(turns[0], "one");
    stage.commit().expect("a commit");
    stage.with(|a, env, fx| a.restart(env, fx));
    assert_eq!(stage.cancelled_turns(), [turns[1]]);
    stage.load(Some(ActorRecord { revision: Revision(9), ..ActorRecord::default() }));
    let again = stage.run();
    let ids: Vec<String> =
        stage.activation.run().map(|turn| turn.call.request_id.clone()).collect();
    assert_eq!(ids, ["1", "2"]);
    assert_eq!(stage.reply(turns[1], "late"), ResultStatus::Stale);
    for turn in again {
        stage.reply(turn, "again");
    }
    let unit = stage.commit().expect("a commit");
    assert_eq!((unit.commit.previous.0, unit.commit.record.revision.0), (9, 11));
    stage.committed(&unit);
    assert!(first.answer().is_some() && second.answer().is_some());
}

#[test]
fn results_from_the_wrong_session_out_of_order_or_repeated_are_ignored() {
    let mut stage = Fixture::durable();
    let _waiters = (stage.call("1", "add"), stage.call("2", "add"));
    let turns = stage.run();
    let other = stage
        .with(|a, env, fx| a.on_result(env, SessionId(8), turns[0], ok("x", Some("forged")), fx));
    assert_eq!(other, ResultStatus::Stale);
    assert_eq!(stage.reply(turns[1], "two"), ResultStatus::OutOfOrder);
    assert_eq!(stage.reply(turns[0], "one"), ResultStatus::Accepted);
    assert_eq!(stage.reply(turns[0], "twice"), ResultStatus::Stale);
    assert_eq!(stage.state(), "one");
}

#[test]
fn calls_older_than_the_outcomes_or_from_the_future_are_refused() {
    let mut stage = Fixture::durable();
    let old = WALL.plus(-limits::OUTCOME_WINDOW_MS - 1);
    let ahead = WALL.plus(limits::CREATED_AHEAD_MS + 1);
    for created_at in [old, ahead] {
        let mut waiter = stage.call_with("1", "add", |call| call.created_at = created_at);
        assert_eq!(waiter.error(), ErrorKind::RequestExpired);
    }
    assert!(stage.run().is_empty());
}

#[test]
fn full_mailbox_rejects_new_calls_and_keeps_queued_ones() {
    let mut stage = Fixture::durable();
    stage.definition.mailbox_limit = 2;
    let _kept = (stage.call("1", "add"), stage.call("2", "add"));
    assert_eq!(stage.call("3", "add").error(), ErrorKind::MailboxFull);
    let mut begun = stage.call_with("4", "add", |call| call.begun = true);
    assert_eq!(begun.error(), ErrorKind::OutcomeUnknown, "it may have been applied elsewhere");
    assert_eq!(stage.run().len(), 2);
}

#[test]
fn init_runs_first_and_alone_and_its_failure_is_reported_and_retried() {
    let mut stage = Fixture::new(with_init(Durability::Durable));
    let mut first = stage.call("1", "add");
    let turns = stage.run();
    assert_eq!(turns.len(), 1);
    assert_eq!(stage.activation.run().next().expect("a turn").call.action, "init");
    stage.result(turns[0], refused("no database"));
    assert_eq!(first.error(), ErrorKind::InitFailed);
    let mut second = stage.call("2", "add");
    let turn = stage.run()[0];
    stage.reply(turn, "initialised");
    let turn = stage.run()[0];
    stage.reply(turn, "one");
    let unit = stage.commit().expect("a commit");
    assert_eq!(unit.commit.record.revision.0, 2, "init is a turn of its own");
    stage.committed(&unit);
    assert!(second.answer().expect("answered").is_ok());
}

#[test]
fn an_actor_whose_init_failed_works_after_a_new_version_removes_init() {
    let mut fixture = Fixture::new(with_init(Durability::Durable));
    let mut first = fixture.call("1", "add");
    let turn = fixture.run()[0];
    fixture.result(turn, refused("no database"));
    assert_eq!(first.error(), ErrorKind::InitFailed);

    fixture.definition = definition(Durability::Durable);
    // A NAMED actor retries `init` even if its mailbox is empty.
    let turns = fixture
        .with(|a, env, fx| a.take_run(Env { keep_in_memory: true, ..env }, SESSION, 64, || 99, fx));
    assert_eq!(turns, 0);
    let _waiters = [fixture.call("2", "add"), fixture.call("3", "add")];
    assert_eq!(fixture.run().len(), 2);
}

#[test]
fn a_call_whose_deadline_passes_in_the_mailbox_is_never_run() {
    let mut stage = Fixture::durable();
    let mut waiter = stage.call("1", "add");
    stage.advance(10_001);
    assert_eq!(waiter.error(), ErrorKind::DeadlineExceeded);
    assert!(stage.run().is_empty());
}

#[test]
fn a_deadline_during_a_turn_cancels_it_but_a_result_that_comes_all_the_same_commits() {
    let mut stage = Fixture::durable();
    let mut waiter = stage.call("1", "add");
    let turn = stage.run()[0];
    stage.advance(10_001);
    assert_eq!(waiter.error(), ErrorKind::DeadlineExceeded);
    assert_eq!(stage.cancelled_turns(), [turn]);
    stage.reply(turn, "one");
    let unit = stage.commit().expect("the result is committed");
    stage.committed(&unit);
    let mut again = stage.call("1", "add");
    assert!(again.answer().expect("stored").is_ok());
}

#[test]
fn a_cancelled_turn_changes_nothing_and_can_be_called_again() {
    let mut stage = Fixture::durable();
    let _waiter = stage.call("1", "add");
    let turn = stage.run()[0];
    stage.result(
        turn,
        TurnCompletion {
            outcome: None,
            state: Some(blob("no")),
            tags: None,
            ..TurnCompletion::default()
        },
    );
    assert!(stage.commit().is_none());
    assert_eq!(stage.state(), "");
    let _again = stage.call("1", "add");
    assert_eq!(stage.run().len(), 1);
}

#[test]
fn accepted_call_is_acknowledged_when_durable_and_its_commit_deletes_the_row() {
    let mut stage = Fixture::durable();
    let mut waiter = stage.call_with("1", "add", |call| call.asynchronous = true);
    assert!(stage.fx.iter().any(|effect| matches!(effect, Effect::Accept { sequence: 40, .. })));
    assert!(waiter.answer().is_none());
    stage.with(|a, _, fx| a.on_accepted(40, fx));
    assert!(waiter.answer().expect("accepted").expect("ok").durable);
    stage.advance(100_000);
    let turn = stage.run()[0];
    stage.reply(turn, "one");
    assert_eq!(stage.commit().expect("a commit").commit.inbox_done, [40]);
}

#[test]
fn a_state_over_the_limit_discards_its_turn_and_what_was_computed_on_it() {
    let mut stage = Fixture::durable();
    let mut big = stage.call("1", "add");
    let _after = stage.call("2", "add");
    let turns = stage.run();
    stage.reply(turns[0], &"x".repeat(limits::STATE_BYTES_MAX + 1));
    assert_eq!(big.error(), ErrorKind::StateTooLarge);
    assert_eq!(stage.reply(turns[1], "on top"), ResultStatus::Stale);
    assert_eq!(stage.cancelled_turns(), [turns[1]]);
    assert_eq!(stage.run().len(), 1);
    assert_eq!(stage.state(), "");
}

#[test]
fn volatile_and_snapshot_actors_answer_at_once_and_a_snapshot_is_saved_on_its_interval() {
    for durability in [Durability::Volatile, Durability::Snapshot] {
        let mut stage = Fixture::new(definition(durability));
        let mut waiter = stage.call("1", "add");
        let turn = stage.run()[0];
        stage.reply(turn, "one");
        assert!(!waiter.answer().expect("at once").expect("ok").durable);
        assert!(stage.commit().is_none());
        let interval = stage.definition.snapshot_interval_ms;
        stage.fx.clear();
        stage.advance(interval);
        let at_once = |fx: &Effect| matches!(fx, Effect::Wake(at) if *at <= stage.now);
        assert!(!stage.fx.iter().any(at_once), "a wake-up for the current time would loop forever");
        let saved = stage.with(|a, env, _| a.take_snapshot(env, actor, 0, false));
        assert_eq!(saved.is_some(), durability == Durability::Snapshot);
    }
}

#[test]
fn an_actor_that_outlives_its_idle_timeout_does_not_keep_its_worker_busy() {
    let mut named =
        Fixture::new(TypeDefinition { kind: Kind::Named, ..definition(Durability::Durable) });
    named.fx.clear();
    named.advance(60_001);
    assert!(matches!(named.fx[..], [Effect::Wake(at)] if at > named.now), "{:?}", named.fx);
}

#[test]
fn an_idle_actor_is_dropped_but_a_named_or_unsaved_one_is_kept() {
    let mut unnamed = Fixture::durable();
    assert_eq!(unnamed.advance(60_001), WakeResult::Evict);
    let mut named =
        Fixture::new(TypeDefinition { kind: Kind::Named, ..definition(Durability::Durable) });
    assert_eq!(named.advance(60_001), WakeResult::Keep);
    let mut snapshot = Fixture::new(definition(Durability::Snapshot));
    let _waiter = snapshot.call("1", "add");
    let turn = snapshot.run()[0];
    snapshot.reply(turn, "one");
    assert_eq!(snapshot.advance(60_001), WakeResult::Keep);
}

#[test]
fn a_call_made_inside_a_turn_waits_for_the_commits_before_the_turn() {
    let mut stage = Fixture::durable();
    let _first = stage.call("1", "add");
    let turn = stage.run()[0];
    stage.reply(turn, "one");
    let unit = stage.commit().expect("a commit");
    let _second = stage.call("2", "add");
    let turn = stage.run()[0];
    let made = TurnCall { target: actor(), call: Call::activation(ReplyTo::Discard, stage.now) };
    stage.with(|a, _, fx| a.on_turn_call(SESSION, turn, made, fx)).expect("taken");
    let routed = |stage: &Fixture| stage.fx.iter().any(|fx| matches!(fx, Effect::Route(_)));
    assert!(!routed(&stage));
    stage.committed(&unit);
    assert!(routed(&stage));
}

fn looked(found: Option<StoredOutcome>) -> StoreLookup {
    StoreLookup { found, spilled: None }
}

#[test]
fn a_call_as_old_as_spilled_outcomes_is_looked_up_before_it_runs() {
    let mut stage = Fixture::durable();
    let spilled_until = WALL.plus(-1_000);
    stage.activation = Activation::new(env(&stage.definition, stage.now));
    stage.load(Some(ActorRecord { spilled_until, ..ActorRecord::default() }));
    let old = |call: &mut Call| call.created_at = spilled_until;
    let mut known = stage.call_with("k", "add", old);
    let mut new = stage.call_with("n", "add", old);
    assert!(stage.run().is_empty(), "no turn runs before the lookup completes");
    let found = StoredOutcome {
        request_id: "k".into(),
        fingerprint: fingerprint("add", &Payload::default()),
        created_at: spilled_until,
        revision: 4,
        end: crate::activation::outcome::StoredResult::Reply(
            "text".into(),
            String::new(),
            "4".into(),
        ),
        extras: None,
    };
    stage.with(|a, env, fx| a.on_looked_up(env, "k", Ok(looked(Some(found))), fx));
    stage.with(|a, env, fx| a.on_looked_up(env, "n", Ok(looked(None)), fx));
    assert_eq!(known.answer().expect("stored").expect("ok").payload.data, "4");
    assert_eq!(stage.run().len(), 1);
    assert!(new.answer().is_none());
}

#[test]
fn wake_ups_do_not_multiply() {
    let mut stage = Fixture::durable();
    let mut wakes: Vec<Tick> = Vec::new();
    for n in 0..500 {
        let _waiter = stage.call(&n.to_string(), "add");
        let turn = stage.run()[0];
        stage.reply(turn, "x");
        let unit = stage.commit().expect("a commit");
        stage.committed(&unit);
        stage.now = stage.now.plus_millis(5_000);
        let taken = std::mem::take(&mut stage.fx).into_iter();
        wakes
            .extend(taken.filter_map(|fx| if let Effect::Wake(at) = fx { Some(at) } else { None }));
        let due = wakes.extract_if(.., |at| *at <= stage.now).count();
        for _ in 0..due {
            stage.advance(0);
        }
    }
    // Three wake-ups are needed: the call deadline, the turn timeout and the idle timeout. Allow a few stale ones.
    assert!(wakes.len() <= 8, "{} wake-ups are pending", wakes.len());
}

#[test]
fn joined_retry_keeps_its_own_deadline() {
    let mut stage = Fixture::durable();
    let mut first = stage.call("1", "add");
    let turn = stage.run()[0];
    stage.advance(10_001);
    assert_eq!(first.error(), ErrorKind::DeadlineExceeded);
    let now = stage.now;
    let mut second = stage.call_with("1", "add", |call| call.deadline = now.plus_millis(1_000));
    stage.advance(1_001);
    assert_eq!(second.error(), ErrorKind::DeadlineExceeded);
    assert_eq!(stage.reply(turn, "one"), ResultStatus::Accepted);
}
