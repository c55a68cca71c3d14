//! Attempts that outlive their turn.

use callboard_proto::{
    host::v1::{
        SleepOperation, StepOperation, StepReport, StepUpdate, StepUpdateResult, WorkflowFinish,
        workflow_finish, workflow_request::Request, workflow_response::Response,
    },
    types::v1::{CallError, Retry, RetryPolicy},
};
use callboard_types::limits;
use callboard_workflow::{Context, Message, Phase, Run, Status, Value};

use crate::fixture::{Fixture, Responses, context, report, value};

fn step(attempts_max: u32, timeout_ms: u64) -> Request {
    let retry = Some(RetryPolicy { attempts_max, ..RetryPolicy::default() });
    Request::Step(StepOperation {
        retry,
        timeout_ms,
        sends_updates: true,
        may_be_eager: attempts_max == 0,
        ..Default::default()
    })
}

/// Sends an update for the first attempt of the step "a".
fn update(flow: &mut Fixture, result: Option<&str>) -> (StepUpdateResult, Responses) {
    update_with(flow, result, StepUpdate::default())
}

fn report_of(result: &str, after_abort: bool) -> StepReport {
    let Request::Report(report) = report(result) else { unreachable!("it is a report") };
    StepReport { after_abort, ..report }
}

fn update_with(
    flow: &mut Fixture,
    result: Option<&str>,
    fields: StepUpdate,
) -> (StepUpdateResult, Responses) {
    let report = result.map(|text| report_of(text, false)).or(fields.report.clone());
    let token = flow.run.state().token.clone();
    let update = StepUpdate { token, execution: 1, name: "a".into(), attempt: 1, report, ..fields };
    let mut answer = StepUpdateResult::default();
    let responses = flow.apply(|run, cx| answer = run.on_update(cx, update));
    (answer, responses)
}

fn pass(flow: &mut Fixture, seconds: u64) -> Responses {
    let mut responses = Vec::new();
    for _ in 0..seconds {
        responses.extend(flow.wait(1_000));
        responses.extend(flow.apply(|run, cx| run.on_message(cx, Message::Wake).expect("a timer")));
    }
    responses
}

fn detached(request: Request) -> Fixture {
    let mut flow = Fixture::start();
    flow.request("a", request.clone());
    let mut flow = flow.after_crash();
    assert_eq!(flow.request("a", request), []);
    flow
}

#[test]
fn updates_keep_an_attempt_alive_and_its_result_counts_once() {
    let mut flow = detached(step(1, 0));
    for _ in 0..10 {
        assert_eq!(pass(&mut flow, 10), []);
        assert!(!update(&mut flow, None).0.stop);
    }
    assert_eq!(update(&mut flow, Some("paid")).1, [value("a", "paid")]);
    let entries = flow.journal.len();
    assert!(update(&mut flow, Some("paid")).0.done);
    assert_eq!(flow.journal.len(), entries);
}

#[test]
fn a_result_after_a_drain_is_dropped_if_the_step_can_resume_and_otherwise_warns() {
    for (attempts_max, has_checkpoint, is_used) in
        [(3, true, false), (3, false, true), (1, true, true)]
    {
        let mut flow = detached(step(attempts_max, 0));
        let checkpoint = has_checkpoint.then(|| Value::json(&7).0);
        let report = Some(report_of("partial", true));
        let fields = StepUpdate { checkpoint, report, ..Default::default() };
        let (answer, mut responses) = update_with(&mut flow, None, fields);
        assert!(answer.done);
        responses.extend(pass(&mut flow, 2));
        let warnings: Vec<_> = flow.run.state().warnings.iter().map(|it| &it.reason).collect();
        if is_used {
            assert_eq!(responses, [value("a", "partial")]);
            assert_eq!(warnings, ["RESULT_AFTER_ABORT"]);
        } else {
            let [(_, Some(Response::Attempt(next)))] = &responses[..] else {
                panic!("{responses:?}")
            };
            assert_eq!(next.checkpoint, Some(Value::json(&7).0));
            assert!(warnings.is_empty());
        }
    }
}

#[test]
fn a_result_after_an_abort_is_also_dropped_in_its_turn() {
    let mut flow = Fixture::start();
    flow.request("a", step(3, 0));
    let checkpoint = Some(Value::json(&7).0);
    update_with(&mut flow, None, StepUpdate { checkpoint, ..Default::default() });
    let mut responses = flow.request("a", Request::Report(report_of("partial", true)));
    responses.extend(pass(&mut flow, 2));
    let [(_, Some(Response::Attempt(next)))] = &responses[..] else { panic!("{responses:?}") };
    assert_eq!(next.checkpoint, Some(Value::json(&7).0));
}

