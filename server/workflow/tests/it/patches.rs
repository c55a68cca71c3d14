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

#[test]
fn one_patch_with_different_answers_warns_unless_it_is_in_a_loop() {
    for (old, new, expected) in
        [("pay/p", "settle/p", &["PATCH_SPLIT"][..]), ("item-9/p", "item-10/p", &[])]
    {
        let mut flow = Fixture::start();
        flow.run_step("charge", "1");
        let mut flow = flow.after_crash();
        flow.request(old, Request::Patch(Default::default()));
        flow.request("charge", step());
        flow.request(new, Request::Patch(Default::default()));
        flow.request("", Request::Finish(Default::default()));
        assert_eq!(flow.warnings(), expected);
    }
}
