//! The limits of a run.

use callboard_proto::host::v1::{
    SleepOperation, StepOperation, workflow_request::Request, workflow_response::Response,
};
use callboard_proto::types::v1::RetryPolicy;
use callboard_types::{ErrorKind, limits};
use callboard_workflow::{Message, Status, Value, Waiter};

use crate::fixture::{Fixture, report, signal, step, value};

/// Returns a run whose state has this value in a counter.
fn with_counter(name: &str, count: u64) -> Fixture {
    let flow = Fixture::start();
    let mut state = serde_json::json!(flow.run.state());
    state[name] = count.into();
    Fixture::load(&state.to_string(), flow.journal)
}

#[test]
fn a_run_with_too_many_operations_is_blocked_until_its_code_restarts_it() {
    let mut flow = with_counter("operations", u64::from(limits::RUN_OPERATIONS_MAX) - 1);
    assert_eq!(flow.run_step("last", "x"), [value("last", "x")]);
    assert_eq!(flow.request("more", step()), []);
    assert_eq!(flow.blocked(), Some(["JOURNAL_FULL", "", ""]));
    let mut flow = flow.after_crash();
    assert_eq!(flow.request("last", step()), [value("last", "x")]);
    flow.request("", Request::Restart(Value::json(&2).0));
    assert_eq!((flow.run.state().status, flow.run.state().operations), (Status::Running, 0));
}

#[test]
fn a_function_that_only_restarts_can_be_cancelled() {
    let mut flow = Fixture::start();
    flow.is_prompt = false;
    flow.apply(|run, cx| run.cancel(cx, "", "").expect("it is unfinished"));
    let restarts = (0..1_000).position(|_| {
        flow.request("", Request::Restart(Value::json(&2).0));
        let before = flow.run.state().restarts;
        flow.answer_idle_check();
        flow.answer_idle_check();
        flow.apply(|run, cx| _ = run.on_dispatched(cx, 1));
        flow.run.state().restarts == before
    });
    assert_eq!((restarts, flow.run.state().status), (Some(100), Status::Cancelled));
}

#[test]
fn parallel_results_cannot_grow_a_journal_without_bounds() {
    let mut flow = with_counter("bytes", limits::JOURNAL_BYTES_MAX - 1);
    let names: Vec<_> = (0..20).map(|it| it.to_string()).collect();
    names.iter().for_each(|name| drop(flow.request(name, step())));
    let large = report(&"x".repeat(1_000_000));
    let responses: Vec<_> =
        names.iter().flat_map(|name| flow.request(name, large.clone())).collect();
    assert!(matches!(responses[0].1, Some(Response::Value(_))));
    assert!(
        matches!(&responses[19].1, Some(Response::Error(it)) if it.reason == "INVALID_STEP_RESULT")
    );
}

#[test]
fn operations_beyond_the_pending_limit_wait_their_turn() {
    let mut flow = Fixture::start();
    for number in 0..limits::RUN_PENDING_MAX {
        flow.request(&number.to_string(), signal("go"));
    }
    assert_eq!(flow.request("next", Request::Sleep(SleepOperation::default())), []);
    assert_eq!(flow.send("go", "x"), [value("0", "x"), ("next".into(), None)]);
}

#[test]
fn unread_signals_do_not_keep_out_the_signal_that_a_run_waits_for() {
    let mut flow = Fixture::start();
    flow.request("wait", signal("go"));
    for _ in 0..limits::RUN_SIGNALS_MAX {
        flow.send("noise", "");
    }
    flow.apply(|run, cx| {
        let refused = run.signal(cx, "noise", Value::default(), "");
        assert_eq!(refused.unwrap_err().kind, ErrorKind::QuotaExceeded);
    });
    assert_eq!(flow.send("go", "x"), [value("wait", "x")]);
}

#[test]
fn a_lost_node_uses_up_only_the_attempt_of_a_single_attempt_step() {
    for attempts_max in [1, 2] {
        let retry = Some(RetryPolicy { attempts_max, ..RetryPolicy::default() });
        let step = || Request::Step(StepOperation { retry: retry.clone(), ..Default::default() });
        let mut flow = Fixture::start();
        let mut attempts = 0;
        // One execution runs an attempt, and the next one finds it interrupted.
        for _ in 0..10 {
            let responses = flow.request("a", step());
            attempts += u32::from(matches!(responses[..], [(_, Some(Response::Attempt(_)))]));
            flow = flow.after_crash();
        }
        assert_eq!(attempts, if attempts_max == 1 { 1 } else { 5 });
    }
}

#[test]
fn a_child_with_the_most_parents_accepts_a_repeated_request() {
    let request = |number: usize| {
        Message::AwaitChild(Waiter { actor: Default::default(), ticket: number.to_string() })
    };
    Fixture::start().apply(|run, cx| {
        for number in (0..limits::RUN_LINKS_MAX).chain([0]) {
            run.on_message(cx, request(number)).unwrap();
        }
        let refusal = run.on_message(cx, request(limits::RUN_LINKS_MAX)).unwrap_err();
        assert_eq!(refusal.kind, ErrorKind::QuotaExceeded);
    });
}