#[test]
fn a_detached_attempt_has_five_seconds_to_stop() {
    for (seconds, has_ended) in [(4, false), (5, true)] {
        let mut flow = detached(step(1, 0));
        assert_eq!(flow.apply(|run, cx| run.cancel(cx, "", "").expect("it is unfinished")), []);
        assert!(update(&mut flow, None).0.stop);
        assert_eq!(pass(&mut flow, seconds), []);
        assert_eq!(!update(&mut flow, None).1.is_empty(), has_ended);
    }
}

#[test]
fn only_the_silence_that_the_node_could_notice_loses_an_attempt() {
    let mut flow = detached(step(1, 0));
    assert_eq!(flow.wait(60_000), []);
    let responses = pass(&mut flow, limits::STEP_SILENCE_MAX_MS / 1_000);
    assert!(
        matches!(&responses[..], [(_, Some(Response::Error(it)))] if it.reason == "TURN_CRASHED_HOST")
    );
}

#[test]
fn the_undo_of_a_lost_attempt_warns_until_the_attempt_is_reported() {
    for (waited_ms, warnings) in [(0, 1), (limits::STEP_OVERRUN_WAIT_MIN_MS, 0)] {
        let mut flow = Fixture::start();
        flow.request_with_undo("a", step(1, 30_000));
        let mut flow = flow.after_crash();
        flow.request_with_undo("a", step(1, 30_000));
        let responses = pass(&mut flow, limits::STEP_SILENCE_MAX_MS / 1_000 + 1);
        let [(_, Some(Response::Error(error)))] = &responses[..] else { panic!("{responses:?}") };
        flow.request("b", step(1, 0));
        flow.wait(waited_ms);
        flow.request("b", report("1"));
        assert_eq!(flow.run.state().warnings, []);

        let outcome = Some(workflow_finish::Outcome::Failure(error.clone()));
        flow.request("", Request::Finish(WorkflowFinish { outcome, ..Default::default() }));
        assert_eq!(flow.run.state().warnings.len(), warnings);
        update(&mut flow, Some("late"));
        assert_eq!(flow.run.state().warnings, []);
    }
}

#[test]
fn a_request_takes_over_the_attempt_whose_start_was_not_stored() {
    let mut flow = Fixture::start().after_crash();
    assert!(!update(&mut flow, None).0.stop);
    assert_eq!(flow.request("a", step(0, 0)), []);
    assert_eq!(update(&mut flow, Some("x")).1, [value("a", "x")]);
}

#[test]
fn a_restored_run_refuses_an_attempt_that_its_backup_does_not_know() {
    let number_in = |cluster_id| {
        let mut run = Run::load(Fixture::start().run.state().clone());
        let mut cx = Context { cluster_id, ..context(0) };
        let journal = Fixture::start().journal.into_iter();
        assert!(run.begin_read());
        run.on_journal(
            &mut cx,
            Ok(journal.map(|it| serde_json::from_slice(&it).unwrap()).collect()),
        );
        run.on_dispatched(&cx, 1).unwrap().number
    };
    for (cluster_id, is_stopped) in [("original", false), ("restored", true)] {
        let mut run = Run::load(Fixture::start().run.state().clone());
        let token = run.state().token.clone();
        let execution = number_in("original");
        let update =
            StepUpdate { token, execution, name: "a".into(), attempt: 1, ..Default::default() };
        assert_eq!(
            run.on_update(&mut Context { cluster_id, ..context(0) }, update).stop,
            is_stopped
        );
    }
}

#[test]
fn a_host_keeps_the_result_of_an_attempt_until_the_journal_has_it() {
    let mut flow = Fixture::start().after_crash();
    assert!(!update(&mut flow, Some("x")).0.done);
    let mut flow = flow.after_crash();
    assert!(!update(&mut flow, Some("x")).0.done);
    assert_eq!(flow.request("a", step(0, 0)), [value("a", "x")]);
    assert!(update(&mut flow, Some("x")).0.done);
}

#[test]
fn a_cancellation_waits_for_the_attempt_whose_start_was_not_stored() {
    let mut flow = Fixture::start().after_crash();
    update(&mut flow, None);
    flow.apply(|run, cx| run.cancel(cx, "", "").expect("it is unfinished"));
    assert_eq!(flow.request("a", step(0, 0)), []);
    assert!(update(&mut flow, None).0.stop);
    assert_eq!(update(&mut flow, Some("x")).1, [value("a", "x")]);
}

#[test]
fn a_loaded_run_may_have_begun_and_is_replayed_after_a_cancellation() {
    let mut run = Run::load(Fixture::start().run.state().clone());
    run.cancel(&mut context(0), "", "").expect("it is unfinished");
    assert!(run.begin_read());
}

