//! The order of a replay, races, and suspension.

use callboard_proto::{
    host::v1::{
        CallOperation, SignalOperation, StepOperation, StepReport, WorkflowFinish, WorkflowRequest,
        step_report, workflow_finish, workflow_request::Request, workflow_response::Response,
    },
    types::v1::{ActorId, CallError},
};
use callboard_workflow::{Context, Value};
use serde_json::json;

use crate::fixture::{Fixture, context, report, signal, step, value};

fn after_steps(names: &[&str]) -> Fixture {
    let mut flow = Fixture::start();
    for name in names {
        flow.run_step(name, name);
    }
    flow.after_crash()
}

#[test]
fn parallel_outcomes_are_replayed_in_their_original_order() {
    let mut flow = Fixture::start();
    flow.request("slow", step());
    flow.run_step("fast", "1");
    flow.request("slow", report("2"));
    let mut flow = flow.after_crash();
    assert_eq!(flow.request("slow", step()), []);
    assert_eq!(flow.request("fast", step()), [value("fast", "1"), value("slow", "2")]);
}

#[test]
fn swapped_steps_continue_without_running_again() {
    let mut flow = after_steps(&["a", "b"]);
    flow.request("b", step());
    flow.wait(500);
    flow.answer_idle_check();
    assert_eq!(flow.wait(10), [value("b", "b")]);
    assert_eq!(flow.request("a", step()), [value("a", "a")]);
    assert!(matches!(flow.request("c", step())[..], [(_, Some(Response::Attempt(_)))]));
}

#[test]
fn a_removed_step_is_named_with_the_step_that_took_its_place() {
    let mut flow = after_steps(&["a", "b"]);
    for name in ["b", "c"] {
        assert_eq!(flow.request(name, step()), []);
        flow.wait(500);
        flow.answer_idle_check();
        flow.wait(10);
    }
    assert_eq!(flow.blocked(), Some(["CODE_CHANGED", "a", "b"]));
}

#[test]
fn a_patch_keeps_its_answer_when_it_is_requested_again() {
    let mut flow = after_steps(&["a"]);
    let patch = || Request::Patch(Default::default());
    let old = [("p".to_owned(), Some(Response::Patched(false)))];
    assert_eq!(flow.request("p", patch()), old);
    flow.request("a", step());
    assert_eq!(flow.request("p", patch()), old);
    assert_eq!(flow.request("q", patch())[0].1, Some(Response::Patched(true)));
}

#[test]
fn a_replay_does_not_begin_a_step_that_was_abandoned_before_it_began() {
    let mut flow = after_steps(&["winner"]).after_crash();
    flow.request("loser", step());
    flow.request("loser", Request::Abandon(Default::default()));
    flow.request("winner", step());
    flow.request("wait", signal("go"));
    flow.wait(10);
    flow.answer_idle_check();

    // The loser's request can arrive before or after the end of the replay.
    for is_late in [false, true] {
        flow = flow.after_crash();
        flow.is_prompt = false;
        let mut requests = [("loser", step()), ("winner", step()), ("wait", signal("go"))];
        requests.rotate_left(usize::from(is_late));
        let mut responses = Vec::new();
        for (name, request) in requests {
            responses.extend(flow.request(name, request));
        }
        // The function is slow to abandon the loser again.
        responses.extend(flow.answer_idle_check());
        responses.extend(flow.answer_idle_check());
        assert_eq!(responses[0], value("winner", "winner"));
        assert!(
            matches!(&responses[1..], [(name, Some(Response::Error(_)))] if name == "loser"),
            "{responses:?}"
        );
        assert_eq!(flow.run.state().warnings, []);
    }
}

#[test]
fn a_slow_host_is_neither_blocked_nor_suspended() {
    let mut flow = after_steps(&["a"]);
    flow.request("wait", signal("go"));
    flow.wait(10);
    flow.wait(20_000);
    assert_eq!(flow.request("a", step()), [value("a", "a")]);
    flow.answer_idle_check();
    flow.wait(20_000);
    assert!(flow.run.state().active, "the answer was older than the last response");
    flow.answer_idle_check();
    assert!(!flow.run.state().active);
    assert_eq!(flow.blocked(), None);
}

