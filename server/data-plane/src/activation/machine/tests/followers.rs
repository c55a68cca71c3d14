//! Tests of tells that are sent ahead of their predecessors.

use callboard_types::error::MARK_TRY_AGAIN;

use super::*;
use crate::{
    activation::{operate::AdminOperation, outcome::id_hash},
    call::{Lineage, generate_id},
    deliveries::confirm::Confirmation,
};

fn as_tell(call: &mut Call) {
    let caller = ActorId::parse("default", "Source", "s").ok();
    call.lineage = Some(Box::new(Lineage { caller, chain: Vec::new() }));
    call.delivery = true;
    call.deadline = Tick::NEVER;
}

fn try_again() -> TurnCompletion {
    let error = callboard_proto::types::v1::CallError {
        from_actor: true,
        crashed: true,
        ..Default::default()
    };
    TurnCompletion::failed(callboard_transport::status::from_proto(error).with(MARK_TRY_AGAIN, ""))
}

impl Fixture {
    fn follow(&mut self, id: &str, after: Option<&str>) -> Waiter {
        self.call_with(id, "add", |call| {
            as_tell(call);
            call.after = after.map_or(0, id_hash);
        })
    }

    fn window<const N: usize>(&mut self, ids: [&str; N]) -> [Waiter; N] {
        let mut last = None;
        ids.map(|id| self.follow(id, last.replace(id)))
    }

    /// Starts a run on a host that supports conditional turns.
    fn run_with_followers(&mut self) -> Vec<u64> {
        self.run();
        let mut ids = self.turn_ids * 1_000..;
        self.with(|a, env, _| {
            a.add_followers(env, a.followers_ready(), || ids.next().expect("an id"))
        });
        self.activation.run().map(|turn| turn.turn_id).collect()
    }

    fn running_ids(&self) -> Vec<&str> {
        self.activation.run().map(|turn| turn.call.request_id.as_str()).collect()
    }

    fn commit_all(&mut self) {
        let unit = self.commit().expect("a commit");
        self.committed(&unit);
    }
}

#[test]
fn a_window_shares_one_run_and_one_commit() {
    let mut stage = Fixture::durable();
    let tells = stage.window(["1", "2", "3"]);
    let turns = stage.run_with_followers();
    assert!(stage.activation.run().map(|turn| turn.is_conditional).eq([false, true, true]));
    for turn in turns {
        stage.reply(turn, "state");
    }
    stage.commit_all();
    assert_eq!(
        tells.map(|mut it| it.answer().expect("a reply").expect("it ran").revision.0),
        [1, 2, 3]
    );
}

#[test]
fn nothing_is_applied_behind_a_failed_tell_whatever_the_host_does() {
    for result in [None, Some(TurnCompletion::default()), Some(ok("done", Some("overtook")))] {
        let mut stage = Fixture::durable();
        let [_first, mut second, mut third] = stage.window(["1", "2", "3"]);
        let turns = if result.is_some() { stage.run_with_followers() } else { stage.run() };
        stage.result(turns[0], try_again());
        for turn in &turns[1..] {
            stage.result(*turn, result.clone().expect("only such a host gets followers"));
        }
        assert!(stage.run().is_empty());
        assert_eq!([second.error(), third.error()], [ErrorKind::OutOfOrder; 2]);
        assert_eq!(stage.follow("2", Some("1")).error(), ErrorKind::OutOfOrder);
        assert_eq!((stage.state(), stage.activation.call_count()), (String::new(), 0));
    }
}

#[test]
fn followers_neither_fill_the_mailbox_nor_delay_a_client() {
    let mut stage =
        Fixture::new(TypeDefinition { mailbox_limit: 2, ..definition(Durability::Durable) });
    let _tells = stage.window(["1", "2", "3"]);
    let turns = stage.run_with_followers();
    let _client = stage.call("client", "add");
    // The first tell is slow, so the host skips the others.
    stage.reply(turns[0], "1");
    stage.result(turns[1], TurnCompletion::default());
    stage.result(turns[2], TurnCompletion::default());
    stage.run_with_followers();
    assert_eq!(stage.running_ids(), ["client", "2"]);
    assert!(stage.activation.run().all(|turn| turn.attempt == 1));
}

#[test]
fn senders_share_a_run_but_not_ahead_of_a_waiting_client() {
    let mut stage = Fixture::durable();
    let _calls = (stage.window(["a1", "a2"]), stage.call("client", "add"));
    let _later = (stage.window(["b1", "b2"]), stage.window(["c1", "c2"]));
    stage.run_with_followers();
    assert_eq!(stage.running_ids(), ["a1", "client", "b1", "b2", "c1", "c2"]);
}

#[test]
fn after_a_lost_run_its_tells_run_one_at_a_time() {
    let mut stage = Fixture::durable();
    let _tells = stage.window(["1", "2", "3"]);
    stage.run_with_followers();
    stage.lost();
    let _later = (stage.follow("4", Some("3")), stage.follow("5", Some("4")));
    for id in ["1", "2", "3"] {
        let turns = stage.run_with_followers();
        assert_eq!(stage.running_ids(), [id]);
        stage.reply(turns[0], id);
    }
    stage.run_with_followers();
    assert_eq!(stage.running_ids(), ["4", "5"]);
}

