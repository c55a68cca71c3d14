//! A slow host that catches up after an outage.

use callboard_proto::host::v1::{SignalOperation, SleepOperation, workflow_request::Request};
use callboard_workflow::Message;

use crate::fixture::{Fixture, signal};

/// The function receives "item", and then waits for "end" and for `timer`, which ends before the host has reacted.
fn warnings_with(timer: Request, gap_ms: u64) -> Vec<String> {
    let mut flow = Fixture::start();
    flow.apply(|run, cx| run.on_interrupted(cx, false));
    flow.send("item", "");
    flow.wait(gap_ms);
    flow.send("end", "");
    flow.wait(3_000);
    flow.dispatch();
    assert_eq!(flow.request("item", signal("item")).len(), 1);
    flow.is_prompt = false;
    flow.request("timer", timer);
    flow.request("end", signal("end"));
    flow.is_prompt = true;
    flow.wait(400);
    let mut responses = flow.apply(|run, cx| run.on_message(cx, Message::Wake).expect("a timer"));
    responses.extend(flow.answer_idle_check());
    assert_eq!(responses[0].0, "end", "{:?}", flow.entries());
    flow.run.state().warnings.iter().map(|it| it.message.clone()).collect()
}

#[test]
fn a_missed_signal_that_overtakes_an_ended_timer_causes_a_warning() {
    let sleep = SleepOperation { duration_ms: 300, ..Default::default() };
    let wait =
        SignalOperation { signal: "other".into(), timeout_ms: Some(300), ..Default::default() };
    for timer in [Request::Sleep(sleep), Request::Signal(wait)] {
        let warnings = warnings_with(timer.clone(), 1_000);
        assert!(matches!(&warnings[..], [it] if it.contains("\"timer\"")), "{warnings:?}");
        assert_eq!(warnings_with(timer, 100), [""; 0], "the signal was due first");
    }
}