#[test]
fn the_earlier_signal_wins_a_race_and_the_other_stays_unread() {
    let mut flow = Fixture::start();
    flow.is_prompt = false;
    flow.send("b", "first");
    flow.send("a", "second");
    assert_eq!(flow.request("r/a/wait", signal("a")), []);
    assert_eq!(flow.request("r/b/wait", signal("b")), []);
    assert_eq!(flow.answer_idle_check(), [value("r/b/wait", "first")]);
    let winner = ("r".to_owned(), Some(Response::Winner("b".into())));
    assert_eq!(flow.request("r", Request::RaceBranch("b".into())), [winner]);
    assert!(matches!(flow.answer_idle_check()[..], [(_, Some(Response::Error(_)))]));
    assert_eq!(flow.run.state().unread_signals, 1);
    flow.request("again", signal("a"));
    assert_eq!(flow.answer_idle_check(), [value("again", "second")]);
}

#[test]
fn a_signal_precedes_a_later_outcome_in_every_execution() {
    let mut flow = Fixture::start();
    flow.is_prompt = false;
    flow.request("work", step());
    flow.request("wait", signal("go"));
    flow.send("go", "early");
    assert_eq!(flow.request("work", report("late")), []);
    let outcomes = [value("wait", "early"), value("work", "late")];
    assert_eq!(flow.answer_idle_check(), outcomes[..1]);
    assert_eq!(flow.answer_idle_check(), outcomes[1..]);
    let mut flow = flow.after_crash();
    assert_eq!(flow.request("work", step()), []);
    assert_eq!(flow.request("wait", signal("go")), outcomes);
}

#[test]
fn a_function_that_waits_for_no_operation_is_blocked() {
    let mut flow = Fixture::start();
    flow.wait(1_000);
    flow.answer_idle_check();
    flow.wait(28_000);
    assert_eq!(flow.blocked(), None);
    flow.wait(1_000);
    assert_eq!(flow.blocked(), Some(["FOREIGN_WAIT", "", ""]));
}

#[test]
fn a_bug_in_a_branch_neither_wins_a_race_nor_stops_other_operations() {
    let mut flow = Fixture::start();
    flow.is_prompt = false;
    flow.request("sibling", signal("other"));
    flow.request("r/a/wait", signal("a"));
    flow.request("r", Request::RaceBranch("buggy".into()));
    flow.request("sibling", Request::Abandon(Default::default()));
    let outcome = Some(workflow_finish::Outcome::Exception(Default::default()));
    flow.request("", Request::Finish(WorkflowFinish { outcome, ..Default::default() }));
    assert_eq!(flow.blocked(), Some(["EXCEPTION", "", ""]));

    let mut flow = flow.after_crash();
    flow.request("sibling", signal("other"));
    flow.request("r/a/wait", signal("a"));
    assert_eq!(flow.send("other", "x"), [value("sibling", "x")]);
    assert_eq!(flow.send("a", "y"), [value("r/a/wait", "y")]);
    assert_eq!(
        flow.request("r", Request::RaceBranch("a".into()))[0].1,
        Some(Response::Winner("a".into()))
    );
}

#[test]
fn a_restart_that_drops_a_field_warns_only_on_other_code() {
    for (build, credit, warnings) in [(7, 50, 0), (8, 0, 0), (8, 50, 1)] {
        let mut flow = Fixture::start();
        let inputs = [
            (7, json!({"plans": [{"month": 1, "credit": credit}]})),
            (build, json!({"plans": [{"month": 2}]})),
        ];
        for (build, input) in inputs {
            flow = flow.deployed(build);
            flow.request("", Request::Restart(Value::json(&input).0));
        }
        assert_eq!(flow.run.state().restarts, 2);
        assert_eq!(flow.run.state().warnings.len(), warnings);
        assert!(flow.run.state().warnings.iter().all(|it| it.message.contains("\"plans\"")));
    }
}

