//! Patches that a deploy adds to parallel branches.

use callboard_proto::host::v1::{
    SleepOperation, workflow_request::Request, workflow_response::Response,
};
use callboard_workflow::Message;

use crate::fixture::{Fixture, step, value};

#[test]
fn the_first_new_outcome_does_not_overtake_the_patch_of_another_branch() {
    let sleep = || Request::Sleep(SleepOperation { duration_ms: 60_000, ..Default::default() });
    let mut flow = Fixture::start();
    flow.run_step("ship", "1");
    // The other branch's request arrives after that step has ended.
    flow.wait(1);
    flow.request("late", sleep());
    flow.wait(500);
    flow.answer_idle_check();
    flow.wait(60_000);
    flow.apply(|run, cx| run.on_message(cx, Message::Wake).expect("a timer"));
    let mut flow = flow.after_crash();
    flow.is_prompt = false;
    assert_eq!(flow.request("ship", step()), [value("ship", "1")]);
    assert_eq!(flow.request("late", sleep()), []);
    let responses = flow.request("p", Request::Patch(Default::default()));
    assert!(!responses.contains(&("p".to_owned(), Some(Response::Patched(true)))));
}

fn patch(flow: &mut Fixture, name: &str) -> bool {
    let responses = flow.request(name, Request::Patch(Default::default()));
    responses.contains(&(name.to_owned(), Some(Response::Patched(true))))
}

#[test]
fn a_run_keeps_the_old_code_of_a_patch_in_every_scope() {
    let mut flow = Fixture::start();
    flow.run_step("0/add", "1");
    let mut flow = flow.after_crash();
    assert!(!patch(&mut flow, "0/cents"));
    flow.request("0/add", step());
    assert!(!patch(&mut flow, "1/cents"));
    assert!(patch(&mut flow, "1/other"));
    flow.request("", Request::Finish(Default::default()));
    assert_eq!(flow.warnings(), [""; 0]);
}

#[test]
fn a_patch_that_is_added_in_front_of_its_new_answer_warns() {
    let mut flow = Fixture::start();
    flow.run_step("charge", "1");
    assert!(patch(&mut flow, "settle/p"));
    let mut flow = flow.after_crash();
    assert!(!patch(&mut flow, "pay/p"));
    flow.request("charge", step());
    assert!(patch(&mut flow, "settle/p"));
    flow.request("", Request::Finish(Default::default()));
    assert_eq!(flow.warnings(), ["PATCH_SPLIT"]);
}
