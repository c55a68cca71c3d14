//! Signals that a function leaves unread.

use callboard_proto::host::v1::{SignalOperation, workflow_request::Request};

use crate::fixture::{Fixture, signal, step};

fn finish(mut flow: Fixture) -> Vec<String> {
    flow.request("", Request::Finish(Default::default()));
    flow.warnings().into_iter().map(String::from).collect()
}

#[test]
fn a_signal_that_overtakes_a_busy_listener_warns() {
    for (order, expected) in
        [(["add", "add", "done"], &["SIGNAL_OVERTAKEN"][..]), (["add", "done", "add"], &[])]
    {
        let mut flow = Fixture::start();
        flow.request("0/add", signal("add"));
        flow.request("done", signal("done"));
        for name in order {
            flow.send(name, "1");
        }
        assert_eq!(finish(flow), expected);
    }
}

#[test]
fn a_repeated_signal_before_the_next_wait_does_not_warn() {
    let mut flow = Fixture::start();
    flow.request("approve", signal("approve"));
    flow.wait(10);
    flow.send("approve", "1");
    flow.send("approve", "1");
    flow.request("ship", signal("ship"));
    flow.send("ship", "1");
    assert_eq!(finish(flow), [""; 0]);
}

#[test]
fn the_signal_of_a_winner_in_a_scope_is_not_taken_for_that_of_the_loser() {
    let mut flow = Fixture::start();
    flow.request("order/r/approve/go", signal("go"));
    flow.request("order/r/work/pack", step());
    flow.send("go", "1");
    flow.request("order/r", Request::RaceBranch("approve".into()));
    flow.request("ship", step());
    assert!(flow.entries().iter().any(|it| it.name == "order/r"));
    assert_eq!(flow.warnings(), [""; 0]);
}

fn pauses_signals(flow: &mut Fixture) -> bool {
    let mut is_paused = false;
    flow.apply(|run, cx| is_paused = run.pauses_signals_until(cx.now.tick).is_some());
    is_paused
}

fn after_empty_poll() -> Fixture {
    let mut flow = Fixture::start();
    let poll = SignalOperation { signal: "item".into(), timeout_ms: Some(0), ..Default::default() };
    flow.request("poll", Request::Signal(poll));
    assert!(pauses_signals(&mut flow));
    flow
}

#[test]
fn signals_pause_only_until_the_next_operation() {
    for next in [step(), signal("item")] {
        let mut flow = after_empty_poll();
        flow.request("next", next);
        assert!(!pauses_signals(&mut flow));
    }
}

#[test]
fn signals_do_not_wait_for_a_frozen_host() {
    let mut flow = after_empty_poll();
    flow.wait(1_000);
    assert!(!pauses_signals(&mut flow));
}
