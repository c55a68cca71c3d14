//! Timers that the node has not fired yet.

use callboard_proto::host::v1::{SleepOperation, workflow_request::Request};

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