#[test]
fn a_restarted_function_is_called_after_a_cancellation() {
    let mut flow = Fixture::start();
    flow.request("", Request::Restart(Value::json(&2).0));
    flow.apply(|run, cx| run.cancel(cx, "", "").expect("it is unfinished"));
    assert_eq!((flow.run.state().restarts, flow.run.state().status), (1, Status::Compensating));
}

#[test]
fn a_crash_counts_as_the_attempt_of_an_eager_step() {
    let mut flow = Fixture::start();
    let journal = flow.journal.iter().map(|it| serde_json::from_slice(it).unwrap()).collect();
    flow.apply(|run, cx| {
        run.on_interrupted(cx, true);
        assert!(run.begin_read());
        run.on_journal(cx, Ok(journal));
        assert!(!run.on_dispatched(cx, 2).unwrap().eager);
    });
    flow.request("a", step(0, 0));
    assert!(
        matches!(&pass(&mut flow, 7)[..], [(_, Some(Response::Attempt(it)))] if it.number == 2)
    );
}

#[test]
fn a_body_that_hangs_delays_the_next_attempt_for_a_limited_time() {
    let mut flow = Fixture::start();
    flow.request("a", step(2, 1_000));
    flow.wait(1_000);
    flow.request("a", Request::Report(StepReport::default()));
    flow.wait(10);
    flow.answer_idle_check();
    for _ in 1..limits::STEP_OVERRUN_WAIT_MIN_MS / 1_000 {
        assert_eq!(pass(&mut flow, 1), []);
        assert!(update(&mut flow, None).0.stop);
    }
    assert_eq!(flow.run.state().stragglers.awaited().count(), 1);
    assert!(flow.run.state().waiting.iter().all(|it| it.state == Phase::Ready));
    pass(&mut flow, 1);
    let responses = flow.after_crash().request("a", step(2, 1_000));
    assert!(matches!(&responses[..], [(_, Some(Response::Attempt(it)))] if it.number == 2));
}

#[test]
fn only_the_host_that_was_given_an_attempt_can_report_it_as_unstarted() {
    let once = |nonce: &str| match step(1, 0) {
        Request::Step(step) => Request::Step(StepOperation { nonce: nonce.into(), ..step }),
        other => other,
    };
    let mut flow = Fixture::start();
    flow.request("a", once("first"));
    let mut flow = flow.after_crash();
    flow.request("a", once("waiting"));
    let mut flow = flow.after_crash();
    flow.request("a", once("last"));
    let mut report = |nonce: &str| {
        let token = flow.run.state().token.clone();
        let update =
            StepUpdate { token, name: "a".into(), unstarted: nonce.into(), ..Default::default() };
        flow.apply(|run, cx| assert!(run.on_update(cx, update).done))
    };
    assert_eq!(report("waiting"), []);
    assert!(matches!(&report("first")[..], [(_, Some(Response::Attempt(it)))] if it.number == 1));
    assert_eq!(report("first"), []);
}

#[test]
fn the_disconnect_of_an_endpoint_counts_as_a_crash() {
    let mut flow = Fixture::start();
    let metadata = [("hostDisconnected".to_owned(), "true".to_owned())].into();
    let error = CallError { retry: Retry::Safe.into(), metadata, ..CallError::default() };
    flow.apply(|run, cx| run.on_result(cx, Err(error), String::new()));
    assert_eq!(serde_json::json!(flow.run.state())["crashes"], 2);
}

#[test]
fn the_result_of_a_detached_attempt_does_not_overtake_a_due_timer() {
    let timer = || Request::Sleep(SleepOperation { duration_ms: 100, ..Default::default() });
    let mut flow = Fixture::start();
    flow.request("late", timer());
    flow.request("a", step(1, 0));
    let mut flow = flow.after_crash();
    flow.request("late", timer());
    flow.request("a", step(1, 0));
    assert_eq!(flow.wait(800), []);
    let (_, responses) = update(&mut flow, Some("done"));
    assert_eq!(responses.iter().map(|it| it.0.as_str()).collect::<Vec<_>>(), ["late", "a"]);
}

#[test]
fn a_lost_attempt_that_returns_after_its_repetition_warns() {
    let mut flow = detached(step(0, 0));
    assert!(matches!(&pass(&mut flow, 20)[..], [(_, Some(Response::Attempt(_)))]));
    flow.request("a", report("second"));
    flow.request("", Request::Finish(WorkflowFinish::default()));
    flow.apply(|run, cx| run.on_result(cx, Ok(Value::default()), String::new()));
    assert_eq!((flow.run.state().status, flow.warnings()), (Status::Completed, vec![]));
    update(&mut flow, Some("first"));
    assert_eq!(flow.warnings(), ["STEP_REPEATED"]);
}
