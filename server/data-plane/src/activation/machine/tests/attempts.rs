//! Tests of how often and when a turn is retried after its host is lost.

use super::*;

#[test]
fn a_type_may_remember_its_outcomes_for_a_day() {
    let twelve_hours_ago = |call: &mut Call| call.created_at = WALL.plus(-12 * 3_600 * 1_000);
    let mut short = Fixture::durable();
    assert_eq!(short.call_with("1", "add", twelve_hours_ago).error(), ErrorKind::RequestExpired);
    let mut definition = definition(Durability::Durable);
    definition.snapshot_interval_ms = 24 * 3_600 * 1_000;
    let mut long = Fixture::new(definition);
    assert!(long.call_with("1", "add", twelve_hours_ago).answer().is_none(), "it is run");
}

#[test]
fn outcomes_of_a_turns_calls_are_renewed_while_it_runs() {
    let mut definition = definition(Durability::Durable);
    definition.turn_timeout_ms = 3_600_000;
    let mut stage = Fixture::new(definition);
    let _waiter = stage.call_with("1", "add", |call| call.deadline = Tick::NEVER);
    let turn = stage.run()[0];
    let mut made = Call::activation(ReplyTo::Discard, stage.now);
    made.request_id = "1/0".to_owned();
    let call = TurnCall { target: actor(), call: made };
    stage.with(|a, _, fx| a.on_turn_call(SESSION, turn, call, fx)).expect("its own turn");
    stage.fx.clear();
    for _ in 0..3 {
        stage.advance(limits::OUTCOME_WINDOW_MS as u64 / 3);
        let asked = |effect: &Effect| match effect {
            Effect::Route(call) => Some((call.call.action.clone(), call.call.request_id.clone())),
            _ => None,
        };
        let asked: Vec<_> = std::mem::take(&mut stage.fx).iter().filter_map(asked).collect();
        assert_eq!(asked, [("$outcome".to_owned(), "1/0".to_owned())]);
    }
}

#[test]
fn a_turn_whose_hosts_die_three_times_is_given_up_and_the_rest_of_its_run_goes_on() {
    let mut stage = Fixture::durable();
    let mut poison = stage.call("1", "add");
    let mut sound = stage.call("2", "add");
    for _ in 0..limits::TURN_ATTEMPTS_MAX {
        stage.advance(limits::TURN_LAST_ATTEMPT_PAUSE_MS);
        assert_eq!(stage.run().len(), 2);
        stage.lost();
    }
    let turns = stage.run();
    assert_eq!(turns.len(), 1, "only the sound turn is left");
    stage.reply(turns[0], "one");
    let unit = stage.commit().expect("a commit");
    stage.committed(&unit);
    assert_eq!(poison.error(), ErrorKind::TurnCrashedHost);
    assert!(sound.answer().expect("answered").is_ok());
    assert_eq!(stage.call("1", "add").error(), ErrorKind::TurnCrashedHost, "it is stored");
}

#[test]
fn losing_all_hosts_at_once_fails_no_call() {
    let mut stage = Fixture::durable();
    let mut caller = stage.call("1", "add");
    for _ in 1..limits::TURN_ATTEMPTS_MAX {
        stage.fx.clear();
        assert_eq!(stage.run().len(), 1, "another host is tried at once");
        stage.lost();
    }
    assert!(stage.run().is_empty(), "the last attempt is delayed so that the network can recover");
    stage.advance(limits::TURN_LAST_ATTEMPT_PAUSE_MS - 1);
    assert!(stage.run().is_empty());
    let due = stage.now.plus_millis(1);
    let woken = |effect: &Effect| matches!(effect, Effect::Wake(at) if *at == due);
    assert!(stage.fx.iter().any(woken), "a wake-up is scheduled for the last attempt");
    stage.advance(1);
    let turn = stage.run()[0];
    stage.reply(turn, "one");
    let unit = stage.commit().expect("a commit");
    stage.committed(&unit);
    assert!(caller.answer().expect("answered").is_ok());
}

#[test]
fn an_initialisation_whose_hosts_are_cut_off_waits_before_its_last_attempt_too() {
    let mut stage = Fixture::new(with_init(Durability::Durable));
    let _caller = stage.call("1", "add");
    for _ in 1..limits::TURN_ATTEMPTS_MAX {
        assert_eq!(stage.run().len(), 1);
        stage.lost();
    }
    assert!(stage.run().is_empty());
    stage.advance(limits::TURN_LAST_ATTEMPT_PAUSE_MS);
    assert_eq!(stage.run().len(), 1);
}

#[test]
fn a_declined_run_uses_up_no_attempt() {
    let cases = [(definition(Durability::Durable), 2), (with_init(Durability::Durable), 1)];
    for (definition, turns) in cases {
        let mut stage = Fixture::new(definition);
        let _waiters = (stage.call("1", "add"), stage.call("2", "add"));
        let mut earlier = u64::MAX;
        for _ in 0..2 * limits::TURN_ATTEMPTS_MAX {
            let first = stage.run()[0];
            stage.with(|it, env, fx| it.on_run_declined(env, SESSION, earlier, fx));
            let attempts: Vec<_> = stage.activation.run().map(|turn| turn.attempt).collect();
            assert_eq!(attempts, vec![1; turns]);
            stage.with(|it, env, fx| it.on_run_declined(env, SESSION, first, fx));
            earlier = first;
        }
    }
}

#[test]
fn a_declined_last_attempt_is_not_delayed_again() {
    let mut stage = Fixture::durable();
    let _waiter = stage.call("1", "add");
    for _ in 1..limits::TURN_ATTEMPTS_MAX {
        stage.run();
        stage.lost();
    }
    stage.advance(limits::TURN_LAST_ATTEMPT_PAUSE_MS);
    let last = stage.run()[0];
    stage.with(|it, env, fx| it.on_run_declined(env, SESSION, last, fx));
    assert!(stage.activation.has_due_call(stage.now));
    assert_eq!(stage.run().len(), 1);
}