#[test]
fn an_exception_skips_a_version_only_if_another_one_is_connected() {
    for (builds, warnings) in [(&[7][..], 0), (&[7, 8], 1)] {
        let mut flow = Fixture::start();
        let outcome = Some(workflow_finish::Outcome::Exception(Default::default()));
        let finish = Request::Finish(WorkflowFinish { outcome, ..Default::default() });
        let request = WorkflowRequest { request: Some(finish), ..Default::default() };
        let mut cx = Context { has_other_hosts: true, builds, build: 7, ..context(0) };
        flow.run.on_request(&mut cx, request.into());
        flow.run.advance(&mut cx);
        assert!(cx.changes.avoid_host);
        assert_eq!(flow.run.state().warnings.len(), warnings);
    }
}

#[test]
fn a_new_wait_behind_the_loser_of_a_native_race_blocks_the_run() {
    let mut flow = Fixture::start();
    flow.request("1/stop", signal("stop"));
    flow.request("1/item", signal("item"));
    flow.send("item", "x");
    flow.request("2/item", signal("item"));
    assert_eq!(flow.blocked(), None);
    flow.request("2/stop", signal("stop"));
    assert_eq!(flow.blocked(), Some(["OVERLAPPING_WAITS", "", "2/stop"]));
}

#[test]
fn workers_may_wait_for_the_same_signal() {
    let mut flow = Fixture::start();
    for (name, awaited) in [("a/1", "job"), ("b/1", "job"), ("pause", "pause")] {
        flow.request(name, signal(awaited));
    }
    flow.send("pause", "");
    assert_eq!(flow.send("job", "x"), [value("a/1", "x")]);
    flow.request("a/2", signal("job"));
    assert_eq!(flow.send("job", "y"), [value("b/1", "y")]);
}

#[test]
fn an_added_patch_does_not_let_another_branch_overtake() {
    let mut flow = Fixture::start();
    flow.request("b", step());
    flow.wait(1);
    flow.run_step("a", "a");
    flow.request("b", report("b"));
    flow.run_step("later", "");
    let mut flow = flow.after_crash();
    flow.is_prompt = false;
    assert_eq!(flow.request("a", step()), [value("a", "a")]);
    // The function may have requested the patch before it received that outcome.
    assert_eq!(flow.request("p", Request::Patch(Default::default())), []);
    assert_eq!(flow.run.turn_id(), None);
    let mut flow = flow.after_crash();
    flow.is_prompt = false;
    assert_eq!(flow.request("a", step()), []);
    let old = ("p".to_owned(), Some(Response::Patched(false)));
    assert_eq!(flow.request("p", Request::Patch(Default::default())), [old]);
    assert_eq!(flow.request("b", step()), []);
    assert_eq!(flow.answer_idle_check(), [value("a", "a")]);
    assert_eq!(flow.answer_idle_check(), [value("b", "b")]);
}

#[test]
fn beside_an_old_node_no_wait_is_stored_with_its_unread_signal() {
    let mut flow = Fixture::start();
    flow.is_prompt = false;
    flow.request("wait", signal("go"));
    flow.apply(|run, cx| {
        cx.has_old_nodes = true;
        run.signal(cx, "go", Default::default(), "").unwrap();
    });
    assert_eq!((flow.run.state().waiting.iter().count(), flow.run.state().unread_signals), (0, 0));
}

#[test]
fn a_patch_in_a_dropped_branch_keeps_its_answer() {
    let mut flow = Fixture::start();
    flow.request("r", Request::RaceBranch("a".into()));
    flow.request("r/b/p", Request::Patch(Default::default()));
    flow.request("r/b/p", Request::Abandon(Default::default()));
    flow.run_step("later", "");
    let mut flow = flow.after_crash();
    assert_eq!(flow.request("r/b/p", Request::Patch(Default::default())), []);
    assert_eq!(
        flow.request("r", Request::RaceBranch("a".into()))[1].1,
        Some(Response::Patched(true))
    );
}

