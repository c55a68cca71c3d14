//! Reports that hosts could not deliver when their steps ended.

use callboard_proto::host::v1::{
    SleepOperation, StepOperation, StepUpdate, workflow_request::Request,
};
use callboard_workflow::{Event, Message};

use crate::fixture::{Fixture, report};

const OUTAGE_MS: u64 = 10_000;
const TAKEOVER_MS: u64 = 2_500;
/// Each step with the time at which its body ends. The timer is due between the last two.
const STEPS: [(&str, u64); 3] = [("a", 1_000), ("b", 2_000), ("c", 6_000)];
const ORDERS: [[usize; 3]; 6] = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];

fn step() -> Request {
    Request::Step(StepOperation { sends_updates: true, ..Default::default() })
}

fn begin_steps(flow: &mut Fixture, order: [usize; 3]) {
    for at in order {
        flow.request(STEPS[at].0, step());
    }
}

fn with_timer() -> Fixture {
    let mut flow = Fixture::start();
    begin_steps(&mut flow, ORDERS[0]);
    let sleep = SleepOperation { duration_ms: 4_000, ..Default::default() };
    flow.request("timer", Request::Sleep(sleep));
    flow
}

/// Returns true if the host may forget the attempt.
fn send_report(flow: &mut Fixture, (name, ended_ms): (&str, u64), now_ms: u64) -> bool {
    let Request::Report(report) = report(name) else { unreachable!("it is a report") };
    let update = StepUpdate {
        token: flow.run.state().token.clone(),
        execution: 1,
        name: name.into(),
        attempt: 1,
        report: Some(report),
        report_age_ms: Some(now_ms - ended_ms),
        ..Default::default()
    };
    let mut is_done = false;
    flow.apply(|run, cx| is_done = run.on_update(cx, update).done);
    is_done
}

fn send_reports(flow: &mut Fixture, order: [usize; 3], now_ms: u64) {
    for at in order {
        assert!(!send_report(flow, STEPS[at], now_ms));
    }
}

fn events(flow: &Fixture) -> Vec<String> {
    let events = flow.entries().into_iter();
    events.filter(|it| matches!(it.event, Event::Ended | Event::Signal)).map(|it| it.name).collect()
}

#[test]
fn steps_and_timers_end_in_the_order_of_their_times() {
    for order in ORDERS {
        let mut flow = with_timer().after_outage(OUTAGE_MS);
        flow.apply(|run, cx| run.on_message(cx, Message::Wake).expect("a timer"));
        send_reports(&mut flow, order, OUTAGE_MS);
        flow.wait(1_000);
        send_reports(&mut flow, order, OUTAGE_MS + 1_000);
        flow.wait(TAKEOVER_MS - 1_000);
        assert_eq!(events(&flow), ["a", "b", "timer", "c"], "{order:?}");
    }
}

#[test]
fn a_step_that_starts_after_a_timer_ends_before_it() {
    let mut flow = Fixture::start();
    let sleep = SleepOperation { duration_ms: 4_000, ..Default::default() };
    flow.request("timer", Request::Sleep(sleep));
    flow.request("a", step());
    let mut flow = flow.after_outage(OUTAGE_MS);
    flow.apply(|run, cx| run.on_message(cx, Message::Wake).expect("a timer"));
    send_report(&mut flow, STEPS[0], OUTAGE_MS);
    flow.wait(TAKEOVER_MS);
    assert_eq!(events(&flow), ["a", "timer"]);
}

#[test]
fn a_timer_fires_after_the_takeover_if_no_host_reports() {
    let mut flow = with_timer().after_outage(OUTAGE_MS);
    flow.wait(TAKEOVER_MS);
    assert_eq!(events(&flow), ["timer"]);
}

#[test]
fn a_signal_follows_the_reports_that_have_arrived() {
    let mut flow = with_timer().after_outage(OUTAGE_MS);
    send_reports(&mut flow, ORDERS[5], OUTAGE_MS);
    flow.send("signal", "1");
    assert_eq!(events(&flow), ["a", "b", "timer", "c", "signal"]);
}

#[test]
fn steps_whose_start_was_not_stored_keep_their_order_too() {
    for order in ORDERS {
        let mut flow = Fixture::start().after_outage(OUTAGE_MS);
        send_reports(&mut flow, order, OUTAGE_MS);
        flow.wait(TAKEOVER_MS);
        flow.dispatch();
        begin_steps(&mut flow, order);
        assert_eq!(events(&flow), ["a", "b", "c"], "{order:?}");
    }
}

#[test]
fn a_step_that_the_function_never_requests_delays_the_others_only_briefly() {
    let mut flow = Fixture::start().after_outage(OUTAGE_MS);
    send_reports(&mut flow, ORDERS[0], OUTAGE_MS);
    flow.wait(TAKEOVER_MS);
    flow.dispatch();
    flow.request("b", step());
    flow.wait(2_000);
    assert_eq!(events(&flow), ["b"]);
}

#[test]
fn the_reports_of_a_host_that_reconnects_are_sorted() {
    for order in ORDERS {
        let mut flow = Fixture::start();
        begin_steps(&mut flow, order);
        flow.apply(|run, cx| run.on_interrupted(cx, true));
        flow.wait(OUTAGE_MS);
        send_reports(&mut flow, order, OUTAGE_MS);
        flow.wait(200);
        assert_eq!(events(&flow), ["a", "b", "c"], "{order:?}");
    }
}

#[test]
fn a_prompt_report_does_not_wait() {
    let mut flow = with_timer();
    flow.apply(|run, cx| run.on_interrupted(cx, true));
    flow.wait(1_000);
    assert!(send_report(&mut flow, STEPS[0], 1_000));
    assert_eq!(events(&flow), ["a"]);
}

#[test]
fn a_step_that_outlasts_its_timeout_during_an_outage_warns() {
    for (ended_ms, expected) in [(4_000, &[][..]), (6_000, &["RESULT_AFTER_TIMEOUT"])] {
        let mut flow = Fixture::start();
        let limited =
            StepOperation { sends_updates: true, timeout_ms: 5_000, ..Default::default() };
        flow.request("a", Request::Step(limited));
        let mut flow = flow.after_outage(OUTAGE_MS);
        send_report(&mut flow, ("a", ended_ms), OUTAGE_MS);
        flow.wait(TAKEOVER_MS);
        assert_eq!(events(&flow), ["a"]);
        assert_eq!(flow.warnings(), expected);
    }
}
