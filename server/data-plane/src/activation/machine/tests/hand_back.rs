//! Tests of calls that are handed back for rerouting.

use super::*;

impl Fixture {
    /// Takes the calls that were handed back, as (request id, is asynchronous).
    fn handed_back(&mut self) -> Vec<(String, bool)> {
        let select = |effect: &Effect| match effect {
            Effect::HandBack(call) => Some((call.request_id.clone(), call.asynchronous)),
            _ => None,
        };
        let calls = self.fx.iter().filter_map(select).collect();
        self.fx.retain(|effect| !matches!(effect, Effect::HandBack(_)));
        calls
    }

    fn end_epoch(&mut self) {
        self.with(|a, env, fx| a.hand_back_all(env.now, fx));
    }

    fn begin_move(&mut self) {
        self.with(|a, env, fx| a.hand_back_waiting(env.now, fx));
    }
}

fn sync(ids: &[&str]) -> Vec<(String, bool)> {
    ids.iter().map(|id| ((*id).to_owned(), false)).collect()
}

#[test]
fn at_the_end_of_an_epoch_settled_running_and_waiting_calls_leave_in_order_once_per_waiter() {
    let mut stage = Fixture::durable();
    let _settled = (stage.call("1", "add"), stage.call("2", "add"));
    let turns = stage.run();
    stage.reply(turns[0], "one");
    stage.commit().expect("a pending commit");
    let _joined = (stage.call("1", "add"), stage.call("2", "add"));
    let _waiting = (stage.call("3", "add"), stage.call("3", "add"), stage.call("4", "get"));
    stage.end_epoch();
    assert_eq!(stage.cancelled_turns(), [turns[1]]);
    assert_eq!(stage.handed_back(), sync(&["1", "1", "2", "2", "3", "3", "4"]));
    assert_eq!(stage.activation.call_count(), 0);
    assert_eq!(stage.reply(turns[1], "late"), ResultStatus::Stale);
    assert!(stage.commit().is_none());
}

#[test]
fn every_waiter_that_leaves_keeps_its_own_deadline_and_the_calls_identity() {
    let mut stage = Fixture::durable();
    let until = stage.now.plus_millis(77);
    let _first = stage.call_with("1", "add", |call| {
        call.metadata.insert("k".into(), "v".into());
    });
    let _joined = stage.call_with("1", "add", |call| call.deadline = until);
    stage.end_epoch();
    let calls: Vec<&Call> = (stage.fx.iter())
        .filter_map(|effect| match effect {
            Effect::HandBack(call) => Some(&**call),
            _ => None,
        })
        .collect();
    assert_eq!(calls.len(), 2);
    assert!(calls.iter().any(|call| call.deadline == until));
    assert!(calls.iter().all(|call| call.created_at == WALL && call.metadata["k"] == "v"));
}

#[test]
fn callers_who_wait_for_acceptance_leave_as_such_and_a_written_row_is_left_to_the_next_owner() {
    let mut stage = Fixture::durable();
    let _unwritten = stage.call_with("1", "add", |call| call.asynchronous = true);
    stage.end_epoch();
    assert_eq!(stage.handed_back(), [("1".to_owned(), true)]);
    let mut stage = Fixture::durable();
    let mut accepted = stage.call_with("1", "add", |call| call.asynchronous = true);
    let _joined = stage.call("1", "add");
    stage.with(|a, _, fx| a.on_accepted(40, fx));
    assert!(accepted.answer().expect("accepted").is_ok());
    stage.end_epoch();
    assert_eq!(stage.handed_back(), sync(&["1"]), "only the remaining waiter is handed back");
}

#[test]
fn a_call_that_was_accepted_in_memory_only_is_not_forgotten() {
    let mut stage = Fixture::new(definition(Durability::Volatile));
    let mut accepted = stage.call_with("1", "add", |call| call.asynchronous = true);
    assert!(!accepted.answer().expect("accepted").expect("ok").durable);
    stage.end_epoch();
    assert_eq!(stage.handed_back(), [("1".to_owned(), true)]);
}

#[test]
fn running_turn_commits_before_its_actor_moves() {
    let mut stage = Fixture::durable();
    let mut running = stage.call("1", "add");
    let turns = stage.run();
    let _waiting = stage.call("2", "add");
    stage.begin_move();
    assert_eq!(stage.handed_back(), sync(&["2"]));
    assert!(!stage.activation.can_hand_over());
    stage.reply(turns[0], "one");
    assert!(!stage.activation.can_hand_over());
    let unit = stage.commit().expect("a commit");
    stage.committed(&unit);
    assert!(running.answer().expect("answered").is_ok() && stage.activation.can_hand_over());
}

#[test]
fn abandoned_turns_are_handed_back_and_their_late_results_ignored() {
    let mut stage = Fixture::durable();
    let _calls = (stage.call("1", "add"), stage.call("2", "add"));
    let turns = stage.run();
    stage.with(|a, env, fx| a.abandon_turns(env.now, fx));
    assert_eq!(stage.handed_back(), sync(&["1", "2"]));
    assert_eq!(stage.reply(turns[0], "late"), ResultStatus::Stale);
    assert!(stage.activation.can_hand_over());
}