#[test]
fn the_loser_of_an_inner_race_does_not_delay_its_branch() {
    let mut flow = Fixture::start();
    for name in ["r/a/inner/first/s", "r/b/s", "r/a/inner/last/s"] {
        flow.run_step(name, "");
    }
    flow.is_prompt = false;
    flow.request("r/a/inner", Request::RaceBranch("first".into()));
    assert_eq!(flow.request("r", Request::RaceBranch("b".into())), []);
    assert_eq!(
        flow.request("r", Request::RaceBranch("a".into()))[0].1,
        Some(Response::Winner("a".into()))
    );
}

#[test]
fn a_replay_does_not_refuse_a_dropped_operation_before_the_winner() {
    let mut flow = Fixture::start();
    flow.request("r", Request::RaceBranch("a".into()));
    flow.request("r/b/s", step());
    flow.request("r/b/s", Request::Abandon(Default::default()));
    flow.run_step("later", "");
    assert_eq!(flow.after_crash().request("r/b/s", step()), []);
}

#[test]
fn a_later_wait_comes_first_only_if_the_host_suspects_a_loser() {
    for (may_follow_loser, receiver) in [(None, "1"), (Some(false), "1"), (Some(true), "2")] {
        let mut flow = Fixture::start();
        flow.request("1", signal("stop"));
        flow.run_step("a", "");
        let wait = SignalOperation { signal: "stop".into(), timeout_ms: None, may_follow_loser };
        flow.request("2", Request::Signal(wait));
        assert_eq!(flow.send("stop", "x"), [value(receiver, "x")]);
        assert_eq!(flow.run.state().warnings[0].reason, "OVERLAPPING_WAITS");
    }
}

#[test]
fn an_idle_host_can_pause_a_wait_before_a_signal_is_matched() {
    let mut flow = Fixture::start();
    flow.is_prompt = false;
    flow.request("unread", signal("item"));
    flow.request("read", signal("item"));
    flow.wait(20);
    flow.answer_idle_check();
    assert_eq!(flow.send("item", "1"), []);
    flow.request("unread", Request::Pause(true));
    assert_eq!(flow.answer_idle_check(), [value("read", "1")]);
}

#[test]
fn a_signal_reaches_an_execution_that_has_long_been_idle() {
    let mut flow = Fixture::start();
    for number in 0..500 {
        flow.run_step(&number.to_string(), "");
    }
    flow.request("go", signal("go"));
    flow.wait(20);
    flow.answer_idle_check();
    flow.wait(40_000);
    assert_eq!(flow.send("go", "1"), [value("go", "1")]);
}

#[test]
fn a_function_that_returns_before_a_step_or_a_child_gets_a_warning() {
    let target = Some(ActorId { r#type: "Other".into(), ..Default::default() });
    let child = Request::Child(CallOperation { target, ..Default::default() });
    for (request, warnings) in [(step(), 1), (child, 1), (signal("go"), 0)] {
        let mut flow = Fixture::start();
        flow.request("a", request);
        flow.apply(|run, cx| run.on_result(cx, Ok(Default::default()), String::new()));
        assert_eq!(flow.run.state().warnings.len(), warnings);
    }
}

#[test]
fn an_old_sdk_does_not_replay_an_error_that_has_a_class() {
    let step = |sends_updates| Request::Step(StepOperation { sends_updates, ..Default::default() });
    for (class, is_new, is_blocked) in [("A", false, true), ("A", true, false), ("", false, false)]
    {
        let mut flow = Fixture::start();
        flow.request("charge", step(true));
        let error = CallError { code: 9, from_actor: true, ..Default::default() };
        let outcome = Some(step_report::Outcome::Error(error));
        let report = StepReport { outcome, error_class: class.into(), ..Default::default() };
        flow.request("charge", Request::Report(report));
        let mut flow = flow.after_crash();
        assert_eq!(flow.request("charge", step(is_new)).is_empty(), is_blocked);
        assert_eq!(flow.blocked().is_some(), is_blocked);
    }
}
