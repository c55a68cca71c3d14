//! Requests that cross an outcome on their way to the node.

use callboard_proto::{
    host::v1::{
        SleepOperation, StepReport, WorkflowEmpty, WorkflowFinish, step_report, workflow_finish,
        workflow_request::Request, workflow_response::Response,
    },
    types::v1::CallError,
};
use callboard_workflow::Message;
use serde_json::json;

use crate::fixture::{Fixture, Responses, signal, step, value};

fn refusal() -> CallError {
    CallError { code: 9, reason: "NO".into(), from_actor: true, ..CallError::default() }
}

fn is_stopped(responses: &Responses) -> bool {
    let mut errors = responses.iter().filter(|it| it.0 == "notice").map(|it| &it.1);
    errors.any(|it| matches!(it, Some(Response::Error(it)) if it.reason == "OPERATION_STOPPED"))
}

#[test]
fn a_retry_repeats_a_step_that_failed_before_its_sibling_was_requested() {
    let mut flow = Fixture::start();
    flow.is_prompt = false;
    for name in ["a", "b"] {
        flow.request(name, step());
        let outcome = Some(step_report::Outcome::Error(refusal()));
        flow.request(name, Request::Report(StepReport { outcome, ..StepReport::default() }));
        flow.wait(5);
    }
    flow.is_prompt = true;
    assert_eq!(flow.answer_idle_check().len(), 2);
    let outcome = Some(workflow_finish::Outcome::Failure(refusal()));
    flow.request("", Request::Finish(WorkflowFinish { outcome, ..WorkflowFinish::default() }));
    assert_eq!(json!(flow.run.state())["repair"]["failed"]["repeats"], json!(["a", "b"]));
}

#[test]
fn a_sleep_that_ends_after_the_signal_which_cancels_it_is_stopped() {
    let sleep = || Request::Sleep(SleepOperation { duration_ms: 100, until_ms: 0 });
    let mut flow = Fixture::start();
    flow.is_prompt = false;
    flow.request("optout", signal("optout"));
    flow.request("notice", sleep());
    flow.send("optout", "x");
    flow.wait(200);
    flow.apply(|run, cx| run.on_message(cx, Message::Wake).expect("a timer"));
    assert_eq!(flow.answer_idle_check(), [value("optout", "x")]);
    flow.request("notice", Request::Abandon(WorkflowEmpty {}));
    assert!(is_stopped(&flow.answer_idle_check()));

    let mut replay = flow.after_crash();
    assert_eq!(replay.request("optout", signal("optout")), [value("optout", "x")]);
    assert!(is_stopped(&replay.request("notice", sleep())));
}