#[test]
fn an_unsaved_snapshot_actor_may_not_leave() {
    let mut stage = Fixture::new(definition(Durability::Snapshot));
    stage.load(None);
    let _call = stage.call("1", "add");
    let turns = stage.run();
    stage.reply(turns[0], "one");
    assert!(!stage.activation.can_hand_over());
    stage.with(|a, env, _| a.take_snapshot(env, actor, 0, true)).expect("a save");
    assert!(!stage.activation.can_hand_over());
    stage.with(|a, env, fx| a.on_snapshot_saved(env, fx));
    assert!(stage.activation.can_hand_over());
}

#[test]
fn a_row_that_is_read_again_while_its_call_is_in_flight_is_neither_run_twice_nor_dropped() {
    let mut stage = Fixture::durable();
    let mut accepted = stage.call_with("1", "add", |call| call.asynchronous = true);
    let row = stage.fx.iter().find_map(|effect| match effect {
        Effect::Accept { call, .. } => Some(call.clone()),
        _ => None,
    });
    let row = row.expect("a row was written");
    stage.with(|a, _, fx| a.on_accepted(40, fx));
    assert!(accepted.answer().expect("accepted").is_ok());
    let _before = stage.call("0", "add");
    let again = || crate::activation::inbox_record::decode(&row).expect("decodes");
    stage.with(|a, env, fx| a.on_call(env, again(), 40, true, fx));
    let turns = stage.run();
    assert_eq!(turns.len(), 2);
    stage.reply(turns[0], "one");
    let unit = stage.commit().expect("a commit");
    assert_eq!(unit.commit.inbox_done, [40], "the turn's commit deletes the row");
}

#[test]
fn a_row_of_a_call_that_others_wait_for_is_kept_until_that_call_is_done() {
    let mut stage = Fixture::durable();
    let mut waiting = stage.call("1", "add");
    let call = stage.activation.busy.as_ref().expect("busy").mailbox[0].call.request_id.clone();
    let mut written = Fixture::durable();
    let _accepted = written.call_with(&call, "add", |call| call.asynchronous = true);
    let row = written.fx.iter().find_map(|effect| match effect {
        Effect::Accept { call, .. } => Some(call.clone()),
        _ => None,
    });
    let row = crate::activation::inbox_record::decode(&row.expect("a row")).expect("decodes");
    stage.with(|a, env, fx| a.on_call(env, row, 41, true, fx));
    assert!(stage.commit().is_none(), "the row is not dropped before its call is done");
    let turns = stage.run();
    stage.reply(turns[0], "one");
    let unit = stage.commit().expect("a commit");
    assert_eq!(unit.commit.inbox_done, [41]);
    stage.committed(&unit);
    assert!(waiting.answer().expect("answered").is_ok());
}

#[test]
fn unknown_acceptance_is_not_rewritten_once_its_turn_is_committing() {
    let mut stage = Fixture::durable();
    let mut accepted = stage.call_with("1", "add", |call| call.asynchronous = true);
    let turns = stage.run();
    stage.reply(turns[0], "one");
    let unit = stage.commit().expect("a commit");
    stage.fx.clear();
    stage.with(|a, _, fx| a.on_acceptance_unknown(40, 41, fx));
    assert!(stage.fx.is_empty(), "a second row would stay for ever");
    assert_eq!(unit.commit.inbox_done, [40]);
    stage.committed(&unit);
    assert!(accepted.answer().expect("accepted").expect("ok").durable);
}

#[test]
fn accepted_call_with_a_pending_row_stays_after_its_waiters_time_out() {
    let mut stage = Fixture::durable();
    let mut waiter = stage.call_with("1", "add", |call| call.asynchronous = true);
    stage.advance(10_001);
    assert_eq!(waiter.error(), ErrorKind::DeadlineExceeded);
    stage.begin_move();
    assert_eq!(stage.activation.call_count(), 1, "the row might be written after the move");
    stage.with(|a, _, fx| a.on_accepted(40, fx));
    stage.begin_move();
    assert_eq!(stage.activation.call_count(), 0);
    assert!(stage.handed_back().is_empty(), "the row is enough");
}

#[test]
fn call_accepted_in_memory_is_handed_back_without_its_predecessor() {
    let mut stage = Fixture::new(definition(Durability::Volatile));
    stage.call("1", "add");
    stage.run();
    let mut accepted = stage.call_with("2", "add", |call| {
        (call.asynchronous, call.after) = (true, crate::activation::outcome::id_hash("1"));
    });
    accepted.answer().expect("answered").expect("accepted");
    stage.begin_move();
    let moved = stage.fx.iter().filter_map(|effect| match effect {
        Effect::HandBack(call) => Some(call.after),
        _ => None,
    });
    assert_eq!(moved.collect::<Vec<_>>(), [0]);
}

#[test]
fn a_call_does_not_overtake_a_predecessor_that_leaves_for_the_store() {
    let mut stage = Fixture::durable();
    let after = crate::activation::outcome::id_hash("1");
    stage.use_backlog = true;
    stage.call_with("1", "add", |call| call.asynchronous = true);
    let mut waits = stage.call_with("2", "add", |call| call.after = after);
    assert_eq!(waits.error(), ErrorKind::OutOfOrder);
    stage.call_with("2", "add", |call| (call.asynchronous, call.after) = (true, after));
    assert_eq!(
        stage.activation.call_count(),
        2,
        "this call follows its predecessor to the backlog"
    );
}
