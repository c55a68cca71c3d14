//! Steps that a host has started, although no node has stored that.

use callboard_proto::host::v1::{StepOperation, StepUpdate, workflow_request::Request};
use callboard_types::Tick;

use crate::fixture::{Fixture, report};

const OUTAGE_MS: u64 = 10_000;
const TAKEOVER_MS: u64 = 2_500;

fn step(started: bool) -> Request {
    Request::Step(StepOperation { sends_updates: true, started, ..Default::default() })
}

/// Sends an update from the first execution.
fn send_update(flow: &mut Fixture, name: &str) {
    let token = flow.run.state().token.clone();
    let update =
        StepUpdate { token, execution: 1, name: name.into(), attempt: 1, ..Default::default() };
    flow.apply(|run, cx| drop(run.on_update(cx, update)));
}

#[test]
fn an_execution_stays_on_its_host_until_its_eager_step_has_arrived() {
    let mut flow = Fixture::start();
    flow.is_prompt = false;
    flow.is_leaving = true;
    flow.wait(OUTAGE_MS);
    flow.request("pay", step(true));
    flow.answer_idle_check();
    flow.request("pay", report("paid"));
    assert!(flow.entries().iter().any(|it| it.name == "pay" && it.value.is_some()));
    flow.answer_idle_check();
    assert_eq!(flow.run.turn_id(), None);
}

#[test]
fn an_execution_with_a_running_step_waits_for_the_eager_step_of_another_branch() {
    let mut flow = Fixture::start();
    flow.request("mail", step(true));
    send_update(&mut flow, "mail");
    flow.request("quote", step(false));
    flow.request("quote", report("5"));
    flow.is_prompt = false;
    flow.is_leaving = true;
    flow.wait(1);
    flow.request("pay", step(true));
    send_update(&mut flow, "pay");
    flow.answer_idle_check();
    assert_eq!(flow.run.turn_id(), None);
    assert!(flow.run.state().waiting.iter().any(|it| it.name == "pay"));
}

#[test]
fn the_wait_for_reports_begins_when_the_first_host_connects() {
    let mut flow = Fixture::start().after_outage(OUTAGE_MS);
    flow.wait(OUTAGE_MS);
    let entries = flow.entries();
    flow.apply(|run, cx| {
        cx.served_since = Tick(0).plus_millis(2 * OUTAGE_MS);
        assert!(run.begin_read());
        run.on_journal(cx, Ok(entries));
    });
    flow.wait(TAKEOVER_MS - 1);
    assert!(flow.run.ready().is_none());
    flow.wait(1);
    assert!(flow.run.ready().is_some());
}

#[test]
fn only_a_start_that_is_reported_too_late_gets_a_warning() {
    for (is_in_time, expected) in [(true, &[][..]), (false, &["STEP_REPEATED"])] {
        let mut flow = Fixture::start().after_outage(OUTAGE_MS);
        flow.wait(TAKEOVER_MS);
        flow.dispatch();
        if is_in_time {
            send_update(&mut flow, "pay");
        }
        let attempts = flow.request("pay", step(false));
        assert_eq!(attempts.is_empty(), is_in_time);
        send_update(&mut flow, "pay");
        assert_eq!(flow.warnings(), expected);
    }
}