#[test]
fn followers_return_to_their_sender_behind_slow_tells_and_when_the_node_drains() {
    for (millis, quiet) in [(1_500, false), (0, true)] {
        let mut stage = Fixture::durable();
        let [_first, mut second] = stage.window(["1", "2"]);
        assert!(stage.activation.only_waits());
        stage.advance(millis);
        stage.with(|a, env, fx| a.turns_ready(Env { quiet, ..env }, fx));
        assert_eq!(second.error(), ErrorKind::OutOfOrder);
    }
}

#[test]
fn an_operator_neither_sees_a_follower_nor_disturbs_its_run() {
    let mut stage = Fixture::durable();
    let _tells = stage.window(["1", "2"]);
    stage.run_with_followers();
    assert_eq!(stage.activation.waiting().count(), 0);
    assert!(!stage.with(|a, env, fx| a.stop_call(env, "2", fx)));
    assert_eq!(stage.running_ids(), ["1", "2"]);
}

#[test]
fn a_follower_does_not_outlive_the_discarded_commit_of_its_predecessor() {
    let mut stage = Fixture::durable();
    let [_first, mut second, mut third] = stage.window(["1", "2", "3"]);
    let turns = stage.run();
    stage.reply(turns[0], "1");
    stage.with(|a, env, fx| a.restart(env, fx));
    stage.load(None);
    stage.run_with_followers();
    assert_eq!(stage.running_ids(), ["1"]);
    assert_eq!([second.error(), third.error()], [ErrorKind::OutOfOrder; 2]);
}

#[test]
fn a_follower_does_not_create_a_purged_actor_again() {
    let mut stage = Fixture::durable();
    let [_first, mut second] = stage.window(["1", "2"]);
    stage.run_with_followers();
    let _purge = stage.call("purge", AdminOperation::Purge.action());
    assert!(stage.run().is_empty());
    assert_eq!(second.error(), ErrorKind::OutOfOrder);
}

#[test]
fn a_window_that_is_sent_twice_runs_once() {
    for durability in [Durability::Durable, Durability::Volatile] {
        let mut stage = Fixture::new(definition(durability));
        let _tells = (stage.window(["1", "2"]), stage.window(["1", "2"]));
        assert_eq!(stage.activation.call_count(), 2);
    }
}

#[test]
fn a_backlog_needs_no_lookups_and_its_late_attempts_do_not_run() {
    let mut stage = Fixture::durable();
    let send = |stage: &mut Fixture, id: &str, sequence, created_at| {
        stage.call_with(id, "add", |call| {
            as_tell(call);
            call.sequence = sequence;
            call.created_at = created_at;
        })
    };
    let ids: Vec<_> = (0..2 * limits::KNOWN_IDS_MAX).map(|_| generate_id(WALL)).collect();
    for (pair, sequence) in ids.chunks(2).zip((1..).step_by(2)) {
        send(&mut stage, &pair[0], sequence, WALL);
        send(&mut stage, &pair[1], sequence + 1, WALL);
        for turn in stage.run() {
            stage.reply(turn, "state");
        }
        stage.commit_all();
        for request_id in pair.iter().cloned() {
            stage.with(|a, env, _| a.confirm(env, &Confirmation { request_id, restamped: true }));
        }
    }
    let looks_up = |stage: &Fixture| stage.fx.iter().any(|it| matches!(it, Effect::LookUp { .. }));
    assert!(!looks_up(&stage));
    assert_eq!(send(&mut stage, &ids[5], 6, WALL.plus(1)).error(), ErrorKind::RequestExpired);
    send(&mut stage, &ids[5], 6, WALL);
    assert!(looks_up(&stage) && stage.run().is_empty());
}

#[test]
fn a_backlog_without_queue_markers_needs_lookups_only_for_repeated_tells() {
    let mut stage = Fixture::durable();
    let sent_at = WALL.plus(-1_000);
    let send = |stage: &mut Fixture, id: &str| {
        stage.call_with(id, "add", |call| {
            as_tell(call);
            call.created_at = sent_at;
        });
        stage.fx.iter().any(|it| matches!(it, Effect::LookUp { .. }))
    };
    // Fixed ids rule out a false positive of the filter.
    let time = format!("{:012x}", sent_at.0);
    let root = format!("{}-{}-7000-8000-000000000000", &time[..8], &time[8..]);
    let ids: Vec<_> = (0..2 * limits::KNOWN_IDS_MAX).map(|it| format!("{root}/{it}")).collect();
    let mut has_looked_up = false;
    for request_id in ids.iter().cloned() {
        has_looked_up |= send(&mut stage, &request_id);
        for turn in stage.run() {
            stage.reply(turn, "state");
        }
        stage.commit_all();
        stage.with(|a, env, _| a.confirm(env, &Confirmation { request_id, restamped: false }));
    }
    assert!(!has_looked_up);
    assert!(send(&mut stage, &ids[5]) && stage.run().is_empty());
}
