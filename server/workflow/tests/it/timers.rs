//! Timers that the node has not fired yet.

use callboard_proto::host::v1::{SleepOperation, workflow_request::Request};
use callboard_workflow::Message;

use crate::fixture::{Fixture, report, step};

#[test]
fn the_result_of_a_step_does_not_overtake_a_due_timer() {
    let mut flow = Fixture::start();
    flow.request("late", Request::Sleep(SleepOperation { duration_ms: 100, ..Default::default() }));
    flow.request("work", step());
    assert_eq!(flow.wait(800), []);
    let responses = flow.request("work", report("done"));
    assert_eq!(responses.iter().map(|it| it.0.as_str()).collect::<Vec<_>>(), ["late", "work"]);
}

#[test]
fn a_deploy_extends_the_retention_of_a_finished_run() {
    const HOUR_MS: u64 = 3_600_000;
    let mut flow = Fixture::start();
    flow.apply(|run, cx| {
        cx.retention_ms = HOUR_MS;
        run.terminate(cx, "", "").unwrap();
    });
    for expected in [false, true] {
        flow.wait(HOUR_MS);
        flow.apply(|run, cx| {
            cx.retention_ms = 2 * HOUR_MS;
            run.on_message(cx, Message::Wake).unwrap();
            assert_eq!(cx.changes.delete, expected);
        });
    }
}
